import { ZERO_UUID } from '@relevo/base/ids';
import { KAFKA_MESSAGE_ITEMS_MAX } from '@relevo/kafka-protocol/client-limits';
import { decodeSubscription } from '@relevo/kafka-protocol/consumer-protocol';
import {
  FrameReader,
  readRequestHeader,
  requestFrame,
  responseFrame,
} from '@relevo/kafka-protocol/frames';
import {
  FetchRequestCodec,
  fetchPartition,
  fetchRequest,
  fetchTopic,
} from '@relevo/kafka-protocol/gen/fetch-request';
import {
  FetchResponseCodec,
  fetchResponse,
  fetchableTopicResponse,
  partitionData,
} from '@relevo/kafka-protocol/gen/fetch-response';
import {
  HeartbeatRequestCodec,
  heartbeatRequest,
} from '@relevo/kafka-protocol/gen/heartbeat-request';
import {
  HeartbeatResponseCodec,
  heartbeatResponse,
} from '@relevo/kafka-protocol/gen/heartbeat-response';
import { MetadataRequestCodec } from '@relevo/kafka-protocol/gen/metadata-request';
import {
  OffsetFetchRequestCodec,
  offsetFetchRequest,
} from '@relevo/kafka-protocol/gen/offset-fetch-request';
import { MalformedMessage } from '@relevo/kafka-protocol/versioned';
import * as fc from 'fast-check';
import { describe, expect, test } from 'vitest';

const BYTES_MAX = 4 * 1024 * 1024;

const framed = (body: Uint8Array): Buffer => {
  const size = Buffer.alloc(4);
  size.writeInt32BE(body.length);
  return Buffer.concat([size, body]);
};

describe('a connection’s bytes', () => {
  const read = (pieces: readonly Uint8Array[]): string[] => {
    const frames: string[] = [];
    const reader = new FrameReader(BYTES_MAX, (frame) => {
      frames.push(Buffer.from(frame).toString('hex'));
    });
    for (const piece of pieces) reader.push(piece);
    return frames;
  };

  test('are cut into frames, however they arrive', async () => {
    const frames = fc.array(fc.uint8Array({ maxLength: 30 }), { maxLength: 6 });
    await fc.assert(
      fc.property(
        frames,
        fc.iterator(fc.integer({ min: 1, max: 20 }), { minLength: Infinity }),
        (bodies, cuts) => {
          const all = Buffer.concat(bodies.map(framed));
          const pieces: Uint8Array[] = [];
          for (let at = 0; at < all.length;) {
            const size = cuts.next().value ?? 1;
            pieces.push(all.subarray(at, at + size));
            at += size;
          }
          expect(read(pieces)).toEqual(bodies.map((body) => Buffer.from(body).toString('hex')));
        },
      ),
    );
  });

  test('of a large frame are put together', () => {
    const body = Uint8Array.from({ length: BYTES_MAX }, (_, i) => i % 253);
    const all = framed(body);
    for (const size of [60_000, 3 * 1024 * 1024]) {
      const pieces = Array.from({ length: Math.ceil(all.length / size) }, (_, at) =>
        all.subarray(at * size, (at + 1) * size),
      );
      expect(read(pieces)[0] === Buffer.from(body).toString('hex')).toBe(true);
    }
  });

  test('a frame above the limit, or with a negative size, is refused at once', () => {
    for (const size of [BYTES_MAX + 1, 2 ** 31 - 1, -1, -(2 ** 31)]) {
      const bytes = Buffer.alloc(4);
      bytes.writeInt32BE(size);
      expect(() => read([bytes])).toThrow(MalformedMessage);
    }
  });
});

