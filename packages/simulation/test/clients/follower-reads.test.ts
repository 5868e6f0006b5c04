/** Reads in the client's zone. Broker 0 leads, and the readers are in the zone of broker 1. */
import { FetchApi, MetadataApi } from '@relevo/kafka-protocol/gen/apis';
import { fetchPartition, fetchRequest, fetchTopic } from '@relevo/kafka-protocol/gen/fetch-request';
import type { FetchPartition, FetchRequest } from '@relevo/kafka-protocol/gen/fetch-request';
import {
  SIMULATED_KAFKA_LISTENER_SETTINGS,
  SimulatedKafkaClientFactory,
  simulatedKafkaProxySettings,
} from '@relevo/simulation/kafka/kafka-clients';
import { SimulatedObjectStore } from '@relevo/simulation/simulated-store';
import { SimulationWorld } from '@relevo/simulation/world';
import { expect, test } from 'vitest';
import { Stage, TIERED, numbers } from '../stages/archive-stage.ts';

/** The first version of Fetch whose errors name the leader. */
const NAMES_LEADERS = 16;
const OUT_OF_RANGE = { errorCode: 1 };
const SENT_BACK = { errorCode: 6 };
const REDIRECTED = { errorCode: 0, preferredReadReplica: 1, records: { length: 0 } };
const SERVED = { errorCode: 0, preferredReadReplica: -1 };
const KEPT = { ...SERVED, highWatermark: -1, lastStableOffset: -1, records: { length: 0 } };

async function start(
  world: SimulationWorld,
  config: object,
  settingsOf: (id: number) => object,
  version: number,
) {
  const stage = new Stage(
    world,
    new SimulatedObjectStore(world),
    SIMULATED_KAFKA_LISTENER_SETTINGS,
    'broker',
  );
  for (const id of stage.cluster.ids) {
    const zone = { 'broker.rack': 'abc'[id], 'replica.selector.class': 'rack-aware' };
    Object.assign(stage.settings, zone, settingsOf(id));
    stage.cluster.reconfigure(id);
  }
  await stage.start();
  await stage.create('t', { ...config });
  await stage.write('t', 0, 10);
  const versions = new Map([
    [FetchApi.key, [version, version] as const],
    [MetadataApi.key, [12, 12] as const],
  ]);
  const clients = await SimulatedKafkaClientFactory.start(world);
  const kafka = clients.connect('reader', { versions, requestTimeoutsMs: [5000] });
  await kafka.refresh(['t']);
  const fetch = async (
    node: number,
    at: Partial<FetchPartition> = {},
    more: Partial<FetchRequest> = {},
  ) => {
    const topics = [fetchTopic({ topic: 't', partitions: [fetchPartition(at)] })];
    const request = fetchRequest({ topics, rackId: 'b', minBytes: 1, maxWaitMs: 30_000, ...more });
    const { sessionId, responses } = await kafka.call(node, FetchApi, request);
    return { sessionId, ...responses[0]?.partitions[0] };
  };
  return { world, stage, fetch, kafka };
}

function inZones(
  run: (rig: Awaited<ReturnType<typeof start>>) => Promise<void>,
  config = {},
  settingsOf: (id: number) => object = () => ({}),
  fetchVersion = 12,
) {
  const world = new SimulationWorld({ seed: 1, limitMs: 120_000 });
  return world.run(async () => run(await start(world, config, settingsOf, fetchVersion)));
}

