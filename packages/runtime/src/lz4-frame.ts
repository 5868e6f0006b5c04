/**
 * Reads the structure of an LZ4 frame as Kafka's Java client does, and its decompressed size from
 * its sequences (token, literals, match). See lz4 Frame Format 1.6.1 and Block Format.
 */
import { malformed } from '@relevo/record/compression';
import type { StreamFlaw } from '@relevo/record/compression';

const MAGIC = 0x184d2204;
const [HAS_DICTIONARY, HAS_CHECKSUM, HAS_SIZE, HAS_BLOCK_CHECKSUMS, IS_INDEPENDENT] = [
  1, 4, 8, 16, 32,
];
const UNCOMPRESSED_BIT = 0x8000_0000;
const MIN_MATCH = 4;
/** The format demands so many literals after the last match. Java relies on it. */
const LAST_LITERALS = 5;

export interface Lz4Frame {
  /** The first frame without its empty blocks, at which the library would stop. */
  readonly frame: Buffer;
  readonly size: number;
}

/** Ignores what follows the first frame. Throws a BatchError if the data is malformed. */
export function readLz4Frame(bytes: Buffer, onFlaw?: (flaw: StreamFlaw) => void): Lz4Frame {
  if (bytes.length < 7 || bytes.readUInt32LE(0) !== MAGIC) {
    throw malformed('lz4', 'invalid frame header');
  }
  const ifSet = (flag: number, length: number): number =>
    (bytes.readUInt8(4) & flag) === 0 ? 0 : length;
  if (ifSet(IS_INDEPENDENT, 1) === 0) onFlaw?.('linkedBlocks');
  let at = 7 + ifSet(HAS_SIZE, 8) + ifSet(HAS_DICTIONARY, 4);
  let frame = bytes;
  let kept = at;
  let size = 0;
  for (let length = -1; length !== 0;) {
    if (bytes.length - at < 4) throw malformed('lz4', 'truncated frame');
    const word = bytes.readUInt32LE(at);
    length = word & ~UNCOMPRESSED_BIT;
    // An empty block is the end mark.
    const end = at + 4 + length + ifSet(length === 0 ? HAS_CHECKSUM : HAS_BLOCK_CHECKSUMS, 4);
    if (end > bytes.length) throw malformed('lz4', 'truncated block');
    const plain = word === length ? blockSize(bytes, at + 4, at + 4 + length, onFlaw) : length;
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
  if (frame !== bytes || at < bytes.length) onFlaw?.('irregular');
  return { frame: frame.subarray(0, kept), size };
}

function blockSize(
  bytes: Uint8Array,
  start: number,
  end: number,
  onFlaw?: (flaw: StreamFlaw) => void,
): number {
  let size = 0;
  let at = start;
  const extended = (nibble: number): number => {
    let length = nibble;
    if (nibble !== 15) return length;
    for (;;) {
      const byte = at < end ? bytes[at++] : undefined;
      if (byte === undefined) throw malformed('lz4', 'the block ends within a length');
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
  if (size > 0) onFlaw?.('irregular');
  return size;
}
