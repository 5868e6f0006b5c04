/**
 * Checks that zstd data decompresses within a size limit, which the zstd library cannot enforce. A
 * frame's stated size may be missing or false, so its blocks are added up (RFC 8878, section 3.1).
 */
import { setImmediate } from 'node:timers/promises';
import { malformedCompressionError } from '@relevo/record/compression';
import type { CompressionCompatibilityProblem } from '@relevo/record/compression';
import { ZstdBlockMeasurer } from './zstd-block.ts';

const MAGIC = 0xfd2fb528;
const SKIPPABLE_MAGIC = 0x184d2a50;
const BLOCK_BYTES_MAX = 128 * 1024;
/** A window of 128 MiB, encoded as in a frame header. It is the largest that streaming zstd decoders accept. */
const WINDOW_CODE_MAX = 17 << 3;
const WINDOW_EXPONENT_2_GIB = 21;
const SINGLE_SEGMENT = 0x20;
const EMPTY_FRAME_WITHOUT_SIZE = Buffer.from('28b52ffd0000010000', 'hex');
const DICTIONARY_ID_BYTES = [0, 1, 2, 4] as const;
const CONTENT_SIZE_BYTES = [0, 2, 4, 8] as const;
const REPEATED_BLOCK = 1;
const COMPRESSED_BLOCK = 2;
/** Computing the decompressed size yields to the event loop after about this many bytes. */
const TURN_BYTES = 512 * 1024;
const BLOCK_BYTES_MIN = 1024;
/**
 * Older Relevo clients assume that each zstd block decompresses to the maximum block size. They
 * refuse a batch if the sum exceeds this limit, even if its real size is much smaller.
 */
const EARLIER_BOUND_BYTES_MAX = 257 * 1024 * 1024;

/** Whether zstd data decompresses to at most `maxBytes`. Rejects with a BatchError if it is malformed. */
export async function zstdFitsWithin(
  bytes: Uint8Array,
  maxBytes: number,
  onProblem?: (problem: CompressionCompatibilityProblem) => void,
): Promise<boolean> {
  const fits = async (limit: number, exact?: ZstdBlockMeasurer): Promise<boolean> =>
    (await sizeBound(bytes, limit, { exact })) <= limit;
  // First try a cheap upper bound, which assumes that each block has its maximum size.
  if (await fits(maxBytes)) return true;
  if (!(await fits(maxBytes, new ZstdBlockMeasurer()))) return false;
  if (!(await fits(EARLIER_BOUND_BYTES_MAX))) onProblem?.('irregular');
  return true;
}

/** Adapts zstd data to the WebAssembly decoder's quirks, and computes the size of its output buffer. */
export async function prepareZstdForWasmDecoder(
  bytes: Uint8Array,
  maxBytes: number,
): Promise<{ frames: Buffer; roomBytes: number }> {
  // The WebAssembly decoder sizes its output buffer from the first frame's header, which is too
  // small for several frames. Prepend an empty frame without a size, so that it uses our size.
  const frames = Buffer.concat([EMPTY_FRAME_WITHOUT_SIZE, bytes]);
  // If a frame header declares a 2 GiB window, which the WebAssembly decoder refuses, rewrite it to
  // 128 MiB. That is enough for any batch.
  const onWindow = (at: number): void => {
    if (frames.readUInt8(at) >> 3 === WINDOW_EXPONENT_2_GIB) frames[at] = WINDOW_CODE_MAX;
  };
  return { frames, roomBytes: Math.min(maxBytes, await sizeBound(frames, Infinity, { onWindow })) };
}

interface BoundOptions {
  readonly exact?: ZstdBlockMeasurer | undefined;
  /** Called for each frame with the position of the header byte that holds the window size. */
  readonly onWindow?: (at: number) => void;
}

/** Returns an upper bound for the decompressed size of zstd data, or Infinity if that exceeds `maxBytes`. */
async function sizeBound(
  bytes: Uint8Array,
  maxBytes: number,
  { exact, onWindow }: BoundOptions,
): Promise<number> {
  const view = new DataView(bytes.buffer, bytes.byteOffset, bytes.byteLength);
  let total = 0;
  let work = 0;
  let at = 0;
  do {
    if (bytes.length - at < 8) throw cutOff();
    const magic = view.getUint32(at, true);
    if ((magic & 0xffff_fff0) >>> 0 === SKIPPABLE_MAGIC) {
      at += 8 + view.getUint32(at + 4, true);
      continue;
    }
    if (magic !== MAGIC) throw malformedCompressionError('zstd', 'invalid frame header');
    const descriptor = view.getUint8(at + 4);
    const statesSize = (descriptor & 0xe0) !== 0;
    if (!statesSize && view.getUint8(at + 5) > WINDOW_CODE_MAX)
      throw malformedCompressionError('zstd', 'the window is larger than 128 MiB');
    if ((descriptor & SINGLE_SEGMENT) === 0) onWindow?.(at + 5);
    at += 4 + frameHeaderBytes(descriptor);
    for (let last = false; !last;) {
      if (bytes.length - at < 3) throw cutOff();
      const header = view.getUint16(at, true) | (view.getUint8(at + 2) << 16);
      last = (header & 1) === 1;
      const kind = (header >> 1) & 3;
      const size = header >> 3;
      const start = at + 3;
      at = start + (kind === REPEATED_BLOCK ? 1 : size);
      const plain =
        kind === COMPRESSED_BLOCK
          ? (exact?.sizeOf(bytes.subarray(start, at)) ?? BLOCK_BYTES_MAX)
          : size;
      total += plain;
      if (total > maxBytes) return Infinity;
      work += BLOCK_BYTES_MIN + (exact === undefined ? 0 : plain);
      if (work < TURN_BYTES) continue;
      work = 0;
      await setImmediate();
    }
    const hasChecksum = (descriptor & 0x04) !== 0;
    if (hasChecksum) at += 4;
  } while (at < bytes.length);
  return total;
}

const cutOff = (): Error => malformedCompressionError('zstd', 'truncated frame');

/** Size of the frame header: descriptor, window, dictionary id and content size. */
function frameHeaderBytes(descriptor: number): number {
  const isSingleSegment = (descriptor & SINGLE_SEGMENT) !== 0;
  const contentSizeFlag = descriptor >> 6;
  const contentSize =
    contentSizeFlag === 0 && isSingleSegment ? 1 : (CONTENT_SIZE_BYTES[contentSizeFlag] ?? 0);
  const dictionaryId = DICTIONARY_ID_BYTES[descriptor & 3] ?? 0;
  return 1 + (isSingleSegment ? 0 : 1) + dictionaryId + contentSize;
}
