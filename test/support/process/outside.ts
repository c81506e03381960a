import type { ClientOptions } from '../../../src/client/client.ts';

/**
 * The operations with which a test scenario of the client controls its servers and their network. All arguments and
 * results of the methods are JSON, so that a scenario in a browser page can call them too.
 */
export interface Outside {
  /** The `fetch` that clients use in Node.js. If it is undefined, they use the global `fetch`. */
  readonly fetch?: ClientOptions['fetch'];
  /** The URLs of all servers. */
  readonly endpoints: readonly string[];
  /**
   * Turns network faults on or off. While they are on, 5% of the responses are lost and 5% of the requests arrive
   * twice.
   */
  setLossy(isLossy: boolean): Promise<void>;
  /** Breaks all connections of the clients. */
  cut(): Promise<void>;
  /**
   * Kills and restarts the next server in rotation. If `key` is given, increments it on that server before clients can
   * reconnect.
   */
  kill(key?: string): Promise<void>;
  /**
   * Resolves when every server returns these values, which can take a moment in a cluster. Rejects if a server never
   * does.
   */
  shows(values: readonly (readonly [key: string, value: number])[]): Promise<void>;
}

/** The token that the servers require. */
export const TOKEN = 'the-token-of-the-servers';
