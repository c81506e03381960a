/** Defines `Deployment`, through which the make targets control servers in containers or in local processes. */

export interface Server {
  readonly id: string;
  /** The URL at which this machine reaches the server, such as `http://127.0.0.1:8081`. */
  readonly url: string;
  /** The address at which its peers reach the server, such as `node-1:8080`. */
  readonly address: string;
}

/** An extra server that a test has started temporarily, in addition to the usual three. */
export interface Running {
  readonly server: Server;
  /** Stops the server and removes its data. */
  stop(): Promise<void>;
}

export interface Deployment {
  /** A description of the deployment for the output, such as `three containers`. */
  readonly what: string;
  readonly servers: readonly [Server, Server, Server];
  /** Whether `start` has started the servers and `stop` has not stopped them. */
  readonly isStarted: boolean;
  /** Returns the error lines from the servers' log, to show why the servers have exited. */
  errorLines(): string[];
  /** Returns the main token, if the servers need one. */
  readonly token: () => string | undefined;
  /**
   * Builds and starts the servers, but does not wait until they answer. Rejects with a Failure if they cannot start.
   */
  start(): Promise<void>;
  /** Stops the servers but keeps their counters. Resolves with a summary to print. */
  stop(): Promise<string>;
  /** Prints log lines as they are written, until the servers exit. Rejects with a Failure if no servers are running. */
  followLogs(): Promise<string>;
  /**
   * Starts an extra server with no counters, on the base port plus `offset`. With discovery, the server finds
   * its peers by sending and receiving UDP beacons.
   */
  startExtra(offset: number, ownNodeId: string, usesDiscovery: boolean): Promise<Running>;
}

/** The number of consecutive ports needed: three for the servers, and two for the extra servers that tests start. */
export const PORTS = 5;

export const threeOf = <T>(make: (offset: number) => T): readonly [T, T, T] => [make(0), make(1), make(2)];

export const nodeId = (offset: number): string => `node-${offset + 1}`;

export const urlOf = (port: number): string => `http://127.0.0.1:${port}`;

/**
 * An expected failure of a make target. The program prints the message as its last line and exits with status 1. Any
 * other error is a bug, and is printed with its stack trace.
 */
export class Failure extends Error {}
