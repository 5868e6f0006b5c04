/**
 * Parses, encodes and decodes LZ4 frames, compatibly with Kafka's Java client. It can compute a
 * frame's decompressed size without decompressing it. See lz4 Frame Format 1.6.1 and Block Format.
 */
import { setImmediate } from 'node:timers/promises';
import { malformedCompressionError } from '@relevo/record/compression';
import type { CompressionCompatibilityProblem } from '@relevo/record/compression';
import { xxh32 } from './xxh32.ts';

const MAGIC = 0x184d2204;
const [HAS_DICTIONARY, HAS_CHECKSUM, HAS_SIZE, HAS_BLOCK_CHECKSUMS, IS_INDEPENDENT] = [
  1, 4, 8, 16, 32,
];
const UNCOMPRESSED_BIT = 0x8000_0000;
const MIN_MATCH = 4;
/** An LZ4 block must end with at least this many literal bytes. Java's decoder relies on that. */
const LAST_LITERALS = 5;
/** LZ4 coding yields to the event loop after this many uncompressed bytes. */
const TURN_BYTES = 1 << 20;
/** Up to this length a loop is faster than a native call. */
const SHORT_COPY = 32;
/** The frame header that Kafka's Java client writes: independent 64 KiB blocks, and only a header checksum. */
const WRITTEN_HEADER = Buffer.from('04224d18604082', 'hex');
const WRITTEN_BLOCK_BYTES = 64 * 1024;

export interface Lz4Frame {
  /** The input's first LZ4 frame. Its empty blocks are removed, because the LZ4 library would stop at them. */
  readonly frame: Buffer;
  readonly size: number;
}

/** Parses the first LZ4 frame in `bytes`, and ignores the rest. Throws a BatchError if it is malformed. */
export function readLz4Frame(
  bytes: Buffer,
  onProblem?: (problem: CompressionCompatibilityProblem) => void,
): Lz4Frame {
  if (bytes.length < 7 || bytes.readUInt32LE(0) !== MAGIC) {
    throw malformedCompressionError('lz4', 'invalid frame header');
  }
  const ifSet = (flag: number, length: number): number =>
    (bytes.readUInt8(4) & flag) === 0 ? 0 : length;
  if (ifSet(IS_INDEPENDENT, 1) === 0) onProblem?.('linkedBlocks');
  let at = 7 + ifSet(HAS_SIZE, 8) + ifSet(HAS_DICTIONARY, 4);
  let frame = bytes;
  let kept = at;
  let size = 0;
  for (let length = -1; length !== 0;) {
    if (bytes.length - at < 4) throw malformedCompressionError('lz4', 'truncated frame');
    const word = bytes.readUInt32LE(at);
    length = word & ~UNCOMPRESSED_BIT;
    // An empty block is the end mark.
    const end = at + 4 + length + ifSet(length === 0 ? HAS_CHECKSUM : HAS_BLOCK_CHECKSUMS, 4);
    if (end > bytes.length) throw malformedCompressionError('lz4', 'truncated block');
    const plain = word === length ? blockSize(bytes, at + 4, at + 4 + length, onProblem) : length;
    if (plain === 0 && word !== 0 && frame === bytes) frame = Buffer.from(bytes);
    if (plain > 0 || length === 0) {
      if (frame !== bytes) {
        bytes.copy(frame, kept, at, end);
        if (length === 0) frame.writeUInt32LE(0, kept);
      }
      kept += end - at;
    }
    size += plain;
    at = end;
  }
  if (frame !== bytes || at < bytes.length) onProblem?.('irregular');
  return { frame: frame.subarray(0, kept), size };
}

/** Builds an LZ4 frame, with a `compress` function that handles only single blocks. */
export async function encodeLz4Frame(
  plain: Uint8Array,
  compress: (block: Uint8Array) => Uint8Array,
): Promise<Buffer> {
  const parts: Uint8Array[] = [WRITTEN_HEADER];
  for (let at = 0; at < plain.length; at += WRITTEN_BLOCK_BYTES) {
    if (at > 0 && at % TURN_BYTES === 0) await setImmediate();
    const block = plain.subarray(at, at + WRITTEN_BLOCK_BYTES);
    const packed = compress(block);
    const isShorter = packed.length < block.length;
    const word = Buffer.alloc(4);
    word.writeUInt32LE(isShorter ? packed.length : UNCOMPRESSED_BIT + block.length);
    parts.push(word, isShorter ? packed : block);
  }
  const endMark = Buffer.alloc(4);
  return Buffer.concat([...parts, endMark]);
}

