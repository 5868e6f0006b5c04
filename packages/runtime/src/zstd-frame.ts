/**
 * Whether zstd frames fit into a limit, which the library cannot be given. A frame need not state
 * its size, and may lie about it, so the blocks are added up. See RFC 8878, section 3.1.
 */
import { setImmediate } from 'node:timers/promises';
import { malformed } from '@relevo/record/compression';
import type { StreamProblem } from '@relevo/record/compression';
import { ZstdBlocks } from './zstd-block.ts';

const MAGIC = 0xfd2fb528;
const SKIPPABLE_MAGIC = 0x184d2a50;
const BLOCK_BYTES_MAX = 128 * 1024;
const DICTIONARY_ID_BYTES = [0, 1, 2, 4] as const;
const CONTENT_SIZE_BYTES = [0, 2, 4, 8] as const;
const REPEATED_BLOCK = 1;
const COMPRESSED_BLOCK = 2;
/** So much output is measured per event-loop turn. A block counts with at least its tables. */
const TURN_BYTES = 512 * 1024;
const BLOCK_BYTES_MIN = 1024;
/** Released SDKs count each compressed block with the maximum, and refuse a higher sum. */
const EARLIER_BOUND_BYTES_MAX = 257 * 1024 * 1024;

/** Rejects with a BatchError if the data is malformed. */
export async function zstdFits(
  bytes: Uint8Array,
  maxBytes: number,
  onProblem?: (problem: StreamProblem) => void,
): Promise<boolean> {
  // Usually it is enough that the largest possible blocks would fit.
  if (await fits(bytes, maxBytes)) return true;
  if (!(await fits(bytes, maxBytes, new ZstdBlocks()))) return false;
  if (!(await fits(bytes, EARLIER_BOUND_BYTES_MAX))) onProblem?.('irregular');
  return true;
}

async function fits(bytes: Uint8Array, maxBytes: number, exact?: ZstdBlocks): Promise<boolean> {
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
    if (magic !== MAGIC) throw malformed('zstd', 'invalid frame header');
    const descriptor = view.getUint8(at + 4);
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
      if (total > maxBytes) return false;
      work += BLOCK_BYTES_MIN + (exact === undefined ? 0 : plain);
      if (work < TURN_BYTES) continue;
      work = 0;
      await setImmediate();
    }
    const hasChecksum = (descriptor & 0x04) !== 0;
    if (hasChecksum) at += 4;
  } while (at < bytes.length);
  return true;
}

const cutOff = (): Error => malformed('zstd', 'truncated frame');

/** Size of the frame header: descriptor, window, dictionary id and content size. */
function frameHeaderBytes(descriptor: number): number {
  const isSingleSegment = (descriptor & 0x20) !== 0;
  const contentSizeFlag = descriptor >> 6;
  const contentSize =
    contentSizeFlag === 0 && isSingleSegment ? 1 : (CONTENT_SIZE_BYTES[contentSizeFlag] ?? 0);
  const dictionaryId = DICTIONARY_ID_BYTES[descriptor & 3] ?? 0;
  return 1 + (isSingleSegment ? 0 : 1) + dictionaryId + contentSize;
}
