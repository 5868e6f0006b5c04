/**
 * Compression of a batch's records section: the interface that `runtime` implements, and the snappy
 * framing, which no library has.
 *
 * Kafka's Java client does not write plain snappy but the format of the xerial library: the magic
 * `82 S N A P P Y 00`, version int32 1, compatible version int32 1, then blocks. A block is an
 * int32 length and plain snappy data of at most 32 KiB of input. We write this format and read
 * both.
 */
import { BatchError } from './batch-error.ts';
import { int32At, setInt32, uint8At } from './ints.ts';

/** Kafka's codecs. Bits 0-2 of a batch's attributes hold the codec's number. */
export type CompressionType = 'none' | 'gzip' | 'snappy' | 'lz4' | 'zstd';

const BY_NUMBER: readonly CompressionType[] = ['none', 'gzip', 'snappy', 'lz4', 'zstd'];

export const COMPRESSION_TYPES: readonly CompressionType[] = BY_NUMBER;

export const compressionCodecIdOf = (type: CompressionType): number => BY_NUMBER.indexOf(type);

/** Undefined for an unknown codec. */
export const compressionTypeOfCodecId = (number: number): CompressionType | undefined =>
  BY_NUMBER[number];

/**
 * Maximum decompressed size of one batch in bytes: 64 times the default of `max.message.bytes`. The
 * leader rejects larger ones, so that every reader can read what it accepted.
 */
export const DECOMPRESSED_BYTES_MAX: number = 64 * 1024 * 1024;

export interface CompressionCodecs {
  /** `none` returns the bytes unchanged. */
  compress(type: CompressionType, bytes: Uint8Array): Promise<Uint8Array>;
  /**
   * Rejects with a BatchError: BAD_COMPRESSED_DATA, or TOO_LARGE if the result would exceed
   * `maxBytes`. It stops there, whatever the data claims or expands to.
   */
  decompress(
    type: CompressionType,
    bytes: Uint8Array,
    maxBytes: number,
    options?: DecompressOptions,
  ): Promise<Uint8Array>;
}

/** A property of compressed data that this broker can handle, but that some clients could not read. */
export type CompressionCompatibilityProblem =
  /** The LZ4 frame has blocks that depend on earlier ones, which Kafka's Java client cannot read. */
  | 'linkedBlocks'
  /** The compressed data has unusual framing, which Kafka accepts but not every client can read. */
  | 'irregular';

export interface DecompressOptions {
  /** If set, the decompressed bytes count against the broker's memory budget until `hold.end()` is called. */
  readonly hold?: DecompressionReservation;
  readonly onProblem?: (problem: CompressionCompatibilityProblem) => void;
}

/**
 * Keeps decompressed records counted against the broker's memory budget until `end` is called. Do
 * not await another decompression meanwhile: it may be waiting for this memory.
 */
export class DecompressionReservation {
  hasEnded = false;
  #onEnd: (() => void) | undefined;

  onEnd(listener: () => void): void {
    if (this.hasEnded) listener();
    else this.#onEnd = listener;
  }

  end(): void {
    if (this.hasEnded) return;
    this.hasEnded = true;
    this.#onEnd?.();
  }
}

/** Plain snappy blocks, without framing. */
export interface SnappyBlockCodec {
  compress(block: Uint8Array): Promise<Uint8Array>;
  decompress(block: Uint8Array): Promise<Uint8Array>;
}

const XERIAL_MAGIC = [0x82, 0x53, 0x4e, 0x41, 0x50, 0x50, 0x59, 0x00] as const;
const XERIAL_HEADER_BYTES = 16;
const XERIAL_BLOCK_BYTES = 32_768;
/** The most that snappy data can expand: a three-byte copy instruction yields at most 64 bytes. */
const SNAPPY_RATIO_MAX = 22;

