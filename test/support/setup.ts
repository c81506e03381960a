/** Runs before each test file: tells server-process.ts where etcd is, and has all ended that the file starts. */
import { afterAll, inject } from 'vitest';
import { endAll } from './process/program.ts';

const etcd = inject('etcd');
if (etcd !== undefined) process.env['ETCD'] = etcd;
afterAll(endAll);
