/**
 * Runs before each test file. It passes the address of etcd to server-process.ts, and makes sure that all processes
 * that the file starts are ended after its last test.
 */
import { afterAll, inject } from 'vitest';
import { endAll } from './process/program.ts';

const etcd = inject('etcd');
if (etcd !== undefined) process.env['ETCD'] = etcd;
afterAll(endAll);
