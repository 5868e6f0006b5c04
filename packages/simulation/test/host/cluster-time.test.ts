/** The rules of `node/src/time/README.md`, judged by the times that brokers stamp on records. */
import { SimulatedCluster } from '@relevo/simulation/simulated-cluster';
import { bootSimulatedClient } from '@relevo/simulation/workload';
import { SimulationWorld } from '@relevo/simulation/world';
import { expect, test } from 'vitest';

const DAY_MS = 86_400_000;
const STALL_MS = 2500;
const LONG_SESSIONS = { 'broker.session.timeout.ms': '60000' };

/** Runs a cluster whose machines are `aheadDays` ahead, with one topic for each broker. */
function withClocks(aheadDays: number[], options: object, scenario) {
  const world = new SimulationWorld({ seed: 1 });
  return world.run(async () => {
    const cluster = new SimulatedCluster(world, { brokers: aheadDays.length, ...options });
    const lines = world.recordLines();
    const shift = (id: number, days: number) =>
      (cluster.process(id).clock.wallOffsetMs = days * DAY_MS);
    for (const [id, days] of aheadDays.entries()) shift(id, days);
    await cluster.start();
    const client = await bootSimulatedClient(world, 'client', cluster.addresses);
    const { clock } = await world.boot('true-time');
    const config = { 'message.timestamp.type': 'LogAppendTime', 'min.insync.replicas': '1' };
    for (const id of cluster.ids)
      await client.admin.createTopic({ topic: `on-${id}`, assignment: [[id]], config });
    const producer = client.producer();
    const daysAhead = (ids = cluster.ids) =>
      Promise.all(
        ids.map(async (id) => {
          const { timestamp } = await producer.send({ topic: `on-${id}`, value: 'v' });
          return Math.round((timestamp - clock.wallMs()) / DAY_MS) + 0;
        }),
      );
    const restart = async (id: number) => {
      await cluster.process(id).kill({ unsynced: 'keep' });
      await cluster.start([id]);
    };
    const named = (by: number) =>
      [...cluster.process(by).metrics.measured('relevo_clock_offset_seconds')]
        .filter(([, seconds]) => seconds !== 0)
        .map(([key, seconds]) => [key.split('"')[1], Math.round((1000 * seconds) / DAY_MS)]);
    await daysAhead();
    await scenario({ world, cluster, client, clock, lines, shift, daysAhead, restart, named });
  });
}

test('a single node follows its clock at once', () =>
  withClocks([3], {}, async ({ shift, daysAhead }) => {
    expect(await daysAhead()).toEqual([3]);
    shift(0, 9);
    expect(await daysAhead()).toEqual([9]);
  }));

test('two nodes keep their own clocks, and name each other', () =>
  withClocks([0, 0], {}, async ({ world, shift, daysAhead, named }) => {
    shift(1, 365);
    expect(await daysAhead()).toEqual([0, 365]);
    await world.sleep(1000);
    expect([named(0), named(1)]).toEqual([[['1', 365]], [['0', -365]]]);
  }));

test.each([
  [0, 365, [0, 1, 2]],
  [1, -365, [0, 1, 2]],
  [0, 365, [0]],
  [2, -365, [0]],
])('node %d starts %d days off, and is outvoted (voters: %j)', (id, days, voters) =>
  withClocks([0, 0, 0].with(id, days), { voters }, async ({ daysAhead, restart }) => {
    expect(await daysAhead()).toEqual([0, 0, 0]);
    await restart(id);
    expect(await daysAhead()).toEqual([0, 0, 0]);
  }),
);

test('all nodes name a clock that has jumped, until it is right again', () =>
  withClocks([0, 0, 0], {}, async ({ world, lines, shift, daysAhead, named }) => {
    shift(1, 365);
    expect(await daysAhead()).toEqual([0, 0, 0]);
    await world.sleep(1000);
    expect([0, 1, 2].map(named)).toEqual([[['1', 365]], [['1', 365]], [['1', 365]]]);
    const warnings = lines.filter(({ event }) => event === 'a clock is wrong');
    expect(warnings).toHaveLength(3);
    expect(warnings[0].fields.problem).toMatch(/^the clock of node 1 is 365 d 0 h ahead of/);
    shift(1, 0);
    expect(await daysAhead()).toEqual([0, 0, 0]);
    await world.sleep(1000);
    expect([0, 1, 2].flatMap(named)).toEqual([]);
  }));

test('two of five are outvoted, also after they were cut off together', () =>
  withClocks([0, 0, 0, 0, 0], {}, async ({ world, cluster, shift, daysAhead }) => {
    const heals = [3, 4].map((id) => world.cut(cluster.hostOf(id), cluster.hosts.slice(0, 3)));
    for (const id of [3, 4]) shift(id, 365);
    await world.sleep(15_000);
    for (const heal of heals) heal();
    expect(await daysAhead()).toEqual([0, 0, 0, 0, 0]);
  }));

