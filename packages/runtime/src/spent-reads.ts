/**
 * Frees the memory of socket reads whose bytes have been copied into a message. Left to the collector,
 * they bring on a full collection for each 64 MB, which an application with a large heap pays dearly for.
 */
import { getHeapStatistics } from 'node:v8';

/** With a smaller heap, those collections cost less than the tenth of a consumer's time that freeing takes. */
const LARGE_HEAP_BYTES = 64 * 2 ** 20;
/** RFC 9113, 4.1. */
const FRAME_HEADER_BYTES = 9;
/** Two frames in a read between the first and the last. */
const PIECES_MIN = 4;

/**
 * `pieces` are the chunks of one message, as `node:http2` gave them: views of the reads, one for each frame.
 * The first and the last read stay, because they also hold the neighbouring messages.
 */
export function freeSpentReads(pieces: readonly Uint8Array[]): void {
  if (pieces.length < PIECES_MIN) return;
  const spent = [...Map.groupBy(pieces, ({ buffer }) => buffer)]
    .slice(1, -1)
    .flatMap(([read, frames]) =>
      read instanceof ArrayBuffer && holdsOnly(read, frames) ? [read] : [],
    );
  if (spent.length === 0 || getHeapStatistics().used_heap_size < LARGE_HEAP_BYTES) return;
  for (const read of spent) read.transfer(0);
}

/** Whether there is only a frame's header between the frames, and so no room for the data of another call. */
function holdsOnly(read: ArrayBuffer, frames: readonly Uint8Array[]): boolean {
  let end = 0;
  for (const { byteOffset, length } of frames) {
    const gap = byteOffset - end;
    if (end === 0 ? gap > FRAME_HEADER_BYTES : gap !== FRAME_HEADER_BYTES) return false;
    end = byteOffset + length;
  }
  return frames.length > 1 && read.byteLength - end <= FRAME_HEADER_BYTES;
}
