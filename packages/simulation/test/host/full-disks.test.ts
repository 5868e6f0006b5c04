/** All disks of a cluster are full. Its users must be able to read what it has, and to free space. */
import type { Relevo } from '@relevo/client';
import { Prng } from '@relevo/simulation/prng';
import { SimulatedCluster } from '@relevo/simulation/simulated-cluster';
import { bootSimulatedClient } from '@relevo/simulation/workload';
import { MqttDevice } from '#compiled/workloads/mqtt/mqtt-device';
import {
  MQTT_WORKLOAD_BROKER_SETTINGS,
  createMqttWorkloadContext,
} from '#compiled/workloads/mqtt/mqtt-workload';
import { SimulationWorld } from '@relevo/simulation/world';
import { expect, test } from 'vitest';

const MIB = 2 ** 20;
const RESERVE = 64 * MIB;
const RECORDS = 20;
const topic = 'orders';
const ADVICE = /disk.*relevo topic delete-records/;

interface Stage {
  readonly world: SimulationWorld;
  readonly relevo: Relevo;
  readonly cluster: SimulatedCluster;
  /** The client's, with their fields. */
  readonly warnings: readonly string[];
  /** Returns when the brokers have noticed. Default: on all of them. */
  readonly leaveFree: (bytes: number, ids?: readonly number[]) => Promise<void>;
}

async function staged(run: (stage: Stage) => Promise<void>, recordBytes = 10): Promise<void> {
  const warnings: string[] = [];
  const world = new SimulationWorld({
    seed: 1,
    limitMs: 150_000,
    onLog: (line) => {
      if (line.process === 'client' && line.level === 'warn') warnings.push(JSON.stringify(line));
    },
  });
  const settings = {
    ...MQTT_WORKLOAD_BROKER_SETTINGS,
    'mqtt.topics': `state=${topic}`,
    'log.disk.reserve.bytes': String(RESERVE),
    'offsets.topic.num.partitions': '1',
  };
  const cluster = new SimulatedCluster(world, { settings: () => settings });
  await world.run(async () => {
    await cluster.start();
    const relevo = await bootSimulatedClient(world, 'client', cluster.addresses);
    await relevo.admin.createTopic({ topic, assignment: [[0, 1, 2]] });
    const producer = relevo.producer({ compression: 'none' });
    for (let sent = 0; sent < RECORDS; sent++)
      await producer.send({ topic, value: new Uint8Array(recordBytes) });
    const leaveFree: Stage['leaveFree'] = (bytes, ids = cluster.ids) => {
      for (const { disk } of ids.map((id) => cluster.process(id)))
        disk.capacityBytes = disk.usedBytes + bytes;
      return world.sleep(7000);
    };
    await run({ world, relevo, cluster, warnings, leaveFree });
  });
}

const send = (relevo: Relevo): Promise<unknown> =>
  relevo.producer({ deliveryTimeoutMs: 15_000 }).send({ topic, value: 'more' });

async function drainGroup(relevo: Relevo, group: string, records = RECORDS): Promise<void> {
  const consumer = relevo.consumer({ group, topics: [topic], from: 'earliest' });
  for await (const { offset } of consumer) if (offset === records - 1) return consumer.commit();
  throw new Error('the consumer has ended');
}

async function drainQueue(relevo: Relevo, group: string): Promise<void> {
  let left = RECORDS;
  for await (const job of relevo.queue({ group, topics: [topic] })) {
    await job.accept();
    if (--left === 0) return;
  }
  throw new Error('the queue has ended');
}

test('the first group, queue and MQTT session of a cluster work below the reserve', () =>
  staged(async ({ world, relevo, leaveFree }) => {
    await leaveFree(RESERVE - MIB);
    await drainGroup(relevo, 'billing');
    await drainQueue(relevo, 'mailer');
    const actor = { stage: createMqttWorkloadContext(world, [0]), name: 'lamp', prng: new Prng(1) };
    const device = new MqttDevice({ ...actor, ports: await world.boot('lamp') }, true);
    await device.connect({ hasWill: true });
    await expect(send(relevo)).rejects.toThrow(ADVICE);
  }));

test('an open transaction ends below the reserve', () =>
  staged(async ({ relevo, leaveFree }) => {
    await relevo.producer().transaction(async (tx) => {
      await tx.send({ topic, value: 'last' });
      await leaveFree(RESERVE - MIB);
    });
    await drainGroup(relevo, 'billing', RECORDS + 1);
    const ends = await relevo.admin.listOffsets({ topic, isolation: 'read_committed' });
    expect(ends).toMatchObject([{ offset: RECORDS + 2 }]);
  }));

