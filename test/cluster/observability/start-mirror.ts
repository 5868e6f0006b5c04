import { Relevo } from '@relevo/client';
import type { TestCluster } from '../../lib/cluster.ts';

/** Each broker leads one of its partitions. */
export async function startMirror(relevo: Relevo, source: TestCluster): Promise<void> {
  await source.ready();
  const old = await Relevo.connect({ brokers: source.bootstrap });
  await old.admin.createTopic({ topic: 'mirrored', partitions: 3, replicationFactor: 1 });
  await old.close();
  await relevo.admin.mirrors.create('old', {
    source: { bootstrap: [source.kafka] },
    options: { topics: ['mirrored'] },
  });
}
