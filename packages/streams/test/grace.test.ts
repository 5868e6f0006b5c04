import { hopping, session, streams, tumbling, within } from '@relevo/streams';
import { expect, test } from 'vitest';
import { TopologySimulation } from '../src/driver/simulation.ts';
import { TopologyPlan } from '../src/topology/plan.ts';

test.each([
  ['tumbling', (options) => tumbling('1m', options)],
  ['hopping', (options) => hopping('1m', { every: '1s', ...options })],
  ['session', (options) => session('1m', options)],
  ['within', (options) => within('1m', options)],
])('%s needs a grace, which may be 0', (_, windowWith) => {
  for (const options of [undefined, {}, { late: 'late' }, { grace: undefined }])
    expect(() => windowWith(options)).toThrow(/needs a grace.*grace: '10s'.*grace: 0/);
  expect(windowWith({ grace: 0 }).graceMs).toBe(0);
});

test('grace: 0 goes on with what release 0.5 stored for a window without a grace', async () => {
  const app = streams({ id: 'app', idle: false });
  app
    .stream('in')
    .groupByKey()
    .window(tumbling('1m', { grace: 0 }))
    .count('n')
    .to('out');
  const plan = new TopologyPlan(app.constructor.graphOf(app), () => 1);
  const run = new TopologySimulation(() => plan, 1_000_000);
  const append = (topic: string, key: string, value: string, timestamp: number) =>
    run.topic(topic).append({ key, value, timestamp, headers: [] });

  // The store, its changelog and the commit are those of 0.5.0 after these three records.
  for (const timestamp of [1_000, 61_000, 62_000]) append('in', 'k', '1', timestamp);
  expect(JSON.stringify(plan.describe().stores)).toBe(
    '[{"name":"n","kind":"count, tumbling 1m","changelog":"app.n.changelog","partitions":1,"sources":["in"],"origin":"in","hasTimers":true}]',
  );
  append('app.n.changelog', '@00000002klck', '2', 0);
  Object.assign(run.topic('in').partition(0), {
    committedOffset: 3,
    metadata:
      '{"time":62000,"last":62000,"lastRead":1000000,"delay":938000,"order":62000,"highest":-1,"run":0}',
  });

  for (const timestamp of [59_000, 63_000, 120_000]) append('in', 'k', '1', timestamp);
  await run.run(0);
  expect(run.topic('out').records.map(({ value }) => JSON.parse(value))).toEqual([
    { key: 'k', start: 60_000, end: 120_000, value: 3 },
  ]);
  expect(run.counters.recordsLate).toBe(1);
});
