/**
 * Counters that answer with promises, which tests can await, and over which planted bugs are easier to write.
 */
import { type Counter, answer } from '../../../src/node/interface.ts';

export interface PromisedCounter {
  add(delta: number): Promise<void>;
  read(): Promise<number>;
  close(): void;
}

export const promised = (counter: Counter): PromisedCounter => ({
  add: (delta) => new Promise<void>((resolve, reject) => counter.add(delta, { resolve, reject })),
  read: () => new Promise<number>((resolve, reject) => counter.read({ resolve, reject })),
  close: () => counter.close(),
});

export const withoutPromises = (counter: PromisedCounter): Counter => ({
  add: (delta, client) => answer(client, counter.add(delta)),
  read: (client) => answer(client, counter.read()),
  close: () => counter.close(),
});
