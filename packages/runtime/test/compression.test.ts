import { createHook } from 'node:async_hooks';
import { randomBytes } from 'node:crypto';
import { constants, zstdCompressSync } from 'node:zlib';
import * as fc from 'fast-check';
import { describe, expect, test } from 'vitest';
import { BatchBuilder } from '@relevo/record/batch-builder';
import { BatchError } from '@relevo/record/batch-error';
import { COMPRESSION_TYPES } from '@relevo/record/compression';
import type { CompressionType } from '@relevo/record/compression';
import { crc32c as tableCrc32c } from '@relevo/record/crc32c';
import { decompressRecords } from '@relevo/record/records';
import { compressionCodecs, createCompressionCodecs } from '@relevo/runtime/compression';
import { crc32c } from '@relevo/runtime/crc32c';
import { decodeLz4Frame, readLz4Frame } from '@relevo/runtime/lz4-frame';
import { tryLoadNativeLibrary } from '@relevo/runtime/native-library';
import lz4 from 'lz4-napi';
import snappy from 'snappy';
import { CODEC_STREAMS } from './codec-streams.ts';

const PACKED = COMPRESSION_TYPES.filter((type) => type !== 'none');
const LIMIT = 1 << 20;
const portable = createCompressionCodecs(() => undefined);

async function codeOf(unpacking: Promise<unknown>): Promise<string> {
  try {
    await unpacking;
    return 'accepted';
  } catch (error) {
    if (error instanceof BatchError) return error.code;
    throw error;
  }
}

describe.each(PACKED)('%s', (type) => {
  test('returns the original data', async () => {
    const input = fc.oneof(
      fc.uint8Array({ maxLength: 3000 }),
      fc.nat(200_000).map((length) => new Uint8Array(length).fill(97)),
      fc.nat(200_000).map((length) => Uint8Array.from({ length }, (_, at) => (at * at) >> 3)),
    );
    await fc.assert(
      fc.property(input, async (bytes) => {
        const packed = await compressionCodecs.compress(type, bytes);
        // The leader would store other bytes, and receipts would not be IDENTICAL.
        const onProblem = (problem: string): never => expect.unreachable(problem);
        const plain = await compressionCodecs.decompress(type, packed, LIMIT, { onProblem });
        expect(Buffer.isBuffer(plain)).toBe(true);
        expect(Buffer.from(plain).equals(bytes)).toBe(true);
      }),
      { numRuns: 40 },
    );
  });

  test('decompresses up to the limit, not more', async () => {
    const packed = await compressionCodecs.compress(type, new Uint8Array(LIMIT));
    expect(packed.length).toBeLessThan(LIMIT / 10);
    expect(await codeOf(compressionCodecs.decompress(type, packed, LIMIT))).toBe('accepted');
    expect(await codeOf(compressionCodecs.decompress(type, packed, LIMIT - 1))).toBe('TOO_LARGE');
  });

  test('rejects invalid data', async () => {
    const packed = await compressionCodecs.compress(
      type,
      Buffer.from('some text, some text, some text'),
    );
    const cut = packed.subarray(0, packed.length - 6);
    expect(await codeOf(compressionCodecs.decompress(type, cut, LIMIT))).toBe(
      'BAD_COMPRESSED_DATA',
    );
    await fc.assert(
      fc.property(fc.uint8Array({ minLength: 1, maxLength: 60 }), async (bytes) => {
        expect(await codeOf(compressionCodecs.decompress(type, bytes, LIMIT))).toMatch(
          /^(BAD_COMPRESSED_DATA|TOO_LARGE|accepted)$/,
        );
      }),
      { numRuns: 50 },
    );
  });

  test('compresses the records of a batch', async () => {
    const builder = new BatchBuilder();
    for (let index = 0; index < 100; index++) builder.append(`key-${index}`, 'value', [], 1000);
    const records = await compressionCodecs.compress(type, builder.records());
    const batch = builder.build({ compressed: { type, records } }, crc32c);
    const views = await decompressRecords(batch, 0, compressionCodecs, LIMIT);
    expect(views.map((view) => Buffer.from(view.key ?? []).toString())).toEqual(
      Array.from({ length: 100 }, (_, index) => `key-${index}`),
    );
  });
});