test('a refused producer moves the leadership only when other disks have room', () =>
  staged(async ({ relevo, leaveFree }) => {
    const { partitions } = await relevo.admin.describeTopic(topic);
    await leaveFree(RESERVE - MIB);
    await expect(send(relevo)).rejects.toThrow('DISK_FULL');
    expect(await relevo.admin.describeTopic(topic)).toMatchObject({ partitions });
    await leaveFree(3 * RESERVE, [1, 2]);
    await send(relevo);
  }));

test.each([
  ['all disks', false],
  ["the followers' disks", true],
])('beyond half of the reserve of %s, new clients are told why', (_, sparesLeader) =>
  staged(async ({ relevo, cluster, warnings, leaveFree }) => {
    await drainGroup(relevo, 'first');
    const { partitions } = await relevo.admin.describeTopic('__consumer_offsets');
    const full = cluster.ids.filter((id) => !sparesLeader || id !== partitions[0]?.leader);
    await leaveFree(RESERVE / 2 - MIB, full);
    const refusal = { code: 'DISK_FULL', message: expect.stringMatching(ADVICE) };
    await expect(drainGroup(relevo, 'billing')).rejects.toMatchObject(refusal);
    expect(warnings.join()).toMatch(ADVICE);
    await expect(drainQueue(relevo, 'mailer')).rejects.toMatchObject(refusal);
    await leaveFree(RESERVE - MIB);
    await drainGroup(relevo, 'billing');
    await drainQueue(relevo, 'mailer');
  }),
);

test('beyond half of the reserve, commits, acknowledgements and transactions say why they fail', () =>
  staged(async ({ relevo, leaveFree }) => {
    const consumer = relevo.consumer({ group: 'billing', topics: [topic], from: 'earliest' });
    const records = consumer[Symbol.asyncIterator]();
    await records.next();
    const jobs = relevo.queue({ group: 'mailer', topics: [topic] })[Symbol.asyncIterator]();
    const { value: job } = await jobs.next();
    await leaveFree(RESERVE / 2 - MIB);
    await records.next();
    const calls = [
      consumer.commit(),
      job.accept(),
      relevo.producer().transaction((tx) => tx.send({ topic, value: 'more' })),
    ];
    await Promise.all(calls.map((call) => expect(call).rejects.toThrow(ADVICE)));
  }));

test.each<[string, (admin: Relevo['admin']) => Promise<unknown>]>([
  ['deleting records', (admin) => admin.deleteRecords({ topic, before: 'latest' })],
  ['retention.ms', (admin) => admin.alterTopicConfig({ topic, set: { 'retention.ms': 1000 } })],
  ['deleting the topic', (admin) => admin.deleteTopic(topic)],
])('%s frees an active segment within seconds', (_, follow) =>
  staged(async ({ world, relevo, cluster, leaveFree }) => {
    await leaveFree(RESERVE - MIB / 2);
    expect(cluster.notReadyReasons(cluster.ids)).toHaveLength(3);
    await follow(relevo.admin);
    await world.until(
      'there is room',
      () => cluster.notReadyReasons(cluster.ids).length === 0,
      15_000,
    );
  }, 100_000),
);

test("a producer that has filled the followers' disks goes on after the topic is read and emptied", () =>
  staged(async ({ relevo, leaveFree }) => {
    await leaveFree(RESERVE + MIB / 2, [0]);
    await leaveFree(RESERVE + MIB / 4, [1, 2]);
    const producer = relevo.producer({ deliveryTimeoutMs: 3000, compression: 'none' });
    const fill = async (): Promise<void> => {
      for (;;) await producer.send({ topic, value: new Uint8Array(100_000) });
    };
    await expect(fill()).rejects.toThrow('orders-0');
    await expect(send(relevo)).rejects.toThrow(/disk is full on broker/);
    await drainGroup(relevo, 'billing');
    await drainQueue(relevo, 'mailer');
    await relevo.admin.deleteRecords({ topic, before: 'latest' });
    await send(relevo);
  }, 100_000));

test('a follower without room to sync what it has appended leaves the in-sync set at once', () =>
  staged(async ({ world, relevo, cluster }) => {
    const inSync = async (): Promise<readonly number[] | undefined> =>
      (await relevo.admin.describeTopic(topic)).partitions[0]?.isr.toSorted((a, b) => a - b);
    // Once the log has its files, small appends stay in memory, so only their sync needs room.
    await world.sleep(6000);
    const producer = relevo.producer();
    await producer.send({ topic, value: 'more' });
    const { disk } = cluster.process(1);
    const { capacityBytes } = disk;
    disk.capacityBytes = disk.usedBytes;
    const startedMs = world.nowMs;
    await producer.send({ topic, value: 'more' });
    // Half of the lag time leaves room for a new controller, if this broker was the active one.
    expect(world.nowMs - startedMs).toBeLessThan(2500);
    await world.sleep(12_000);
    expect(await inSync()).toEqual([0, 2]);
    disk.capacityBytes = capacityBytes;
    await world.sleep(12_000);
    expect(await inSync()).toEqual([0, 1, 2]);
  }));
