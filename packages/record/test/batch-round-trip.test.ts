import * as fc from 'fast-check';
import { describe, expect, test } from 'vitest';
import { utf8Decode, utf8Encode } from '@relevo/base/bytes';
import { leaderEpoch, offset, producerEpoch, producerId } from '@relevo/base/ids';
import { BatchBuilder } from '@relevo/record/batch-builder';
import type { RecordFieldInput } from '@relevo/record/batch-builder';
import {
  BATCH_OVERHEAD,
  NO_TIMESTAMP,
  TIMESTAMP_MAX_MS,
  baseOffsetAt,
  leaderEpochAt,
  maxTimestampAt,
  offsetAfterBatchAt,
  patchBaseOffsetAndEpoch,
  patchLogAppendTime,
  patchBatchProducer,
  readBatchHeader,
  recordCountAt,
  sequenceAfter,
  batchSizeAt,
} from '@relevo/record/batch-header';
import { crc32c } from '@relevo/record/crc32c';
import { decodeRecords } from '@relevo/record/records';
import { PERMISSIVE_BATCH_LIMITS, validateBatch, verifyCrc } from '@relevo/record/validate';
import type { BatchLimits } from '@relevo/record/validate';
import { anyRecords, batchOf, record } from './batches.ts';

const asBytes = (field: RecordFieldInput): Uint8Array | null =>
  typeof field === 'string' ? utf8Encode(field) : field;
const WHOLE: BatchLimits = { maxBytes: 10_000_000, records: 'whole' };

describe('a batch from BatchBuilder', () => {
  test('decodes to the same records', async () => {
    await fc.assert(
      fc.property(anyRecords, fc.maxSafeNat(), (records, base) => {
        const baseOffset = offset(Math.max(0, base - records.length));
        const batch = batchOf(records, { baseOffset });
        const header = validateBatch(batch, 0, batch.length, crc32c, WHOLE);
        expect(header.sizeInBytes).toBe(batch.length);
        expect(header.recordCount).toBe(records.length);
        const decoded = decodeRecords(batch).map((view) => ({
          offset: view.offset,
          key: view.key && Uint8Array.from(view.key),
          value: view.value && Uint8Array.from(view.value),
          headers: view.headers.map(([name, value]) => [name, value && Uint8Array.from(value)]),
          timestamp: view.timestamp,
        }));
        const expected = records.map((input, index) => ({
          offset: baseOffset + index,
          key: asBytes(input.key),
          value: asBytes(input.value),
          // A lone surrogate becomes U+FFFD, as everywhere in JavaScript.
          headers: input.headers.map(([name, value]) => [utf8Decode(utf8Encode(name)), value]),
          timestamp: input.timestamp,
        }));
        expect(decoded).toEqual(expected);
      }),
    );
  });

  test('may have the first and the last valid timestamp', () => {
    const timestamps = [NO_TIMESTAMP, TIMESTAMP_MAX_MS, NO_TIMESTAMP];
    const batch = batchOf(timestamps.map((timestamp) => record('v', { timestamp })));
    validateBatch(batch, 0, batch.length, crc32c, WHOLE);
    expect(decodeRecords(batch).map(({ timestamp }) => timestamp)).toEqual(timestamps);
  });

  test('has exactly the size that sizeAfter predicted', async () => {
    await fc.assert(
      fc.property(anyRecords, (records) => {
        const builder = new BatchBuilder(BATCH_OVERHEAD);
        for (const { key, value, headers, timestamp } of records) {
          const predicted = builder.sizeAfter(key, value, headers, timestamp);
          expect(builder.tryAppend(key, value, headers, timestamp, predicted - 1)).toBe(false);
          expect(builder.tryAppend(key, value, headers, timestamp, predicted)).toBe(true);
          expect(builder.sizeInBytes).toBe(predicted);
        }
        const size = builder.sizeInBytes;
        expect(builder.build({}, crc32c).length).toBe(size);
      }),
    );
  });

  test('is not changed when the builder writes the next one', () => {
    const builder = new BatchBuilder();
    builder.append('k', 'first', [], 1);
    const first = builder.build({}, crc32c);
    const copy = first.slice();
    builder.append('k', 'second', [], 2);
    builder.build({}, crc32c);
    expect(first).toEqual(copy);
  });

  // Written by hand from the format definition (KIP-98).
  test('matches Kafka’s format byte for byte', () => {
    const batch = batchOf(
      [
        record('v0', { key: 'k', timestamp: 1000, headers: [['h', Uint8Array.of(7)]] }),
        record(null, { timestamp: 1100 }),
      ],
      {
        baseOffset: offset(258),
        leaderEpoch: leaderEpoch(3),
        producerId: producerId(4097),
        producerEpoch: producerEpoch(5),
        baseSequence: 6,
        isTransactional: true,
      },
    );
    const afterCrc =
      '0010 00000001 00000000000003e8 000000000000044c 0000000000001001 0005 00000006 00000002' +
      '1a 00 00 00 02 6b 04 7630 02 02 68 02 07' +
      '0e 00 c801 02 01 01 00';
    const body = Buffer.from(afterCrc.replaceAll(' ', ''), 'hex');
    const crc = crc32c(body).toString(16).padStart(8, '0');
    const front = `0000000000000102 ${(body.length + 9).toString(16).padStart(8, '0')} 00000003 02`;
    const whole = (front + crc + afterCrc).replaceAll(' ', '');
    expect(Buffer.from(batch).toString('hex')).toBe(whole);
  });
});

