/** Scripted failures that check the responses which producers and consumers get. */
import { defined } from '@relevo/base/assert';
import { ERROR_CODE_TABLE, errorCodeFromWireNumber } from '@relevo/base/errors';
import { FetchApi } from '@relevo/kafka-protocol/gen/apis';
import { fetchPartition, fetchRequest, fetchTopic } from '@relevo/kafka-protocol/gen/fetch-request';
import { readReplicaBatchesFromDisk } from '../checkers/replica-checker.ts';
import { assertInSimulation } from '../cluster/run.ts';
import {
  SIMULATED_KAFKA_LISTENER_SETTINGS,
  SimulatedKafkaClientFactory,
} from '../workloads/kafka/simulated-kafka-client-factory.ts';
import { SimulatedKafkaFetcher } from '../workloads/kafka/kafka-fetches.ts';
import { DEFAULT_WORKLOAD_TOPIC, bootSimulatedClient } from '../workloads/workload.ts';
import type { FailureDrillFixture, DrillScript } from './failure-drill-fixture.ts';

export const CLIENT_DRILLS: Readonly<Record<string, DrillScript>> = {
  'stale-fetch': {
    hasOneVoter: true,
    settings: SIMULATED_KAFKA_LISTENER_SETTINGS,
    run: staleFetch,
  },
  'unaware-leader': { settings: SIMULATED_KAFKA_LISTENER_SETTINGS, run: unawareLeader },
  'silent-member': { settings: { 'offsets.topic.num.partitions': '1' }, run: silentMember },
  'lost-answer': { hasOneVoter: true, run: lostAnswer },
  'stalled-topic': { hasOneVoter: true, run: stalledTopic },
  'stuck-record-id': { hasOneVoter: true, run: stuckRecordId },
  'early-repeat': { hasOneVoter: true, run: earlyRepeat },
  'short-log-end': { hasOneVoter: true, run: shortLogEnd },
  'deleted-offsets': { hasOneVoter: true, run: deletedOffsets },
  'earlier-log-start': {
    hasOneVoter: true,
    settings: { 'log.retention.check.interval.ms': '100' },
    run: earlierLogStart,
  },
  'commit-after-markers': {
    settings: { 'offsets.topic.num.partitions': '1', 'transaction.state.log.num.partitions': '1' },
    run: commitAfterMarkers,
  },
  'frozen-commit': { settings: { 'offsets.topic.num.partitions': '1' }, run: frozenCommit },
  'misspelled-field': { hasOneVoter: true, run: misspelledField },
  'cached-reads': {
    hasOneVoter: true,
    settings: { ...SIMULATED_KAFKA_LISTENER_SETTINGS, 'log.cleaner.backoff.ms': '100' },
    run: cachedReads,
  },
  'cached-transaction': {
    hasOneVoter: true,
    settings: { ...SIMULATED_KAFKA_LISTENER_SETTINGS, 'transaction.state.log.num.partitions': '1' },
    run: cachedTransaction,
  },
};

/** One topic loses its only replica, and gets more records than the buffer holds. They delay nobody, and fail in time. */
async function stalledTopic(drill: FailureDrillFixture): Promise<void> {
  const { world, client } = drill;
  await drill.createTopic([1]);
  await client.admin.createTopic({ topic: 'stalled', assignment: [[2]] });
  await drill.kill(2);
  const deliveryTimeoutMs = 5_000;
  const producer = client.producer({ batchBytes: 1024, bufferBytes: 16_384, deliveryTimeoutMs });
  const value = new Uint8Array(500);
  const flood = (): Promise<unknown> =>
    Promise.allSettled(
      Array.from({ length: 40 }, () => producer.send({ topic: 'stalled', value })),
    );
  void flood();
  await world.sleep(1_000);
  const failed = world.within('each send ends by its deadline', deliveryTimeoutMs + 500, flood());
  const healthy = producer.send(
    Array.from({ length: 5 }, () => ({ topic: DEFAULT_WORKLOAD_TOPIC, value })),
  );
  await Promise.all([failed, world.within('the healthy topic moves', 2_000, healthy)]);
}

