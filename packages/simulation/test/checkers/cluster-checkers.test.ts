/** States of disks, metadata and leaders that the checkers must reject. Each differs in one point from one that passes. */
import { describe, expect, test } from 'vitest';
import { concatBytes, utf8Encode } from '@relevo/base/bytes';
import { NodeDiskDamageTracker } from '#compiled/checkers/damage';
import { MetadataImageChecker } from '#compiled/checkers/image-checker';
import { LogLineChecker } from '#compiled/checkers/log-lines';
import { checkReassignmentInvariants, leftoverReplicaLogs } from '#compiled/checkers/move-checker';
import { PartitionChecker } from '#compiled/checkers/partition-checker';
import { RaftInvariantChecker } from '#compiled/checkers/raft-invariant-checker';
import { AccessRevocationChecker } from '#compiled/checkers/revocations';
import { ProducerSequenceInvariantChecker } from '#compiled/checkers/sequences';
import { missingAndSurplusPartitionDirectories } from '#compiled/scenarios/names';
import { SimulatedCluster } from '@relevo/simulation/simulated-cluster';
import { bootSimulatedClient } from '@relevo/simulation/workload';
import { SimulationWorld } from '@relevo/simulation/world';
import {
  LOG,
  METADATA,
  TOPIC_ID,
  batch,
  replicaWith,
  segment,
  store,
  torn,
} from './stored-files.ts';

const NOTHING = /^$/;
const IDS = [0, 1, 2];
const text = (...found) => found.flatMap((lines) => [...lines]).join('\n');
const world = new SimulationWorld({ seed: 1 });
const image = await world.run(async () => {
  const cluster = new SimulatedCluster(world, { brokers: 4, voters: [0] });
  await cluster.start();
  const { admin } = await bootSimulatedClient(world, 'client', cluster.addresses);
  await admin.createTopic({ topic: 'orders', partitions: 1 });
  return cluster.parts(0).image();
});
const orders = image.topicsByName.get('orders');

/** The metadata with this state of `orders-0`. */
function imageWith(state = {}, index = 100) {
  const partitions = [{ ...orders.partitions[0], replicas: IDS, isr: IDS, leader: 0, ...state }];
  const topic = {
    ...orders,
    storageName: 'orders',
    history: { origin: 'creation', restores: [], rewinds: [] },
    id: TOPIC_ID,
    partitions,
    config: new Map([['min.insync.replicas', '2']]),
  };
  const [topicsById, topicsByName] = [TOPIC_ID, 'orders'].map((key) => new Map([[key, topic]]));
  return {
    ...image,
    index,
    topicsById,
    topicsByName,
    storedTopics: topicsById,
    topicsByStorageName: topicsByName,
  };
}

describe('the quorum checker', () => {
  const entry = batch({ baseOffset: 1, leaderEpoch: 2 });
  const vote = (term, id) => ({
    'quorum/quorum-state': utf8Encode(JSON.stringify({ term, vote: { id } })),
  });
  const log = (bytes) => ({ [segment(1, 'quorum')]: bytes });
  const view = { term: 2, controllerId: 0, committedIndex: 1, voters: IDS.map((id) => ({ id })) };

  // Nodes 0 and 1 have elected node 0 and stored the entry. Then the view of node 0 and the disk of node 1 change.
  test.each([
    [NOTHING, {}, {}],
    [/K1: the term .* fell/, { term: 1 }, {}],
    [/K1: term 2 has the leaders/, { controllerId: 1 }, {}],
    [/K1: .* with 1 fsynced votes/, { term: 3 }, vote(3, 0)],
    [/K1: node 1 had stored/, {}, vote(2, 1)],
    [/K2: the commit index/, { committedIndex: 0 }, {}],
    [/K2: entry 2/, { committedIndex: 2 }, {}],
    [/K2: entry 1/, {}, log(batch({ baseOffset: 1, leaderEpoch: 2 }))],
    [/K2: entry 1/, {}, { ...log(torn(entry)), 'quorum/1-2.checkpoint': new Uint8Array(40) }],
    [/K5/, { voters: [{ id: 0 }] }, {}],
  ])('finds %s', (found, change, files) => {
    const disks = IDS.map((id) => replicaWith(id < 2 ? { ...vote(2, 0), ...log(entry) } : {}, id));
    const checker = new RaftInvariantChecker(disks, new NodeDiskDamageTracker());
    expect(text(checker.checkView(0, view), checker.checkDisks())).toBe('');
    store(disks[1], files);
    expect(text(checker.checkView(0, { ...view, ...change }), checker.checkDisks())).toMatch(found);
  });

  test('does not count torn entries, even if they are equal', () => {
    const disks = IDS.map((id) => replicaWith({ ...vote(2, 0), ...log(torn(entry)) }, id));
    expect(
      text(new RaftInvariantChecker(disks, new NodeDiskDamageTracker()).checkView(0, view)),
    ).toMatch(/^K2: entry 1/);
  });
});