describe('changes in place', () => {
  test('base offset and leader epoch do not affect the checksum', async () => {
    await fc.assert(
      fc.property(
        anyRecords,
        fc.nat(2 ** 31 - 1),
        fc.integer({ min: 0, max: TIMESTAMP_MAX_MS }),
        (records, epoch, base) => {
          const batch = batchOf(records);
          const before = readBatchHeader(batch);
          patchBaseOffsetAndEpoch(batch, 0, {
            baseOffset: offset(base),
            leaderEpoch: leaderEpoch(epoch),
          });
          const after = validateBatch(batch, 0, batch.length, crc32c, WHOLE);
          expect(after).toEqual({
            ...before,
            baseOffset: base,
            lastOffset: base + records.length - 1,
            nextOffset: base + records.length,
            partitionLeaderEpoch: epoch,
          });
        },
      ),
    );
  });

  test('log append time applies to every record', () => {
    const batch = batchOf([record('a', { timestamp: 5 }), record('b', { timestamp: 9 })]);
    patchLogAppendTime(batch, 0, 1234, crc32c);
    const header = validateBatch(batch, 0, batch.length, crc32c, { ...WHOLE, records: 'thinned' });
    expect(header.timestampType).toBe('logAppendTime');
    expect(decodeRecords(batch).map((view) => view.timestamp)).toEqual([1234, 1234]);
  });

  test('producer fields can be replaced', () => {
    const batch = batchOf([record('a'), record('b')], {
      producerId: producerId(1),
      producerEpoch: producerEpoch(0),
      baseSequence: 40,
    });
    const fields = { producerId: producerId(1), producerEpoch: producerEpoch(1), baseSequence: 0 };
    patchBatchProducer(batch, 0, fields, crc32c);
    const header = validateBatch(batch, 0, batch.length, crc32c, WHOLE);
    expect(header).toMatchObject({ ...fields, lastSequence: 1 });
  });
});

test('single-field readers agree with readBatchHeader', () => {
  const batch = batchOf([record('a'), record('b', { timestamp: 1_800_000_000_000 })], {
    baseOffset: offset(2 ** 40),
    leaderEpoch: leaderEpoch(77),
  });
  const shifted = new Uint8Array(batch.length + 3);
  shifted.set(batch, 3);
  const header = readBatchHeader(shifted, 3);
  expect(baseOffsetAt(shifted, 3)).toBe(header.baseOffset);
  expect(offsetAfterBatchAt(shifted, 3)).toBe(header.nextOffset);
  expect(leaderEpochAt(shifted, 3)).toBe(77);
  expect(maxTimestampAt(shifted, 3)).toBe(1_800_000_000_000);
  expect(batchSizeAt(shifted, 3)).toBe(batch.length);
  expect(recordCountAt(shifted, 3)).toBe(2);
  expect(verifyCrc(shifted, 3, batch.length, crc32c)).toBe(true);
  expect(validateBatch(shifted, 3, shifted.length, crc32c, PERMISSIVE_BATCH_LIMITS)).toEqual(
    header,
  );
});

test.each([
  [0, 1, 1],
  [2 ** 31 - 1, 1, 0],
  [2 ** 31 - 2, 3, 1],
  [5, 0, 5],
])('sequence %d plus %d is %d', (sequence, by, expected) => {
  expect(sequenceAfter(sequence, by)).toBe(expected);
});
