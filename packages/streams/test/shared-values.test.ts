/** Values that the user's code changes after it has handed them over, and promises where none may be. */
import { runInNewContext } from 'node:vm';
import { hopping, within } from '@relevo/streams';
import { expect, test } from 'vitest';
import { drive, numbers, values } from './drive.ts';

const run = async (build, inputs: unknown[], options = {}) => {
  const driver = drive((app) => build(app.stream('in'), app), options, {});
  await driver.send(
    'in',
    inputs.map((value, index) => ({ key: `k${index}`, value, timestamp: 60_000 })),
  );
  return driver;
};
const outputs = async (build, inputs: unknown[] = [{ n: 1 }]) =>
  values(await run((input, app) => build(input, app).to('out'), inputs));
const turn = () => new Promise(setImmediate);
const raised = (value) => Object.assign(value, { n: value.n + 1 });

test.each([
  ['an array', () => [1, 2], (list) => (list.length = 0), [1, 2]],
  ['a nested object', () => ({ a: { n: 1 } }), ({ a }) => raised(a), { a: { n: 1 } }],
  ['a renamed field', () => ({ a: 1 }), (all) => delete all.a && (all.b = 1), { a: 1 }],
  ['a map', () => new Map([['a', 1]]), (map) => map.set('a', 2), { a: 1 }],
  ['an item of a set', () => new Set([{ n: 1 }]), ([item]) => raised(item), [{ n: 1 }]],
  ['a date', () => new Date(0), (date) => date.setTime(1), '1970-01-01T00:00:00.000Z'],
  ['bytes', () => Buffer.from('12'), (bytes) => bytes.fill('0'), 12],
])('emit writes %s as it was at the call', async (_, create, change, expected) => {
  const onRecord = (_value, step) => {
    const value = create();
    step.emit(value);
    change(value);
  };
  expect(await outputs((input) => input.process('p', { onRecord }))).toEqual([expected]);
});

test('a value that nobody changes keeps its identity', async () => {
  const constant: Record<string, unknown> = { list: [NaN], match: /a/.exec('a') };
  constant.self = constant;
  const build = (input) =>
    input
      .process('p', { onRecord: (_, step) => step.emit(constant) })
      .mapAsync(async (value) => value, { retry: { attempts: 2 } })
      .flatMap((value) => new Set([value]))
      .map((value) => value === constant);
  expect(await outputs(build)).toEqual([true]);
});

test('a handler that runs again after an overdue timer gets the record unchanged', async () => {
  const onRecord = (value, step) => {
    step.emit(raised(value).n);
    if (step.state) step.clearTimer(step.state);
    step.setTimer((step.state = step.timestamp + 10));
  };
  const build = (app) =>
    app
      .stream('in')
      .process('p', { onRecord, onTimer() {} })
      .to('out');
  const driver = drive(build, { idle: false }, { partitions: 1 });
  await driver.send(
    'in',
    [0, 100, 5].map((timestamp) => ({ key: 'k', value: { n: 1 }, timestamp })),
  );
  expect(values(driver)).toEqual([2, 2, 2]);
});

test('a step cannot be used after its call has returned', async () => {
  let kept;
  await outputs((input) => input.process('p', { onRecord: (_, step) => void (kept = step) }));
  expect(() => kept.emit(1)).toThrow(/has returned.*mapAsync/);
});

test('each attempt of mapAsync gets the value as it arrived', async () => {
  const call = async (value, { attempt }) => {
    raised(value);
    if (attempt < 3) throw new Error('busy');
    return value;
  };
  const retry = { attempts: 3, initialMs: 1 };
  expect(await outputs((input) => input.mapAsync(call, { retry }))).toEqual([{ n: 2 }]);
});

test('an attempt that has timed out cannot change the value of the next', async () => {
  let first;
  const call = async (value, { attempt }) => {
    if (attempt === 1) return new Promise(() => (first = value));
    raised(first);
    return value;
  };
  const options = { timeout: 20, retry: { attempts: 2, initialMs: 1 } };
  expect(await outputs((input) => input.mapAsync(call, options))).toEqual([{ n: 1 }]);
});

test('an object that is filled again for each record is not mixed up while records wait', async () => {
  const [before, after] = [{ n: 0 }, { n: 0 }];
  const call = async ({ n }) => {
    for (let turns = n; turns < 3; turns++) await turn();
    return Object.assign(after, { n });
  };
  const build = (input) => input.map((n) => Object.assign(before, { n })).mapAsync(call);
  expect(await outputs(build, [1, 2, 3])).toEqual([{ n: 1 }, { n: 2 }, { n: 3 }]);
});

