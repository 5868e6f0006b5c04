import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import {
  decodeCoordinatorRecordKey,
  decodeCoordinatorRecordValue,
  encodeCoordinatorRecordKey,
  encodeCoordinatorRecordValue,
  coordinatorRecordType,
} from '@relevo/kafka-protocol/coordinator-record';
import { GroupMetadataValueCodec } from '@relevo/kafka-protocol/gen/group-metadata-value';
import { OffsetCommitKeyCodec } from '@relevo/kafka-protocol/gen/offset-commit-key';
import {
  OffsetCommitValueCodec,
  offsetCommitValue,
} from '@relevo/kafka-protocol/gen/offset-commit-value';
import { groupMetadataRecord, offsetCommitRecord } from '@relevo/kafka-protocol/gen/record-kinds';
import { MalformedMessage } from '@relevo/kafka-protocol/versioned';
import * as fc from 'fast-check';
import { describe, expect, test } from 'vitest';
import { versionsWithin } from '../schema.ts';
import {
  MESSAGE_VERSIONS,
  SHAPES,
  arbitraryOf,
  exampleOf,
  isOfKafka,
  ownDefaultsOf,
} from './examples.ts';
import type { MessageVersion, Shape } from './examples.ts';

/** What Kafka's own classes make of the examples: bytes in Base64 by message and shape, then by versions. */
const THEIRS = new Map(
  readFileSync(join(import.meta.dirname, 'java', 'messages.jsonl'), 'utf8')
    .trimEnd()
    .split('\n')
    .map(
      (line) => JSON.parse(line) as { name: string; shape: Shape; bytes: Record<string, string> },
    )
    .map(({ name, shape, bytes }) => [`${name} ${shape}`, Object.entries(bytes)]),
);

function theirBytes({ schema, version }: MessageVersion, shape: Shape): Uint8Array {
  const known = THEIRS.get(`${schema.name} ${shape}`) ?? [];
  const found = known.find(([range]) => versionsWithin(range, [version, version]) !== undefined);
  if (found === undefined) throw new Error(`no example of ${schema.name}: run test/java/encode.ts`);
  return new Uint8Array(Buffer.from(found[1], 'base64'));
}

describe.each(MESSAGE_VERSIONS.map((each) => [each.schema.name, each.version, each] as const))(
  '%s, version %i',
  (_, version, each) => {
    const { codec } = each;

    test('comes back as it was', async () => {
      await fc.assert(
        fc.property(arbitraryOf(each), (message) => {
          const bytes = new Uint8Array(codec.encode(message, version));
          expect(codec.decode(bytes, version)).toMatchObject(message);
        }),
        { numRuns: 20 },
      );
    });

    // Kafka does not know our own records.
    if (isOfKafka(each)) {
      test.each(SHAPES)("has the bytes of Kafka's own classes, %s", (shape) => {
        const message = { ...exampleOf(each, shape), ...ownDefaultsOf(each) };
        const bytes = theirBytes(each, shape);
        expect(Buffer.from(codec.encode(message, version)).toString('hex')).toBe(
          Buffer.from(bytes).toString('hex'),
        );
        expect(codec.decode(bytes, version)).toMatchObject(message);
      });
    }

    test('refuses bytes that are cut short, and never fails in another way', async () => {
      await fc.assert(
        fc.property(arbitraryOf(each), fc.nat(), fc.uint8Array(), (message, cut, noise) => {
          const bytes = codec.encode(message, version);
          // Some messages have no fields.
          const at = cut % Math.max(1, bytes.length);
          if (bytes.length > 0) {
            expect(() => codec.decode(bytes.subarray(0, at), version)).toThrow(MalformedMessage);
          }
          try {
            codec.decode(Buffer.concat([bytes.subarray(0, at), noise]), version);
          } catch (error) {
            expect(error).toBeInstanceOf(MalformedMessage);
          }
        }),
        { numRuns: 20 },
      );
    });
  },
);