/** Without a controller, the first record with an id cannot be written. Records with other keys must not wait for it. */
async function stuckRecordId(drill: FailureDrillFixture): Promise<void> {
  await drill.createTopic([1, 2]);
  const producer = drill.client.producer();
  await producer.send({ topic: DEFAULT_WORKLOAD_TOPIC, value: 'gets a producer id' });
  await drill.kill(0);
  const stuck = producer.send({ topic: DEFAULT_WORKLOAD_TOPIC, key: 'a', id: 1 });
  const others = ['b', 'c'].map((key) => producer.send({ topic: DEFAULT_WORKLOAD_TOPIC, key }));
  await drill.world.within('other keys move', 2_000, Promise.all(others));
  await drill.boot(0);
  await drill.within('the record with an id is written', stuck);
}

/** A read_committed consumer follows one that has just read an open transaction. It must stop before that (T2). */
async function cachedTransaction(drill: FailureDrillFixture): Promise<void> {
  await drill.createTopic([1]);
  await drill.send(12 - drill.acknowledged);
  const clients = await SimulatedKafkaClientFactory.start(drill.world);
  const kafka = clients.connect('reader', { versions: new Map([[FetchApi.key, [9, 12]]]) });
  await kafka.refresh([DEFAULT_WORKLOAD_TOPIC]);
  const endOfFetch = async (offset: number, isCommittedOnly: boolean): Promise<number> => {
    const fetches = new SimulatedKafkaFetcher(kafka, {
      topic: DEFAULT_WORKLOAD_TOPIC,
      maxWaitMs: 0,
      isCommittedOnly,
    });
    const [fetched] = await fetches.fetch(1, new Map([[0, { offset, epoch: -1 }]]));
    return defined(fetched, 'the partition').next.offset;
  };
  await drill.client.producer({ transactionalId: 'one' }).transaction(async (tx) => {
    await tx.send({ topic: DEFAULT_WORKLOAD_TOPIC, value: 'open' });
    let offset = await endOfFetch(1, true);
    await endOfFetch(0, false);
    for (let left = 4; left > 0; left--) offset = await endOfFetch(offset, true);
    assertInSimulation(
      offset === drill.acknowledged,
      `precommitted-read: the consumer is at offset ${offset}`,
    );
  });
}

/** Consumers scan a log in small fetches while it is compacted. None may get a record that was already removed. */
async function cachedReads(drill: FailureDrillFixture): Promise<void> {
  const { world, client, prng } = drill;
  const config = {
    'cleanup.policy': 'compact',
    'segment.ms': 1000,
    'min.cleanable.dirty.ratio': 0,
  };
  await client.admin.createTopic({ topic: DEFAULT_WORKLOAD_TOPIC, assignment: [[1]], config });
  const producer = client.producer({ lingerMs: 0 });
  const kafka = (await SimulatedKafkaClientFactory.start(world)).connect('reader');
  await kafka.refresh([DEFAULT_WORKLOAD_TOPIC]);
  const fetches = new SimulatedKafkaFetcher(kafka, { topic: DEFAULT_WORKLOAD_TOPIC, maxWaitMs: 0 });
  const { disk, dataDir } = drill.cluster.replica(1);
  const readers = [{ offset: 0 }, { offset: 0 }, { offset: 0 }];
  for (let step = 0; step < 200; step++) {
    await producer.send({
      topic: DEFAULT_WORKLOAD_TOPIC,
      key: `k${prng.integer(0, 9)}`,
      value: `v${step}`,
    });
    await world.sleep(10);
    const stored = readReplicaBatchesFromDisk(disk, dataDir, `${DEFAULT_WORKLOAD_TOPIC}-0`);
    const reader = prng.pick(readers);
    const [fetched] = await fetches.fetch(1, new Map([[0, { ...reader, epoch: -1 }]]));
    for (const { offset, value } of fetched?.records ?? []) {
      const isStored = stored.some(({ lastOffset }) => lastOffset === offset);
      assertInSimulation(
        isStored && String(value) === `v${offset}`,
        `stale-read: got ${String(value)} at offset ${offset}, which the log does not have`,
      );
    }
    reader.offset = prng.chance(0.3) ? prng.integer(0, step) : (fetched?.next.offset ?? 0);
  }
}

