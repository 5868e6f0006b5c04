/** This version opens the data directories of earlier ones, and goes on from there. */
import { basename, join } from 'node:path';
import { Relevo } from '@relevo/client';
import { expect } from 'vitest';
import { TestCluster } from '../lib/cluster.ts';
import { WITH_MQTT, mqttPorts } from '../lib/mqtt-ports.ts';
import { until } from '../lib/wait.ts';
import { checkApplications } from './applications.ts';
import { ARCHIVE, readArchive } from './archive.ts';
import { DELIVERY, DELIVERY_TOPICS, readDelivery } from './delivery.ts';
import { FAILOVER, readFailover } from './failover.ts';
import { NAMED_TOPIC, checkJobNames } from './job-names.ts';
import { KEPT_TOPIC, checkKeptWork } from './kept-work.ts';
import { MIRROR, readMirror } from './mirrors.ts';
import { MOVES, finishMoves } from './moves.ts';
import { LASTING_JOBS, LASTING_TOPIC, readLastingJobs } from './lasting-jobs.ts';
import { MQTT, readMqtt } from './mqtt.ts';
import { OWNERS } from './owners.ts';
import { LONG_IDS, checkIds } from './record-ids.ts';
import { RATE_LIMIT, countDailyJobs, readRateLimit } from './rate-limit.ts';
import { SCHEDULES, readSchedules } from './schedules.ts';
import { readRecorded, recordingsIn, unpackRecorded } from './recorded-cluster.ts';
import type { RecordedRecord } from './recorded-cluster.ts';
import { OPTIONAL_LOGINS, SECURITY, readSecurity } from './security.ts';
import { UNDO, readUndo } from './undo.ts';
import { CONTEXTS, SCHEMAS, readContexts, readSchemas } from './schemas.ts';

export const FOLDER = join(import.meta.dirname, 'recordings');

export const RECORDINGS = recordingsIn(FOLDER).map((path) => basename(path));
/** A recent recording has several clusters, and takes over a minute on an idle machine. */
export const OPENING_MS_MAX = 300_000;
/** The recorded records and offsets are older than the default retention. */
const KEEP_FOREVER = {
  ...LONG_IDS,
  // The audit log has a retention of its own.
  'log.retention.check.interval.ms': 2 ** 31 - 1,
  'log.retention.ms': -1,
  'offsets.retention.minutes': 2 ** 31 - 1,
};

const text = (bytes: Uint8Array | null): string | null =>
  bytes === null ? null : Buffer.from(bytes).toString();

async function readAll(relevo: Relevo, topics: string[], count: number): Promise<RecordedRecord[]> {
  const found: RecordedRecord[] = [];
  for await (const record of relevo.consumer({ topics, from: 'earliest', includeCopies: true })) {
    const { topic, partition, offset, timestamp } = record;
    const headers = record.headers.map(([name, value]) => [name, text(value)] as const);
    const [key, value] = [text(record.key), text(record.value)];
    found.push({ topic, partition, offset, key, value, headers, timestamp });
    if (found.length === count) break;
  }
  return found;
}

const place = ({ topic, partition, offset }: RecordedRecord): string =>
  `${topic} ${partition} ${String(offset).padStart(6, '0')}`;
const inOrder = (records: readonly RecordedRecord[]): RecordedRecord[] =>
  records.toSorted((a, b) => (place(a) < place(b) ? -1 : 1));

