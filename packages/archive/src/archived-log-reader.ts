/**
 * Reads partitions' records from the object store. One cache holds blocks of record batches, and
 * another holds pages of manifests, the indexes that list those blocks.
 */
import type { Offset } from '@relevo/base/ids';
import { StoreError } from '@relevo/base/object-store';
import type { InjectableIoPorts } from '@relevo/base/ports';
import type { TimestampedOffset } from '@relevo/log/segment/time-lookup';
import { offsetAfterBatchAt, readBatchHeader, batchSizeAt } from '@relevo/record/batch-header';
import { DECOMPRESSED_BYTES_MAX } from '@relevo/record/compression';
import type { CompressionCodecs } from '@relevo/record/compression';
import { openRecordCursor } from '@relevo/record/records';
import { batchesOf } from '@relevo/record/validate';
import { ManifestCodec } from '@relevo/rpc/gen/cluster/archive-objects';
import type { Extent, Manifest, ManifestEntry } from '@relevo/rpc/gen/cluster/archive-objects';
import { PendingObjectStoreLoad, untilLoadedFromObjectStore } from './loading.ts';
import { ObjectByteRangeCache } from './object-byte-range-cache.ts';
import {
  MANIFEST_BLOCK_LEVEL,
  MANIFEST_RANGE_LEVEL,
  manifestEntryObjectByteRangeOf,
  walkManifest,
} from './manifest.ts';
import type { ArchiveObjectStoreClient } from './archive-object-store-client.ts';
import type { BatchBlock } from './range-writer.ts';
import { createRateLimiter } from './rate-limit.ts';

/**
 * Limit for cached manifest pages, in encoded bytes. Decoded, they take about three times as much
 * memory.
 */
const PAGE_CACHE_BYTES = 8 * 1024 * 1024;
const READ_AHEAD_MAX = 32;

/** The uploaded part of a partition: the records that `manifest` lists, from `startOffset` on. */
export interface RemoteLog {
  readonly manifest: Extent | undefined;
  readonly startOffset: number;
}

export interface ArchivedLogReaderOptions {
  /**
   * Size limit of the cache for record batches read from the object store (`archive.cache.bytes`).
   */
  readonly cacheBytes: number;
  /**
   * Rate limit for reading records from the object store
   * (`remote.log.manager.fetch.max.bytes.per.second`).
   */
  readonly fetchBytesPerSecond: number;
}

export interface ArchivedLogReaderDeps extends Pick<
  InjectableIoPorts,
  'clock' | 'timers' | 'metrics' | 'memory'
> {
  readonly objects: ArchiveObjectStoreClient;
  readonly codecs: Pick<CompressionCodecs, 'decompress'>;
}

export class ArchivedLogReader {
  readonly #deps: ArchivedLogReaderDeps;
  readonly #pages: ObjectByteRangeCache<Manifest>;
  readonly #blocks: ObjectByteRangeCache<Uint8Array>;
  /**
   * How many blocks are read ahead for each reader. The number doubles whenever the reader has to
   * wait for a load.
   */
  readonly #readAhead = new WeakMap<object, number>();

