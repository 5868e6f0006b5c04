import { setImmediate } from 'node:timers/promises';
import { serializers } from '@relevo/client';
import { hopping, session, streams, tumbling, within } from '@relevo/streams';
import { describe, expect, test } from 'vitest';
import { drive, numbers, values } from './drive.ts';

const turns = async (count: number) => {
  for (let turn = 0; turn < count; turn++) await setImmediate();
};

describe('asynchronous steps', () => {
  test('calls overlap up to the limit, never for one key, and keep their order', async () => {
    const running = new Set();
    let most = 0;
    const call = async (value, { key }) => {
      expect(running.has(key)).toBe(false);
      most = Math.max(most, running.add(key).size);
      await turns((value * 7) % 11);
      running.delete(key);
      return value;
    };
    const driver = drive((app) => app.stream('in').mapAsync(call, { concurrency: 4 }).to('out'));
    await driver.send('in', numbers(200, 6));
    expect(values(driver)).toEqual(numbers(200).map(({ value }) => value));
    expect(most).toBe(4);
  });

  test('time waits for the calls', async () => {
    const driver = drive((app) =>
      app
        .stream('in')
        .mapAsync(() => turns(3))
        .groupByKey()
        .window(tumbling(10, { grace: 0 }))
        .count('n')
        .to('out'),
    );
    await driver.send('in', numbers(51));
    expect(values(driver).map(({ value }) => value)).toEqual([10, 10, 10, 10, 10]);
  });
});

test('state keeps sets, maps, dates, bigints and bytes', async () => {
  const initial = () => ({
    seen: new Set(),
    by: new Map([['a', 1]]),
    at: new Date(5),
    big: 2n ** 70n,
    bytes: Buffer.from('x'),
    least: Infinity,
  });
  const add = (sum, value) => ({ ...sum, seen: sum.seen.add(value % 2) });
  const driver = drive((app) =>
    app
      .stream('in')
      .groupByKey()
      .aggregate('rich', { initial, add })
      .map((sum) => ({ ...sum, least: undefined }))
      .to('out'),
  );
  await driver.send('in', numbers(30));
  expect(await driver.store('rich').get('k0')).toEqual({ ...initial(), seen: new Set([0, 1]) });
  expect(values(driver).at(-1)).toMatchObject({
    seen: [0, 1],
    by: { a: 1 },
    big: '1180591620717411303424',
  });
});

test('timers fire once, can be cleared, and a call that throws leaves nothing', async () => {
  const silence = {
    onRecord(value, step) {
      if (step.state) step.clearTimer(step.state);
      step.state = step.timestamp + 60_000;
      step.setTimer(step.state);
      if (value === 'bad') throw new Error('bad');
    },
    onTimer(step) {
      step.emit(step.timestamp);
      step.state = undefined;
    },
  };
  const driver = drive((app) => app.stream('in').process('silence', silence).to('out'), {
    onError: 'skip',
  });
  await driver.send('in', [...numbers(3), { key: 'k0', value: 'bad', timestamp: 9 }]);
  await driver.advance('1h');
  expect(values(driver)).toEqual([60_002]);
  expect(await driver.store('silence').get('k0')).toBeUndefined();
});

test('a stream meets the same table again under another key', async () => {
  const driver = drive(
    (app) => {
      const bosses = app.table('bosses');
      app
        .stream('in')
        .join(bosses, (_, boss) => boss)
        .keyBy((boss) => boss)
        .join(bosses, (_, boss) => boss)
        .to('out');
    },
    {},
    { partitions: 3, seed: 1 },
  );
  await driver.send('bosses', [
    { key: 'a', value: 'b' },
    { key: 'b', value: 'c' },
  ]);
  await driver.send('in', { key: 'a', value: 1 });
  expect(values(driver)).toEqual(['c']);
});