test('a follower gives the same records as its leader, promptly, and leaves all else to it', () =>
  inZones(async ({ world, stage, fetch }) => {
    const { sessionId } = await fetch(0, {}, { sessionEpoch: 0 });
    expect(await fetch(0, {}, { sessionId, sessionEpoch: 1 })).toMatchObject(REDIRECTED);
    for (const rackId of ['', 'a', 'elsewhere']) {
      expect(await fetch(0, {}, { rackId })).toEqual(await fetch(1));
      expect(await fetch(1, {}, { rackId })).toMatchObject(SENT_BACK);
    }
    for (const fetchOffset of numbers(10, 15)) {
      const waiting = fetch(1, { fetchOffset }, { isolationLevel: fetchOffset % 2 });
      await stage.write('t', 0, 1);
      expect(await world.within('the record', 4, waiting)).toMatchObject(SERVED);
    }
    const diverging = { fetchOffset: 99, lastFetchedEpoch: 0 };
    expect(await fetch(1, diverging)).toMatchObject(SENT_BACK);
    expect(await fetch(0, diverging)).toMatchObject({ divergingEpoch: { endOffset: 15 } });
    await stage.admin.deleteRecords({ topic: 't', before: 7 });
    for (const fetchOffset of [6, 99]) {
      expect(await fetch(1, { fetchOffset })).toMatchObject(SENT_BACK);
      expect(await fetch(0, { fetchOffset })).toMatchObject(OUT_OF_RANGE);
    }

    const waiting = fetch(1, { fetchOffset: 15 });
    const repair = stage.cluster.isolate(1, { out: true, into: true }, []);
    expect(await waiting).toMatchObject(KEPT);
    await world.sleep(2000);
    expect(await fetch(0, { fetchOffset: 7 })).toMatchObject(SERVED);
    expect(await fetch(1, { fetchOffset: 7 })).toMatchObject(KEPT);
    expect(await fetch(1, { fetchOffset: 7, currentLeaderEpoch: 1 })).toMatchObject(SENT_BACK);
    expect(await fetch(1, { fetchOffset: 7 }, { rackId: 'c' })).toMatchObject(SENT_BACK);
    await world.sleep(8000);
    expect(await fetch(1, { fetchOffset: 7 })).toMatchObject(SENT_BACK);
    repair();
    await world.sleep(8000);
    expect(await fetch(0, { fetchOffset: 7 })).toMatchObject(REDIRECTED);
  }));

test.each([
  ['the default timeouts', {}],
  ['a long distance', { 'cluster.round.trip.ms': '100' }],
  ['long sessions', { 'broker.session.timeout.ms': '20000' }],
])('no client is sent to a leader that fell silent with the controller, with %s', (_, settings) =>
  inZones(
    async ({ world, stage, fetch }) => {
      const { controllerId } = await stage.admin.describeCluster();
      const rackOf = (id: number) => 'abc'.charAt(id);
      await stage.create('u', { 'leader.preferred.racks': rackOf(controllerId) });
      const placed = () => stage.cluster.parts(0)?.image().topicsByName.get('u')?.partitions[0];
      await world.until('the controller leads', () => placed()?.leader === controllerId, 40_000);
      await stage.write('u', 0, 1);
      await world.sleep(1000);
      const at = fetchPartition({ fetchOffset: 1, currentLeaderEpoch: placed()?.leaderEpoch ?? 0 });
      const topicId = stage.cluster.parts(0)?.image().topicsByName.get('u')?.id;
      const topics = [fetchTopic({ topicId, partitions: [at] })];
      const followers = stage.cluster.ids.filter((id) => id !== controllerId);
      stage.cluster.isolate(controllerId, { out: true, into: true }, []);
      // The election is delayed, so that the followers' leases do not survive it by luck.
      void world.sleep(4000).then(world.cut(`broker-${followers[0]}`, [`broker-${followers[1]}`]));
      const leaderNamedBy = async (id: number) => {
        // The limit also catches a follower that puts its clients into a busy loop.
        for (let fetches = 0; fetches < 200; fetches++) {
          const answer = await fetch(id, {}, { topics, rackId: rackOf(id), maxWaitMs: 500 });
          if (answer.errorCode !== 0) return answer.currentLeader?.leaderId;
        }
        return undefined;
      };
      for (const named of await Promise.all(followers.map(leaderNamedBy)))
        expect(followers).toContain(named);
    },
    {},
    () => settings,
    NAMES_LEADERS,
  ),
);

test.each([
  ['healthy', 0, SENT_BACK],
  ['overloaded', 250, KEPT],
])(
  'a quiet, %s follower that is cut off keeps its clients as long as a failover may take',
  (_, stallMs, answer) =>
    inZones(
      async ({ world, stage, fetch }) => {
        const follower = stage.cluster.process(1);
        const run = async (seconds: number) => {
          for (let second = 0; second < seconds; second++) {
            follower.pause();
            await world.sleep(stallMs);
            follower.resume();
            await world.sleep(1000 - stallMs);
          }
        };
        await run(12);
        stage.cluster.isolate(1, { out: true, into: true }, []);
        await run(6);
        expect(await fetch(1)).toMatchObject(KEPT);
        await run(10);
        expect(await fetch(1)).toMatchObject(answer);
        await run(25);
        expect(await fetch(1)).toMatchObject(SENT_BACK);
      },
      {},
      () => ({ 'replica.quiet.ms': '500' }),
    ),
);

