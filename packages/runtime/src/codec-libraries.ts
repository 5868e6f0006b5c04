/**
 * The libraries behind snappy and LZ4: native code where it can be loaded, and WebAssembly
 * elsewhere. WebAssembly runs on the event loop.
 */
import { snappyDecompressedLength } from '@relevo/record/compression';
import { decodeLz4Frame, encodeLz4Frame } from './lz4-frame.ts';
import type { Lz4Frame } from './lz4-frame.ts';
import type { tryLoadNativeLibrary } from './native-library.ts';

export type NativeLibraryLoader = typeof tryLoadNativeLibrary;

export interface CodecLibrary<Packed = Buffer> {
  compress(plain: Buffer): Uint8Array | Promise<Uint8Array>;
  /** The caller has already checked the size of the output. */
  decompress(packed: Packed): Uint8Array | Promise<Uint8Array>;
}

/**
 * The native LZ4 library is slow to free large output buffers. To save memory, data of this size or
 * more is decompressed in JavaScript, and compressed with the library's synchronous function.
 */
const LZ4_LARGE_BYTES = 2 << 20;

/** Loads a snappy library. It works on single blocks, without the xerial framing that Kafka uses. */
export async function loadSnappy(findNative: NativeLibraryLoader): Promise<CodecLibrary> {
  const native = findNative('snappy');
  if (native !== undefined) {
    return {
      compress: (plain) => native.compress(plain),
      decompress: (block) => {
        const plain = native.uncompressSync(block, { asBuffer: true });
        return typeof plain === 'string' ? Buffer.from(plain) : plain;
      },
    };
  }
  const { snappyCompressor, snappyUncompressor } = await import('hysnappy');
  const uncompress = snappyUncompressor();
  return {
    compress: snappyCompressor(),
    decompress: (block) => uncompress(block, snappyDecompressedLength(block)),
  };
}

export async function loadLz4(findNative: NativeLibraryLoader): Promise<CodecLibrary<Lz4Frame>> {
  const native = findNative('lz4-napi');
  if (native !== undefined) {
    return {
      compress: (plain) =>
        plain.length < LZ4_LARGE_BYTES
          ? native.compressFrame(plain)
          : native.compressFrameSync(plain),
      decompress: (packed) =>
        packed.size < LZ4_LARGE_BYTES
          ? native.decompressFrameSync(packed.frame)
          : decodeLz4Frame(packed),
    };
  }
  const { compress } = await import('lz4-wasm-nodejs');
  return {
    // Strip the four-byte size prefix that the library adds to each block.
    compress: (plain) => encodeLz4Frame(plain, (block) => compress(block).subarray(4)),
    decompress: decodeLz4Frame,
  };
}
