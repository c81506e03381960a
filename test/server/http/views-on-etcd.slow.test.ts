/** Tests views at servers on one etcd that have different `--count-views` flags. */
import { expect, test } from 'vitest';
import { EtcdCluster, etcdSuffix, hasEtcd } from '../../support/etcd/etcd-cluster.ts';
import { startServer } from '../../support/process/server-process.ts';

test.skipIf(!hasEtcd)(
  `views leave a tenth of --max-visitors to programs, even if another server has turned views off for the store${etcdSuffix}`,
  async () => {
    const { endpoint } = await EtcdCluster.start(1);
    const args = ['--port', '0', '--store', `etcd://${endpoint}/views`, '--max-visitors', '10'];
    const server = await startServer({ isBare: true, args: [...args, '--count-views', 'views/'] });
    await startServer({ isBare: true, args });
    for (let visitor = 0; visitor < 12; visitor++) await server.get(`/views/views%2Ftea.svg?once=${visitor}`);
    expect((await server.read('views/tea')).value).toBe(9);
    expect((await server.post('/counter/incr/jobs', { once: 'job' })).status).toBe(200);
  },
);
