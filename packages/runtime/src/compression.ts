/**
 * Kafka's four compression codecs. gzip and zstd come from Node.js, which can limit their output. The
 * libraries of the others are loaded on first use, and their output size is checked beforehand.
 *
 * gzip and zstd run on the thread pool. LZ4 and snappy decompress on the event loop (1 ms
 * per MiB), because their libraries would hold on to as much as 64 MiB in each of 16 threads.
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
/** With `info`, the result also says how much of the input was read. */
const unzstd = promisify(zlib.zstdDecompress) as unknown as (
  bytes: Uint8Array,
  options: zlib.ZstdOptions & { info: true },
) => Promise<{ buffer: Buffer; engine: zlib.ZstdDecompress }>;

/** The output of gzip and zstd is collected in pieces of up to this size. */
const PIECE_BYTES_MAX = 1 << 20;
/** A guess at how much zstd has saved, if a frame does not say. Each further piece costs a trip to the thread pool. */
const ZSTD_RATIO = 8;
/** A frame of zstd begins with this. Deno's zlib stops before the second one. */
const ZSTD_MAGIC = Buffer.from('28b52ffd', 'hex');
/** Snappy decompression yields to the event loop after about this many bytes of output. */
const TURN_BYTES = 1 << 20;
const SNAPPY_CALL_BYTES = 2048;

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
          return zstd(bytes, { pledgedSrcSize: bytes.length, chunkSize: pieceBytes(bytes.length) });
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
  let turnBytes = 0;
  return {
    compress: async (block) => (await library()).compress(asBuffer(block)),
    decompress: async (block) => {
      const plain = await (await library()).decompress(asBuffer(block));
      turnBytes += plain.length + SNAPPY_CALL_BYTES;
      if (turnBytes >= TURN_BYTES) {
        turnBytes = 0;
        await setImmediate();
      }
      return plain;
    },
  };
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

/** Decompresses all frames of zstd. Like Java, it refuses bytes that follow the last one. */
async function zstdDecompress(bytes: Buffer, maxBytes: number): Promise<Uint8Array> {
  const chunkSize = pieceBytes((statedZstdBytes(bytes) ?? ZSTD_RATIO * bytes.length) + 1);
  const limits = { maxOutputLength: maxBytes + 1, chunkSize };
  const { buffer, engine } = await unzstd(bytes, { ...limits, info: true });
  const rest = bytes.subarray(engine.bytesWritten);
  if (rest.length === 0 || buffer.length > maxBytes) return buffer;
  if (rest.length < bytes.length && rest.subarray(0, 4).equals(ZSTD_MAGIC))
    return Buffer.concat([buffer, await zstdDecompress(rest, maxBytes - buffer.length)]);
  throw malformedCompressionError('zstd', 'bytes follow the last frame');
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

function asBatchError(type: CompressionType, maxBytes: number, error: unknown): BatchError {
  if (error instanceof BatchError) return error;
  if (error instanceof RangeError && 'code' in error && error.code === 'ERR_BUFFER_TOO_LARGE') {
    return decompressedTooLargeError(type, maxBytes);
  }
  return malformedCompressionError(
    type,
    error instanceof Error ? error.message : String(error),
    error,
  );
}
