/**
 * The ways in which producers wrap the same records in each codec's stream format, right and wrong.
 * The streams hold literals only, so they are the same with every version of every library.
 */
import { crc32 } from 'node:zlib';
import type { CompressionType } from '@relevo/record/compression';
import { xxh32 } from '@relevo/runtime/xxh32';

export interface CodecStream {
  readonly type: CompressionType;
  readonly name: string;
  /** Wraps a records section of 2 to 255 bytes. */
  readonly of: (records: Buffer) => Buffer;
}

type Part = Uint8Array | readonly number[];

const join = (...parts: readonly Part[]): Buffer =>
  Buffer.concat(parts.map((part) => Buffer.from(part as Uint8Array)));
const little = (value: number, length: number): number[] =>
  Array.from({ length }, (_, at) => Math.floor(value / 256 ** at) % 256);
const halves = (bytes: Buffer): [Buffer, Buffer] => [
  bytes.subarray(0, bytes.length >> 1),
  bytes.subarray(bytes.length >> 1),
];
const flipped = (bytes: Buffer, at: number): Buffer => {
  const index = at < 0 ? bytes.length + at : at;
  bytes.writeUInt8(bytes.readUInt8(index) ^ 1, index);
  return bytes;
};
const NOTHING = Buffer.alloc(0);
const JUNK = Buffer.from('trailing bytes');
const SKIPPABLE = join(little(0x184d2a50, 4), little(3, 4), [1, 2, 3]);

function gzip(data: Buffer, flags = 0, fields: Part = []): Buffer {
  const stored = join([1], little(data.length, 2), little(0xffff - data.length, 2), data);
  const trailer = join(little(crc32(data), 4), little(data.length, 4));
  return join([0x1f, 0x8b, 8, flags, 0, 0, 0, 0, 0, 255], fields, stored, trailer);
}

function snappy(data: Buffer): Buffer {
  const { length } = data;
  if (length === 0) return join([0]);
  return join(length < 128 ? [length] : [length | 128, 1], [60 << 2, length - 1], data);
}

function xerial(blocks: readonly Buffer[], version = 1): Buffer {
  const big = (value: number): number[] => little(value, 4).reverse();
  const framed = blocks.map(snappy).map((block) => join(big(block.length), block));
  return join(Buffer.from('82534e4150505900', 'hex'), big(version), big(version), ...framed);
}

interface Lz4Options {
  /** Default: version 1, independent blocks. */
  readonly flags?: number;
  readonly blockSize?: number;
  readonly contentSize?: number;
  readonly isStored?: boolean;
}

function lz4(blocks: readonly Buffer[], options: Lz4Options = {}): Buffer {
  const { flags = 0x60, blockSize = 0x40, isStored = false } = options;
  const content = join(...blocks);
  const when = (flag: number, part: Part): Part => ((flags & flag) === 0 ? [] : part);
  const size = little(options.contentSize ?? content.length, 8);
  const descriptor = join([flags, blockSize], when(0x08, size), when(0x01, little(7, 4)));
  const framed = blocks.map((data) => {
    const token = data.length < 15 ? [data.length << 4] : [0xf0, data.length - 15];
    const block = isStored ? data : join(token, data);
    const word = little(block.length + (isStored ? 2 ** 31 : 0), 4);
    return join(word, block, when(0x10, little(xxh32(block), 4)));
  });
  const head = join(little(0x184d2204, 4), descriptor, [(xxh32(descriptor) >>> 8) & 255]);
  return join(head, ...framed, little(0, 4), when(0x04, little(xxh32(content), 4)));
}

/** `head`: the frame header. Default: no content size, a window of 1 MiB. */
function zstd(blocks: readonly Buffer[], head: Part = [0, 10 << 3], isCompressed = false): Buffer {
  const framed = blocks.map((data, index) => {
    // Raw literals with a size of two bytes, and no sequences.
    const block = isCompressed ? join(little((data.length << 4) | 4, 2), data, [0]) : data;
    const bits = (isCompressed ? 4 : 0) | (index === blocks.length - 1 ? 1 : 0);
    return join(little((block.length << 3) | bits, 3), block);
  });
  return join(little(0xfd2fb528, 4), head, ...framed);
}

const window = (log: number): number => (log - 10) << 3;