describe('the partition checker', () => {
  const [first, second] = [0, 1].map((baseOffset) => batch({ baseOffset, leaderEpoch: 1 }));
  const log = (...batches) => ({ ...METADATA, [segment(0)]: concatBytes(batches) });

  /** Broker 0 commits the first batch. `change` says how the commit of the second one goes. */
  async function check(change) {
    const { next = second, onFollower = next, isr = IDS, end = 2, stable = 2 } = change;
    const { latest = 2, served = next } = change;
    const found = [];
    const replicas = IDS.map((id) => replicaWith(log(first, id === 2 ? onFollower : next), id));
    const report = (lines) => found.push(...lines);
    const checker = new PartitionChecker({
      nowMs: () => 0,
      replicas,
      report,
      damage: new NodeDiskDamageTracker(),
      image: imageWith,
      count() {},
    });
    let committed;
    const leader = {
      watch: (watcher) => ({ committed } = watcher),
      led: () => ({ leaderEpoch: 1, isr, logStartOffset: 0 }),
      ledForMarkers: () => ({ leaderEpoch: 1, isr, logStartOffset: 0 }),
      offsetsFor: async () => [{ kind: 'found', offset: latest }],
      read: async () => ({ kind: 'records', batches: served }),
    };
    checker.watch(0, leader);
    report(checker.written(0, LOG.name, concatBytes([first, next])));
    committed({ ...LOG, number: 0 }, 1, 0, 1);
    if (change.restarts) checker.watch(0, { ...leader });
    committed({ ...LOG, number: 0 }, end, 0, stable);
    if (change.truncates) store(replicas[1], log(first));
    report(checker.checkReplicas('P5'));
    checker.probe(0);
    await new Promise(setImmediate);
    return text(found);
  }

  test.each([
    [NOTHING, {}],
    [/^P2/, { restarts: true }],
    [/^P3: .* only 0 in sync/, { isr: [0] }],
    [/^P3: .* broker 2 lacks/, { onFollower: torn(second) }],
    [/^P5: .* broker 1 lacks/, { truncates: true }],
    [/^P6: .* no batch/, { end: 3 }],
    [/^P7: .* ends at 1/, { latest: 1 }],
    [/^P7: .* above/, { served: batch({ baseOffset: 2 }) }],
    [/^L1/, { next: batch({ baseOffset: 1, leaderEpoch: 0 }) }],
    [/^L5/, { next: torn(second) }],
    [
      /^I0/,
      {
        next: batch({
          baseOffset: 1,
          leaderEpoch: 1,
          producerId: 7,
          producerEpoch: 0,
          baseSequence: 0,
        }),
      },
    ],
    [/^T2/, { stable: 3 }],
  ])('finds %s', async (found, change) => expect(await check(change)).toMatch(found));
});