describe('what does not fit is refused', () => {
  const value = offsetCommitValue({ metadata: 'm' });

  test.each([
    ['an unknown version', () => OffsetCommitValueCodec.encode(value, 5)],
    [
      'an offset beyond 2^53',
      () => OffsetCommitValueCodec.encode({ ...value, offset: 2 ** 53 }, 4),
    ],
    [
      'an epoch of 33 bits',
      () => OffsetCommitValueCodec.encode({ ...value, leaderEpoch: 2 ** 31 }, 4),
    ],
    [
      'a topic id that is none',
      () => OffsetCommitValueCodec.encode({ ...value, topicId: 'orders' }, 4),
    ],
    [
      'a text of 32 KiB in the classic encoding',
      () => OffsetCommitKeyCodec.encode({ group: 'g'.repeat(2 ** 15), topic: '', partition: 0 }, 0),
    ],
  ])('%s', (_, encode) => {
    expect(encode).toThrow(RangeError);
  });

  test.each([
    ['an unknown version', [], 5],
    [
      'a null where none is possible',
      [...Array<number>(8).fill(0), 0xff, 0xff, ...Array<number>(8).fill(0)],
      0,
    ],
    [
      'bytes after the message',
      [...Array<number>(8).fill(0), 0, 0, ...Array<number>(8).fill(0), 1],
      0,
    ],
  ])('%s, when it is read', (_, bytes, version) => {
    expect(() => OffsetCommitValueCodec.decode(new Uint8Array(bytes), version)).toThrow(
      MalformedMessage,
    );
  });

  test('a count of two thousand million members', () => {
    const bytes = [0, 0, 0, 0, 0, 0, 0xff, 0xff, 0xff, 0xff, 0x7f, 0xff, 0xff, 0xff];
    expect(() => GroupMetadataValueCodec.decode(new Uint8Array(bytes), 0)).toThrow(
      /2147483647 items/,
    );
  });
});

test('tagged fields of later versions are skipped', () => {
  const value = offsetCommitValue({ offset: 7, metadata: 'm' });
  const bytes = OffsetCommitValueCodec.encode(value, 4);
  // One tagged field more: tag 9 with three bytes.
  const later = Buffer.concat([bytes.subarray(0, -1), Buffer.from([1, 9, 3, 1, 2, 3])]);
  expect(OffsetCommitValueCodec.decode(later, 4)).toEqual(value);
});

describe('records of coordinators', () => {
  const key = { group: 'billing', topic: 'orders', partition: 3 };

  test('a key starts with its type, a value with its version', () => {
    const bytes = encodeCoordinatorRecordKey(offsetCommitRecord, key);
    expect(coordinatorRecordType(bytes)).toBe(1);
    expect(decodeCoordinatorRecordKey(offsetCommitRecord, bytes)).toEqual(key);

    const value = offsetCommitValue({ offset: 7, leaderEpoch: 2, metadata: 'm' });
    expect([...encodeCoordinatorRecordValue(offsetCommitRecord, value).subarray(0, 2)]).toEqual([
      0, 4,
    ]);
    const older = encodeCoordinatorRecordValue(offsetCommitRecord, value, 0);
    expect(decodeCoordinatorRecordValue(offsetCommitRecord, older)).toEqual({
      ...value,
      leaderEpoch: -1,
    });
  });

  test('a key or value without its prefix is malformed', () => {
    expect(() => coordinatorRecordType(new Uint8Array(1))).toThrow(MalformedMessage);
    expect(() => decodeCoordinatorRecordValue(groupMetadataRecord, new Uint8Array())).toThrow(
      MalformedMessage,
    );
  });
});

test.each([
  [0x7f, 0xff, Number.MAX_SAFE_INTEGER],
  [0x80, 0x00, Number.MIN_SAFE_INTEGER],
])('an offset beyond 2^53 is read as the nearest one that is possible', (first, others, offset) => {
  const bytes = [first, ...Array<number>(7).fill(others), 0, 0, ...Array<number>(8).fill(0)];
  expect(OffsetCommitValueCodec.decode(new Uint8Array(bytes), 0)).toMatchObject({ offset });
});
