/** Declares the interface between the server program and its storage engines. */
import type { Log } from '../../common/runtime/log.ts';
import type { TlsMaterial } from '../../common/runtime/tls-material.ts';
import type { Figure, Metrics } from '../http/metrics.ts';
import type { GatewayOptions } from '../store/etcd/gateway.ts';
import type { Served } from '../http/server.ts';

export interface Engine extends Served {
  /** Resolves when the server accepts increments for the first time. */
  readonly served: Promise<void>;
  /** Further metrics of the engine. */
  readonly figures: () => readonly Figure[];
  /** Details for the log line that announces the server. */
  readonly details: Readonly<Record<string, unknown>>;
  /** Whether the server had to stop because of a failure. The exit status is then 1. */
  readonly hasFailed: boolean;
  /** Uses new TLS material for connections to peers. */
  useTls(tls: TlsMaterial): void;
  /** Uses another user or other certificates for etcd. */
  useGateway?(options: GatewayOptions): void;
  /** Ends requests, hands over what others lack, and closes the store. */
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
  /** Stops the server after a failure. */
  readonly stop: () => void;
}
