import { hopping, session, tumbling } from '@relevo/streams';
import type { WindowStore } from '@relevo/streams';
import { expect, test } from 'vitest';
import { drive, values } from './drive.ts';

async function all(entries) {
  const found = [];
  for await (const entry of entries) found.push(entry);
  return found;
}

const remembering = {
  onRecord: (value, step) => {
    step.state = value;
    step.setTimer(step.timestamp + 1);
  },
  onTimer() {},
};

test.each([
  ['a table', (app) => app.table('in')],
  ['a global table', (app) => [app.globalTable('in'), app.stream('other')]],
  ['process', (app) => app.stream('in').process('in', remembering)],
])('a range of %s is in the order of its keys, across partitions', async (_, build) => {
  const keys = ['', 'a', 'a/1', 'a/2', 'a\uffff', 'a\uffffz', 'b', 'c', 'é'];
  const driver = drive(build, {}, { partitions: 3 });
  await driver.send(
    'in',
    keys.toReversed().map((key) => ({ key, value: key })),
  );
  for (const from of [undefined, ...keys])
    for (const to of [undefined, ...keys])
      for (const prefix of ['', 'a/', 'a\uffff']) {
        const wanted = keys.filter(
          (key) => !(key < from) && !(key >= to) && key.startsWith(prefix),
        );
        expect(await all(driver.store('in').range({ from, to, prefix }))).toEqual(
          wanted.map((key) => [key, key]),
        );
      }
});

const retention = '1h';

test.each([
  ['tumbling', tumbling(10, { grace: 0, retention }), 0],
  ['hopping', hopping(20, { grace: 0, every: 5, retention }), 0],
  ['session', session(4, { grace: 0, retention }), 1],
])(
  'queries find open and closed %s windows until their retention ends',
  async (_, windows, endMs) => {
    const driver = drive(
      (app) => app.stream('in').groupByKey().window(windows).count('n').to('out'),
      {},
      { partitions: 2, seed: 1 },
    );
    const store = driver.store<WindowStore<number>>({ storeName: 'n' });
    await driver.send(
      'in',
      [0, 3, 9, 10, 25, 40, 41, 70].flatMap((timestamp) =>
        ['', 'a', 'ba', 'd'].map((key) => ({ key, timestamp, value: 1 })),
      ),
    );
    const partlyOpen = await store.range('');
    await driver.advance('1m');
    const results = values(driver);
    const ofKey = (list, key) => list.filter((window) => window.key === key);
    expect(partlyOpen).toEqual(ofKey(results, ''));
    expect(await store.get('a', 1)).toMatchObject([{ start: 0 }]);
    for (const [from, to] of [
      [0, 1],
      [10, 25],
      [11, 26],
      [40, 1e9],
    ]) {
      const wanted = results.filter(({ start, end }) => start < to && end + endMs > from);
      expect(await store.range('a', { from, to })).toEqual(ofKey(wanted, 'a'));
      expect(new Set(await all(store.entries({ from, to })))).toEqual(
        new Set(wanted.map((window) => [window.key, window])),
      );
    }
    await driver.advance('1h');
    expect([await all(store.entries()), await store.range('a'), values(driver)]).toEqual([
      [],
      [],
      [],
    ]);
  },
);

test('retained sessions are the same after a backlog', async () => {
  const windows = session(4, { grace: 0, retention: 30 });
  const driver = drive(
    (app) => app.stream('in').groupBy(String).window(windows).count('n'),
    { idle: false },
    { partitions: 2, seed: 1 },
  );
  for (const timestamp of [0, 10, 50, 60, 70])
    await driver.send(
      'in',
      [0, 1].map((partition) => ({ value: 'k', timestamp, partition })),
    );
  await driver.compareWithBacklog();
  expect(
    (await driver.store<WindowStore<number>>({ storeName: 'n' }).range('k')).map(
      ({ start }) => start,
    ),
  ).toEqual([50, 60, 70]);
});