export async function snappyCompress(
  bytes: Uint8Array,
  snappy: SnappyBlockCodec,
): Promise<Uint8Array> {
  const blocks: Uint8Array[] = [];
  let size = XERIAL_HEADER_BYTES;
  for (let at = 0; at < bytes.length; at += XERIAL_BLOCK_BYTES) {
    const block = await snappy.compress(bytes.subarray(at, at + XERIAL_BLOCK_BYTES));
    blocks.push(block);
    size += 4 + block.length;
  }
  const framed = new Uint8Array(size);
  framed.set(XERIAL_MAGIC);
  setInt32(framed, 8, 1);
  setInt32(framed, 12, 1);
  let at = XERIAL_HEADER_BYTES;
  for (const block of blocks) {
    setInt32(framed, at, block.length);
    framed.set(block, at + 4);
    at += 4 + block.length;
  }
  return framed;
}

/** Reads both the xerial format and plain snappy. */
export async function snappyDecompress(
  bytes: Uint8Array,
  snappy: SnappyBlockCodec,
  maxBytes: number,
  { onProblem }: DecompressOptions,
): Promise<Uint8Array> {
  const isFramed = isXerial(bytes, 0);
  let size = 0;
  for (const block of isFramed ? xerialBlocks(bytes, onProblem) : [bytes])
    size += snappyDecompressedLength(block);
  if (size > maxBytes) throw decompressedTooLargeError('snappy', maxBytes);
  if (size > SNAPPY_RATIO_MAX * bytes.length)
    throw malformedCompressionError('snappy', `invalid length ${size}`);
  if (!isFramed) return snappy.decompress(bytes);
  const whole = new Uint8Array(size);
  let at = 0;
  for (const block of xerialBlocks(bytes)) {
    const plain = await snappy.decompress(block);
    if (plain.length > size - at)
      throw malformedCompressionError('snappy', 'a block is longer than its length field says');
    whole.set(plain, at);
    at += plain.length;
  }
  if (at !== size)
    throw malformedCompressionError('snappy', 'a block is shorter than its length field says');
  return whole;
}

const isXerial = (bytes: Uint8Array, at: number): boolean =>
  bytes.length - at >= XERIAL_HEADER_BYTES &&
  XERIAL_MAGIC.every((byte, index) => bytes[at + index] === byte);

/**
 * Yields the compressed blocks in the snappy framing of Java's xerial library. Like that library,
 * it tolerates repeated stream headers, and an incomplete length field at the end.
 */
function* xerialBlocks(
  bytes: Uint8Array,
  onProblem?: DecompressOptions['onProblem'],
): Generator<Uint8Array, void, undefined> {
  let at = XERIAL_HEADER_BYTES;
  while (at < bytes.length) {
    const length = int32At(bytes, at);
    if (at + 4 > bytes.length || (length < 0 && isXerial(bytes, at))) {
      onProblem?.('irregular');
      at += XERIAL_HEADER_BYTES;
      continue;
    }
    if (length < 0 || length > bytes.length - at - 4) {
      throw malformedCompressionError('snappy', `invalid block length ${length} at position ${at}`);
    }
    yield bytes.subarray(at + 4, at + 4 + length);
    at += 4 + length;
  }
}

/** A plain block starts with its decompressed length: an unsigned varint of up to 32 bits. */
export function snappyDecompressedLength(block: Uint8Array): number {
  let length = 0;
  for (let index = 0; index < 5 && index < block.length; index++) {
    const byte = uint8At(block, index);
    length += (byte & 0x7f) * 128 ** index;
    if (byte < 0x80) return length;
  }
  throw malformedCompressionError('snappy', 'a block has no valid length field');
}

export const decompressedTooLargeError = (type: CompressionType, maxBytes: number): BatchError =>
  new BatchError('TOO_LARGE', `decompressed ${type} records exceed ${maxBytes} bytes`);

export const malformedCompressionError = (
  type: CompressionType,
  what: string,
  cause?: unknown,
): BatchError =>
  new BatchError('BAD_COMPRESSED_DATA', `cannot decompress ${type} records: ${what}`, { cause });