export async function openRecording(name: string): Promise<void> {
  const earlier = readRecorded(join(FOLDER, name));
  const cluster = await TestCluster.create({
    ...(earlier.hasMqtt === true && WITH_MQTT),
    settings: { ...KEEP_FOREVER, ...(earlier.hasSecurity === true && OPTIONAL_LOGINS) },
  });
  try {
    unpackRecorded(earlier, cluster.directory);
    for (const broker of cluster.brokers) broker.start();
    await cluster.ready();
    const relevo = await Relevo.connect({ brokers: cluster.bootstrap });
    const topics = (await relevo.admin.listTopics())
      .map(({ topic }) => topic)
      .filter((topic) => !topic.startsWith('__'));
    const delivery = earlier.hasDelivery === true ? [...DELIVERY_TOPICS] : [];
    if (earlier.hasLastingJobs === true) delivery.push(LASTING_TOPIC);
    if (earlier.hasJobNames === true) delivery.push(NAMED_TOPIC);
    if (earlier.hasKeptWork === true) delivery.push(KEPT_TOPIC);
    const mqtt = earlier.hasMqtt === true ? ['mqtt'] : [];
    const ticks = earlier.hasSchedules === true ? ['ticks'] : [];
    const withRecords = [...new Set(earlier.records.map(({ topic }) => topic))];
    expect(topics.toSorted()).toEqual([...delivery, ...mqtt, ...ticks, ...withRecords].toSorted());
    if (earlier.hasMoves === true) expect(await finishMoves(relevo)).toEqual(MOVES);
    const { length } = earlier.records;
    const found = await readAll(relevo, withRecords, length);
    expect(inOrder(found)).toEqual(inOrder(earlier.records));
    await checkIds(relevo, earlier.records);
    if (earlier.committed !== undefined) {
      const { partitions } = await relevo.admin.describeGroup('readers');
      const committed = partitions.map(({ topic, partition, offset }) => ({
        topic,
        partition,
        offset,
      }));
      expect(committed).toEqual(earlier.committed);
    }
    if (earlier.hasDelivery === true) expect(await readDelivery(relevo)).toEqual(DELIVERY);
    if (earlier.hasLastingJobs === true)
      expect(await readLastingJobs(relevo)).toEqual(LASTING_JOBS);
    if (earlier.hasJobNames === true) await checkJobNames(relevo);
    if (earlier.hasKeptWork === true) await checkKeptWork(relevo);
    if (earlier.hasSecurity === true)
      expect(await readSecurity(relevo, cluster.bootstrap)).toEqual(SECURITY);
    if (earlier.hasMqtt === true)
      expect(await readMqtt(relevo, mqttPorts(cluster)[1])).toEqual(MQTT);
    if (earlier.hasRateLimit === true) expect(await readRateLimit(relevo)).toEqual(RATE_LIMIT);
    if (earlier.hasPermitWait === true) expect(await countDailyJobs(relevo)).toBe(0);
    if (earlier.hasOwners === true)
      expect(await relevo.admin.security.deadLetterRights()).toEqual(OWNERS);
    if (earlier.hasSchedules === true) expect(await readSchedules(relevo)).toEqual(SCHEDULES);
    if (earlier.hasUndo === true) expect(await readUndo(relevo)).toEqual(UNDO);
    if (earlier.hasSchemas === true) expect(await readSchemas(relevo)).toEqual(SCHEMAS);
    if (earlier.hasContexts === true) expect(await readContexts(relevo)).toEqual(CONTEXTS);
    // New records continue the logs.
    const receipt = await relevo.producer().send({ topic: 'orders', value: 'new', partition: 0 });
    const before = earlier.records.filter((one) => one.topic === 'orders' && one.partition === 0);
    expect(receipt.offset).toBe(before.length);
    // All nodes are new, so the cluster starts to use what they support.
    await until('the feature levels to rise', async () => {
      const { features } = await relevo.admin.describeCluster();
      return features.every(({ level, supported }) => supported > 0 && level === supported);
    });
    // Only a cluster that was created with undo keeps deleted topics unasked.
    await relevo.admin.deleteTopic('orders');
    expect(await relevo.admin.listDeletedTopics()).toHaveLength(earlier.hasUndo === true ? 1 : 0);
    await relevo.close();
    for (const broker of cluster.brokers) expect(await broker.stop()).toBe(0);
  } finally {
    await cluster.destroy();
  }
  if (earlier.applications !== undefined) await checkApplications(earlier.applications);
  if (earlier.archive !== undefined) expect(await readArchive(earlier.archive)).toEqual(ARCHIVE);
  if (earlier.mirror !== undefined) expect(await readMirror(earlier.mirror)).toEqual(MIRROR);
  if (earlier.failover !== undefined)
    expect(await readFailover(earlier.failover)).toEqual(FAILOVER);
}