/** Decompresses an LZ4 frame in JavaScript, and validates its header, sizes and checksums. */
export async function decodeLz4Frame({ frame, size }: Lz4Frame): Promise<Buffer> {
  const [flags, sizeCode] = [frame.readUInt8(4), frame.readUInt8(5)];
  const has = (flag: number): boolean => (flags & flag) !== 0;
  const demand = (isRight: boolean, what: string): void => {
    if (!isRight) throw malformedCompressionError('lz4', `invalid ${what}`);
  };
  let at = has(HAS_SIZE) ? 14 : 6;
  demand((flags & 0xc3) === 0x40 && (sizeCode & 0xcf) === 0x40, 'frame header');
  demand(((xxh32(frame.subarray(4, at)) >>> 8) & 255) === frame[at++], 'header checksum');
  demand(!has(HAS_SIZE) || frame.readBigUInt64LE(6) === BigInt(size), 'content size');
  const blockBytesMax = 2 ** (8 + (sizeCode >> 3));
  const plain = Buffer.alloc(size);
  let pausedAt = 0;
  for (let from = 0, word; (word = frame.readUInt32LE(at)) !== 0;) {
    const block = frame.subarray(at + 4, at + 4 + (word & ~UNCOMPRESSED_BIT));
    at += 4 + block.length;
    if (has(HAS_BLOCK_CHECKSUMS)) {
      demand(xxh32(block) === frame.readUInt32LE(at), 'block checksum');
      at += 4;
    }
    const to =
      word === block.length
        ? decodeBlock(block, plain, { from, floor: has(IS_INDEPENDENT) ? from : 0 })
        : from + block.copy(plain, from);
    demand(Math.max(block.length, to - from) <= blockBytesMax, 'block size');
    from = to;
    if (from - pausedAt < TURN_BYTES) continue;
    pausedAt = from;
    await setImmediate();
  }
  demand(!has(HAS_CHECKSUM) || xxh32(plain) === frame.readUInt32LE(at + 4), 'content checksum');
  return plain;
}

/**
 * Decompresses an LZ4 block into `plain`, starting at the index `from`, and returns the index after
 * the output. Back-references must not point below the index `floor`.
 */
function decodeBlock(
  block: Buffer,
  plain: Buffer,
  { from, floor }: { from: number; floor: number },
): number {
  let at = 0;
  let to = from;
  const extended = (nibble: number): number => {
    let length = nibble;
    for (let byte = nibble === 15 ? 255 : 0; byte === 255; length += byte) byte = block[at++] ?? 0;
    return length;
  };
  for (;;) {
    const token = block[at++] ?? 0;
    const literals = extended(token >> 4);
    const end = at + literals;
    if (end > block.length)
      throw malformedCompressionError('lz4', 'the block ends within a sequence');
    if (literals > SHORT_COPY) to += block.copy(plain, to, at, end);
    else while (at < end) plain[to++] = block[at++] ?? 0;
    if (end === block.length) return to;
    let source = to - block.readUInt16LE(end);
    if (source < floor || source === to)
      throw malformedCompressionError('lz4', 'invalid match offset');
    at = end + 2;
    const stop = to + extended(token & 15) + MIN_MATCH;
    if (stop - to <= SHORT_COPY) while (to < stop) plain[to++] = plain[source++] ?? 0;
    // The source of an LZ4 back-reference may overlap its output, so copy in non-overlapping steps.
    for (let length; to < stop; to += length) {
      length = Math.min(to - source, stop - to);
      plain.copyWithin(to, source, source + length);
    }
  }
}

function blockSize(
  bytes: Uint8Array,
  start: number,
  end: number,
  onProblem?: (problem: CompressionCompatibilityProblem) => void,
): number {
  let size = 0;
  let at = start;
  const extended = (nibble: number): number => {
    let length = nibble;
    if (nibble !== 15) return length;
    for (;;) {
      const byte = at < end ? bytes[at++] : undefined;
      if (byte === undefined)
        throw malformedCompressionError('lz4', 'the block ends within a length');
      length += byte;
      if (byte !== 255) return length;
    }
  };
  while (at < end) {
    const token = bytes[at++] ?? 0;
    const literals = extended(token >> 4);
    at += literals;
    size += literals;
    if (at >= end) {
      if (literals >= Math.min(size, LAST_LITERALS)) return size;
      break;
    }
    at += 2;
    size += extended(token & 15) + MIN_MATCH;
  }
  if (size > 0) onProblem?.('irregular');
  return size;
}