const STREAMS: Record<Exclude<CompressionType, 'none'>, Record<string, CodecStream['of']>> = {
  gzip: {
    'one member': gzip,
    'a file name and a comment': (r) => gzip(r, 0x18, Buffer.from('a\0b\0')),
    'two members': (r) => join(...halves(r).map((half) => gzip(half))),
    'an empty first member': (r) => join(gzip(NOTHING), gzip(r)),
    'an empty last member': (r) => join(gzip(r), gzip(NOTHING)),
    'trailing zeros': (r) => join(gzip(r), Buffer.alloc(32)),
    'trailing bytes': (r) => join(gzip(r), JUNK),
    'a trailing magic number': (r) => join(gzip(r), [0x1f, 0x8b]),
    'zeros between members': (r) => join(gzip(halves(r)[0]), [0, 0], gzip(halves(r)[1])),
    'a reserved flag': (r) => gzip(r, 0x20),
    'a wrong checksum': (r) => flipped(gzip(r), -8),
    'a wrong size': (r) => flipped(gzip(r), -4),
    'no trailer': (r) => gzip(r).subarray(0, -8),
    'zlib’s format': (r) => join([0x78, 1], gzip(r).subarray(10, -4)),
    'no bytes': () => NOTHING,
  },
  snappy: {
    raw: snappy,
    'raw with trailing bytes': (r) => join(snappy(r), JUNK),
    xerial: (r) => xerial([r]),
    'xerial with two blocks': (r) => xerial(halves(r)),
    'xerial with an empty first block': (r) => xerial([NOTHING, r]),
    'xerial with an empty last block': (r) => xerial([r, NOTHING]),
    'two xerial streams': (r) => join(...halves(r).map((half) => xerial([half]))),
    'xerial version 0': (r) => xerial([r], 0),
    'xerial version 2': (r) => xerial([r], 2),
    'xerial with a little-endian version': (r) => xerial([r], 2 ** 24),
    'xerial with two trailing bytes': (r) => join(xerial([r]), [0, 0]),
    'xerial with trailing bytes': (r) => join(xerial([r]), JUNK),
    'xerial cut short': (r) => xerial([r]).subarray(0, -1),
    'no bytes': () => NOTHING,
  },
  lz4: {
    'one block': (r) => lz4([r]),
    'two blocks': (r) => lz4(halves(r)),
    'stored blocks': (r) => lz4(halves(r), { isStored: true }),
    'an empty last block': (r) => lz4([r, NOTHING]),
    'an empty first block': (r) => lz4([NOTHING, r]),
    'an empty stored block in the middle': (r) =>
      lz4([halves(r)[0], NOTHING, halves(r)[1]], { isStored: true }),
    'linked blocks': (r) => lz4(halves(r), { flags: 0x40 }),
    'one linked block': (r) => lz4([r], { flags: 0x40 }),
    'blocks of up to 4 MiB': (r) => lz4([r], { blockSize: 0x70 }),
    'an unknown block size': (r) => lz4([r], { blockSize: 0x30 }),
    'all checksums and the content size': (r) => lz4(halves(r), { flags: 0x7c }),
    'a wrong header checksum': (r) => flipped(lz4([r]), 6),
    'a wrong block checksum': (r) => flipped(lz4([r], { flags: 0x70 }), -5),
    'a wrong content checksum': (r) => flipped(lz4([r], { flags: 0x64 }), -1),
    'a wrong content size': (r) => lz4([r], { flags: 0x68, contentSize: 2 ** 40 }),
    'a dictionary': (r) => lz4([r], { flags: 0x61 }),
    'a reserved flag': (r) => lz4([r], { flags: 0x62 }),
    'version 2': (r) => lz4([r], { flags: 0xa0 }),
    'two frames': (r) => join(...halves(r).map((half) => lz4([half]))),
    'an empty last frame': (r) => join(lz4([r]), lz4([])),
    'a skippable first frame': (r) => join(SKIPPABLE, lz4([r])),
    'a skippable last frame': (r) => join(lz4([r]), SKIPPABLE),
    'trailing bytes': (r) => join(lz4([r]), JUNK),
    'no end mark': (r) => lz4([r]).subarray(0, -4),
    'no content checksum after all': (r) => lz4([r], { flags: 0x64 }).subarray(0, -4),
    'no bytes': () => NOTHING,
  },
  zstd: {
    'no content size': (r) => zstd([r]),
    'a content size': (r) => zstd([r], [0x20, r.length]),
    'a wrong content size': (r) => zstd([r], [0x20, r.length + 1]),
    'a content size of 1 TiB': (r) => zstd([r], [0xc0, window(20), ...little(2 ** 40, 8)]),
    '3,000 blocks': (r) => zstd([r, ...Array<Buffer>(2999).fill(NOTHING)], undefined, true),
    'two frames': (r) => join(...halves(r).map((half) => zstd([half]))),
    'an empty first frame': (r) => join(zstd([NOTHING]), zstd([r])),
    'an empty last frame': (r) => join(zstd([r]), zstd([NOTHING])),
    'a skippable first frame': (r) => join(SKIPPABLE, zstd([r])),
    'a skippable last frame': (r) => join(zstd([r]), SKIPPABLE),
    'a window of 128 MiB': (r) => zstd([r], [0, window(27)]),
    'a window of 256 MiB': (r) => zstd([r], [0, window(28)]),
    'a window of 2 GiB': (r) => zstd([r], [0, window(31)]),
    'a window of 2 GiB and a content size': (r) =>
      zstd([r], [0x80, window(31), ...little(r.length, 4)]),
    'a dictionary': (r) => zstd([r], [0x01, window(20), 7]),
    'a reserved flag': (r) => zstd([r], [0x08, window(20)]),
    'a wrong checksum': (r) => join(zstd([r], [0x04, window(20)]), [1, 2, 3, 4]),
    'no checksum after all': (r) => zstd([r], [0x04, window(20)]),
    'no last block': (r) => zstd([r, NOTHING]).subarray(0, -3),
    'trailing bytes': (r) => join(zstd([r]), JUNK),
    'no bytes': () => NOTHING,
  },
};

export const CODEC_STREAMS: readonly CodecStream[] = (
  ['gzip', 'snappy', 'lz4', 'zstd'] as const
).flatMap((type) =>
  Object.entries(STREAMS[type]).map(([name, of]) => ({ type, name, of: (r: Buffer) => of(r) })),
);
