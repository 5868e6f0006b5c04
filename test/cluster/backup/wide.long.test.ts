import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { Relevo } from '@relevo/client';
import { expect, onTestFinished, test } from 'vitest';
import { LONG_TIMEOUTS, TestCluster } from '../../lib/cluster.ts';

const TOPICS = ['a', 'b'];
const PARTITIONS = [...Array(5000).keys()];

test('10,000 partitions come back, which takes several metadata entries', async () => {
  const store = mkdtempSync(join(tmpdir(), 'relevo-store-'));
  onTestFinished(() => rmSync(store, { recursive: true }));
  const withCluster = async (use: (relevo: Relevo) => Promise<unknown>) => {
    const settings = { ...LONG_TIMEOUTS, 'archive.store': store, 'backup.interval.ms': 0 };
    const cluster = await TestCluster.start({ brokers: 1, settings });
    const relevo = await Relevo.connect({ brokers: cluster.bootstrap, logLevel: 'error' });
    try {
      await use(relevo);
    } finally {
      await relevo.close();
      await cluster.destroy();
    }
  };

  await withCluster(async (relevo) => {
    const producer = relevo.producer();
    for (const topic of TOPICS) {
      await relevo.admin.createTopic({
        topic,
        partitions: PARTITIONS.length,
        replicationFactor: 1,
      });
      await Promise.all(
        PARTITIONS.map((partition) =>
          producer.send({ topic, partition, value: topic + partition }),
        ),
      );
    }
    await relevo.admin.backups.create();
  });

  await withCluster(async (relevo) => {
    await relevo.admin.backups.restoreCluster('latest');
    let left = TOPICS.length * PARTITIONS.length;
    for await (const { topic, partition, offset, value } of relevo.consumer({
      topics: TOPICS,
      from: 'earliest',
    })) {
      expect([offset, String(value)]).toEqual([0, topic + partition]);
      if (--left === 0) break;
    }
  });
}, 400_000);
