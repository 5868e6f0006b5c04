/** Wrong records in tables, changed topologies, and very small tests. */
import { streams, tumbling, within } from '@relevo/streams';
import { expect, test } from 'vitest';
import { topologyConflicts } from '../src/topology/compatibility.ts';
import { TopologyPlan } from '../src/topology/plan.ts';
import { drive, values } from './drive.ts';

test('a row from the future does not hold back the rows behind it', async () => {
  const driver = drive((app) => {
    const input = app.stream('in');
    input.filter((value) => value !== 'event').to('rows');
    input.filter((value) => value === 'event').to('events');
    app
      .stream('events')
      .leftJoin(app.table('rows'), (_, row = 'none') => row)
      .to('out');
  });
  await driver.send('in', [
    { key: 'other', value: 'wrong', timestamp: Date.UTC(2100, 0, 1, 0, 30) },
    { key: 'k', value: 'row', timestamp: 1 },
    { key: 'k', value: 'event', timestamp: 2 },
  ]);
  expect(values(driver)).toEqual(['row']);
});

test('a row that has failed is missing, and does not fail the records that look it up', async () => {
  const build = (app) => {
    const rows = app.table('rows').map((row) => row.a.b);
    app
      .stream('in')
      .leftJoin(rows, (_, row = 'none') => row)
      .to('out');
  };
  const driver = drive(build, { onError: 'skip' });
  await driver.send('rows', { key: 'k', value: {} });
  await driver.send('in', { key: 'k', value: 1 });
  expect(values(driver)).toEqual(['none']);
  expect(driver.metrics().recordsFailed).toBe(1);
});

const joining = (left, right) => (app) =>
  app.stream(left).join('s', app.stream(right), within('1m', { grace: 0 }), String);
const counting = (options?) => (app) => app.stream('a', options).groupByKey().count('s');
const emitting = (emit) => (app) =>
  app
    .stream('a')
    .groupByKey()
    .window(tumbling('1m', { grace: 0, emit }))
    .count('s');

test.each([
  [
    'the sides of a join',
    joining('a', 'b'),
    joining('b', 'a'),
    ['from a and b, and now from b and a'],
  ],
  ['emit', emitting('final'), emitting('running'), ['is now "count, tumbling 1m, running"']],
  [
    'the keys',
    counting(),
    (app) => app.stream('a').groupBy(String).count('s'),
    ['now from a with new keys'],
  ],
  ['nothing but repartition', counting(), counting({ repartition: true }), []],
])('a topology that changes %s', (_, before, after, expected) => {
  const [stored, next] = [before, after].map((build) => {
    const app = streams({ id: 'app' });
    build(app);
    return new TopologyPlan(app.constructor.graphOf(app), () => 1).describe();
  });
  expect(topologyConflicts(stored, next, [])).toEqual(
    expected.map((text) => expect.stringContaining(text)),
  );
});

test.each([1, 2, 3, 4, 5])('seed %i finds state in a variable with two records', async (seed) => {
  const numbering = (counter) => (app) =>
    app
      .stream('in')
      .map(() => ++counter.n)
      .to('out');
  const driver = drive((app) => numbering({ n: 0 })(app), {}, { seed });
  await expect(driver.send('in', [{ value: 1 }, { value: 1 }])).rejects.toThrow(`seed ${seed}`);
});

test('an event time in seconds is an error, unless it is a Date or the record has it already', async () => {
  const seconds = 1_700_000_000;
  const copied = async (time, timestamp = 5) => {
    const driver = drive((app) => app.stream('in', { timestamp: time }).to('out'));
    await driver.send('in', { key: 'k', value: seconds, timestamp });
    return driver.read('out').map((record) => record.timestamp);
  };
  await expect(copied((value) => value)).rejects.toThrow('looks like seconds');
  expect(await copied((value) => new Date(value))).toEqual([seconds]);
  expect(await copied(undefined, seconds)).toEqual([seconds]);
});
