/**
 * Runs before each test file. It seeds the property tests, passes the address of etcd to server-process.ts, and makes
 * sure that all processes that the file starts are ended after its last test.
 */
import * as fc from 'fast-check';
import { afterAll, inject } from 'vitest';
import { endAll } from './process/program.ts';

fc.configureGlobal({ seed: Number(process.env['FUZZ_SEED'] ?? 1) });

const etcd = inject('etcd');
if (etcd !== undefined) process.env['ETCD'] = etcd;
afterAll(endAll);
