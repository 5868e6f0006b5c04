/** A value is read and written exactly, or its record follows `onError`. */
import { bigintJson } from '@relevo/streams';
import { expect, test } from 'vitest';
import { drive, values } from './drive.ts';

const DEAD = { onError: { deadLetterTopic: 'dead' } };
const ROW = [{ key: 'anna', value: Buffer.from('{"total":5,"id":1}') }];
const LARGE = [{ key: 'anna', value: Buffer.from('{"after":{"id":9007199254740993}}') }];
const misspelt = (order) => order.totl;

test.each([
  ['a stream', (app) => app.stream('in').map(misspelt)],
  ['a new table', (app) => app.stream('in').map(misspelt).toTable('totals')],
  ['a mapped table', (app) => app.table('in').map(misspelt)],
  ['a join', (app) => app.table('in').leftJoin(app.table('other'), misspelt)],
  ['a deserializer', (app) => app.table('in', { value: { deserialize: misspelt } })],
])('undefined from %s deletes no key', async (_, build) => {
  const driver = drive((app) => build(app).to('out'), DEAD, {});
  await driver.send('in', ROW);
  expect(values(driver)).toEqual([]);
  expect(driver.read('dead')[0].headers['dead-letter.error']).toMatch(/undefined.*null/);
});

test('null deletes a key, and a record without a key needs no value', async () => {
  const driver = drive((app) => {
    const input = app.stream('in');
    input.map(({ total }) => (total === 5 ? null : undefined)).to('out');
  });
  await driver.send('in', [...ROW, { value: {} }]);
  expect(values(driver)).toEqual([null, null]);
});

test.each([
  [LARGE, (order) => order, /after\.id.*bigintJson/],
  [ROW, (order) => ({ totals: [order.totl] }), /"totals\[0\]"/],
])('the default JSON loses nothing (%#)', async (records, map, error) => {
  const driver = drive((app) => app.stream('in').map(map).to('out'), DEAD, {});
  await driver.send('in', records);
  expect(values(driver)).toEqual([]);
  expect(driver.read('dead')[0].headers['dead-letter.error']).toMatch(error);
});

test('bigintJson reads a large id', async () => {
  const driver = drive((app) => {
    const input = app.stream('in', { value: bigintJson() });
    input.map(({ after }) => `${typeof after.id} ${after.id}`).to('out');
  });
  await driver.send('in', LARGE);
  expect(values(driver)).toEqual(['bigint 9007199254740993']);
});
