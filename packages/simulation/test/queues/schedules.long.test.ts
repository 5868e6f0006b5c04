/** Schedules when their topic cannot take records, and when it moves to another site. */
import { tickOf } from '@relevo/client';
import { SIMULATION_START_WALL_CLOCK_MS } from '@relevo/simulation/simulated-process';
import { expect, test } from 'vitest';
import { numbers, staged } from '../stages/archive-stage.ts';
import type { Stage } from '../stages/archive-stage.ts';
import { mirrored } from '../stages/mirrors-stage.ts';

const NO_STORE = { 'archive.store': '' };

const declare = ({ producer }: Stage, topic: string, options = {}, value = '1') =>
  producer.schedule({ topic, value }, { name: 's', everyMs: 1000, catchUp: 'all', ...options });

async function ticksOf({ admin, relevo }: Stage, topic: string) {
  const [{ offset: until }] = await admin.listOffsets({ topic });
  const ticks = [];
  for await (const one of relevo.consumer({
    partitions: [{ topic, partition: 0, until }],
    from: 'earliest',
  }))
    ticks.push({ ...tickOf(one), value: String(one.value) });
  return ticks;
}

/** Expects one record for each second from `firstMs` until now. */
async function expectEachSecond(site: Stage, topic: string, firstMs: number) {
  const seconds = (await ticksOf(site, topic)).map(({ plannedMs }) => (plannedMs - firstMs) / 1000);
  expect(seconds).toEqual(numbers(0, seconds.length));
  const { nextMs } = await declare(site, topic, { name: 'now', everyMs: 1000 });
  await site.admin.schedules.remove({ topic, name: 'now' });
  expect(firstMs + (seconds.length + 1) * 1000).toBeGreaterThanOrEqual(nextMs);
}

const set =
  (name, value) =>
  ({ admin }) =>
    admin.alterTopicConfig({ topic: 't', set: { [name]: value } });

test.each([
  ['topic.frozen', set('topic.frozen', true), set('topic.frozen', false)],
  ['is deleted', ({ admin }) => admin.deleteTopic('t'), ({ admin }) => admin.restoreTopic('t')],
  ['max.message.bytes', set('max.message.bytes', 1024), set('max.message.bytes', 100_000)],
])('a schedule shows "%s", holds up no other, and catches up', (problem, block, unblock) =>
  staged(NO_STORE, async (site) => {
    for (const topic of ['other', 't']) await site.create(topic, {});
    const [other, own] = [
      await declare(site, 'other'),
      await declare(site, 't', {}, 'x'.repeat(2000)),
    ];
    await site.world.sleep(2000);
    await block(site);
    await site.world.sleep(5000);
    const problems = async () => (await site.admin.schedules.list()).map((one) => one.problem);
    expect(await problems()).toEqual([undefined, expect.stringContaining(problem)]);
    await expectEachSecond(site, 'other', other.nextMs);
    await unblock(site);
    await site.world.sleep(7000);
    await expectEachSecond(site, 't', own.nextMs);
    expect(await problems()).toEqual([undefined, undefined]);
  }),
);

test('a schedule shows no problem once its failed tick is dropped as missed', () =>
  staged(NO_STORE, async (site) => {
    await site.create('t', {});
    const options = { everyMs: 3_600_000, catchUp: 'none' };
    const { nextMs } = await declare(site, 't', options, 'x'.repeat(2000));
    await set('max.message.bytes', 1024)(site);
    const problemAt = async (timeMs) => {
      for (const id of site.cluster.ids)
        site.cluster.process(id).clock.wallOffsetMs =
          timeMs - SIMULATION_START_WALL_CLOCK_MS - site.world.nowMs;
      await site.world.sleep(7000);
      return (await site.admin.schedules.list())[0].problem;
    };
    expect(await problemAt(nextMs)).toContain('max.message.bytes');
    await set('max.message.bytes', 100_000)(site);
    expect(await problemAt(nextMs + 120_000)).toBeUndefined();
    expect(await ticksOf(site, 't')).toEqual([]);
  }));

test.each([
  [{ everyMs: 3_600_000, catchUp: 'none' }, 6, 6],
  [{ everyMs: 3_600_000, catchUp: 'latest' }, 5, 5],
  [{ everyMs: undefined, cron: '0 * * * *', catchUp: 'latest' }, 5, 5],
  [{ everyMs: undefined, cron: '*/2 * * * *', catchUp: 'latest' }, 100, 'more than 100'],
  [{ everyMs: 3_600_000, catchUp: 'all' }, 0, undefined],
])('a schedule with %j logs and counts the ticks that it drops', (options, count, ticks) =>
  staged(NO_STORE, async (site) => {
    const { cluster, world } = site;
    await site.create('t', {});
    const { nextMs } = await declare(site, 't', options);
    const lines = world.recordLines();
    for (const id of cluster.ids)
      cluster.process(id).clock.wallOffsetMs =
        nextMs + 5.5 * 3_600_000 - SIMULATION_START_WALL_CLOCK_MS - world.nowMs;
    await world.sleep(7000);
    const logged = lines.filter(({ event }) => event === 'a schedule has dropped missed ticks');
    expect(logged.map(({ fields }) => fields)).toMatchObject(
      ticks === undefined ? [] : [{ topic: 't', schedule: 's', ticks, firstPlannedMs: nextMs }],
    );
    const counts = cluster.ids.map(
      (id) => cluster.process(id).metrics.values.get('relevo_schedule_missed_ticks_total') ?? 0,
    );
    expect(Math.max(...counts)).toBe(count);
  }),
);

