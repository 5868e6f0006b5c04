/** Scripted failures of tiered storage and backups. Each upload is compared with the committed records. */
import { defined } from '@relevo/base/assert';
import { archivePointerOf } from '@relevo/controller/parts/archive';
import { storedReplicaBatches } from '../checkers/log-recorder.ts';
import { segmentBatches } from '../checkers/replica-checker.ts';
import { assertInSimulation } from '../cluster/run.ts';
import { simulatedBrokerHost } from '../cluster/simulated-cluster.ts';
import { visitRecordsUntil, repeatUntilStopped } from '../workloads/rig.ts';
import { DEFAULT_WORKLOAD_TOPIC } from '../workloads/workload.ts';
import type { FailureDrillFixture, DrillScript } from './failure-drill-fixture.ts';

const STAGE = {
  hasOneVoter: true,
  hasStore: true,
  settings: {
    'archive.range.bytes': '1024',
    'archive.range.ms': '100',
    'backup.interval.ms': '0',
    'log.retention.check.interval.ms': '200',
    'log.cleaner.backoff.ms': '200',
    'log.cleaner.dedupe.buffer.size': '65536',
  },
};

export const ARCHIVE_DRILLS: Readonly<Record<string, DrillScript>> = {
  'busy-points': { ...STAGE, run: busyPoints },
  'crowded-point': { ...STAGE, run: crowdedPoint },
  'damaged-range': { ...STAGE, run: damagedRange },
  'slow-point': { ...STAGE, run: slowPoint },
  'removed-tombstone': { ...STAGE, run: removedTombstone },
  'late-pointer': { ...STAGE, run: latePointer },
  'short-unclean-leader': { ...STAGE, run: shortUncleanLeader },
};

const TIERED = { 'remote.storage.enable': true };
/** A record value that is large enough to fill one archive object (`archive.range.bytes`). */
const LARGE = 'x'.repeat(1024);
/** The last byte of a batch's leader epoch, which the CRC of the batch does not cover. */
const EPOCH_AT = 15;
/** How long an upload is delayed: long enough for a checkpoint and a compaction to happen meanwhile. */
const STALL_MS = 10_000;

/** Creates a compacted topic, and returns a function that writes a record to it. */
async function createCompacted({
  client,
  world,
}: FailureDrillFixture): Promise<(key: string, value: string | null) => Promise<void>> {
  const config = {
    'cleanup.policy': 'compact',
    'min.cleanable.dirty.ratio': 0,
    'delete.retention.ms': 0,
    'segment.ms': 1_000,
  };
  await client.admin.createTopic({ topic: DEFAULT_WORKLOAD_TOPIC, assignment: [[1]], config });
  const producer = client.producer({ lingerMs: 0, compression: 'none' });
  return async (key, value) => {
    await producer.send({ topic: DEFAULT_WORKLOAD_TOPIC, key, value });
    world.tally.acknowledged++;
  };
}

/** Many requests wait for a restore point, as after timeouts. They must not get one each. */
async function crowdedPoint(drill: FailureDrillFixture): Promise<void> {
  const { backups } = drill.client.admin;
  await drill.createTopic([1]);
  const points = await Promise.all(Array.from({ length: 20 }, () => backups.create()));
  const count = new Set(points.map(({ id }) => id)).size;
  assertInSimulation(count <= 5, `20 waiting requests have made ${count} restore points`);
  const later = await backups.create();
  assertInSimulation(
    !points.some(({ id }) => id === later.id),
    'a request has got an earlier restore point',
  );
}

/** Takes backups while three leaders keep committing. Each backup must be consistent across the partitions. */
async function busyPoints({ world, client, prng }: FailureDrillFixture): Promise<void> {
  await client.admin.createTopic({ topic: DEFAULT_WORKLOAD_TOPIC, assignment: [[0], [1], [2]] });
  const stops = Array.from({ length: 12 }, (_, at) => {
    const producer = client.producer({ lingerMs: 0 });
    return repeatUntilStopped(async () => {
      await producer.send({ topic: DEFAULT_WORKLOAD_TOPIC, partition: at % 3, value: 'v' });
      world.tally.acknowledged++;
      await world.sleep(prng.exponential(5));
    });
  });
  for (let left = 4; left > 0; left--) await client.admin.backups.create();
  await Promise.all(stops.map((stop) => stop()));
}