test('a wrong node stays outvoted while a right one is down', () =>
  withClocks([0, 0, 0], {}, async ({ world, cluster, shift, daysAhead, restart }) => {
    await cluster.process(0).kill({ unsynced: 'keep' });
    shift(1, 365);
    await world.sleep(35_000);
    expect(await daysAhead([1, 2])).toEqual([0, 0]);
    await restart(1);
    expect(await daysAhead([1, 2])).toEqual([0, 0]);
  }));

test('after all machines have slept, nothing is stamped with the time before', () =>
  withClocks([0, 0, 0], {}, async ({ cluster, shift, daysAhead }) => {
    for (const id of cluster.ids) shift(id, 21);
    expect(await daysAhead()).toEqual([21, 21, 21]);
  }));

test('the last node follows when the others were set one by one', () =>
  withClocks([5, 5, 5], {}, async ({ world, shift, daysAhead }) => {
    shift(0, 0);
    expect(await daysAhead()).toEqual([5, 5, 5]);
    shift(1, 0);
    await daysAhead();
    await world.sleep(1000);
    expect(await daysAhead()).toEqual([0, 0, 0]);
  }));

test('without a majority, the only controller believes its clock after a short time', () =>
  withClocks([0, 0, 0], { voters: [0] }, async ({ world, cluster, shift, daysAhead }) => {
    for (const id of [1, 2]) await cluster.process(id).kill({ unsynced: 'keep' });
    shift(0, 7);
    const beganMs = world.nowMs;
    expect(await daysAhead([0])).toEqual([7]);
    expect(world.nowMs - beganMs).toBeGreaterThan(5000);
    expect(world.nowMs - beganMs).toBeLessThan(8000);
  }));

test('a frozen node does not hold up the others after a jump', () =>
  withClocks([0, 0, 0], {}, async ({ world, cluster, shift, daysAhead }) => {
    cluster.process(0).pause();
    await world.sleep(10_000);
    for (const id of [1, 2]) shift(id, 7);
    expect(await world.within('the writes', 1000, daysAhead([1, 2]))).toEqual([7, 7]);
  }));

test.each([
  ['all others are up', [0, 1, 2], []],
  ['another is down', [0], [2]],
])('a machine whose clocks stood still stamps nothing by them, when %s', (_, voters, down) =>
  withClocks([0, 0, 0], { voters }, async ({ world, cluster, shift, daysAhead }) => {
    // A suspended virtual machine sees no jump: the weeks pass only for the others.
    cluster.process(1).freeze();
    for (const id of [0, 2]) shift(id, 21);
    await world.sleep(12_000);
    for (const id of down) await cluster.process(id).kill({ unsynced: 'keep' });
    cluster.process(1).thaw();
    expect(await daysAhead([1])).toEqual([21]);
  }),
);

test('a topic that is deleted while the time is in doubt is dated afterwards', () =>
  withClocks([0, 0, 0], { voters: [0] }, async ({ world, cluster, client, clock, shift }) => {
    for (const id of [1, 2]) await cluster.process(id).kill({ unsynced: 'keep' });
    await world.sleep(3000);
    shift(0, 0.5);
    await client.admin.deleteTopic('on-0');
    const [{ deletion }] = cluster.parts(0).image().hiddenTopics.values();
    expect((deletion.deletedMs - clock.wallMs()) / DAY_MS).toBeCloseTo(0.5);
  }));

test('a mere controller that starts cut off waits for its brokers', async () => {
  const world = new SimulationWorld({ seed: 1 });
  await world.run(async () => {
    const settings = (id: number) => (id === 0 ? { 'process.roles': 'controller' } : {});
    const cluster = new SimulatedCluster(world, { voters: [0], settings });
    await cluster.start();
    await world.sleep(1000);
    await cluster.process(0).kill({ unsynced: 'keep' });
    cluster.process(0).clock.wallOffsetMs = -365 * DAY_MS;
    const { ranMs } = cluster.parts(1).image().lastRun;
    const heal = world.cut(cluster.hostOf(0), cluster.hosts);
    cluster.boot(0);
    await world.sleep(15_000);
    const lines = world.recordLines();
    heal();
    await cluster.untilReady();
    await world.sleep(2000);
    expect(cluster.parts(1).image().lastRun.ranMs).toBeGreaterThanOrEqual(ranMs);
    expect(lines.filter(({ event }) => event.startsWith('deletion by age is paused'))).toEqual([]);
  });
});

test('a node whose event loop keeps stalling gets ready all the same', () =>
  withClocks(
    [0, 0, 0],
    { settings: () => LONG_SESSIONS },
    async ({ world, cluster, daysAhead }) => {
      await cluster.process(2).kill({ unsynced: 'keep' });
      cluster.boot(2);
      void (async () => {
        for (let stall = 0; stall < 100; stall++) {
          cluster.process(2).pause();
          await world.sleep(STALL_MS);
          cluster.process(2).resume();
          await world.sleep(0.01);
        }
      })();
      await world.until(
        'it is ready',
        () => cluster.notReadyReasons([2]).length === 0,
        90 * STALL_MS,
      );
      expect(await daysAhead([0])).toEqual([0]);
    },
  ));
