import { tumbling, within } from '@relevo/streams';
import * as fc from 'fast-check';
import { describe, expect, test } from 'vitest';
import { drive, numbers, values } from './drive.ts';

const pair = (left = '-', right = '-') => `${left}&${right}`;
const at = (...timestamps: number[]) =>
  timestamps.map((timestamp) => ({ key: 'k', value: timestamp, timestamp }));
const joined = (app, kind: string, window) =>
  app.stream('a')[kind]('pairs', app.stream('b'), window, pair);

describe('two streams', () => {
  test.each(['join', 'leftJoin', 'outerJoin'])(
    '%s equals a nested loop, through repartition topics',
    async (kind) => {
      const side = fc.array(fc.record({ value: fc.nat(99), timestamp: fc.nat(30) }), {
        minLength: 1,
        maxLength: 25,
        size: 'max',
      });
      const property = fc.property(
        side,
        side,
        fc.nat(6),
        fc.nat(6),
        fc.nat(),
        async (a, b, before, after, seed) => {
          const build = (app) => {
            const [left, right] = ['a', 'b'].map((topic) =>
              app.stream(topic).keyBy((value) => value % 3),
            );
            left[kind]('pairs', right, within({ before, after }, { grace: 30 }), pair).to('out');
          };
          const driver = drive(build, {}, { partitions: 2, seed });
          await driver.send('a', a);
          await driver.send('b', b);
          await driver.advance('1m');
          const meet = (x, y) =>
            x.value % 3 === y.value % 3 &&
            y.timestamp >= x.timestamp - before &&
            y.timestamp <= x.timestamp + after;
          const expected = [
            ...a.flatMap((x) => b.filter((y) => meet(x, y)).map((y) => pair(x.value, y.value))),
            ...a
              .filter((x) => kind !== 'join' && !b.some((y) => meet(x, y)))
              .map((x) => pair(x.value)),
            ...b
              .filter((y) => kind === 'outerJoin' && !a.some((x) => meet(x, y)))
              .map((y) => pair(undefined, y.value)),
          ];
          const order = (x, y) => x.localeCompare(y);
          expect(values(driver).sort(order)).toEqual(expected.sort(order));
        },
      );
      await fc.assert(property, { numRuns: 20 });
    },
  );

  test('"no match" waits for both sides, and a late record goes to its topic', async () => {
    const driver = drive((app) =>
      joined(app, 'leftJoin', within(5, { grace: 2, late: 'late' })).to('out'),
    );
    await driver.send('a', at(10, 50));
    await driver.send('a', at(43, 42));
    await driver.send('b', at(17));
    expect([values(driver), values(driver, 'late')]).toEqual([[], [42]]);
    await driver.send('b', at(18));
    expect(driver.read('out')).toMatchObject([{ value: '10&-', timestamp: 10 }]);
  });

  test.each(['ab', 'ba'])(
    'a partner after the window has closed does not prevent "no match": %s',
    async (order) => {
      const driver = drive((app) => joined(app, 'leftJoin', within(5, { grace: 0 })).to('out'));
      for (const topic of order)
        for (const record of topic === 'a' ? at(10, 50) : at(16, 15))
          await driver.send(topic, record);
      expect(new Set(values(driver))).toEqual(new Set(['10&-', '10&15']));
    },
  );

  test('"no match" is on time for a following window', async () => {
    const driver = drive((app) =>
      joined(app, 'leftJoin', within(25, { grace: 0 }))
        .groupByKey()
        .window(tumbling(10, { grace: 0 }))
        .count('n')
        .to('out'),
    );
    await driver.send('a', at(1, 9, 100));
    await driver.send('b', numbers(50));
    expect(values(driver)).toEqual([{ key: 'k', start: 0, end: 10, value: 2 }]);
  });

  test('a stream that is joined with itself gives each pair once', async () => {
    const driver = drive((app) => {
      const a = app.stream('a');
      a.outerJoin('pairs', a, within(5, { grace: 0 }), pair).to('out');
    });
    await driver.send('a', at(1, 2, 50));
    expect(values(driver)).toEqual(['1&1', '2&1', '1&2', '2&2', '50&50']);
  });
});

describe('two tables', () => {
  test.each([
    ['join', ['1&2', '3&2', null, '3&4', null]],
    ['leftJoin', ['1&-', '1&2', '3&2', '3&-', '3&4', null]],
    ['outerJoin', ['1&-', '1&2', '3&2', '3&-', '3&4', '-&4', null]],
  ])('%s follows changes and deletions on both sides', async (kind, expected) => {
    const driver = drive((app) => app.table('a')[kind](app.table('b'), pair).to('out'));
    for (const [topic, value] of [
      ['a', 1],
      ['b', 2],
      ['a', 3],
      ['b', null],
      ['b', 4],
      ['a', null],
      ['b', null],
    ])
      await driver.send(topic, { key: 'k', value });
    expect(values(driver)).toEqual(expected);
  });

  test('a row is deleted when both sides lose it at once', async () => {
    const driver = drive((app) => {
      const a = app.table('a');
      a.join(
        a.map((value) => value * 2),
        pair,
      ).to('out');
    });
    await driver.send('a', { key: 'k', value: 1 });
    expect(values(driver).at(-1)).toBe('1&2');
    await driver.send('a', { key: 'k', value: null });
    expect(values(driver).at(-1)).toBeNull();
  });
});