/** A broker loses and regains leadership. It must refuse fetches that name its old leader epoch (KIP-320). */
async function staleFetch(drill: FailureDrillFixture): Promise<void> {
  await drill.createTopic([1, 2, 0]);
  const clients = await SimulatedKafkaClientFactory.start(drill.world);
  const kafka = clients.connect('reader', { versions: new Map([[FetchApi.key, [9, 12]]]) });
  await kafka.refresh([DEFAULT_WORKLOAD_TOPIC]);
  const currentLeaderEpoch = drill.partition.leaderEpoch;
  const partitions = [fetchPartition({ currentLeaderEpoch, partitionMaxBytes: 2 ** 20 })];
  const full = fetchRequest({
    sessionEpoch: 0,
    topics: [fetchTopic({ topic: DEFAULT_WORKLOAD_TOPIC, partitions })],
  });
  const { sessionId } = await kafka.call(1, FetchApi, full);
  const repair = drill.cut(1, 0);
  await drill.untilLedBy(2);
  repair();
  await drill.untilLedBy(1);
  await drill.send();
  const incremental = fetchRequest({ sessionId, sessionEpoch: 1 });
  for (const [name, request] of Object.entries({ full, incremental })) {
    const { errorCode, responses } = await kafka.call(1, FetchApi, request);
    const code = errorCodeFromWireNumber(responses[0]?.partitions[0]?.errorCode ?? errorCode);
    assertInSimulation(
      code === 'FENCED_LEADER_EPOCH',
      `stale-epoch: the ${name} fetch got ${code}`,
    );
  }
}

/** A topic is frozen so that its readers can switch to a copy. A later commit would be missing there. */
async function frozenCommit(drill: FailureDrillFixture): Promise<void> {
  const { world, client } = drill;
  await drill.createTopic([0, 1, 2]);
  const source = { group: 'billing', topics: [DEFAULT_WORKLOAD_TOPIC], from: 'earliest' } as const;
  const consumer = client.consumer({ ...source, autoCommit: false });
  const records = consumer[Symbol.asyncIterator]();
  await drill.within('a record is read', records.next());
  await client.admin.alterTopicConfig({
    topic: DEFAULT_WORKLOAD_TOPIC,
    set: { 'topic.frozen': 'true' },
  });
  await world.sleep(500);
  consumer
    .commit([{ topic: DEFAULT_WORKLOAD_TOPIC, partition: 0, offset: 1 }])
    .catch(() => undefined);
  await world.sleep(2_000);
  const { partitions } = await client.admin.describeGroup(source.group);
  assertInSimulation(partitions[0]?.offset !== 1, 'repeated: a frozen topic has taken a commit');
}

/** A replaced leader reaches the controller, but gets no new metadata. It must still refuse fetches. */
async function unawareLeader(drill: FailureDrillFixture): Promise<void> {
  const [controller, old, next] = drill.roles();
  await drill.createTopic([old, next, controller]);
  const kafka = (await SimulatedKafkaClientFactory.start(drill.world)).connect('reader');
  await kafka.refresh([DEFAULT_WORKLOAD_TOPIC]);
  drill.cluster.process(old).disk.hang(/quorum/);
  // Also block `FollowMetadata`, by which a broker with a hung disk could still get new metadata.
  drill.world.network.stalledCalls = /FollowMetadata/;
  const repair = drill.cut(old, controller);
  await drill.untilLedBy(next);
  await drill.send(3);
  repair();
  await drill.world.sleep(2_000);
  const partitions = [fetchPartition({ partitionMaxBytes: 2 ** 20 })];
  const topics = [
    fetchTopic({
      topic: DEFAULT_WORKLOAD_TOPIC,
      topicId: kafka.topicId(DEFAULT_WORKLOAD_TOPIC),
      partitions,
    }),
  ];
  const { responses } = await kafka.call(old, FetchApi, fetchRequest({ topics }), 30_000);
  const code = errorCodeFromWireNumber(responses[0]?.partitions[0]?.errorCode ?? 0);
  assertInSimulation(
    ERROR_CODE_TABLE[code].retriable,
    `P7: a replaced leader answered a fetch with ${code}`,
  );
}