test('changes apply from the next tick, a removed schedule can return, and a new topic inherits none', () =>
  staged(NO_STORE, async (site) => {
    const { admin, world } = site;
    await site.create('t', {});
    for (const everyMs of [8000, 4000, 9000, 2000]) {
      const [{ nextMs }] = await Promise.all(
        [1, 2, 3].map(() => declare(site, 't', { everyMs }, `${everyMs}`)),
      );
      await world.sleep(2 * everyMs + 300);
      const ticks = (await ticksOf(site, 't')).filter(({ value }) => value === `${everyMs}`);
      expect(ticks.slice(0, 2).map(({ plannedMs }) => plannedMs)).toEqual([
        nextMs,
        nextMs + everyMs,
      ]);
    }
    expect(await admin.schedules.remove({ topic: 't', name: 's' })).toBe(true);
    await declare(site, 't', {}, 'again');
    await world.sleep(1500);
    expect((await ticksOf(site, 't')).at(-1).value).toBe('again');
    await admin.deleteTopic('t');
    await admin.purgeTopic('t');
    await site.create('t', {});
    await world.sleep(3000);
    expect([await ticksOf(site, 't'), await admin.schedules.list()]).toEqual([[], []]);
  }));

test('a topic has at most 1,000 schedules, and all of them tick', () =>
  staged(NO_STORE, async (site) => {
    await site.create('t', {});
    const add = (at) => declare(site, 't', { name: `s${at}`, everyMs: 20_000 });
    for (let at = 0; at < 1000; at += 50) await Promise.all(numbers(at, at + 50).map(add));
    await expect(add(1000)).rejects.toThrow('1000 schedules');
    await add(999);
    await site.world.sleep(23_000);
    expect(new Set((await ticksOf(site, 't')).map(({ schedule }) => schedule)).size).toBe(1000);
  }));

test('schedules move with a switch and back, and tick at one site only', () =>
  mirrored(async (stage) => {
    const { source, target, world } = stage;
    await source.create('t', {});
    const { nextMs } = await declare(source, 't');
    await declare(source, 't', { name: 'rare', everyMs: 86_400_000 });
    await stage.create();
    await stage.untilMoment();
    await expect(declare(target, 't')).rejects.toThrow('read-only');
    await stage.mirrors.switch('old', { execute: true });
    const left = await ticksOf(source, 't');
    await world.sleep(4000);
    await expectEachSecond(target, 't', nextMs);
    expect(await ticksOf(source, 't')).toEqual(left);
    await expect(source.admin.schedules.remove({ topic: 't', name: 'rare' })).rejects.toThrow(
      'frozen',
    );
    expect(await target.admin.schedules.remove({ topic: 't', name: 'rare' })).toBe(true);

    const back = await stage.rejoin();
    await back.untilMoment();
    await back.mirrors.switch('old', { execute: true });
    await world.sleep(4000);
    await expectEachSecond(source, 't', nextMs);
    expect(await source.admin.schedules.list()).toMatchObject([{ name: 's' }]);
  }));

test.each([1, 2])('a failover in the middle of ticks repeats and loses none (seed %i)', (seed) =>
  mirrored(
    async (stage) => {
      const { source, target, world } = stage;
      await source.create('t', {});
      const { nextMs } = await declare(source, 't');
      await stage.create();
      await stage.untilMoment();
      // The source now writes missed ticks without a pause, so each moment finds one pending.
      for (const { cluster } of [source, target]) cluster.process(0).clock.wallOffsetMs += 600_000;
      await world.sleep(3000);
      stage.separate();
      await stage.mirrors.failover('old');
      await world.sleep(30_000);
      await expectEachSecond(target, 't', nextMs);
    },
    { seed },
  ),
);

const LOGIN = { mechanism: 'SCRAM-SHA-256', username: 'mirror', password: 'a long password' };
const GUARDED = {
  'listener.kafka': 'outside://{host}:9092',
  'listener.security.protocol.map': 'default:PLAINTEXT,outside:SASL_PLAINTEXT',
  'acl.mode': 'enforce',
  'super.users': 'User:ANONYMOUS',
};
const MASKED = ['clusterAction cluster kafka-cluster'];
const STATE = ['__consumer_offsets', '__transaction_state', '__share_group_state'];

test.each([
  ['now tick here', MASKED, ['t']],
  ['carry over only if', STATE.map((name) => `read topic ${name}`), []],
  ['do not carry over: declare', [], []],
])('a failover says that schedules %s', (note, rights, topics) =>
  mirrored(
    async (stage) => {
      const { source, target, mirrors } = stage;
      const add = ['read topic t', 'describeConfigs topic t', 'describe group *', ...rights].map(
        (text) => {
          const [action, type, name] = text.split(' ');
          return {
            principal: 'User:mirror',
            host: '*',
            prefixed: false,
            deny: false,
            action,
            type,
            name,
          };
        },
      );
      await source.admin.security.setPassword({ user: LOGIN.username, password: LOGIN.password });
      await source.admin.security.alterAcls({ add });
      for (const topic of ['t', 'secret'])
        await source.create(topic, {}).then(() => declare(source, topic));
      const definition = stage.definition();
      await mirrors.create('old', { ...definition, source: { ...definition.source, ...LOGIN } });
      await stage.untilMoment();
      stage.separate();
      expect(JSON.stringify(await mirrors.failover('old'))).toContain(`schedules ${note}`);
      expect((await target.admin.schedules.list()).map(({ topic }) => topic)).toEqual(topics);
    },
    { source: GUARDED },
  ),
);
