/** Joins with a table behind more partitions than a repartition topic can merge by time. */
import { expect, test } from 'vitest';
import { drive } from './drive.ts';

const rekeyed = (app, topic: string) => app.stream(topic).keyBy(String);
const joining = (events, table) => events.join(table, (_, row) => row).to('out');

test.each([
  ['events', (app) => joining(rekeyed(app, 'large'), app.table('rows'))],
  ['rows', (app) => joining(app.stream('small'), rekeyed(app, 'large').toTable('rows'))],
])('a join whose %s come from 257 partitions is refused, unless that is accepted', (_, build) => {
  const start = (large: number, options = {}) => drive(build, options, { partitions: { large } });
  expect(() => start(257)).toThrow(/"app\.rows.*257 partitions.*acceptUnorderedJoins: true/);
  expect(start(257, { acceptUnorderedJoins: true }).read('out')).toEqual([]);
  expect(start(256).read('out')).toEqual([]);
});

test.each([
  ['a join without repartitioning', (app) => joining(app.stream('a'), app.table('b'))],
  ['a join with a global table', (app) => joining(rekeyed(app, 'a'), app.globalTable('b'))],
  ['a count', (app) => app.stream('a').groupBy(String).count('n').to('out')],
])('%s takes 257 partitions', (_, build) => {
  expect(drive(build, {}, { partitions: 257 }).read('out')).toEqual([]);
});