/** A group's coordinator dies while a member is paused. The member must stay in the group until its session ends. */
async function silentMember(drill: FailureDrillFixture): Promise<void> {
  const { world, cluster } = drill;
  await drill.createTopic([0, 1, 2]);
  const member = await bootSimulatedClient(world, 'member', cluster.addresses);
  const consumer = member.consumer({
    group: 'billing',
    topics: [DEFAULT_WORKLOAD_TOPIC],
    from: 'earliest',
  });
  await drill.within('the member gets a record', consumer[Symbol.asyncIterator]().next());
  world.process('member').pause();
  const offsets = drill.parts(0).internalTopics.find('__consumer_offsets');
  await drill.kill(defined(offsets?.partitions[0], 'the partition of the group').leader);
  await world.sleep(8_000);
  const { members } = await drill.client.admin.describeGroup('billing');
  assertInSimulation(
    members.length === 1,
    'G1: a member lost its partitions before its session ended',
  );
}

/** The leader commits a record and dies before producer and consumer hear of it. It must be read once (I2, C2). */
async function lostAnswer(drill: FailureDrillFixture): Promise<void> {
  const { world, client } = drill;
  await drill.createTopic([1, 2, 0]);
  const total = drill.acknowledged + 2;
  const read = async (): Promise<void> => {
    for await (const { offset, value } of client.consumer({
      topics: [DEFAULT_WORKLOAD_TOPIC],
      from: 'earliest',
    })) {
      assertInSimulation(
        String(value) === `v${offset}`,
        `duplicate: offset ${offset} has ${String(value)}`,
      );
      if (offset + 1 === total) return;
    }
  };
  const reading = read();
  await world.sleep(500);
  world.network.setBlocked('broker-1', 'client', true);
  const sent = drill.send(2);
  await world.sleep(200);
  await drill.kill(1);
  await Promise.all([sent, drill.within('the consumer has read all', reading)]);
}

/** A leader dies before the producer gets its ack. The retry reaches a new leader that a follower cannot reach. */
async function earlyRepeat(drill: FailureDrillFixture): Promise<void> {
  await drill.createTopic([1, 0, 2]);
  drill.world.network.setBlocked('broker-1', 'client', true);
  const sent = drill.send();
  await drill.world.sleep(400);
  drill.cut(0, 2);
  await drill.kill(1);
  await sent;
}

/** A leader restarts without records that its follower still has. ListOffsets must not return the shorter end. */
async function shortLogEnd(drill: FailureDrillFixture): Promise<void> {
  await drill.createTopic([1, 2]);
  await drill.send(3);
  for (const id of drill.cluster.ids) await drill.kill(id);
  drill.shortenLog(1, 0);
  await drill.boot(0, 1);
  const asked = drill.client.admin.listOffsets({ topic: DEFAULT_WORKLOAD_TOPIC });
  await drill.world.sleep(1_000);
  await drill.boot(2);
  const [end] = await drill.within('the end is known', asked);
  assertInSimulation(
    end?.offset === drill.acknowledged,
    `P7: the log is said to end at ${end?.offset}`,
  );
}

