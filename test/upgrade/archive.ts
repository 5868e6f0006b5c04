/**
 * A broker and its store, with a tiered topic and an encrypted point. It is a cluster of its own, because the other
 * recorded brokers are also opened without a store. From level 16 on, the topic's manifest was repaired, the point's
 * tails are redacted, and a second topic has a segment with erased records.
 */
import { deepStrictEqual } from 'node:assert';
import { rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { Relevo } from '@relevo/client';
import { LONG_TIMEOUTS, TestCluster } from '../lib/cluster.ts';
import { until } from '../lib/wait.ts';
import { DELIVERY, readDelivery, recordDelivery } from './delivery.ts';
import { filesBelow, unpackRecorded } from './recorded-cluster.ts';
import type { RecordedArchive } from './recorded-cluster.ts';

const topic = 'tiered';
/** Each long value is a range, and they need more than one page of a manifest. The last one is in a tail. */
const VALUES = [...Array.from({ length: 100 }, (_, at) => `${at}`.padEnd(2000, '.')), 'tail'];
const SETTINGS = {
  ...LONG_TIMEOUTS,
  'archive.store': 'store',
  'archive.secret.file': 'archive-secret',
  'archive.range.bytes': 1024,
  'backup.interval.ms': 0,
  'backup.retention.ms': '3650d',
  'default.replication.factor': 1,
  'min.insync.replicas': 1,
  'log.retention.ms': -1,
  'log.retention.check.interval.ms': 100,
  'offsets.retention.minutes': 2 ** 31 - 1,
  'offsets.topic.num.partitions': 1,
};

/** What `readArchive` must return. */
export const ARCHIVE = {
  reopened: { live: [...VALUES, 'later'], atPoint: VALUES, problems: [] },
  restored: { atPoint: VALUES, delivery: DELIVERY },
};

export const recordArchive = (): Promise<RecordedArchive> =>
  withBroker({}, async (relevo, cluster) => {
    const { admin } = relevo;
    const config = {
      'remote.storage.enable': 'true',
      'segment.bytes': 65_536,
    };
    await admin.createTopic({ topic, partitions: 1, config });
    const producer = relevo.producer();
    for (const value of VALUES.slice(0, -1)) await producer.send({ topic, value });
    await admin.backups.create();
    const paths = () => Object.keys(filesBelow(cluster.directory));
    rmSync(
      join(
        cluster.directory,
        paths().find((path) => /ranges.*\/0\/5-/.test(path)),
      ),
    );
    await admin.alterTopicConfig({ topic, set: { 'local.retention.ms': 1 } });
    await recordErasure(relevo, cluster);
    await until('most records to be only in the store', async () =>
      (await admin.backups.status()).topics.some((one) => one.isTiered && one.localBytes < 65_536),
    );
    await admin.alterTopicConfig({ topic, set: { 'local.retention.ms': -1 } });
    await producer.send({ topic, value: 'tail' });
    await recordDelivery(relevo);
    await admin.createTopic({ topic: 'purged', partitions: 1 });
    await producer.send({ topic: 'purged', value: 'private' });
    const { id } = await admin.backups.create();
    await admin.deleteTopic('purged', { purge: true });
    await admin.backups.eraseTopic('purged');
    await producer.send({ topic, value: 'later' });
    await cluster.broker(1).stop();
    const files = Object.entries(filesBelow(cluster.directory));
    const below = (folder: string) =>
      Object.fromEntries(files.filter(([path]) => path.startsWith(folder)));
    return { point: id, broker: below('broker-1/'), store: below('store/') };
  });

async function recordErasure(relevo: Relevo, cluster: TestCluster): Promise<void> {
  const { admin } = relevo;
  await admin.createTopic({ topic: 'trimmed', partitions: 1 });
  const producer = relevo.producer({ compression: 'none' });
  for (const value of ['forget me', 'kept']) await producer.send({ topic: 'trimmed', value });
  await admin.deleteRecords({ topic: 'trimmed', before: 1 });
  await admin.alterBrokerSettings({ set: { 'erasure.deadline.ms': 40_000 } });
  await until('the erasure', () =>
    Object.values(filesBelow(cluster.broker(1).directory)).every(
      (file) => !Buffer.from(file, 'base64').includes('forget me'),
    ),
  );
  await admin.alterBrokerSettings({ set: { 'erasure.deadline.ms': -1 } });
}

/** Starts the recorded broker, and an empty one that has only a copy of the store. */
export async function readArchive({ point, broker, store }: RecordedArchive) {
  const reopened = await withBroker({ ...broker, ...store }, async (relevo) => {
    const { backups } = relevo.admin;
    await backups.restoreTopic(point, { topic, as: 'earlier' });
    const [live, atPoint] = [await valuesOf(relevo, topic), await valuesOf(relevo, 'earlier')];
    const { problems } = await backups.verify((await backups.create()).id);
    if (Object.keys(broker).some((path) => path.includes('/trimmed-0/')))
      deepStrictEqual(await valuesOf(relevo, 'trimmed'), ['kept']);
    return { live, atPoint, problems };
  });
  const restored = await withBroker(store, async (relevo) => {
    await relevo.admin.backups.restoreCluster(point);
    return { atPoint: await valuesOf(relevo, topic), delivery: await readDelivery(relevo) };
  });
  return { reopened, restored };
}

async function valuesOf(relevo: Relevo, name: string): Promise<string[]> {
  const end = await relevo.producer().send({ topic: name, value: 'end' });
  const values: string[] = [];
  for await (const { offset, value } of relevo.consumer({ topics: [name], from: 'earliest' })) {
    if (offset === end.offset) break;
    values.push(String(value));
  }
  return values;
}

async function withBroker<Result>(
  files: RecordedArchive['store'],
  use: (relevo: Relevo, cluster: TestCluster) => Promise<Result>,
): Promise<Result> {
  const cluster = await TestCluster.create({ brokers: 1, settings: SETTINGS });
  try {
    unpackRecorded({ files }, cluster.directory);
    writeFileSync(
      join(cluster.directory, 'archive-secret'),
      'the secret of the recorded restore point\n',
      { mode: 0o600 },
    );
    cluster.broker(1).start();
    await cluster.ready();
    await using relevo = await Relevo.connect({ bootstrap: cluster.bootstrap, logLevel: 'silent' });
    return await use(relevo, cluster);
  } finally {
    await cluster.destroy();
  }
}
