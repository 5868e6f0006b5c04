/** Reads tiered partitions at random offsets and timestamps, and compares the results with the committed records. */
import { partitionName } from '@relevo/base/ids';
import { RelevoError } from '@relevo/client';
import type { LiveTopic } from '@relevo/controller/image';
import { archivePointerOf } from '@relevo/controller/parts/archive';
import {
  firstRecordDifference,
  decodeRecordsOfBatch,
  decodeLatin1,
  readCommittedVisibleRecords,
} from '../../checkers/commits.ts';
import type { StringDecodedRecord } from '../../checkers/commits.ts';
import { readReplicaBatchesFromDisk } from '../../checkers/replica-checker.ts';
import { assertInSimulation } from '../../cluster/run.ts';
import type { Prng } from '../../world/prng.ts';
import type { SimulatedClusterFixture } from '../rig.ts';
import { tryClusterCall } from './check-restored.ts';

const READ_MS = 1_000;

/** Reads tiered records at a random offset and checks them. The topic must have no renames or unclean elections. */
export async function readTieredRecords(
  { world, cluster, client }: SimulatedClusterFixture,
  image: LiveTopic,
  prng: Prng,
): Promise<void> {
  const { id: topicId, name: topic, storageName } = image;
  const partition = prng.integer(0, image.partitions.length - 1);
  const name = partitionName(storageName, partition);
  const { startOffset, endOffset } = archivePointerOf(cluster.image, topicId, partition);
  const leader = cluster.leaderOf(name);
  if (leader === undefined) return;
  const { disk, dataDir } = cluster.replica(leader.broker);
  const localStart =
    readReplicaBatchesFromDisk(disk, dataDir, name)[0]?.baseOffset ?? leader.highWatermark;
  const isCovered = localStart <= Math.max(endOffset, leader.logStartOffset);
  assertInSimulation(
    isCovered || cluster.damage.has(leader.broker),
    `B1: ${name} is uploaded up to ${endOffset}, but its leader's disk starts at ${localStart}`,
  );
  if (startOffset >= endOffset) return;
  const log = (): Uint8Array[] =>
    cluster.monitor.partitions.commits({ topicId, partition }).map(({ batch }) => batch);
  const from = prng.integer(startOffset, endOffset - 1);
  const expected = (): StringDecodedRecord[] =>
    readCommittedVisibleRecords(log()).filter(({ offset }) => offset >= from);
  const [first, ...more] = expected();
  if (first === undefined) return;
  const isDeleted = (offset: number): boolean => {
    const starts = [leader, cluster.leaderOf(name)].map((led) => led?.logStartOffset ?? Infinity);
    return !cluster.image.topicsById.has(topicId) || offset < Math.max(...starts);
  };

  const found: StringDecodedRecord[] = [];
  const consumer = client.consumer({
    ...world.drawRack(),
    partitions: [{ topic, partition, from: { offset: from } }],
    isolation: 'read_committed',
    onOutOfRange: 'error',
  });
  void world.sleep(READ_MS).then(() => consumer.close());
  try {
    for await (const { offset, timestamp, key, value } of consumer)
      if (
        found.push({ offset, timestamp, key: decodeLatin1(key), value: decodeLatin1(value) }) >
        more.length
      )
        break;
  } catch (error) {
    if (!(error instanceof RelevoError)) throw error;
    const isDamage = error.code === 'CORRUPT_RECORDS' && cluster.damage.corruptedNodes.size > 0;
    assertInSimulation(
      isDamage || isDeleted(from),
      `B1: a reader of ${name}@${from} has failed: ${error.message}`,
    );
  }
  const wrong = firstRecordDifference(found, expected().slice(0, found.length));
  assertInSimulation(wrong === undefined, `B1: a reader of ${name}@${from} ${wrong}`);
  world.count(
    'archive: remote records read',
    found.filter(({ offset }) => offset < localStart).length,
  );

  const { timestamp } = first;
  const lookup = client.admin.listOffsets({
    topic,
    partitions: [partition],
    at: timestamp,
    timeoutMs: READ_MS,
  });
  const [answer] = (await tryClusterCall(world, lookup)) ?? [];
  const { offset } =
    log()
      .flatMap(decodeRecordsOfBatch)
      .find((each) => each.timestamp >= timestamp) ?? first;
  if (answer === undefined || isDeleted(offset)) return;
  assertInSimulation(
    answer.offset === offset,
    `B1: ${name} finds time ${timestamp} at ${answer.offset}, not at ${offset}`,
  );
  if (offset < localStart) world.count('archive: remote lookups by time');
}