test.each(['lz4-napi', 'snappy'] as const)(
  'the native code of %s is used where it is installed',
  (name) => expect(tryLoadNativeLibrary(name)).toBeDefined(),
);

describe.each(['snappy', 'lz4'] as const)('%s without native code', (type) => {
  const outcomes = (packed: Uint8Array): Promise<string[]> =>
    Promise.all(
      [portable, compressionCodecs].map((each) =>
        each.decompress(type, packed, LIMIT).then(
          (plain) => Buffer.from(plain).toString('latin1'),
          (error: BatchError) => error.code,
        ),
      ),
    );

  test('exchanges data of any size with the native library', async () => {
    const onProblem = (problem: string): never => expect.unreachable(problem);
    for (const size of [0, 1, 12, 13, 32_768, 65_535, 65_536, 65_537, 20 << 20, 1000]) {
      for (const bytes of [randomBytes(size), Buffer.alloc(size, 'some text')]) {
        for (const [writer, reader] of [
          [portable, compressionCodecs],
          [compressionCodecs, portable],
        ] as const) {
          const packed = await writer.compress(type, bytes);
          expect(bytes.equals(await reader.decompress(type, packed, size, { onProblem }))).toBe(
            true,
          );
        }
      }
    }
    expect((await portable.compress(type, new Uint8Array(LIMIT))).length).toBeLessThan(LIMIT / 10);
  });

  test('reads unusual streams as the native library does', async () => {
    for (const { name, of } of CODEC_STREAMS.filter((stream) => stream.type === type)) {
      const [own, native] = await outcomes(of(Buffer.from('some text, some text, some text')));
      expect.soft(own, name).toBe(native);
    }
  });

  test('refuses the damage that the native library refuses, and works afterwards', async () => {
    const text = 'some text, some more text, '.repeat(20);
    const packed = await portable.compress(type, Buffer.from(text));
    for (let at = 0; at < packed.length; at++) {
      const [own, native] = await outcomes(
        packed.map((byte, index) => (index === at ? byte ^ 2 : byte)),
      );
      expect([native, 'BAD_COMPRESSED_DATA'], `byte ${at}`).toContain(own);
    }
    expect(await outcomes(packed)).toEqual([text, text]);
  });
});

test('a zstd bomb is rejected  at the limit', async () => {
  const repeated = (last: number): Buffer => {
    const header = last | (1 << 1) | ((128 * 1024) << 3);
    return Buffer.from([header & 255, (header >> 8) & 255, (header >> 16) & 255, 65]);
  };
  const bomb = Buffer.concat([
    Buffer.from('28b52ffd0070', 'hex'),
    ...Array.from({ length: 100_000 }, () => repeated(0)),
    repeated(1),
  ]);
  expect(await codeOf(compressionCodecs.decompress('zstd', bomb, LIMIT))).toBe('TOO_LARGE');
});

test('zstd has all its frames, and nothing after them', async () => {
  const plain = randomBytes(300_000);
  const frame = await compressionCodecs.compress('zstd', plain);
  const read = (...parts: Uint8Array[]) =>
    compressionCodecs.decompress('zstd', Buffer.concat(parts), LIMIT);
  expect(Buffer.concat([plain, plain]).equals(await read(frame, frame))).toBe(true);
  expect(await codeOf(read(frame, Buffer.from('junk')))).toBe('BAD_COMPRESSED_DATA');
  expect(await codeOf(read(frame, frame.subarray(0, -1)))).toBe('BAD_COMPRESSED_DATA');
});

test.each([0, 1, 300, 70_000, 2 ** 18 + 1, 2 ** 20 - 1, 2 ** 20, 3_000_000])(
  'zstd reads %i bytes, whatever its first frame says of their size',
  async (size) => {
    const plain = Buffer.alloc(size, 'relevo');
    const halves = [plain.subarray(0, 300), plain.subarray(300)];
    const frames = await Promise.all(
      halves.map((half) => compressionCodecs.compress('zstd', half)),
    );
    const unsized = zstdCompressSync(plain, { params: { [constants.ZSTD_c_contentSizeFlag]: 0 } });
    const whole = await compressionCodecs.compress('zstd', plain);
    for (const packed of [whole, unsized, Buffer.concat(frames)]) {
      expect(plain.equals(await compressionCodecs.decompress('zstd', packed, size))).toBe(true);
      if (size === 0) continue;
      expect(await codeOf(compressionCodecs.decompress('zstd', packed, size - 1))).toBe(
        'TOO_LARGE',
      );
    }
  },
);

