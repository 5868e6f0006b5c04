import * as fc from 'fast-check';
import { expect, test } from 'vitest';
import { createResultEvent } from '../src/operators/operator.ts';
import { InMemoryStateStoreBackend } from '../src/state/in-memory-state-store-backend.ts';
import { TaskStateStore } from '../src/state/store.ts';
import {
  decodeRepartitionMessage,
  decodeRepartitionValue,
  encodeRepartitionEvent,
} from '../src/task/repartition-format.ts';
import { decodeStoredValue, encodeStoredValue } from '../src/values.ts';

const newStore = (): TaskStateStore =>
  new TaskStateStore(new InMemoryStateStoreBackend().open('log', 0), { grow() {}, stop() {} });

test('a store gives what its changelog would give', async () => {
  const odd = fc.constantFrom<unknown>(
    -0,
    NaN,
    undefined,
    { a: undefined },
    new Set([1]),
    new Date(0),
    1n,
    'x'.repeat(5000),
    JSON.parse('{"__proto__":{"a":1}}'),
  );
  await fc.assert(
    fc.property(fc.oneof(fc.jsonValue(), odd), (item) => {
      const store = newStore();
      const text = encodeStoredValue([item]);
      store.set('key', [item]);
      expect(store.get('key')).toEqual(decodeStoredValue(text));
      expect(store.seal()).toEqual([{ key: 'key', value: text }]);
    }),
  );
});

test('only set changes a store, and an equal value is not written again', () => {
  const store = newStore();
  const given = { list: [1] };
  store.set('key', given);
  given.list.push(2);
  store.get<typeof given>('key')?.list.push(3);
  expect(store.seal()).toEqual([{ key: 'key', value: '{"list":[1]}' }]);
  store.applied();
  store.set('key', { list: [1] });
  expect(store.seal()).toEqual([]);
});

test('an event keeps its times and its value in a repartition topic', async () => {
  const time = fc.integer({ min: -1, max: 8.64e15 });
  await fc.assert(
    fc.property(time, time, fc.json(), fc.boolean(), (watermarkMs, timestamp, json, isAhead) => {
      const value: unknown = JSON.parse(json);
      const text = encodeRepartitionEvent(
        7,
        watermarkMs,
        createResultEvent('key', value, timestamp, watermarkMs + 3),
        isAhead,
      );
      const message = decodeRepartitionMessage(text);
      expect(message).toMatchObject({
        writer: 7,
        watermarkMs,
        timestamp,
        partitionTimeMs: watermarkMs + 3,
        isAhead,
      });
      expect(decodeRepartitionValue(text, message)).toEqual(value);
    }),
  );
});

test.each(['', '{"a":1}', '1,2', '1,,3,', '-1,2,1,', '1,2,3,4,5'])(
  'a repartition topic refuses %j',
  (text) => {
    expect(decodeRepartitionMessage(text)).toBeUndefined();
  },
);
