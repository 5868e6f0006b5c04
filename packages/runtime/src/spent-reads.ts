/**
 * Frees the memory of socket reads whose bytes have been copied into a message. Left to the collector,
 * they bring on a full collection for each 64 MB, which an application with a large heap pays dearly for.
 */

/** RFC 9113, 4.1. */
const FRAME_HEADER_BYTES = 9;

/**
 * `pieces` are the chunks of one message, as `node:http2` gave them: views of the reads, one for each frame.
 * The first and the last read stay, because they also hold the neighbouring messages.
 */
export function freeSpentReads(pieces: readonly Uint8Array[]): void {
  const reads = [...Map.groupBy(pieces, ({ buffer }) => buffer)];
  for (const [read, frames] of reads.slice(1, -1))
    if (read instanceof ArrayBuffer && holdsOnly(read, frames)) read.transfer(0);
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
