/**
 * Kafka's four compression codecs. gzip and zstd come from Node.js, which can limit their output. The
 * libraries of the others are loaded on first use, and their output size is checked beforehand.
 *
 * gzip runs on the thread pool, and so does zstd for large batches: for small ones the trip costs more
 * than the work. LZ4 and snappy decompress on the event loop (1 ms per MiB), because their libraries
 * would hold on to as much as 64 MiB in each of 16 threads.
 */
import { setImmediate } from 'node:timers/promises';
import { promisify } from 'node:util';
import zlib from 'node:zlib';
import { errorMessageOf } from '@relevo/base/errors';
import { BatchError } from '@relevo/record/batch-error';
import {
  malformedCompressionError,
  snappyCompress,
  snappyDecompress,
  decompressedTooLargeError,
} from '@relevo/record/compression';
import type {
  CompressionCodecs,
  CompressionType,
  DecompressOptions,
  SnappyBlockCodec,
} from '@relevo/record/compression';
import { asBuffer } from './as-buffer.ts';
import { loadLz4, loadSnappy } from './codec-libraries.ts';
import type { CodecLibrary, NativeLibraryLoader } from './codec-libraries.ts';
import { gzipLengthWithoutTrailingGarbage } from './gzip-members.ts';
import { readLz4Frame } from './lz4-frame.ts';
import { tryLoadNativeLibrary } from './native-library.ts';

const gzip = promisify<Uint8Array, zlib.ZlibOptions, Buffer>(zlib.gzip);
const gunzip = promisify<Uint8Array, zlib.ZlibOptions, Buffer>(zlib.gunzip);
const zstd = promisify<Uint8Array, zlib.ZstdOptions, Buffer>(zlib.zstdCompress);
const unzstd = promisify<Uint8Array, zlib.ZstdOptions, Buffer>(zlib.zstdDecompress);

/** The output of gzip and zstd is collected in pieces of up to this size. */
const PIECE_BYTES_MAX = 1 << 20;
/** A guess at how much zstd has saved, if a frame does not say. Each further piece costs a trip to the thread pool. */
const ZSTD_RATIO = 8;
/** A frame of zstd begins with this. Deno's zlib stops before the second one. */
const ZSTD_MAGIC = Buffer.from('28b52ffd', 'hex');
/** Work on the event loop yields after about this many plain bytes. A call costs as much as some more. */
const TURN_BYTES = 1 << 20;
const CALL_BYTES = 2048;
const TURN_PIECES_MAX = 32;
/** zstd compresses up to this many bytes on the event loop, in about as much time as it decompresses a turn's. */
const ZSTD_ON_LOOP_BYTES = TURN_BYTES / 4;

/** What zlib returns with the option `info`. */
interface Unpacked {
  readonly buffer: Buffer;
  readonly engine: zlib.ZstdDecompress;
}

let turnBytes = 0;

export const compressionCodecs: CompressionCodecs = createCompressionCodecs(tryLoadNativeLibrary);

export function createCompressionCodecs(findNative: NativeLibraryLoader): CompressionCodecs {
  const lz4 = onFirstUse('lz4', 'lz4-napi', () => loadLz4(findNative));
  const snappy = snappyInTurns(onFirstUse('snappy', 'snappy', () => loadSnappy(findNative)));

  async function unpack(
    type: Exclude<CompressionType, 'none'>,
    bytes: Buffer,
    maxBytes: number,
    options: DecompressOptions,
  ): Promise<Uint8Array> {
    switch (type) {
      case 'gzip':
        return gzipDecompress(bytes, maxBytes, options);
      case 'snappy':
        return snappyDecompress(bytes, snappy, maxBytes, options);
      case 'lz4': {
        const frame = readLz4Frame(bytes, options.onProblem);
        if (frame.size > maxBytes) throw decompressedTooLargeError(type, maxBytes);
        return (await lz4()).decompress(frame);
      }
      case 'zstd':
        return zstdDecompress(bytes, maxBytes);
    }
  }

  return {
    async compress(type, bytes) {
      switch (type) {
        case 'none':
          return bytes;
        case 'gzip':
          return gzip(bytes, {});
        case 'snappy':
          return snappyCompress(bytes, snappy);
        case 'lz4':
          return (await lz4()).compress(asBuffer(bytes));
        case 'zstd':
          return zstdCompress(bytes);
      }
    },

    async decompress(type, bytes, maxBytes, options = {}) {
      if (type === 'none') return bytes;
      let plain: Uint8Array;
      try {
        plain = await unpack(type, asBuffer(bytes), maxBytes, options);
      } catch (error) {
        throw asBatchError(type, maxBytes, error);
      }
      if (plain.length > maxBytes) throw decompressedTooLargeError(type, maxBytes);
      // Makes sure that all codecs return a Buffer.
      return asBuffer(plain);
    },
  };
}

/** Loads a codec library lazily. If that fails, the error blames the installation and not the records. */
function onFirstUse<Library>(
  type: CompressionType,
  nativeName: string,
  load: () => Promise<Library>,
): () => Promise<Library> {
  let library: Promise<Library> | undefined;
  const loadOrExplain = async (): Promise<Library> => {
    try {
      return await load();
    } catch (error) {
      const why = errorMessageOf(error).split('\n', 1)[0];
      const what = `${type} needs WebAssembly or the package ${nativeName}, and neither can be loaded (${why})`;
      const change = `install the package with: npm install ${nativeName}`;
      throw new BatchError('BAD_COMPRESSION', `${what}; ${change}`, { cause: error });
    }
  };
  return () => (library ??= loadOrExplain());
}