test('a small first frame of zstd does not split what follows into tiny pieces', async () => {
  const frames = [300, 4 << 20].map((size) =>
    compressionCodecs.compress('zstd', Buffer.alloc(size)),
  );
  const packed = Buffer.concat(await Promise.all(frames));
  const engines = new Set();
  let trips = 0;
  const hook = createHook({
    init: (id, type) => type === 'ZLIB' && engines.add(id),
    before: (id) => engines.has(id) && trips++,
  }).enable();
  await compressionCodecs.decompress('zstd', packed, 8 << 20).finally(() => hook.disable());
  expect(trips).toBeGreaterThan(0);
  expect(trips).toBeLessThan(300);
});

test('many small batches of zstd let timers run', async () => {
  const packed = await compressionCodecs.compress('zstd', Buffer.alloc(65_536));
  let hasRun = false;
  setImmediate(() => (hasRun = true));
  for (let count = 0; count < 20; count++)
    await compressionCodecs.decompress('zstd', packed, LIMIT);
  expect(hasRun).toBe(true);
});

test('the decoder for large LZ4 frames agrees with the library, also about damage', async () => {
  const outcomes = (bytes: Buffer): Promise<string[]> =>
    Promise.all(
      [
        async (): Promise<Buffer> => decodeLz4Frame(readLz4Frame(bytes)),
        async (): Promise<Buffer> => lz4.decompressFrameSync(readLz4Frame(bytes).frame),
      ].map((decode) =>
        decode().then(
          (plain) => plain.toString('hex'),
          () => 'refused',
        ),
      ),
    );
  for (const { type, name, of } of CODEC_STREAMS) {
    if (type !== 'lz4') continue;
    const [own, library] = await outcomes(of(Buffer.from('some text, some text, some text')));
    expect(own, name).toBe(library);
  }
  const runs = fc.array(fc.tuple(fc.string({ maxLength: 60 }), fc.nat(200)), {
    maxLength: 60,
    size: 'max',
  });
  await fc.assert(
    fc.property(runs, fc.boolean(), fc.nat(), async (parts, isChecked, where) => {
      const plain = Buffer.from(parts.map(([text, count]) => text.repeat(count)).join(''));
      const packed = lz4.compressFrameSync(plain, {
        contentChecksum: isChecked,
        blockChecksums: isChecked,
      });
      expect((await decodeLz4Frame(readLz4Frame(packed))).equals(plain)).toBe(true);
      packed.writeUInt8(packed.readUInt8(where % packed.length) ^ 2, where % packed.length);
      const [own, library] = await outcomes(packed);
      expect(own === library).toBe(true);
    }),
  );
});

test('plain snappy is accepted as well as xerial’s framing', async () => {
  const plain = Buffer.from('as librdkafka writes it, as librdkafka writes it');
  const packed = await snappy.compress(plain);
  expect(Buffer.from(await compressionCodecs.decompress('snappy', packed, LIMIT))).toEqual(plain);
  const framed = await compressionCodecs.compress('snappy', plain);
  expect(Buffer.from(framed.subarray(0, 16)).toString('hex')).toBe(
    '82534e41505059000000000100000001',
  );
});

// From the command-line tools zstd, lz4 and gzip.
const FOREIGN: readonly [CompressionType, string][] = [
  ['zstd', '28b52ffd04587500004072656c65766f200a01003a8a119730c92e'],
  ['lz4', '04224d186440a7100000007572656c65766f200700506c65766f0a00000000277e690f'],
  ['gzip', '1f8b08000000000000032b4acd492dcb572842a6b8002d84dc4915000000'],
];
test.each(FOREIGN)('%s from other tools is accepted', async (type, hex) => {
  const plain = await compressionCodecs.decompress(type, Buffer.from(hex, 'hex'), LIMIT);
  expect(Buffer.from(plain).toString()).toBe('relevo relevo relevo\n');
});

test('both CRC-32C implementations agree ', () => {
  const bytes = Uint8Array.from({ length: 600 }, (_, at) => at * 7);
  for (let length = 0; length <= 600; length++) {
    const view = bytes.subarray(600 - length);
    expect(crc32c(view)).toBe(tableCrc32c(view));
  }
});