/** Broker 2 is the only voter, so that no cut here changes the controller. */
const distant = (id: number) => ({
  'cluster.round.trip.ms': '400',
  'controller.quorum.voters': '2@broker-2:9093',
  'process.roles': id === 2 ? 'broker,controller' : 'broker',
});

test('a distant follower keeps its clients until a silent leader is replaced', () =>
  inZones(
    async ({ stage, fetch }) => {
      stage.cluster.isolate(0, { out: true, into: true }, []);
      const at = { fetchOffset: 10, currentLeaderEpoch: 0 };
      while ((await fetch(1, at, { maxWaitMs: 500 })).errorCode === SERVED.errorCode);
      expect(stage.cluster.parts(1)?.image().topicsByName.get('t')?.partitions[0]?.leader).toBe(1);
    },
    {},
    distant,
  ));

test('a distant follower sends its clients back in the end if only it has lost the leader', () =>
  inZones(
    async ({ world, fetch }) => {
      world.cut('broker-0', ['broker-1']);
      await world.sleep(15_000);
      expect(await fetch(1)).toMatchObject({ ...SERVED, highWatermark: 10 });
      await world.sleep(20_000);
      expect(await fetch(1)).toMatchObject(SENT_BACK);
    },
    {},
    distant,
  ));

test('a follower serves tiered records, unless its store fails or they are deleted', () =>
  inZones(async ({ world, stage, fetch }) => {
    await stage.untilRemote('t');
    const repair = stage.store.outage({ host: 'broker-1' });
    while ((await fetch(1)).errorCode !== SENT_BACK.errorCode) await world.sleep(100);
    await world.sleep(10);
    const atLeader = await fetch(0);
    expect(atLeader).toMatchObject(SERVED);
    repair();
    await world.sleep(11_000);
    expect(await fetch(0)).toMatchObject(REDIRECTED);
    expect(await fetch(1)).toEqual(atLeader);
    await stage.admin.deleteRecords({ topic: 't', before: 5 });
    expect(await fetch(1)).toMatchObject(SENT_BACK);
    expect(await fetch(1, { fetchOffset: 5 })).toMatchObject({ ...SERVED, logStartOffset: 5 });
  }, TIERED));

test.each([
  [
    'to a follower without the setting',
    (id: number) => (id === 1 ? { 'replica.selector.class': 'none' } : {}),
  ],
  ['behind a proxy', () => simulatedKafkaProxySettings(2)],
])('no client is redirected %s', (_, settingsOf) =>
  inZones(
    async ({ fetch, kafka }) => {
      expect(await fetch(kafka.leaders('t').get(0)?.node ?? -1)).toMatchObject(SERVED);
    },
    {},
    settingsOf,
  ),
);

test('the SDK reads in its zone, at the leader while it cannot, and then in its zone again', () =>
  inZones(async ({ world, stage }) => {
    const served = (id: number, name = 'relevo_fetch_bytes_total') =>
      stage.cluster.process(id).metrics.values.get(name) ?? 0;
    const read: number[] = [];
    const consumer = stage.relevo.consumer({ topics: ['t'], from: 'earliest', rack: 'b' });
    void (async () => {
      for await (const { offset } of consumer) read.push(offset);
    })();
    const bytesOfLeader = async (end: number) => {
      const before = served(0);
      await stage.write('t', end - 1, end);
      await world.until('all is read', () => read.length === end, 7000);
      return served(0) - before;
    };
    expect(await bytesOfLeader(11)).toBe(0);
    expect(served(1, 'relevo_follower_fetch_bytes_total')).toBeGreaterThan(2200);
    const repair = world.cut('client-broker', ['broker-1']);
    expect(await bytesOfLeader(12)).toBeGreaterThan(0);
    repair();
    await world.sleep(5000);
    expect(await bytesOfLeader(13)).toBe(0);
    expect(read).toEqual(numbers(0, 13));
  }));