/** The next offset of a consumer is deleted. It may skip to the end, but must say so (C2). */
async function deletedOffsets(drill: FailureDrillFixture): Promise<void> {
  await drill.createTopic([1, 2, 0]);
  await drill.client.admin.deleteRecords({ topic: DEFAULT_WORKLOAD_TOPIC, before: 'latest' });
  let next = 0;
  const consumer = drill.client.consumer({
    partitions: [{ topic: DEFAULT_WORKLOAD_TOPIC, partition: 0, from: { offset: next } }],
    onOutOfRange: 'latest',
    onGap: ({ to }) => void (next = to),
  });
  const sent = drill.world.sleep(1_000).then(() => drill.send());
  const read = async (): Promise<void> => {
    for await (const { offset } of consumer) {
      return assertInSimulation(
        offset === next,
        `poll-skip: got offset ${offset}, but ${next} was next`,
      );
    }
  };
  await Promise.all([sent, drill.within('the consumer gets a record', read())]);
}

/**
 * A consumer's offset is deleted on the leader, which then dies. The new leader has not deleted
 * anything yet. The consumer resets to `earliest`, but must not get records below its old offset.
 */
async function earlierLogStart(drill: FailureDrillFixture): Promise<void> {
  const { world, client, prng } = drill;
  drill.reconfigure(2, { 'log.retention.check.interval.ms': '60000' });
  await drill.kill(2);
  await drill.boot(2);
  await drill.createTopic([1, 2, 0]);
  await drill.send();
  await world.sleep(100);
  // Cut off broker 2, the next leader, so that it does not learn the new log start offset.
  drill.cut(1, 2);
  await client.admin.alterTopicConfig({
    topic: DEFAULT_WORKLOAD_TOPIC,
    set: { 'retention.ms': 100 },
  });
  await world.sleep(300);
  await client.admin.alterTopicConfig({ topic: DEFAULT_WORKLOAD_TOPIC, unset: ['retention.ms'] });
  const consumer = client.consumer({
    partitions: [{ topic: DEFAULT_WORKLOAD_TOPIC, partition: 0, from: { offset: 1 } }],
    onOutOfRange: 'earliest',
  });
  const read = async (): Promise<void> => {
    for await (const { offset } of consumer)
      return assertInSimulation(offset > 0, 'nonmonotonic-poll: got offset 0, but 1 was next');
  };
  const failOver = async (): Promise<void> => {
    await world.sleep(prng.between(0, 100));
    await drill.kill(1);
    await drill.send();
  };
  await Promise.all([failOver(), drill.within('the consumer gets a record', read())]);
}

/**
 * A consumer group commits right after an aborted transaction that began a new leader epoch. The
 * next member must resume there without a truncation error.
 */
async function commitAfterMarkers(drill: FailureDrillFixture): Promise<void> {
  const { client } = drill;
  await drill.createTopic([1, 2, 0]);
  await drill.kill(1);
  await drill.boot(1);
  const aborted = client.producer({ transactionalId: 'one' }).transaction(async (tx) => {
    await tx.send({ topic: DEFAULT_WORKLOAD_TOPIC, value: 'aborted' });
    throw new Error('aborted on purpose');
  });
  await drill.within('the transaction ends', Promise.allSettled([aborted]));
  const last = `v${drill.acknowledged}`;
  await drill.send();
  // The consumer stops at the last record without finishing it, so it commits that record's offset.
  const readToLast = async (): Promise<void> => {
    const options = {
      group: 'billing',
      topics: [DEFAULT_WORKLOAD_TOPIC],
      from: 'earliest',
    } as const;
    for await (const { value } of client.consumer({ ...options, onTruncation: 'error' }))
      if (String(value) === last) return;
  };
  await drill.within('a member reads all records', readToLast());
  await drill.within('the next member gets the last one again', readToLast());
}

/** Sending a record with an unknown field must fail, because that field's data would be lost silently. */
async function misspelledField(drill: FailureDrillFixture): Promise<void> {
  await drill.createTopic([0]);
  const record = { topic: DEFAULT_WORKLOAD_TOPIC, value: null, payload: 'an order' };
  const [{ status }] = await Promise.allSettled([drill.client.producer().send(record)]);
  assertInSimulation(
    status === 'rejected',
    'lost-write: a record was acknowledged without its field "payload"',
  );
}