test.each([
  [NOTHING, 1, 1],
  [/^I1/, 1, 2],
  [/^I2/, 1, 0],
  [/^I3/, 0, 1],
])('the check of sequences finds %s', (found, producerEpoch, sequence) => {
  const sequences = new ProducerSequenceInvariantChecker();
  const first = { offset: 0, nextOffset: 1, producerId: 7, producerEpoch: 1, sequence: 0 };
  const next = { ...first, producerEpoch, sequence };
  expect(text(sequences.next('a', first), sequences.next('b', next))).toMatch(found);
});

const restarted = new Map(
  [...image.brokers].map(([id, broker]) => [id, { ...broker, incarnationId: 'new' }]),
);

test.each([
  [NOTHING, imageWith({ partitionEpoch: 1, isr: [0, 1] }, 101)],
  [/K4: .* another image/, imageWith({ isr: [0, 1] })],
  [/K4: .* went back/, imageWith({}, 99)],
  [/K6/, imageWith({ partitionEpoch: 1, isr: [1, 2] }, 101)],
  [/K6: .* unclean/, imageWith({ partitionEpoch: 1, leaderEpoch: 1, uncleanEpoch: 1 }, 101)],
  [/K8/, { ...imageWith({}, 101), brokers: restarted }],
])('the image checker finds %s', (found, next) => {
  const checker = new MetadataImageChecker();
  expect(text(checker.applied(0, imageWith()), checker.applied(0, next))).toMatch(found);
});

test.each([
  [NOTHING, IDS, [1, 2, 3]],
  [/^M1/, [0], []],
  [/^M2/, IDS, [1, 2]],
])('the move checker finds %s', (found, before, isr) => {
  const after = imageWith({ partitionEpoch: 1, replicas: [1, 2, 3], isr });
  expect(
    text(checkReassignmentInvariants(imageWith({ isr: before }), after, () => undefined)),
  ).toMatch(found);
});

test('a log must not stay after its replica has moved, or its topic is gone', () => {
  const replica = replicaWith({ ...METADATA, [segment(1, 'quorum')]: batch() });
  expect(leftoverReplicaLogs(imageWith(), replica)).toEqual([]);
  expect(text(leftoverReplicaLogs(imageWith({ replicas: [1, 2, 3] }), replica))).toMatch(/^M3/);
  const topic = (partitions) => [{ name: 'orders', partitions, end: () => 1 }];
  expect(missingAndSurplusPartitionDirectories(replica, topic([0]))).toEqual([]);
  expect(text(missingAndSurplusPartitionDirectories(replica, topic([1])))).toMatch(
    /orders-1 is missing\n.*orders-0 is left/,
  );
});

test('only a damaged broker may report damage, and only once', () => {
  const line = { process: 'b', event: 'a replica is offline', fields: { partition: 'orders-0' } };
  const checker = new LogLineChecker();
  expect(text(checker.logged(line, true))).toBe('');
  expect(text(checker.logged(line, true))).toMatch(/^L4: .* twice/);
  expect(text(new LogLineChecker().logged(line, false))).toMatch(/^L4: .* was not damaged/);
});

test('a revocation must reach all brokers, end the right, and be applied once', () => {
  const checker = new AccessRevocationChecker(1_000);
  const after = (...appliedChanges) => ({ ...image, appliedChanges });
  const mayProduce = (nowMs) =>
    checker.allows(
      { username: 'ann', password: 'p' },
      ['produce'],
      checker.effective([0, 3], nowMs),
    );
  checker.begin(['ann password p', 'ann allow produce'], after());
  checker.begin(['ann password p'], after('grant'));
  for (const id of IDS) checker.applied(id, after('grant', 'revoke'), 0);
  expect(text(checker.answered(image))).toMatch(/^A2: .* broker 3 lacks it$/);
  expect([mayProduce(999), mayProduce(1_000)]).toEqual([true, false]);
  expect(() => checker.applied(0, after('grant', 'revoke', 'again'), 0)).toThrow('A3');
});