test('binary keys and other partition counts are joined through a repartition topic', async () => {
  const driver = drive(
    (app) =>
      app
        .stream('in')
        .join(app.table('names', { key: serializers.int32 }), (_, name) => name)
        .to('out'),
    {},
    { partitions: { in: 5, names: 2 }, seed: 1 },
  );
  await driver.send(
    'names',
    [1, 2, 3].map((key) => ({ key, value: `n${key}` })),
  );
  await driver.send(
    'in',
    [1, 2, 3, null].map((key) => ({ key, value: 0 })),
  );
  expect(values(driver).sort((a, b) => a.localeCompare(b))).toEqual(['n1', 'n2', 'n3']);
  expect(driver.metrics().recordsWithoutKey).toBe(1);
});

describe('records that fail', () => {
  const build = (app) =>
    app
      .stream('in')
      .map((value) => 'x'.repeat(value))
      .to('out');
  const records = [1, Buffer.from('{'), -1, 2_000_000, 2].map((value) => ({ value }));

  test('stop the application', async () => {
    await expect(drive(build).send('in', records)).rejects.toMatchObject({
      code: 'SERIALIZATION_FAILED',
      message: expect.stringMatching(/offset 1 of in-0.*onError/),
    });
  });

  test('become dead letters, once', async () => {
    const driver = drive(build, { onError: { deadLetterTopic: 'dead' } });
    await driver.send('in', records);
    expect(values(driver)).toEqual(['x', 'xx']);
    const letters = driver
      .read('dead')
      .map(({ value, headers }) => [
        value,
        headers['dead-letter.offset'],
        headers['dead-letter.step'],
      ]);
    expect(letters).toEqual([
      ['{', '1', 'read'],
      [-1, '2', 'map'],
      [2_000_000, '3', 'write'],
    ]);
  });

  test.each([
    [/only mapAsync/, (stream) => stream.filter(async () => false)],
    [
      /must return it/,
      (stream) => stream.groupByKey().aggregate('a', { initial: () => 0, add: () => undefined }),
    ],
    [
      /cannot be stored/,
      (stream) =>
        stream
          .map(
            () =>
              new (class Money {
                cents = 1;
              })(),
          )
          .toTable('a'),
    ],
    [/a key must be/, (stream) => stream.keyBy(() => ({}))],
  ])('say why: %s', async (message, step) => {
    await expect(drive((app) => step(app.stream('in'))).send('in', numbers(1))).rejects.toThrow(
      message,
    );
  });

  test('a key in the wrong partition stops it under every policy', async () => {
    const driver = drive((app) => app.table('in'), { onError: 'skip' }, { partitions: 2 });
    await expect(
      driver.send(
        'in',
        [0, 1].map((partition) => ({ key: 'a', value: 1, partition })),
      ),
    ).rejects.toThrow(/another hash.*repartition: true/);
  });
});

test.each([
  [
    /"a" has 2, "b" has 3.*repartition: true/,
    (app) => app.stream('a').join('j', app.stream('b'), within('1s', { grace: 0 }), () => 1),
  ],
  [/read twice/, (app) => [app.stream('a'), app.table('a')]],
  [/two steps have the name "a"/, (app) => app.table('a').toStream().groupByKey().count('a')],
  [
    /"merge" of aggregate/,
    (app) =>
      app
        .stream('a')
        .groupByKey()
        .window(session('1s', { grace: 0 }))
        .aggregate('s', { initial: () => 0, add: () => 0 }),
  ],
  [/did you mean "grace"/, () => tumbling('1m', { grace: 0, grase: '1s' })],
  [/every must be a duration/, () => hopping('1m', { grace: 0, every: '2m' })],
])('a mistake is found at the start: %s', (message, build) => {
  expect(() => drive(build, {}, { partitions: { a: 2, b: 3 } })).toThrow(message);
});

test('an application needs steps', () => {
  expect(() => drive(() => undefined)).toThrow(/no steps/);
});

test('the graph shows names as text', () => {
  const app = streams({ id: 'app' });
  app
    .stream('in')
    .branch({ '"]<b>': () => true })
    .rest.toTable('t');
  expect(app.describe()).toContain('s2("#34;#93;#60;b#62;")\n  s1 --> s2');
  expect(app.describe()).toContain('s4[("t: table")]');
});
