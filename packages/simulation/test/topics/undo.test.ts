/** Deleted topics are kept for a while, and can be restored. */
import { defined } from '@relevo/base/assert';
import { producerEpoch, producerId, uuid } from '@relevo/base/ids';
import type { Relevo } from '@relevo/client';
import { GROUPS_TOPIC } from '@relevo/domain/groups-topic';
import { KAFKA_PRODUCER_RULES } from '@relevo/kafka-server/producer-rules';
import { BatchBuilder, NO_HEADERS } from '@relevo/record/batch-builder';
import { crc32c } from '@relevo/record/crc32c';
import { SDK_PRODUCER_RULES } from '@relevo/replicas/partition-io';
import type { AppendOutcome } from '@relevo/replicas/partition-io';
import { GroupsService } from '@relevo/rpc/gen/client/groups';
import { ProduceService, plainRecord, sendRequest } from '@relevo/rpc/gen/client/produce';
import {
  SimulatedCluster,
  simulatedBrokerGrpcAddress,
  simulatedBrokerHost,
} from '@relevo/simulation/simulated-cluster';
import type { SimulatedClusterOptions } from '@relevo/simulation/simulated-cluster';
import { bootSimulatedClient } from '@relevo/simulation/workload';
import { SimulationWorld } from '@relevo/simulation/world';
import { InvariantCheckedCluster } from '#compiled/cluster/checked-cluster';
import { TopicRestoreWorkload } from '#compiled/workloads/undo';
import { expect, test } from 'vitest';
import { HAS_FIXED_SEEDS, historySeeds } from '../../../../test/lib/history-seeds.ts';

const MIB = 2 ** 20;
const PERIOD = 'deleted.topic.retention.ms';
const SMALL = {
  'offsets.topic.num.partitions': '1',
  'transaction.state.log.num.partitions': '1',
  'share.coordinator.state.topic.num.partitions': '1',
  'log.retention.check.interval.ms': '500',
  'deleted.topic.directory.retention.ms': '0',
};

interface Stage {
  readonly world: SimulationWorld;
  readonly cluster: SimulatedCluster;
  readonly relevo: Relevo;
  readonly admin: Relevo['admin'];
  /** Creates a topic on the brokers 0 to 2, with one record. Returns its id. */
  readonly fill: (topic: string, value?: string) => Promise<string>;
  readonly first: (topic: string) => Promise<string>;
  readonly kept: () => Promise<string[]>;
}

function staged(
  options: SimulatedClusterOptions,
  run: (stage: Stage) => Promise<void>,
): Promise<void> {
  const world = new SimulationWorld({ seed: 1, limitMs: 120_000 });
  const cluster = new SimulatedCluster(world, {
    ...options,
    settings: (id) => ({ ...SMALL, ...options.settings?.(id) }),
  });
  return world.run(async () => {
    await cluster.start();
    const relevo = await bootSimulatedClient(world, 'client', cluster.addresses.slice(0, 3));
    const { admin } = relevo;
    const producer = relevo.producer({ compression: 'none' });
    await run({
      world,
      cluster,
      relevo,
      admin,
      fill: async (topic, value = topic) => {
        const { topicId } = await admin.createTopic({ topic, assignment: [[0, 1, 2]] });
        await producer.send({ topic, value });
        return topicId;
      },
      first: async (topic) => {
        for await (const { value } of relevo.consumer({ topics: [topic], from: 'earliest' }))
          return String(value);
        return '';
      },
      kept: async () => (await admin.listDeletedTopics()).map(({ topic }) => topic),
    });
  });
}

test.each(historySeeds(3))(
  'a random history with power cuts agrees with the model, seed %i',
  (seed) => {
    const world = new SimulationWorld({ seed, limitMs: 600_000 });
    return world.run(async () => {
      const cluster = new InvariantCheckedCluster(world, {
        snapshotEntries: 5,
        settings: () => SMALL,
      });
      await cluster.start();
      const client = await bootSimulatedClient(world, 'client', cluster.addresses);
      const workload = await TopicRestoreWorkload.start(
        { world, cluster, client },
        { mayFill: false },
      );
      for (let step = 1; step <= 24; step++) {
        await workload.step();
        if (step % 12 !== 0) continue;
        for (const id of cluster.ids) await cluster.process(id).kill({ unsynced: 'lose' });
        await cluster.start();
      }
      await workload.finish();
      if (HAS_FIXED_SEEDS) expect(world.tally.acknowledged).toBeGreaterThan(10);
    });
  },
);