  constructor(options: ArchivedLogReaderOptions, deps: ArchivedLogReaderDeps) {
    const { clock, timers, objects, metrics, memory } = deps;
    this.#deps = deps;
    this.#pages = new ObjectByteRangeCache(PAGE_CACHE_BYTES, {
      clock,
      timers,
      load: (extent) => objects.decode(extent, ManifestCodec),
    });
    const untilAllowed = createRateLimiter(deps, () => options.fetchBytesPerSecond);
    this.#blocks = new ObjectByteRangeCache(options.cacheBytes, {
      clock,
      timers,
      load: async (extent) => {
        await untilAllowed(extent.length);
        const into = memory.acquire(extent.length);
        const bytes = await objects.read(extent, into);
        if (bytes !== into) into.set(bytes);
        return into;
      },
      // Return the buffer to the pool a little later. A read can evict the block that it is about
      // to return, by prefetching others, and its caller must be able to copy the bytes first.
      evicted: (bytes) => timers.soon(() => memory.release(bytes)),
    });
    metrics.measure(
      'relevo_archive_cache_bytes',
      'Memory that holds records from the object store.',
      () => [{ value: this.#blocks.bytes }],
    );
  }

  readonly page = (extent: Extent): Promise<Manifest> => this.#pages.get(extent);

  /** Returns a cached manifest page, or starts to load it. See `ObjectByteRangeCache.peek`. */
  peekPage(extent: Extent): Manifest | PendingObjectStoreLoad {
    return this.#pages.peek(extent);
  }

  /**
   * Returns the cached block of batches that contains `offset`, or starts to download it. May throw
   * a StoreError. Copy the block's bytes before any `await`, because their memory is reused. To
   * enable read-ahead, pass the same `reader` object in each call for a partition.
   */
  block(log: RemoteLog, offset: number, reader?: object): BatchBlock | PendingObjectStoreLoad {
    const entry = this.#locate(log.manifest, offset);
    if (entry instanceof PendingObjectStoreLoad) return entry;
    if (entry === undefined || entry.startOffset > offset) {
      const what = `offset ${offset} is neither on the disk nor in ${this.#deps.objects.location}`;
      throw new StoreError('NOT_FOUND', `${what}: continue at a later offset`);
    }
    const wasAsked = this.#blocks.has(manifestEntryObjectByteRangeOf(entry));
    const batches = this.#blocks.peek(manifestEntryObjectByteRangeOf(entry));
    if (reader !== undefined) {
      const before = wasAsked ? (this.#readAhead.get(reader) ?? 1) : 1;
      const count = Math.min(
        batches instanceof PendingObjectStoreLoad ? 2 * before : before,
        READ_AHEAD_MAX,
      );
      this.#readAhead.set(reader, count);
      this.#prefetch(log, entry.endOffset, count);
    }
    if (batches instanceof PendingObjectStoreLoad) return batches;
    return { startOffset: entry.startOffset, batches, aborted: entry.aborted };
  }

  /** Yields one index entry for each of the partition's uploads to the object store, oldest first. */
  ranges({ manifest, startOffset }: RemoteLog): AsyncGenerator<ManifestEntry> {
    return walkManifest(
      this.page,
      manifest,
      startOffset,
      ({ height }) => height > MANIFEST_RANGE_LEVEL,
    );
  }

  /** The total size of a partition's records in the object store, in bytes. */
  async sizeOf({ manifest, startOffset: from }: RemoteLog): Promise<number> {
    const opens = ({ height, startOffset }: ManifestEntry): boolean =>
      height > MANIFEST_RANGE_LEVEL && startOffset < from;
    let bytes = 0;
    for await (const entry of walkManifest(this.page, manifest, from, opens)) bytes += entry.bytes;
    return bytes;
  }

  /** The first record with this timestamp or a later one. */
  async firstRecordSince(
    log: RemoteLog,
    timestampMs: number,
  ): Promise<TimestampedOffset | undefined> {
    const reaches = ({ maxTimestamp }: ManifestEntry): boolean => maxTimestamp >= timestampMs;
    for await (const entry of walkManifest(this.page, log.manifest, log.startOffset, reaches)) {
      if (!reaches(entry)) continue;
      for await (const found of this.#risingTimestamps(entry, log.startOffset, timestampMs))
        return found;
    }
    return undefined;
  }

  /** Returns the largest timestamp of the uploaded records, or -1 if none has a timestamp. */
  async latestTimestamp({ manifest, startOffset: from }: RemoteLog): Promise<number> {
    // Whether a manifest entry may include records below the log start offset. That includes an
    // entry that starts exactly at that offset, because its first batch may begin earlier.
    const isPartial = ({ startOffset }: ManifestEntry): boolean => startOffset <= from;
    let latest = -1;
    for await (const entry of walkManifest(this.page, manifest, from, isPartial)) {
      if (!isPartial(entry)) latest = Math.max(latest, entry.maxTimestamp);
      else
        for await (const { timestamp } of this.#risingTimestamps(entry, from, 0))
          latest = timestamp;
    }
    return latest;
  }

  /**
   * Yields each record of a block that sets a new maximum timestamp. Records below offset `from` or
   * older than `sinceMs` are ignored.
   */
  async *#risingTimestamps(
    block: ManifestEntry,
    from: number,
    sinceMs: number,
  ): AsyncGenerator<TimestampedOffset> {
    const bytes = await untilLoadedFromObjectStore(() => {
      const cached = this.#blocks.peek(manifestEntryObjectByteRangeOf(block));
      return cached instanceof PendingObjectStoreLoad ? cached : cached.slice();
    });
    let wantedMs = sinceMs;
    for (const { at } of batchesOf(bytes)) {
      const header = readBatchHeader(bytes, at);
      if (header.recordCount === 0 || header.nextOffset <= from || header.maxTimestamp < wantedMs)
        continue;
      const records = await openRecordCursor(bytes, at, this.#deps.codecs, DECOMPRESSED_BYTES_MAX);
      while (records.next()) {
        const { offset, timestamp } = records;
        if (offset < from || timestamp < wantedMs) continue;
        wantedMs = timestamp + 1;
        yield { offset, timestamp, leaderEpoch: header.partitionLeaderEpoch };
      }
    }
  }

  /**
   * Finds the first block of batches that ends above `offset`, by descending from the index page at
   * `extent`. Returns `PendingObjectStoreLoad` if a page must be downloaded first.
   */
  #locate(
    extent: Extent | undefined,
    offset: number,
  ): ManifestEntry | undefined | PendingObjectStoreLoad {
    const page = extent && this.#pages.peek(extent);
    if (page === undefined || page instanceof PendingObjectStoreLoad) return page;
    const at = page.entries.findIndex(({ endOffset }) => endOffset > offset);
    const [entry, next] = at < 0 ? [] : page.entries.slice(at, at + 2);
    if (entry?.height === MANIFEST_BLOCK_LEVEL) return entry;
    // Prefetch the index page of the next uploaded object, so that a sequential reader need not
    // wait for that page when it gets there.
    if (next?.height === MANIFEST_RANGE_LEVEL)
      this.#pages.prefetch(manifestEntryObjectByteRangeOf(next));
    return this.#locate(entry?.extent, offset);
  }

  #prefetch({ manifest }: RemoteLog, from: number, count: number): void {
    try {
      for (let offset = from, left = count; left > 0; left--) {
        const entry = this.#locate(manifest, offset);
        if (entry === undefined || entry instanceof PendingObjectStoreLoad) return;
        if (!this.#blocks.prefetch(manifestEntryObjectByteRangeOf(entry))) return;
        offset = entry.endOffset;
      }
    } catch (error) {
      // Ignore a failed read-ahead: the reader gets the error when it reaches that offset.
      if (!(error instanceof StoreError)) throw error;
    }
  }
}

export interface BatchSliceLimits {
  readonly upTo?: Offset;
  readonly maxBytes?: number;
  readonly atLeastOne?: boolean;
}

/**
 * Returns whole batches, starting with the one that contains offset `from`. The limits work as in
 * `PartitionLog.read`.
 */
export function sliceBatches(
  bytes: Uint8Array,
  from: number,
  limits: BatchSliceLimits = {},
): Uint8Array {
  const { upTo = Infinity, maxBytes = Infinity, atLeastOne = true } = limits;
  let start = 0;
  while (start < bytes.length && offsetAfterBatchAt(bytes, start) <= from)
    start += batchSizeAt(bytes, start);
  let end = start;
  while (end < bytes.length && offsetAfterBatchAt(bytes, end) <= upTo) {
    const next = end + batchSizeAt(bytes, end);
    if (next - start > maxBytes && !(atLeastOne && end === start)) break;
    end = next;
  }
  return bytes.subarray(start, end);
}
