/**
 * Limits a broker's total memory for decompressed records. A batch's decompressed size is unknown in
 * advance, so it first gets a small memory slot, and a larger one if it does not fit:
 *
 *     8 slots of 4 MiB ──too large──> 2 of 16 MiB ──too large──> 1 of 64 MiB ──too large──> refused
 *
 * Each slot size has its own queue, so ordinary batches do not wait for huge ones.
 */
import { Semaphore } from '@relevo/base/semaphore';
import { BatchError } from './batch-error.ts';
import { DECOMPRESSED_BYTES_MAX } from './compression.ts';
import type { CompressionCodecs, CompressionType, DecompressOptions } from './compression.ts';

const MIB = 1024 * 1024;
const PLACES = [
  { bytes: 4 * MIB, count: 8 },
  { bytes: 16 * MIB, count: 2 },
  { bytes: DECOMPRESSED_BYTES_MAX, count: 1 },
] as const;
/** The assumed compression ratio, used to guess how much memory to reserve for decompressing a batch. */
const USUAL_RATIO = 4;
/** Codecs share a small thread pool with the logs' fsyncs, and must not occupy all of it. */
const DECOMPRESSIONS_MAX = 2;

export class MemoryLimitedCodecs implements CompressionCodecs {
  readonly #codecs: CompressionCodecs;
  readonly #threads = new Semaphore(DECOMPRESSIONS_MAX);
  readonly #places = PLACES.map(({ bytes, count }) => ({ bytes, free: new Semaphore(count) }));

  constructor(codecs: CompressionCodecs) {
    this.#codecs = codecs;
  }

  compress(type: CompressionType, bytes: Uint8Array): Promise<Uint8Array> {
    return this.#codecs.compress(type, bytes);
  }

  /** Waits for a memory slot, then decompresses. The slot is freed on return, or when `options.hold` ends. */
  async decompress(
    type: CompressionType,
    bytes: Uint8Array,
    maxBytes: number,
    options: DecompressOptions = {},
  ): Promise<Uint8Array> {
    if (type === 'none') return bytes;
    const { hold } = options;
    const limit = Math.min(maxBytes, DECOMPRESSED_BYTES_MAX);
    for (const place of this.#places) {
      const isLast = place.bytes >= limit;
      if (!isLast && place.bytes < USUAL_RATIO * bytes.length) continue;
      await place.free.acquire();
      await this.#threads.acquire();
      try {
        if (hold?.hasEnded === true) throw new Error('nobody needs the records any more');
        const records = await this.#codecs.decompress(
          type,
          bytes,
          Math.min(place.bytes, limit),
          options,
        );
        if (hold === undefined) place.free.release();
        else hold.onEnd(() => place.free.release());
        return records;
      } catch (error) {
        place.free.release();
        if (isLast || !(error instanceof BatchError && error.code === 'TOO_LARGE')) throw error;
      } finally {
        this.#threads.release();
      }
    }
    throw new Error('the last place has the size of the limit');
  }
}