describe('requests and responses', () => {
  test.each([
    [3, 'classic'],
    [4, 'flexible'],
  ])('come back as they were, version %i (%s)', (version) => {
    const request = heartbeatRequest({ groupId: 'billing', generationId: 7, memberId: 'm' });
    const facts = { apiKey: 12, version, correlationId: 42, clientId: 'büro' };
    const frame = requestFrame(HeartbeatRequestCodec, request, facts).subarray(4);
    const { bodyAt, ...header } = readRequestHeader(
      frame,
      () => HeartbeatRequestCodec.flexibleFrom,
    );
    expect(header).toEqual(facts);
    expect(HeartbeatRequestCodec.decodeFrom(frame, bodyAt, version)).toEqual(request);

    const parts = responseFrame(
      HeartbeatResponseCodec,
      heartbeatResponse({ errorCode: 27 }),
      version,
      42,
    );
    // Size, correlation id, tagged fields of the header if it is flexible, throttle time, error.
    const expected =
      version === 3 ? '0000000a 0000002a 00000000 001b' : '0000000c 0000002a 00 00000000 001b 00';
    expect(Buffer.concat(parts).toString('hex')).toBe(expected.replaceAll(' ', ''));
  });

  test('a client may have no name', () => {
    const facts = { apiKey: 12, version: 0, correlationId: 1, clientId: null };
    const frame = requestFrame(HeartbeatRequestCodec, heartbeatRequest(), facts).subarray(4);
    expect(readRequestHeader(frame, () => 4).clientId).toBeNull();
  });

  test.each([4, 12, 18])('records are sent without a copy, version %i', (version) => {
    const records = [Uint8Array.of(1, 2, 3), Uint8Array.of(4, 5)];
    const partitions = records.map((each, partitionIndex) =>
      partitionData({ partitionIndex, records: each }),
    );
    const response = fetchResponse({
      responses: [fetchableTopicResponse({ topic: 't', partitions })],
    });
    const parts = responseFrame(FetchResponseCodec, response, version, 1);
    expect(parts.filter((part) => records.some((each) => each === part))).toHaveLength(2);
    const frame = Buffer.concat(parts);
    expect(frame.readInt32BE(0)).toBe(frame.length - 4);
    const bodyAt = version >= FetchResponseCodec.flexibleFrom ? 9 : 8;
    const read = FetchResponseCodec.decode(new Uint8Array(frame.subarray(bodyAt)), version);
    expect(read.responses[0]?.partitions.map((each) => [...(each.records ?? [])])).toEqual([
      [1, 2, 3],
      [4, 5],
    ]);
  });
});

describe('a message from a client', () => {
  const tooMany = /too many list items/;
  /** A list of this many items without content, in the flexible encoding. */
  const listOf = (count: number, bytesEach: number): Uint8Array => {
    const bytes = new Uint8Array(3 + count * bytesEach).fill(1);
    bytes.set([((count + 1) & 0x7f) | 0x80, (((count + 1) >> 7) & 0x7f) | 0x80, (count + 1) >> 14]);
    return bytes;
  };

  test('cannot fill the memory with topics of two bytes each', () => {
    const bytes = listOf(KAFKA_MESSAGE_ITEMS_MAX + 1, 2);
    expect(() => MetadataRequestCodec.decodeFrom(bytes, 0, 9, KAFKA_MESSAGE_ITEMS_MAX)).toThrow(
      tooMany,
    );
  });

  test('cannot do it with tagged fields in its header either', () => {
    const count = KAFKA_MESSAGE_ITEMS_MAX + 1;
    const tags = [(count & 0x7f) | 0x80, ((count >> 7) & 0x7f) | 0x80, count >> 14];
    const header = [0, 12, 0, 4, 0, 0, 0, 1, 0xff, 0xff, ...tags];
    const frame = Buffer.concat([Buffer.from(header), Buffer.alloc(2 * count)]);
    expect(() => readRequestHeader(frame, () => 4)).toThrow(tooMany);
  });

  test('cannot do it with the subscription of a consumer either', () => {
    const bytes = new Uint8Array(6 + 2 * (KAFKA_MESSAGE_ITEMS_MAX + 1) + 4);
    new DataView(bytes.buffer).setInt32(2, KAFKA_MESSAGE_ITEMS_MAX + 1);
    expect(() => decodeSubscription(bytes)).toThrow(tooMany);
  });

  test('may be about 20,000 partitions, each in a topic of its own', () => {
    const count = 20_000;
    const fetched = fetchTopic({ topic: 'orders', partitions: [fetchPartition()] });
    const topics = Array<typeof fetched>(count).fill(fetched);
    const fetch = FetchRequestCodec.encode(fetchRequest({ topics }), 12);
    const read = FetchRequestCodec.decodeFrom(fetch, 0, 12, KAFKA_MESSAGE_ITEMS_MAX);
    expect(read.topics).toHaveLength(count);
    const topic = { name: 'orders', topicId: ZERO_UUID, partitionIndexes: [0] };
    const all = Array<typeof topic>(count).fill(topic);
    const groups = [{ groupId: 'g', memberId: null, memberEpoch: -1, topics: all }];
    const offsets = OffsetFetchRequestCodec.encode(offsetFetchRequest({ groups }), 9);
    const asked = OffsetFetchRequestCodec.decodeFrom(offsets, 0, 9, KAFKA_MESSAGE_ITEMS_MAX);
    expect(asked.groups[0]?.topics).toHaveLength(count);
  });
});

test.each([
  ['636166e9', 'caf\uFFFD'],
  ['01ff', '\u0001\uFFFD'],
  ['eda0bdedb880', '\uFFFD\uFFFD'],
  ['eda041ed9fbf', '\uFFFDA\uD7FF'],
  ['efbbbfc080e282', '\uFEFF\uFFFD\uFFFD\uFFFD'],
])('a client id that is not UTF-8 is read as Java reads it: %s', (hex, clientId) => {
  const frame = Buffer.from(`00120000000000010000${hex}`, 'hex');
  frame.writeInt16BE(hex.length / 2, 8);
  expect(readRequestHeader(frame, () => Infinity)).toMatchObject({ clientId });
});
