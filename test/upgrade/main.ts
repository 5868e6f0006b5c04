/**
 * `npm run suite -- record` writes `test/upgrade/recordings/level-N-COMMIT.json.gz`: the data directories of three brokers as this commit leaves
 * them. Run it when a change of the formats on disk is complete; `test/cluster/upgrades/upgrade.test.ts` and the swarm's
 * profile `upgrades` open all of them.
 */
import { execFileSync } from 'node:child_process';
import { statSync, truncateSync } from 'node:fs';
import { join } from 'node:path';
import { Relevo } from '@relevo/client';
import { PartitionDirectoryNamer } from '@relevo/log/files/partition-directory-namer';
import { LOG_SUFFIX, offsetFileName } from '@relevo/log/files/file-names';
import { readJournal } from '@relevo/log/journal/journal-reader';
import { crc32c } from '@relevo/runtime/crc32c';
import { NodeDisk } from '@relevo/runtime/disk';
import { LONG_TIMEOUTS, TestCluster } from '../lib/cluster.ts';
import { WITH_MQTT, mqttPorts } from '../lib/mqtt-ports.ts';
import { DEADLINE_MS } from '../lib/wait.ts';
import { untilHandedBack } from '../lib/workload.ts';
import { recordApplications } from './applications.ts';
import { recordArchive } from './archive.ts';
import { recordDelivery } from './delivery.ts';
import { recordFailover } from './failover.ts';
import { recordJobNames } from './job-names.ts';
import { recordKeptWork } from './kept-work.ts';
import { recordMirror } from './mirrors.ts';
import { recordMoves } from './moves.ts';
import { recordLastingJobs } from './lasting-jobs.ts';
import { LONG_SESSIONS, recordMqtt } from './mqtt.ts';
import { recordOwners } from './owners.ts';
import { recordIds } from './record-ids.ts';
import { recordRateLimit } from './rate-limit.ts';
import { recordSchedules } from './schedules.ts';
import { filesBelow, writeRecorded } from './recorded-cluster.ts';
import type { RecordedRecord } from './recorded-cluster.ts';
import { OPTIONAL_LOGINS, recordLogOut, recordSecurity } from './security.ts';
import { recordUndo } from './undo.ts';
import { recordContexts, recordSchemas } from './schemas.ts';

/** Small, so that there are several segments. */
const SEGMENT_BYTES = 65_536;
const COUNT = 1_000;
/** Above the limit of earlier versions. */
const LARGE_BYTES = 8 * 1024 * 1024 + 1;

