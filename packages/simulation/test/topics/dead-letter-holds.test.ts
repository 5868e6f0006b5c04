/** Dead letters outlast `retention.ms` until they are retried or discarded, within the limits of a queue's hold. */
import { UnrecoverableError } from '@relevo/client';
import { expect, test } from 'vitest';
import { TIERED, numbers, staged } from '../stages/archive-stage.ts';
import type { Stage } from '../stages/archive-stage.ts';

const SETTINGS = { 'share.coordinator.state.topic.num.partitions': '1' };
const SHORT = { 'retention.ms': 5000 };
const FAILING = {
  deadLetterTopic: 'dead',
  handler: () => {
    throw new UnrecoverableError('no');
  },
};

/** Lets a reader fail on all ten records of the topic `t`. */
async function fail(stage: Stage, kind: 'queue' | 'group' | 'processor', group: string = kind) {
  const { relevo, world } = stage;
  const before = (await stage.records('dead')).length;
  const reading = { group, topics: ['t'], from: 'earliest' } as const;
  const reader = relevo[kind === 'group' ? 'consumer' : kind](reading);
  const running = reader.run(FAILING);
  while ((await stage.records('dead')).length < before + 10) await world.sleep(200);
  await reader.close();
  await running;
}

async function create(stage: Stage, config: object, valueBytes = 10) {
  await stage.create('t', {});
  await stage.create('dead', { ...SHORT, ...config });
  for (const at of numbers(0, 10))
    await stage.write('t', at, at + 1, () => ({ value: `${at}`.padEnd(valueBytes) }));
}

/** How many records the dead-letter topic has when retention has had time to delete all of them. */
async function left(stage: Stage) {
  await stage.world.sleep(25_000);
  return (await stage.records('dead')).length;
}

/** How often the brokers have counted that retention deleted dead letters. */
const losses = ({ cluster }: Stage) =>
  cluster.ids
    .map((id) => cluster.process(id).metrics.values.get('relevo_dead_letter_deletions_total') ?? 0)
    .reduce((sum, count) => sum + count);

/** Stores the position of a redrive that has passed all dead letters of that group. */
const discard = ({ admin }: Stage, group: string) =>
  admin.resetGroupOffsets({
    group: `${group}.redrive`,
    topics: [{ topic: 'dead' }],
    to: 'latest',
    execute: true,
  });

test.each([{}, TIERED])('the dead letters of a queue stay until they are retried (%o)', (config) =>
  staged(SETTINGS, async (stage) => {
    await create(stage, config);
    await fail(stage, 'queue');
    expect(await left(stage)).toBe(10);
    await stage.restart();
    expect(await left(stage)).toBe(10);
    const dirs = await stage.admin.describeLogDirs({ topics: ['dead'] });
    expect(dirs.flatMap(({ logs }) => logs.flatMap(({ keptFor }) => keptFor ?? []))).toEqual([
      'queue.redrive',
    ]);
    expect(await stage.admin.queues.redrive('queue')).toMatchObject({ redriven: 10 });
    expect(await left(stage)).toBe(0);
    expect(losses(stage)).toBe(0);
  }),
);

test('the dead letters of a queue stay behind many other records', () =>
  staged(SETTINGS, async (stage) => {
    await create(stage, { 'retention.ms': 15_000 });
    await stage.write('dead', 0, 20, () => ({ value: ' '.repeat(30_000) }));
    await fail(stage, 'queue');
    await left(stage);
    const letters = (await stage.records('dead')).filter(({ headers }) => headers.length > 0);
    expect(letters).toHaveLength(10);
  }));

test.each([{}, TIERED])('dead letters that go at a limit are counted (%o)', (config) =>
  staged({ ...SETTINGS, 'replica.quiet.ms': '300000' }, async (stage) => {
    await create(stage, { ...config, 'group.protects.retention.ms': 15_000 });
    await fail(stage, 'group');
    expect(await left(stage)).toBe(0);
    expect(losses(stage)).toBeGreaterThan(0);
  }),
);

test('dead letters that an operator deletes are not counted', () =>
  staged(SETTINGS, async (stage) => {
    await create(stage, {});
    await fail(stage, 'group');
    expect(await left(stage)).toBe(10);
    await stage.admin.deleteRecords({ topic: 'dead', before: 'latest' });
    expect(await left(stage)).toBe(0);
    expect(losses(stage)).toBe(0);
  }));

test('a group and a processor that share a topic each keep their own dead letters', () =>
  // A quiet replica would notice only after ten minutes that a position was reset.
  staged({ ...SETTINGS, 'replica.quiet.ms': '300000' }, async (stage) => {
    await create(stage, {});
    await fail(stage, 'group');
    expect(await left(stage)).toBe(10);
    await fail(stage, 'processor');
    await discard(stage, 'group');
    expect(await left(stage)).toBe(10);
    expect(await stage.offset('dead', 'earliest')).toBe(10);
    await discard(stage, 'processor');
    expect(await left(stage)).toBe(0);
  }));

test('the dead letters of a connector stay, but not those of an aborted transaction', () =>
  staged(SETTINGS, async (stage) => {
    await create(stage, {});
    const headers = { 'dead-letter.pipeline': 'import', 'dead-letter.error': 'no' };
    const letter = { topic: 'dead', value: '1', headers };
    const aborted = stage.relevo.producer({ transactionalId: 'x' }).transaction(async (tx) => {
      await tx.send(letter);
      throw new Error('abort');
    });
    await expect(aborted).rejects.toThrow('abort');
    await left(stage);
    expect(await stage.offset('dead', 'earliest')).toBe(2);
    await stage.producer.send(letter);
    expect(await left(stage)).toBe(1);
  }));

test.each([
  [{ 'group.protects.retention': false }, 0],
  [{ 'group.protects.retention.bytes': 130_000 }, 4],
  [{ 'retention.bytes': 100_000 }, 4],
])('dead letters yield to %o', (config, count) =>
  staged(SETTINGS, async (stage) => {
    await create(stage, { ...config, 'segment.bytes': 65_536, 'retention.ms': 15_000 }, 1);
    const headers = { 'dead-letter.error': 'no' };
    for (const at of numbers(0, 10))
      await stage.write('dead', at, at + 1, () => ({ headers, value: ' '.repeat(30_000) }));
    expect(await left(stage)).toBe(count);
  }),
);

test('dead letters yield to the deadline for erasure', () =>
  staged({ ...SETTINGS, 'erasure.deadline.ms': '120000' }, async (stage) => {
    await create(stage, {});
    await fail(stage, 'group');
    await stage.world.sleep(15_000);
    expect(await stage.records('dead')).toHaveLength(10);
    await stage.world.sleep(10_000);
    expect(await stage.records('dead')).toHaveLength(0);
    expect(losses(stage)).toBeGreaterThan(0);
  }));