test('a restore never overwrites or guesses, and a purge spares the live topic', () =>
  staged({}, async ({ admin, fill, first, kept }) => {
    const topic = 'x'.repeat(249);
    const topicId = await fill(topic, 'first');
    for (const value of ['second', 'third']) {
      await admin.deleteTopic(topic);
      await fill(topic, value);
    }
    await expect(admin.restoreTopic(topic, { as: 'old' })).rejects.toThrow('choose one by its id');
    await expect(admin.restoreTopic(topic, { topicId })).rejects.toThrow('already exists');
    await expect(admin.restoreTopic(topic, { topicId, as: '__relevo_x' })).rejects.toThrow(
      'reserved',
    );
    await expect(admin.restoreTopic(topic, { topicId, as: 'a/b' })).rejects.toThrow('invalid');
    await expect(admin.purgeTopic(topic, { topicId: '' })).rejects.toThrow('topicId');
    for (let call = 0; call < 2; call++) await admin.restoreTopic(topic, { topicId, as: 'old' });
    await admin.purgeTopic(topic);
    await expect(admin.purgeTopic(topic)).rejects.toThrow('no deleted topic');
    expect([await first('old'), await first(topic), await kept()]).toEqual(['first', 'third', []]);
  }));

test('a producer loses no record that looks like one from before the deletion', () =>
  staged({}, async ({ relevo, admin, fill }) => {
    await fill('a');
    const producer = relevo.producer();
    const record = { topic: 'a', value: 'same', timestamp: 1 };
    await producer.send(record);
    await admin.deleteTopic('a');
    await admin.restoreTopic('a');
    expect(await producer.send(record)).toMatchObject({ offset: 2 });
  }));

const AGAIN = 'LEADER_NOT_AVAILABLE';
const REFUSED = 'UNKNOWN_PRODUCER_ID';

// Before the deletion, the sequences 0 to 2 have got the offsets 1 to 3. All batches have the same record.
test.each([
  ['kafka', [0, 0, 2, 1, 1], [4, 4, 'OUT_OF_ORDER_SEQUENCE_NUMBER', 5, 5]],
  ['kafka', [2, 1, 2, 1, 2], [AGAIN, AGAIN, AGAIN, 4, 5]],
  ['kafka', [9, 9, 9, 10], [AGAIN, 4, 4, 5]],
  ['sdk', [0, 2, 9], [REFUSED, REFUSED, REFUSED]],
  ['sdk', [3, 3, 3, 2], [AGAIN, 4, 4, REFUSED]],
  ['relay', [2, 3], [3, 4]],
])('after a restore, the %s sequences %j get %j', (client, sequences, expected) =>
  staged({}, async ({ world, cluster, admin, fill }) => {
    const at = { topicId: await fill('a'), partition: 0 };
    const { partitions, producerIds } = defined(cluster.parts(0), 'the leader runs');
    const channel = (await world.boot('producer')).transport.dial(simulatedBrokerGrpcAddress(1));
    const { id } = await producerIds.take();
    const send = async (baseSequence: number): Promise<number | string> => {
      await world.sleep(300);
      const numbers = { producerId: producerId(id), producerEpoch: producerEpoch(0), baseSequence };
      if (client === 'relay') {
        const request = sendRequest({
          ...numbers,
          topic: 'a',
          partition: 0,
          sequence: baseSequence,
          records: [plainRecord()],
        });
        return (await channel.call(ProduceService.send, request, { deadlineMs: 1000 })).receipts[0]
          .offset;
      }
      const builder = new BatchBuilder();
      builder.append(null, null, NO_HEADERS, 1);
      const options = {
        origin: 'client',
        acks: -1,
        leaderEpoch: -1,
        timeoutMs: 1000,
        producerRules: client === 'kafka' ? KAFKA_PRODUCER_RULES : SDK_PRODUCER_RULES,
      } as const;
      const outcome = await new Promise<AppendOutcome>((done) =>
        partitions.append(at, builder.build(numbers, crc32c), options, done),
      );
      return outcome.kind === 'appended' ? outcome.baseOffset : outcome.code;
    };
    for (const sequence of [0, 1, 2]) await send(sequence);
    await admin.deleteTopic('a');
    await admin.restoreTopic('a');
    const answers = [];
    for (const sequence of sequences) answers.push(await send(sequence));
    expect(answers).toEqual(expected);
  }),
);

