/** Checks that restored topics have the records that were committed when the backup was taken (invariant B2). */
import { partitionName } from '@relevo/base/ids';
import { RelevoError } from '@relevo/client';
import type {
  ExpectedPartitionBackup,
  ExpectedRestorePoint,
} from '../../checkers/archive-checker.ts';
import {
  firstRecordDifference,
  lastValuesByKey,
  decodeRecordsOfBatch,
  decodeLatin1,
  readCommittedVisibleRecords,
} from '../../checkers/commits.ts';
import type { StringDecodedRecord } from '../../checkers/commits.ts';
import { assertInSimulation } from '../../cluster/run.ts';
import { LIVENESS_TIMEOUT_MS } from '../../cluster/simulated-cluster.ts';
import type { SimulationWorld } from '../../world/simulation-world.ts';
import { visitRecordsUntil } from '../rig.ts';
import type { SimulatedClusterFixture } from '../rig.ts';
import {
  COMPACTED_INPUT_TOPIC,
  TRANSACTIONAL_PROCESSOR_GROUP,
  INPUT_TOPIC,
  OUTPUT_TOPIC,
} from '../transactions/transaction-context.ts';

const RETRY_MS = 100;

/** Resolves with undefined if the cluster refuses the call, or does not answer. */
export const tryClusterCall = <Result>(
  world: SimulationWorld,
  call: Promise<Result>,
): Promise<Result | undefined> =>
  call.catch((error: unknown) => {
    if (!(error instanceof RelevoError)) throw error;
    world.note('admin', 'archive', `failed: ${error.code} ${error.message}`);
    return undefined;
  });

/** Repeats the call until it has a result. */
export async function retryUntilClusterAnswers<Result>(
  world: SimulationWorld,
  what: string,
  call: () => Promise<Result | undefined>,
): Promise<Result> {
  const deadlineMs = world.nowMs + LIVENESS_TIMEOUT_MS;
  for (;;) {
    const result = await world.within(what, LIVENESS_TIMEOUT_MS, tryClusterCall(world, call()));
    if (result !== undefined) return result;
    assertInSimulation(world.nowMs < deadlineMs, `liveness: gave up waiting until ${what}`);
    await world.sleep(RETRY_MS);
  }
}

/** Checks that a restored partition has the restore point's records, by writing a record and reading up to it. */
export async function checkRestoredPartition(
  rig: SimulatedClusterFixture,
  point: ExpectedRestorePoint,
  model: ExpectedPartitionBackup,
  topic: string = model.topic,
): Promise<void> {
  const { world, client } = rig;
  const { partition, startOffset, endOffset, isCompacted } = model;
  const name = `${partitionName(topic, partition)} from point ${point.id}`;
  const producer = client.producer({ lingerMs: 0 });
  // Use a unique key, so that compaction cannot replace a restored record with this one.
  const newKey = `after ${String(endOffset).padStart(11, '0')}`;
  const { offset: last } = await retryUntilClusterAnswers(world, `${name} is written`, () =>
    producer.send({ topic, partition, key: newKey, value: 'new' }),
  );
  await producer.close();
  assertInSimulation(last >= endOffset, `B2: ${name} has assigned offset ${last} again`);
  const found = await retryUntilClusterAnswers(world, `${name} is read`, async () => {
    const records: StringDecodedRecord[] = [];
    const partitions = [{ topic, partition, from: 'earliest' as const }];
    await visitRecordsUntil(
      rig,
      { partitions, isolation: 'read_committed' },
      ({ offset, timestamp, key, value }) => {
        if (offset < endOffset)
          records.push({ offset, timestamp, key: decodeLatin1(key), value: decodeLatin1(value) });
        return offset >= last;
      },
    );
    return records;
  });
  const expected = readCommittedVisibleRecords(model.batches, point.decided).filter(
    ({ offset }) => offset >= startOffset,
  );
  const wrong = isCompacted
    ? firstRecordDifference(lastValuesByKey(found), lastValuesByKey(expected))
    : firstRecordDifference(found, expected);
  assertInSimulation(wrong === undefined, `B2: ${name} ${wrong}`);
  world.count('archive: restored records read', found.length);
}

/**
 * Checks that each restored transaction is complete or absent, and that the output of the
 * read-process-write loop matches its committed offsets. Run `checkRestoredPartition` first.
 */
export async function checkRestoredTransactions(
  old: SimulatedClusterFixture,
  { world, client, cluster }: SimulatedClusterFixture,
  point: ExpectedRestorePoint,
): Promise<void> {
  const partitionsOf = (...topics: string[]): ExpectedPartitionBackup[] =>
    point.partitions.filter(({ topic }) => topics.includes(topic));
  const logOf = (
    { monitor }: SimulatedClusterFixture['cluster'],
    at: ExpectedPartitionBackup,
  ): Uint8Array[] => monitor.partitions.commits(at).map(({ batch }) => batch);
  const restored = (at: ExpectedPartitionBackup): StringDecodedRecord[] =>
    readCommittedVisibleRecords(logOf(cluster, at)).filter(({ offset }) => offset < at.endOffset);

  // Returns the transaction that wrote a value: `t7` for the value `t7.2`.
  const nameOf = (value: string | null): string | undefined => value?.split('.')[0];
  const written = partitionsOf(INPUT_TOPIC, COMPACTED_INPUT_TOPIC);
  const values = new Set(written.flatMap(restored).map(({ value }) => value));
  const committed = new Set(Array.from(values, nameOf));
  for (const { value } of written.flatMap((at) =>
    logOf(old.cluster, at).flatMap(decodeRecordsOfBatch),
  ))
    assertInSimulation(
      values.has(value) || !committed.has(nameOf(value)),
      `B2: point ${point.id} has a torn transaction, without ${value}`,
    );

  const outputs = partitionsOf(OUTPUT_TOPIC)
    .flatMap(restored)
    .map(({ value }) => String(value));
  const offsets = await retryUntilClusterAnswers(world, 'the offsets are known', async () => {
    if (cluster.unstablePartitions().length > 0) return undefined;
    const { groups } = await client.admin.listGroups();
    return groups.some(({ group }) => group === TRANSACTIONAL_PROCESSOR_GROUP)
      ? (await client.admin.describeGroup(TRANSACTIONAL_PROCESSOR_GROUP)).partitions
      : [];
  });
  const inputs = partitionsOf(INPUT_TOPIC).flatMap((at) => {
    const next = offsets.find(({ partition }) => partition === at.partition)?.offset ?? 0;
    return restored(at).flatMap(({ offset, value }) => (offset < next ? String(value) : []));
  });
  const [consumed, produced] = [inputs, outputs].map((each) => each.sort().join());
  assertInSimulation(
    consumed === produced,
    `B2: the offsets of point ${point.id} cover ${consumed}, but its outputs are ${produced}`,
  );
  world.count('archive: restored outputs fit their offsets', outputs.length);
}