test.each([
  ['mapAsync', (input) => input.mapAsync((value) => turn().then(() => value)).to('out')],
  [
    'a serializer',
    (input) =>
      input.to('out', {
        value: { serialize: (value) => turn().then(() => JSON.stringify(value)) },
      }),
  ],
])('other branches do not change a value for which %s waits', async (_, first) => {
  const build = (input) => [first(input), input.mapAsync(async (value) => raised(value))];
  expect(values(await run(build, [{ n: 1 }]))).toEqual([{ n: 1 }]);
});

test('a branch gets the value that an earlier one has changed as it was', async () => {
  const build = (input) => {
    const bytes = input.map((n) => ({ bytes: Buffer.from([n]) }));
    bytes.map((value) => value.bytes.fill(0));
    return bytes.map((value) => value.bytes[0]);
  };
  expect(await outputs(build, [7])).toEqual([7]);
});

test('keys do not share an initial value', async () => {
  const counts = new Uint32Array(1);
  const add = (sum) => sum.fill(sum[0] + 1);
  const build = (input) => input.groupByKey().aggregate('a', { initial: () => counts, add });
  expect(await outputs(build, [1, 1])).toEqual([[1], [1]]);
});

test('a generator may yield one object again and again', async () => {
  function* twice(value) {
    yield value;
    yield raised(value);
  }
  expect(await outputs((input) => input.flatMap(twice))).toEqual([{ n: 1 }, { n: 2 }]);
});

test('each pair of a join gets the record unchanged', async () => {
  const driver = drive((app) =>
    app
      .stream('in')
      .join('j', app.stream('other'), within('1m', { grace: 0 }), raised)
      .to('out'),
  );
  await driver.send('other', numbers(2));
  await driver.send('in', { key: 'k0', value: { n: 1 }, timestamp: 5 });
  expect(values(driver)).toEqual([{ n: 2 }, { n: 2 }]);
});

test('each hopping window gets the record unchanged', async () => {
  const build = (input) =>
    input
      .groupByKey()
      .window(hopping('2s', { grace: 0, every: '1s', emit: 'running' }))
      .aggregate('a', { initial: () => 0, add: (sum, list) => sum + list.splice(0).length })
      .map(({ value }) => value);
  expect(await outputs(build, [[1, 2, 3]])).toEqual([3, 3]);
});

test('serializers and headers may use one buffer for all records', async () => {
  const buffer = Buffer.alloc(1);
  const serialize = (data) => buffer.fill(String(data).slice(-1));
  const headers = (value) => ({ h: serialize(value + 1) });
  const build = (input) => input.to('out', { key: { serialize }, value: { serialize }, headers });
  expect((await run(build, [4, 7])).read('out')).toMatchObject([
    { key: '0', value: 4, headers: { h: '5' } },
    { key: '1', value: 7, headers: { h: '8' } },
  ]);
});

test('the test driver sends and replays records as they were at the call', async () => {
  const driver = drive((app) => app.stream('in').to('out'));
  const [value, bytes] = [{ n: 1 }, Buffer.from('3')];
  await Promise.all([driver.send('in', { value }), driver.send('in', { value: raised(value) })]);
  await driver.send('in', { value: bytes });
  bytes.fill('4');
  expect(values(driver)).toEqual([{ n: 1 }, { n: 2 }, 3]);
  await driver.compareWithBacklog();
});

/** A promise of another realm, as in Jest, is no instance of this one's class. Nor is that of a library. */
const foreign = () => runInNewContext('Promise.resolve(false)');
const summing = (initial) => (input) =>
  input.groupByKey().aggregate('a', { initial, add: (sum, value) => sum + value });

test.each([
  ['initial', summing(async () => 0)],
  ['initial, from a library', summing(foreign)],
  ['filter', (input) => input.filter(foreign)],
  ['branch', (input) => input.branch({ a: foreign })],
  ['the filter of a table', (input) => input.toTable('t').filter(foreign)],
  ['timestamp', (_, app) => app.stream('in', { timestamp: async () => 0 })],
])('a promise from %s is an error', async (name, build) => {
  const driver = drive((app) => build(name === 'timestamp' || app.stream('in'), app));
  await expect(driver.send('in', { key: 'k', value: 1 })).rejects.toThrow(/returned a promise/);
});

test('the promise of a library can be awaited by mapAsync, but not written', async () => {
  const lazy = () => Object.assign(foreign(), { toJSON: () => 'pending' });
  expect(await outputs((input) => input.map(lazy).mapAsync((query) => query))).toEqual([false]);
  await expect(outputs((input) => input.map(lazy))).rejects.toThrow(/JSON cannot hold/);
});
