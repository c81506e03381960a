/** The metrics that a server only has on etcd or with certificates, in the text format that a scraper reads. */
import { readFileSync } from 'node:fs';
import { etcdFigures } from '../../../src/server/commands/etcd-engine.ts';
import { certificateFigures } from '../../../src/server/commands/tls-files.ts';
import { Metrics } from '../../../src/server/http/metrics.ts';
import { tlsFixture } from '../process/tls.ts';

export const rareMetrics = new Metrics(() => [
  ...etcdFigures({ slot: undefined, leaseLeftMs: 0, claimsLost: 0, answersRecovered: 0, waiting: 0 }),
  ...certificateFigures({ tls: { cert: readFileSync(tlsFixture('first.pem'), 'utf8') }, etcd: undefined }),
]).text([]);
