/** Declares the interface between the server program and its storage engines. */
import type { Log } from '../../common/runtime/log.ts';
import type { TlsMaterial } from '../../common/runtime/tls-material.ts';
import type { Figure, Metrics } from '../http/metrics.ts';
import type { GatewayOptions } from '../store/etcd/gateway.ts';
import type { Served } from '../http/server.ts';

export interface Engine extends Served {
  /** Resolves when the server accepts increments for the first time. */
  readonly served: Promise<void>;
  /** Returns the metrics that only this kind of store (disk or etcd) has. */
  readonly figures: () => readonly Figure[];
  /** Extra JSON fields for the `serving …` log line at startup. */
  readonly details: Readonly<Record<string, unknown>>;
  /** Whether the server had to stop because of a failure. The exit status is then 1. */
  readonly hasFailed: boolean;
  /** Switches connections to peers to certificates that were reloaded after SIGHUP. */
  useTls(tls: TlsMaterial): void;
  /** Switches the connection to etcd to a login or certificates that were reloaded after SIGHUP. */
  useGateway?(options: GatewayOptions): void;
  /**
   * Shuts down: calls `endRequests` to finish HTTP requests, sends peers the counts they lack, and closes the store.
   */
  stop(endRequests: () => Promise<void>): Promise<void>;
}

export interface Logs {
  readonly info: Log;
  readonly warn: Log;
  readonly error: Log;
}

export interface EngineOptions extends Logs {
  readonly host: string;
  /** The port that the server listens on. */
  readonly port: number;
  readonly bootId: string;
  readonly tls: TlsMaterial | undefined;
  readonly metrics: Metrics;
  /** The engine calls this to shut the server down after a fatal error. */
  readonly stop: () => void;
}
