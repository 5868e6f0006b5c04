/** The last release without tiered storage accepted its settings, and ignored them. Such a topic must lose nothing. */
import { appendFileSync, readdirSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { Relevo } from '@relevo/client';
import { expect, onTestFinished, test } from 'vitest';
import { LONG_TIMEOUTS, TestCluster } from '../../lib/cluster.ts';
import { until } from '../../lib/wait.ts';
import { earlierVersion, hasCommit } from '../../upgrade/earlier-version.ts';

const COMMIT = '245b8e306bb355ef2a65a570421a74eafcd83b22';
const TIERED = { 'remote.storage.enable': 'true', 'local.retention.ms': '1' };
const TOPICS = { tiered: TIERED, compacted: { ...TIERED, 'cleanup.policy': 'compact' } };

test.skipIf(!hasCommit(COMMIT)).each(['without a store', 'with a store'])(
  'a topic with a short local retention is whole after an upgrade %s',
  { timeout: 400_000 },
  async (kind) => {
    const previous = earlierVersion(COMMIT);
    onTestFinished(() => previous.remove());
    const cluster = await TestCluster.create({
      settings: {
        ...LONG_TIMEOUTS,
        'log.segment.bytes': 65_536,
        'log.retention.check.interval.ms': 100,
      },
    });
    onTestFinished(() => cluster.destroy());
    for (const broker of cluster.brokers) broker.start([previous.cli]);
    await cluster.ready(180_000);
    await using relevo = await Relevo.connect({ bootstrap: cluster.bootstrap, logLevel: 'silent' });
    const { admin } = relevo;
    for (const [topic, config] of Object.entries({ ...TOPICS, expiring: { 'retention.ms': '1' } }))
      await admin.createTopic({ topic, partitions: 1, replicationFactor: 3, config });

    const segmentsOf = (topic: string) =>
      cluster.brokers.map(({ directory }) =>
        readdirSync(directory, { recursive: true, encoding: 'utf8' })
          .filter((path) => path.includes(topic) && path.endsWith('.log'))
          .map((path) => Number(/(\d+)\.log$/.exec(path)[1])),
      );
    const isDeletedLocally = (topic: string, offset: number) =>
      segmentsOf(topic).every((starts) => starts.length > 0 && Math.min(...starts) > offset);
    const values: string[] = [];
    const producer = relevo.producer();
    const writeAndCompare = async () => {
      const first = values.length;
      for (let count = 0; count < 20; count++) {
        const key = `${values.length}`;
        const value = key.padEnd(20_000, '.');
        values.push(value);
        for (const topic of [...Object.keys(TOPICS), 'expiring'])
          await producer.send({ topic, key, value });
      }
      await until('retention to run on each broker', () => isDeletedLocally('expiring', first), {
        state: () => segmentsOf('expiring'),
      });
      for (const topic of Object.keys(TOPICS)) {
        let offset = 0;
        for await (const record of relevo.consumer({ topics: [topic], from: 'earliest' })) {
          expect([record.offset, String(record.value)]).toEqual([offset, values[offset]]);
          if (++offset === values.length) break;
        }
      }
    };

    await writeAndCompare();
    // A file is in the way at first, so nothing can be uploaded.
    const store = join(cluster.directory, 'store');
    writeFileSync(store, '');
    for (const broker of cluster.brokers) expect(await broker.stop()).toBe(0);
    for (const broker of cluster.brokers) {
      if (kind === 'with a store') appendFileSync(broker.configFile, 'archive.store: store\n');
      broker.start();
    }
    await cluster.ready();
    await writeAndCompare();
    for (const starts of segmentsOf('tiered')) expect(starts).toContain(0);
    if (kind === 'without a store') return;

    const errors = cluster
      .broker(1)
      .logLines()
      .filter(({ level }) => level === 'error');
    expect(errors).toMatchObject([{ event: 'archive.store does not work' }]);
    rmSync(store);
    await until('the old records to be only in the store', () => isDeletedLocally('tiered', 20));
    await writeAndCompare();
    expect(await admin.backups.verify((await admin.backups.create()).id)).toMatchObject({
      problems: [],
    });
  },
);