test('a coordinator that has not heard of a restore does not deny the offsets', () =>
  staged(
    {
      brokers: 4,
      voters: [3],
      settings: (id) => ({ 'process.roles': id === 3 ? 'controller' : 'broker' }),
    },
    async ({ world, cluster, admin, fill }) => {
      const topicId = uuid(await fill('a'));
      const offsets = [{ topic: 'a', partition: 0, offset: 1 }];
      await admin.resetGroupOffsets({ group: 'g', to: { offsets }, execute: true });
      await admin.deleteTopic('a');
      const partsOf = (id: number) => defined(cluster.parts(id), 'the broker runs');
      await world.until('it is hidden', () => partsOf(0).image().hiddenTopics.size > 0, 1000);
      const { topicsByName, hiddenTopics } = partsOf(0).image();
      const { leader } = defined(topicsByName.get(GROUPS_TOPIC)?.partitions[0], 'groups exist');
      const { deletedMs } = defined(hiddenTopics.get(topicId), 'it is kept').deletion;
      const channel = (await world.boot('consumer')).transport.dial(
        simulatedBrokerGrpcAddress(leader),
      );

      world.network.setBlocked(simulatedBrokerHost(3), simulatedBrokerHost(leader), true);
      await partsOf((leader + 1) % 3).controller.restoreTopic({ topicId, deletedMs }, 'b');
      const topics = [{ topic: 'b', topicId: '', partitions: [0] }];
      const request = { group: 'g', memberId: '', memberEpoch: -1, topics, requireStable: true };
      const fetching = channel.call(GroupsService.fetchOffsets, request, { deadlineMs: 5000 });
      await world.sleep(50);
      expect(partsOf(leader).image().topicsByName.has('b')).toBe(false);
      world.network.heal();
      expect((await fetching).offsets).toMatchObject([{ topic: 'b', offset: 1 }]);
    },
  ));

test('the oldest go when there are too many partitions, and the rest when their time is up', () =>
  staged(
    { settings: () => ({ [PERIOD]: '5000', 'deleted.topic.partitions.max': '2' }) },
    async ({ world, admin, fill, kept }) => {
      for (const topic of ['c', 'b', 'a']) await fill(topic).then(() => admin.deleteTopic(topic));
      await world.sleep(1500);
      expect(await kept()).toEqual(['b', 'a']);
      await admin.createTopic({ topic: 'wide', partitions: 3 });
      await admin.deleteTopic('wide');
      await world.sleep(4500);
      expect(await kept()).toEqual(['wide']);
      await world.sleep(2000);
      expect(await kept()).toEqual([]);
    },
  ));

test('a filling disk costs only as many of its oldest topics as it needs', () =>
  staged(
    { settings: () => ({ 'log.disk.reserve.bytes': String(MIB), 'log.young.bytes.max': '0' }) },
    async ({ world, cluster, admin, fill, kept }) => {
      await admin.createTopic({ topic: 'elsewhere', assignment: [[0, 1]] });
      await admin.deleteTopic('elsewhere');
      for (const topic of ['old', 'new'])
        await fill(topic, 'x'.repeat(MIB / 2)).then(() => admin.deleteTopic(topic));
      const { disk } = cluster.process(2);
      disk.capacityBytes = disk.usedBytes + 2.75 * MIB;
      await world.sleep(25_000);
      expect(await kept()).toEqual(['elsewhere', 'new']);
    },
  ));

test('retention waits while a topic is hidden, and its group sees nothing of it', () =>
  staged({}, async ({ world, admin, fill, first }) => {
    await fill('a');
    const offsets = [{ topic: 'a', partition: 0, offset: 0 }];
    await admin.resetGroupOffsets({ group: 'g', to: { offsets }, execute: true });
    await admin.alterTopicConfig({
      topic: 'a',
      set: { 'retention.ms': 1000, 'group.protects.retention': true },
    });
    await admin.deleteTopic('a');
    await world.sleep(12_000);
    expect((await admin.describeGroup('g')).partitions).toEqual([]);
    await admin.restoreTopic('a', { as: 'b' });
    await world.sleep(7000);
    expect(await first('b')).toBe('a');
    expect((await admin.describeGroup('g')).partitions).toMatchObject([{ topic: 'b', offset: 0 }]);
  }));

test('a decommission moves hidden topics, and names one that it cannot move', () =>
  staged({ brokers: 4, voters: [1, 2, 3] }, async ({ world, cluster, admin, fill, first }) => {
    await fill('a');
    await admin.createTopic({ topic: 'wide', replicationFactor: 4 });
    for (const topic of ['a', 'wide']) await admin.deleteTopic(topic);
    await cluster.stop(0);
    await world.sleep(2000);
    await expect(admin.brokers.decommission(0)).rejects.toThrow('relevo topic purge wide');
    await admin.purgeTopic('wide');
    await admin.brokers.decommission(0);
    await world.until('it has left', () => cluster.parts(1)?.image().brokers.size === 3, 60_000);
    await admin.restoreTopic('a');
    expect(await first('a')).toBe('a');
  }));

test('delete.topic.enable=false refuses deletions and purges', () =>
  staged(
    { settings: () => ({ 'delete.topic.enable': 'false' }) },
    async ({ admin, fill, first }) => {
      await fill('a');
      const refusal = { code: 'TOPIC_DELETION_DISABLED' };
      await expect(admin.deleteTopic('a')).rejects.toMatchObject(refusal);
      await expect(admin.purgeTopic('a')).rejects.toMatchObject(refusal);
      expect(await first('a')).toBe('a');
    },
  ));
