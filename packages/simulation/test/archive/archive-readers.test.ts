/** Readers of records that are only in a slow or failing store, and their neighbours. */
import type { Relevo } from '@relevo/client';
import { INTERNAL_CALLER } from '@relevo/services/core/access';
import { expect, test } from 'vitest';
import { TIERED, numbers, staged } from '../stages/archive-stage.ts';
import type { Stage } from '../stages/archive-stage.ts';

const QUIET = {
  'share.coordinator.state.topic.num.partitions': '1',
  'archive.gc.interval.ms': '600000',
};

/** The topic `old` has five records in each partition, and no cache has them. `live` is local. */
async function oldAndLive(stage: Stage, partitions: number, more = {}) {
  await stage.create('live', {});
  await stage.create('old', TIERED, partitions);
  await stage.write('old', 0, 5 * partitions, (value) => ({
    partition: Math.floor(value / 5),
    ...more,
  }));
  await stage.untilRemote('old', partitions - 1);
}

function work(
  { relevo }: Stage,
  topic: string,
  more: Partial<Parameters<Relevo['queue']>[0]> = {},
) {
  const done: number[] = [];
  const queue = relevo.queue({ group: topic, topics: [topic], ...more });
  void queue.run({ handler: ({ value }) => void done.push(Number(String(value))) });
  return done;
}

test('a queue that waits for the store holds up no other, and spends no attempt', () =>
  staged(QUIET, async (stage) => {
    const { world, store } = stage;
    await oldAndLive(stage, 4);
    const live = work(stage, 'live');
    store.intercept(() => ({ effectMs: 0, answerMs: 5000 }));
    const old = work(stage, 'old', { retry: { attempts: 1 }, by: 'key' });
    await world.sleep(3000);
    await stage.write('live', 0, 1);
    await world.until('the live job', () => live.length === 1, 500);
    await world.until('the old jobs', () => old.length === 20, 20_000);
  }));

test('a group that lags in the store is described in time, and gets its ages with a small cache', () =>
  staged({ ...QUIET, 'archive.cache.bytes': '65536' }, async (stage) => {
    const { store, admin } = stage;
    await oldAndLive(stage, 8, { key: 'k'.repeat(8000) });
    store.intercept(() => ({ effectMs: 0, answerMs: 300 }));
    await admin.resetGroupOffsets({
      group: 'g',
      topics: [{ topic: 'old' }],
      to: 'earliest',
      execute: true,
    });
    const describe = () => admin.describeGroup('g', { timeoutMs: 2000 });
    for (let round = 0; round < 8; round++) await describe();
    expect((await describe()).partitions.filter(({ lagMs }) => lagMs)).toHaveLength(8);
  }));

test('records from the future leave the disk too (kafka#22873)', () =>
  staged(QUIET, async (stage) => {
    await stage.create('t');
    const [{ timestamp }] = await stage.write('t', 0, 1);
    await stage.write('t', 1, 2, () => ({ timestamp: timestamp + 3_000_000 }));
    await stage.world.sleep(3000);
    expect(await stage.offset('t', 'earliestLocal')).toBe(2);
    expect(await stage.read('t')).toEqual(numbers(0, 2));
  }));

/** As HTTP, MQTT and plain gRPC do. */
function relayed({ cluster }: Stage, topic: string, from: 'earliest' | { timestampMs: number }) {
  const offsets: number[] = [];
  cluster.parts(0)?.relay.consume(
    INTERNAL_CALLER,
    { topic, from },
    {
      records: (records) => offsets.push(...records.map(({ offset }) => offset)) > 0,
      end: (error) => expect.unreachable(error?.message),
    },
  );
  return offsets;
}

test.each([
  ['records', ['earliest']],
  ['lookups by time', [{ timestampMs: 1 }, { timestampMs: 2 }]],
] as const)('relayed readers that wait for %s hold up no others', (_, starts) =>
  staged(QUIET, async (stage) => {
    const { world, store } = stage;
    await oldAndLive(stage, 1);
    store.intercept(() => ({ effectMs: 0, answerMs: 2500 }));
    const live = [relayed(stage, 'live', 'earliest')];
    const old: number[][] = [];
    for (const from of starts) {
      await world.sleep(100);
      old.push(relayed(stage, 'old', from));
    }
    await world.sleep(100);
    live.push(relayed(stage, 'live', 'earliest'));
    for (const at of numbers(0, 3)) {
      await world.sleep(200);
      await stage.write('live', at, at + 1);
      await world.until('the live record', () => live.every((one) => one.includes(at)), 200);
    }
    await world.until('the old records', () => old.every(({ length }) => length === 5), 15_000);
  }),
);
