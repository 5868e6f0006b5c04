/**
 * Kafka's four codecs, using native libraries. Each library is loaded on first use. Only gzip's can
 * stop at a limit; for the others the size is found out before.
 *
 * gzip and zstd run off the event loop. LZ4 and snappy, at about 1 ms per MiB, are decompressed on
 * it: their libraries keep the memory of old results in each thread, 64 MiB times 16 at worst.
 */
import { setImmediate } from 'node:timers/promises';
import { promisify } from 'node:util';
import zlib from 'node:zlib';
import { messageOf } from '@relevo/base/errors';
import { BatchError } from '@relevo/record/batch-error';
import { malformed, snappyCompress, snappyDecompress, tooLarge } from '@relevo/record/compression';
import type {
  CompressionCodecs,
  CompressionType,
  DecompressOptions,
  SnappyBlocks,
} from '@relevo/record/compression';
import { asBuffer } from './as-buffer.ts';
import { gzipMembersSize } from './gzip-members.ts';
import { decodeLz4Frame, readLz4Frame } from './lz4-frame.ts';
import { zstdFits } from './zstd-frame.ts';

const gzip = promisify<Uint8Array, zlib.ZlibOptions, Buffer>(zlib.gzip);
const gunzip = promisify<Uint8Array, zlib.ZlibOptions, Buffer>(zlib.gunzip);

/** A fast level, as in Kafka's clients. */
const ZSTD_LEVEL = 3;
/** The output of gzip is collected in pieces of up to this size. */
const GZIP_PIECE_BYTES = 1 << 20;
/** Snappy's blocks give so much per event-loop turn. A call counts like so many more bytes. */
const TURN_BYTES = 1 << 20;
const SNAPPY_CALL_BYTES = 2048;
/**
 * The LZ4 library frees large results too late. From this size on it is not used to decompress, and
 * compresses on the event loop.
 */
const LZ4_LARGE_BYTES = 2 << 20;

const lz4 = onFirstUse('lz4', 'lz4-napi', () => import('lz4-napi'));
const snappy = onFirstUse('snappy', 'snappy', () => import('snappy'));
const zstd = onFirstUse('zstd', '@mongodb-js/zstd', async () => {
  const library = await import('@mongodb-js/zstd');
  return library.default;
});

/** A missing library is the fault of the installation, not of the records. */
function onFirstUse<Library>(
  type: CompressionType,
  name: string,
  load: () => Promise<Library>,
): () => Promise<Library> {
  let library: Promise<Library> | undefined;
  const loadOrExplain = async (): Promise<Library> => {
    try {
      return await load();
    } catch (error) {
      const why = messageOf(error).split('\n', 1)[0];
      const what = `${type} needs the package ${name}, which cannot be loaded (${why})`;
      const change = `install it with: npm install ${name}`;
      throw new BatchError('BAD_COMPRESSION', `${what}; ${change}`, { cause: error });
    }
  };
  return () => (library ??= loadOrExplain());
}

let snappyBytes = 0;
const snappyBlocks: SnappyBlocks = {
  compress: async (block) => (await snappy()).compress(block),
  decompress: async (block) => {
    const plain = (await snappy()).uncompressSync(asBuffer(block), { asBuffer: true });
    snappyBytes += plain.length + SNAPPY_CALL_BYTES;
    if (snappyBytes >= TURN_BYTES) {
      snappyBytes = 0;
      await setImmediate();
    }
    return typeof plain === 'string' ? Buffer.from(plain) : plain;
  },
};

export const codecs: CompressionCodecs = {
  async compress(type, bytes) {
    switch (type) {
      case 'none':
        return bytes;
      case 'gzip':
        return gzip(bytes, {});
      case 'snappy':
        return snappyCompress(bytes, snappyBlocks);
      case 'lz4':
        return bytes.length < LZ4_LARGE_BYTES
          ? (await lz4()).compressFrame(bytes)
          : (await lz4()).compressFrameSync(asBuffer(bytes));
      case 'zstd':
        return (await zstd()).compress(asBuffer(bytes), ZSTD_LEVEL);
    }
  },

  async decompress(type, bytes, maxBytes, options = {}) {
    if (type === 'none') return bytes;
    let plain: Uint8Array;
    try {
      plain = await decompressNative(type, asBuffer(bytes), maxBytes, options);
    } catch (error) {
      throw asBatchError(type, maxBytes, error);
    }
    if (plain.length > maxBytes) throw tooLarge(type, maxBytes);
    // Makes sure that all codecs return a Buffer.
    return asBuffer(plain);
  },
};

async function decompressNative(
  type: Exclude<CompressionType, 'none'>,
  bytes: Buffer,
  maxBytes: number,
  options: DecompressOptions,
): Promise<Uint8Array> {
  switch (type) {
    case 'gzip':
      return gzipDecompress(bytes, maxBytes, options);
    case 'snappy':
      return snappyDecompress(bytes, snappyBlocks, maxBytes, options);
    case 'lz4': {
      const { frame, size } = readLz4Frame(bytes, options.onProblem);
      if (size > maxBytes) throw tooLarge(type, maxBytes);
      if (size >= LZ4_LARGE_BYTES) return decodeLz4Frame({ frame, size });
      return (await lz4()).decompressFrameSync(frame);
    }
    case 'zstd':
      if (!(await zstdFits(bytes, maxBytes, options.onProblem))) throw tooLarge(type, maxBytes);
      return (await zstd()).decompress(bytes);
  }
}

/** Like Java, it ignores bytes that follow the last member. */
async function gzipDecompress(
  bytes: Buffer,
  maxBytes: number,
  { onProblem }: DecompressOptions,
): Promise<Uint8Array> {
  // The stream ends with the size of its last member.
  const stated = bytes.length < 4 ? 0 : bytes.readUInt32LE(bytes.length - 4);
  const chunkSize = Math.min(
    Math.max(stated + 1, zlib.constants.Z_DEFAULT_CHUNK),
    GZIP_PIECE_BYTES,
  );
  // One byte more than allowed, because node:zlib does not accept a limit of 0.
  const limits = { maxOutputLength: maxBytes + 1, chunkSize };
  try {
    return await gunzip(bytes, limits);
  } catch (error) {
    if (error instanceof RangeError) throw error;
    const size = await gzipMembersSize(bytes, maxBytes);
    if (size === 0 || size >= bytes.length) throw error;
    onProblem?.('irregular');
    return gunzip(bytes.subarray(0, size), limits);
  }
}

function asBatchError(type: CompressionType, maxBytes: number, error: unknown): BatchError {
  if (error instanceof BatchError) return error;
  if (error instanceof RangeError && 'code' in error && error.code === 'ERR_BUFFER_TOO_LARGE') {
    return tooLarge(type, maxBytes);
  }
  return malformed(type, error instanceof Error ? error.message : String(error), error);
}