// The records are dated 2023.
const cluster = await TestCluster.start({
  ...WITH_MQTT,
  settings: {
    ...LONG_TIMEOUTS,
    'http.api': true,
    'sasl.plaintext.secrets.allowed': true,
    ...LONG_SESSIONS,
    ...OPTIONAL_LOGINS,
    'log.retention.ms': -1,
  },
});
const relevo = await Relevo.connect({ brokers: cluster.bootstrap });
try {
  const { admin } = relevo;
  const config = { 'segment.bytes': String(SEGMENT_BYTES) };
  await admin.createTopic({ topic: 'orders', partitions: 3, replicationFactor: 3, config });
  await admin.createTopic({ topic: 'single', partitions: 3, replicationFactor: 1 });
  await admin.createTopic({ topic: 'deleted', partitions: 3, replicationFactor: 3 });
  const producers = [relevo.producer(), relevo.producer({ compression: 'gzip' })];
  await producers[0]?.send({ topic: 'deleted', value: 'gone' });
  const records: RecordedRecord[] = [];
  for (let at = 0; at < COUNT; at++) {
    const key = at % 7 === 0 ? null : `key-${at % 11}`;
    const value = at % 13 === 0 ? null : `value ${at} ${'x'.repeat(at % 900)}`;
    const timestamp = 1_700_000_000_000 + at * 1000;
    const topic = at % 4 === 0 ? 'single' : 'orders';
    const producer = producers[at % 2];
    if (producer === undefined) throw new Error('there are two producers');
    const receipt = await producer.send({ topic, key, value, timestamp, headers: { at: `${at}` } });
    const { partition, offset } = receipt;
    const headers = [['at', `${at}`]] as const;
    records.push({ topic, partition, offset, key, value, headers, timestamp });
  }
  const anySize = { 'max.message.bytes': 2 ** 31 - 1 };
  // Some disks cannot tell the first name from `orders`.
  for (const [topic, value] of [
    ['Orders', 'upper case'],
    ['large', 'x'.repeat(LARGE_BYTES)],
  ] as const) {
    await admin.createTopic({
      topic,
      partitions: 1,
      replicationFactor: topic === 'large' ? 1 : 3,
      config: anySize,
    });
    const record = { topic, key: null, value, timestamp: 1_700_000_000_000 };
    const producer = relevo.producer({ maxRecordBytes: 2 * LARGE_BYTES });
    const { partition, offset } = await producer.send(record);
    records.push({ ...record, partition, offset, headers: [] });
  }
  await admin.deleteTopic('deleted', { purge: true });
  const readers = relevo.consumer({ group: 'readers', topics: ['orders'], from: 'earliest' });
  let read = 0;
  for await (const _ of readers) if (++read === COUNT / 2) break;
  const { partitions } = await admin.describeGroup('readers');
  const committed = partitions.map(({ topic, partition, offset }) => ({
    topic,
    partition,
    offset,
  }));
  records.push(await recordIds(relevo));
  await recordDelivery(relevo);
  await recordLastingJobs(relevo);
  await recordJobNames(relevo);
  await recordKeptWork(relevo);
  await recordUndo(relevo);
  await recordSchedules(relevo);
  await recordSchemas(relevo);
  await recordContexts(relevo);
  await recordSecurity(relevo);
  await recordLogOut(cluster.broker(1).httpAddress);
  await recordRateLimit(relevo);
  await recordOwners(relevo, cluster.bootstrap);
  await recordMqtt(relevo, mqttPorts(cluster)[0]);
  await admin.brokers.degrade(2);
  await admin.brokers.endDegradation(2);
  await untilHandedBack(relevo, DEADLINE_MS);
  records.push(...(await recordMoves(relevo)));
  const { features } = await admin.describeCluster();
  await relevo.close();
  // One crash, so that there is something to recover, and two orderly stops.
  await cluster.broker(3).kill();
  loseJournaled(cluster.broker(3).directory);
  await cluster.broker(2).stop();
  await cluster.broker(1).stop();
  const files = Object.fromEntries(
    cluster.brokers.flatMap(({ id, directory }) =>
      Object.entries(filesBelow(directory)).map(([path, bytes]) => [`broker-${id}/${path}`, bytes]),
    ),
  );
  const commit = execFileSync('git', ['rev-parse', '--short', 'HEAD']).toString().trim();
  const level = String(features[0]?.level).padStart(2, '0');
  const path = join(import.meta.dirname, 'recordings', `level-${level}-${commit}.json.gz`);
  writeRecorded(path, {
    commit,
    records,
    deleted: ['deleted'],
    committed,
    hasDelivery: true,
    hasLastingJobs: true,
    hasJobNames: true,
    hasKeptWork: true,
    hasMoves: true,
    hasSecurity: true,
    hasRateLimit: true,
    hasPermitWait: true,
    hasMqtt: true,
    hasOwners: true,
    hasUndo: true,
    hasSchedules: true,
    hasSchemas: true,
    hasContexts: true,
    applications: await recordApplications(),
    archive: await recordArchive(),
    mirror: await recordMirror(),
    failover: await recordFailover(),
    files,
  });
  process.stdout.write(`wrote ${path}: ${Object.keys(files).length} files\n`);
} finally {
  await cluster.destroy();
}

/** Takes the last append out of each segment that has it in the journal, as a power cut may. */
function loseJournaled(root: string): void {
  const disk = new NodeDisk();
  const names = new PartitionDirectoryNamer(disk, root);
  for (const log of readJournal(root, { disk, crc32c, names }).logs.values()) {
    const last = log.entries.at(-1);
    if (last?.segment === undefined) continue;
    const path = join(root, names.of(log), offsetFileName(last.segment, LOG_SUFFIX));
    if (statSync(path).size !== last.position + last.records.length) continue;
    truncateSync(path, last.position);
    process.stdout.write(`only the journal has the end of ${log.name}\n`);
  }
}
