/** Global tables, unmatched records, and the headers and timestamps of results. */
import { stringHeaders } from '@relevo/client';
import { within } from '@relevo/streams';
import { expect, test } from 'vitest';
import { drive, values } from './drive.ts';

const enriching = (app) => {
  const names = app.globalTable('names');
  const input = app.stream('in');
  input
    .join(
      names,
      ({ id }) => id,
      (_, name) => name,
    )
    .to('out');
  input.leftJoin(names, (_, name = 'none') => name).to('left');
};
const UNEQUAL = { partitions: { in: 3, names: 2 }, seed: 1 };

test('a global table is joined by any key, and follows its topic', async () => {
  const driver = drive(enriching, {}, UNEQUAL);
  const lookUp = () =>
    driver.send(
      'in',
      [1, 2, null].map((id) => ({ key: '1', value: { id } })),
    );
  await driver.send('names', [
    { key: 1, value: 'one' },
    { key: 2, value: 'two' },
  ]);
  await lookUp();
  await driver.send('names', [
    { key: 1, value: null },
    { key: 2, value: 'deux' },
  ]);
  await lookUp();
  expect(driver.read('out')).toMatchObject(
    ['one', 'two', 'deux'].map((value) => ({ key: '1', value })),
  );
  expect(values(driver, 'left')).toEqual(['one', 'one', 'one', 'none', 'none', 'none']);
  expect(driver.metrics().recordsUnmatched).toBe(6);
});

test('of a key in two partitions of a global table, the later row counts', async () => {
  const driver = drive(enriching, {}, UNEQUAL);
  await driver.send(
    'names',
    [2, 1].map((time, partition) => ({ key: 'k', value: time, timestamp: time, partition })),
  );
  expect(await driver.store('names').get('k')).toBe(2);
});

test('a wrong row of a global table follows onError', async () => {
  const rows = [Buffer.from('{'), 1].map((value) => ({ key: 'k', value }));
  await expect(drive(enriching).send('names', rows)).rejects.toThrow(
    /offset 0 of names-0.*onError/,
  );
  const driver = drive(enriching, { onError: 'skip' });
  await driver.send('names', rows);
  expect([await driver.store('names').get('k'), driver.metrics().recordsFailed]).toEqual([1, 1]);
});

test.each([
  ['join', 'table', 1],
  ['leftJoin', 'table', 1],
  ['join', 'stream', 3],
  ['leftJoin', 'stream', 1],
  ['outerJoin', 'stream', 3],
])('%s with a %s counts %i unmatched records', async (kind, other, count) => {
  const driver = drive((app) =>
    app
      .stream('a')
      [kind](
        ...(other === 'table'
          ? [app.table('b')]
          : ['j', app.stream('b'), within('1s', { grace: 0 })]),
        String,
      ),
  );
  await driver.send(
    'b',
    ['both', 'b1', 'b2'].map((key) => ({ key, value: 1, timestamp: 1 })),
  );
  await driver.send(
    'a',
    ['both', 'both', 'a1'].map((key) => ({ key, value: 1, timestamp: 2 })),
  );
  await driver.advance('1m');
  expect(driver.metrics().recordsUnmatched).toBe(count);
});

test('peek changes nothing, and to sets headers and timestamps', async () => {
  const seen = [];
  const build = (app) => {
    const input = app.stream('in').peek((value, { key }) => seen.push([key, value]));
    input.to('out', { headers: { only: 'this' } });
    input.to('out', {
      headers: (value, record) => ({ ...stringHeaders(record), n: String(value) }),
      timestamp: (value) => new Date(value),
    });
  };
  const driver = drive(build, {}, {});
  await driver.send('in', { key: 'k', value: 7, timestamp: 1, headers: { a: 'b' } });
  expect(seen).toEqual([['k', 7]]);
  expect(driver.read('out')).toEqual([
    { key: 'k', value: 7, timestamp: 1, headers: { only: 'this' } },
    { key: 'k', value: 7, timestamp: 7, headers: { a: 'b', n: '7' } },
  ]);
  await expect(driver.send('in', { value: 'never' })).rejects.toThrow(/a timestamp must be/);
});
