/**
 * Implements the faults `loss`, `duplicate` and `delay`.
 *
 * Each affects a share of all messages between nodes and services.
 */
import type { FaultKind } from './fault.ts';

/**
 * The maximum severity of each fault. Whenever a fault starts, its actual values are drawn uniformly between 0 and
 * these.
 */
export const limits = {
  /** The fraction of messages that are lost. */
  loss: 0.3,
  /**
   * The fraction of messages that are delivered twice. The second copy arrives up to `duplicateDelayMs` after the
   * first.
   */
  duplication: 0.3,
  duplicateDelayMs: 5000,
  /**
   * The fraction of messages that are delayed, by up to `delayMs`. That exceeds the clients' timeout, so a request can
   * take effect after its client has given up.
   */
  delay: 0.3,
  delayMs: 6000,
} as const;

const percent = (share: number): string => `${(100 * share).toFixed(0)} %`;

export const loss: FaultKind = {
  help: 'messages are lost',
  begin: ({ random }) => {
    const share = random.next() * limits.loss;
    return {
      description: `${percent(share)} of messages lost`,
      reroute: (copiesMs) => copiesMs.filter(() => random.next() >= share),
    };
  },
};

export const duplicate: FaultKind = {
  help: 'messages arrive twice',
  begin: ({ random }) => {
    const share = random.next() * limits.duplication;
    return {
      description: `${percent(share)} of messages twice`,
      reroute: (copiesMs) =>
        copiesMs.flatMap((ms) =>
          random.next() < share ? [ms, ms + random.next() * limits.duplicateDelayMs] : [ms],
        ),
    };
  },
};

/** Delays some messages, so that they arrive out of order, or after their senders have given up. */
export const delay: FaultKind = {
  help: 'messages are late',
  begin: ({ random }) => {
    const share = random.next() * limits.delay;
    const mostMs = random.next() * limits.delayMs;
    return {
      description: `${percent(share)} of messages up to ${mostMs.toFixed(0)} ms late`,
      reroute: (copiesMs) => copiesMs.map((ms) => (random.next() < share ? ms + random.next() * mostMs : ms)),
    };
  },
};