/** Wraps snappy so that decompressing many blocks in a row does not block the event loop. */
function snappyInTurns(library: () => Promise<CodecLibrary>): SnappyBlockCodec {
  return {
    compress: async (block) => (await library()).compress(asBuffer(block)),
    decompress: async (block) => {
      const plain = await (await library()).decompress(asBuffer(block));
      await tookTurn(plain.length);
      return plain;
    },
  };
}

/** Counts work that was done on the event loop. Once that fills a turn, others go first. */
function tookTurn(plainBytes: number): Promise<void> | undefined {
  turnBytes += plainBytes + CALL_BYTES;
  if (turnBytes < TURN_BYTES) return undefined;
  turnBytes = 0;
  return setImmediate();
}

/** Decompresses gzip. Like Java, it ignores bytes that follow the last gzip member. */
async function gzipDecompress(
  bytes: Buffer,
  maxBytes: number,
  { onProblem }: DecompressOptions,
): Promise<Uint8Array> {
  // The last four bytes of gzip data state the uncompressed size of its last member.
  const stated = bytes.length < 4 ? 0 : bytes.readUInt32LE(bytes.length - 4);
  // One byte more than allowed, because node:zlib does not accept a limit of 0.
  const limits = { maxOutputLength: maxBytes + 1, chunkSize: pieceBytes(stated + 1) };
  try {
    return await gunzip(bytes, limits);
  } catch (error) {
    if (error instanceof RangeError) throw error;
    const size = await gzipLengthWithoutTrailingGarbage(bytes, maxBytes);
    if (size === 0 || size >= bytes.length) throw error;
    onProblem?.('irregular');
    return gunzip(bytes.subarray(0, size), limits);
  }
}

async function zstdCompress(bytes: Uint8Array): Promise<Uint8Array> {
  const pledgedSrcSize = bytes.length;
  if (bytes.length > ZSTD_ON_LOOP_BYTES)
    return zstd(bytes, { pledgedSrcSize, chunkSize: pieceBytes(bytes.length) });
  await tookTurn(bytes.length * (TURN_BYTES / ZSTD_ON_LOOP_BYTES));
  return zlib.zstdCompressSync(bytes, { pledgedSrcSize });
}

/** Decompresses all frames of zstd. Like Java, it refuses bytes that follow the last one. */
async function zstdDecompress(bytes: Buffer, maxBytes: number): Promise<Uint8Array> {
  const expected = statedZstdBytes(bytes) ?? ZSTD_RATIO * bytes.length;
  const options = {
    info: true,
    maxOutputLength: maxBytes + 1,
    chunkSize: pieceBytes(expected + 1),
  };
  const isSmall = Math.max(expected, bytes.length) < TURN_BYTES;
  const small = isSmall ? zstdDecompressInTurn(bytes, expected) : undefined;
  const { buffer, engine } = (small ?? (await unzstd(bytes, options))) as unknown as Unpacked;
  // The engine lives until the next full collection, and its output should not wait for that.
  Object.assign(engine, { _outBuffer: undefined, buffers: undefined });
  if (small !== undefined) await tookTurn(buffer.length);
  const rest = bytes.subarray(engine.bytesWritten);
  if (rest.length === 0 || buffer.length > maxBytes) return buffer;
  if (rest.length < bytes.length && rest.subarray(0, 4).equals(ZSTD_MAGIC))
    return Buffer.concat([buffer, await zstdDecompress(rest, maxBytes - buffer.length)]);
  throw malformedCompressionError('zstd', 'bytes follow the last frame');
}

/** Returns undefined as soon as the output is more than a turn's, or far more than expected. */
function zstdDecompressInTurn(bytes: Buffer, expected: number): Buffer | undefined {
  const chunkSize = Math.max(zlib.constants.Z_MIN_CHUNK, expected + 1);
  const maxOutputLength = Math.min(TURN_PIECES_MAX * chunkSize, TURN_BYTES);
  try {
    return zlib.zstdDecompressSync(bytes, { info: true, chunkSize, maxOutputLength });
  } catch (error) {
    if (isTooLarge(error)) return undefined;
    throw error;
  }
}

/** The size that the first frame's header states, if that takes two or four bytes (RFC 8878, 3.1.1.1). It may be wrong. */
function statedZstdBytes(frame: Buffer): number | undefined {
  const descriptor = frame[4] ?? 0;
  const [sizeFlag, hasWindow] = [descriptor >> 6, (descriptor & 0x20) === 0];
  const at = hasWindow ? 6 : 5;
  if (frame.length < at + 4) return undefined;
  if (sizeFlag === 1) return 256 + frame.readUInt16LE(at);
  return sizeFlag === 2 ? frame.readUInt32LE(at) : undefined;
}

const pieceBytes = (expected: number): number =>
  Math.min(Math.max(expected, zlib.constants.Z_DEFAULT_CHUNK), PIECE_BYTES_MAX);

const isTooLarge = (error: unknown): boolean =>
  error instanceof RangeError && 'code' in error && error.code === 'ERR_BUFFER_TOO_LARGE';

function asBatchError(type: CompressionType, maxBytes: number, error: unknown): BatchError {
  if (error instanceof BatchError) return error;
  if (isTooLarge(error)) return decompressedTooLargeError(type, maxBytes);
  return malformedCompressionError(
    type,
    error instanceof Error ? error.message : String(error),
    error,
  );
}
