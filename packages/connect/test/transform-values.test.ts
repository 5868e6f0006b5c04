/** What a transform returns is written exactly, or refused. */
import { expect, test } from 'vitest';
import { applyTransform } from '../src/pipeline/user-code.ts';

const TEXT = '{"id":9007199254740993,"price":1.10}';
const RECORD = { topic: 'orders', key: 'anna', value: TEXT, headers: [], timestamp: 0 };
const valueAfter = async (change: (value: object) => unknown): Promise<string> => {
  const transform = (record) => ({ ...record, value: change(record.value) });
  return String((await applyTransform(transform, RECORD))?.value);
};

test('digits and bytes are kept', async () => {
  expect(await valueAfter((value) => ({ ...value, bytes: Buffer.from('a'), no: undefined }))).toBe(
    TEXT.replace('}', ',"bytes":"YQ=="}'),
  );
});

test.each([[NaN], [new Set([1])], [new Map([[1, 2]])], [[undefined]]])(
  '%o is not written as something else',
  async (total) => {
    await expect(valueAfter(() => ({ total }))).rejects.toThrow(/JSON cannot hold .*"total/);
  },
);

test('undefined is no tombstone', async () => {
  await expect(valueAfter(() => undefined)).rejects.toThrow('undefined');
});