/** A batch that exists only in the object store is corrupt for a second. A consumer must get the correct one. */
async function damagedRange(drill: FailureDrillFixture): Promise<void> {
  const { world, cluster } = drill;
  const store = defined(cluster.store, 'the store');
  const { disk, dataDir } = cluster.replica(1);
  await drill.createTopic([1], { ...TIERED, 'local.retention.ms': 1_000 });
  await drill.until(
    'all is remote',
    () => segmentBatches(disk, dataDir, `${DEFAULT_WORKLOAD_TOPIC}-0`).length === 0,
  );
  const flip = (): void =>
    store.damage(defined(store.keys('/0/0-')[0], 'the first range'), EPOCH_AT);
  flip();
  void world.sleep(1_000).then(flip);
  await visitRecordsUntil(
    drill,
    { topics: [DEFAULT_WORKLOAD_TOPIC], from: 'earliest' },
    ({ offset, leaderEpoch }) => {
      assertInSimulation(
        offset === 0 && leaderEpoch === 0,
        `B1: a reader got offset ${offset} of epoch ${leaderEpoch}`,
      );
      return true;
    },
  );
}

/** A key is overwritten while a restore point's upload is delayed. The point must still have the old value. */
async function slowPoint(drill: FailureDrillFixture): Promise<void> {
  const { world } = drill;
  const write = await createCompacted(drill);
  for (const key of ['first', 'changed', 'last']) await write(key, LARGE);
  const stalled = stallUpload(drill, STALL_MS);
  const point = drill.client.admin.backups.create();
  await stalled;
  for (const endMs = world.nowMs + STALL_MS; world.nowMs < endMs; await world.sleep(500))
    await write('changed', 'new');
  await drill.within('the point is made', point);
}

/** A tombstone is written and compacted away between two restore points. The second must lack the deleted value. */
async function removedTombstone(drill: FailureDrillFixture): Promise<void> {
  const { world, cluster, client } = drill;
  const write = await createCompacted(drill);
  await write('deleted', 'old');
  await write('kept', LARGE);
  await client.admin.backups.create();
  await write('deleted', null);
  const compact = async (): Promise<void> => {
    while (
      storedReplicaBatches(cluster.replica(1), `${DEFAULT_WORKLOAD_TOPIC}-0`).some(
        ({ records }) => records[0]?.key === 'deleted',
      )
    )
      await world.sleep(500).then(() => write('other', 'new'));
  };
  await drill.within('the tombstone is removed', compact());
  await client.admin.backups.create();
}

/** An old leader's report of an upload reaches the controller after the new leader has uploaded more. */
async function latePointer(drill: FailureDrillFixture): Promise<void> {
  const stalled = stallUpload(drill, 100);
  await drill.createTopic([1, 2, 0], TIERED);
  await stalled;
  const repair = drill.world.cut(simulatedBrokerHost(1), drill.cluster.hosts);
  await drill.untilLedBy(2);
  await drill.send(3);
  await untilUploaded(drill);
  repair();
  await drill.untilFullyReplicated();
  await untilUploaded(drill);
}

/** An unclean election picks a leader that lacks some tiered records. It must not reuse their offsets. */
async function shortUncleanLeader(drill: FailureDrillFixture): Promise<void> {
  await drill.createTopic([1, 2], {
    ...TIERED,
    'unclean.leader.election.enable': true,
    'min.insync.replicas': 1,
  });
  await drill.kill(2);
  await drill.send(3);
  await untilUploaded(drill);
  await drill.kill(1);
  await drill.boot(2);
  await drill.untilLedBy(2);
  await drill.send();
  await drill.boot(1);
  await drill.untilFullyReplicated();
}

/** Delays the next upload of records to the object store. Resolves when that upload has begun. */
function stallUpload(drill: FailureDrillFixture, delayMs: number): Promise<void> {
  const begun = new Promise<void>((resolve) => {
    const end = defined(drill.cluster.store, 'the store').intercept(({ operation, key }) => {
      if (operation !== 'put' || !key.includes('/ranges/')) return undefined;
      end();
      resolve();
      return { effectMs: delayMs, answerMs: delayMs };
    });
  });
  return drill.within('an upload begins', begun);
}

function untilUploaded(drill: FailureDrillFixture): Promise<void> {
  const { cluster } = drill;
  const { id } = defined(cluster.image.topicsByName.get(DEFAULT_WORKLOAD_TOPIC), 'the topic');
  return drill.until(
    'all is uploaded',
    () => archivePointerOf(cluster.image, id, 0).endOffset === drill.acknowledged,
  );
}
