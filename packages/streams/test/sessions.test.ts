import { session } from '@relevo/streams';
import * as fc from 'fast-check';
import { expect, test } from 'vitest';
import { drive, values } from './drive.ts';

const LIST = {
  initial: () => [],
  add: (list, value) => [...list, value],
  merge: (earlier, later) => [...earlier, ...later],
};
const visits = (options) => (app) =>
  app
    .stream('in')
    .groupBy(() => 'k')
    .window(session(10, { grace: 0, ...options }))
    .aggregate('visits', LIST)
    .to('out');
const at = (...timestamps: number[]) =>
  timestamps.map((timestamp) => ({ value: timestamp, timestamp }));
const lists = (driver) => values(driver).map(({ value }) => value);

test.each([
  ['final', [[0, 20, 10], [31]]],
  ['running', [[20], [0], [31], [0, 20, 10]]],
])('a record connects two sessions: %s results', async (emit, expected) => {
  const driver = drive(visits({ grace: 50, emit }));
  await driver.send('in', at(20, 0, 31, 10));
  await driver.advance('1m');
  expect(lists(driver)).toEqual(expected);
  expect(await driver.store('visits').get('k', 10)).toEqual([]);
});

test('an old record extends an open session, but never a closed one', async () => {
  const driver = drive(visits({ late: 'late' }));
  await driver.send('in', at(0, 20, 30));
  await driver.send('in', at(9, 10));
  await driver.advance('1m');
  expect(lists(driver)).toEqual([[0], [20, 30, 10]]);
  expect(values(driver, 'late')).toEqual([9]);
});

test('within the grace, sessions do not depend on the order or the partitions of records', async () => {
  const times = fc.array(fc.nat(200), { maxLength: 40, size: 'max' });
  const property = fc.property(times, fc.nat(), async (timestamps, seed) => {
    const driver = drive(visits({ grace: 200 }), {}, { partitions: 3, seed });
    await driver.send('in', at(...timestamps));
    await driver.advance('1m');
    const expected: number[][] = [];
    for (const time of timestamps.toSorted((a, b) => a - b)) {
      if (time - (expected.at(-1)?.at(-1) ?? -Infinity) > 10) expected.push([]);
      expected.at(-1)?.push(time);
    }
    expect(lists(driver).map((list) => list.sort((a, b) => a - b))).toEqual(expected);
  });
  await fc.assert(property, { numRuns: 30 });
});
