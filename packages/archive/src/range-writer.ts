/**
 * Builds the object for one upload of a partition's records. After the records come the new pages
 * of the manifest, a tree that indexes all of the partition's uploads:
 *
 *     blocks of batches │ the page that lists them │ full pages │ producer snapshot │ root of the manifest
 */
import type { Offset, ProducerId } from '@relevo/base/ids';
import type { Crc32c } from '@relevo/base/ports';
import {
  decodeProducerSnapshot,
  encodeProducerSnapshot,
} from '@relevo/log/producers/producer-snapshot';
import { ProducerState } from '@relevo/log/producers/producer-state';
import { toStoredTransactionMarker } from '@relevo/log/producers/partition-transaction-state';
import { decodeTransactionMarkerAt } from '@relevo/log/segment/markers';
import { maxTimestampAt, offsetAfterBatchAt, readBatchHeader } from '@relevo/record/batch-header';
import { batchesOf } from '@relevo/record/validate';
import { ManifestCodec } from '@relevo/rpc/gen/cluster/archive-objects';
import type {
  AbortedSpan,
  EpochStart,
  Extent,
  Manifest,
  ManifestEntry,
} from '@relevo/rpc/gen/cluster/archive-objects';
import { encodeArchiveObjectIndexBackup } from './index-copy.ts';
import { indexCopyKey } from './keys.ts';
import {
  MANIFEST_BLOCK_LEVEL,
  MANIFEST_RANGE_LEVEL,
  totalManifestEntryBytes,
  addRangeToManifest,
} from './manifest.ts';
import { ArchiveObjectBuilder } from './archive-object-store-client.ts';
import type { UnstoredArchiveObject } from './archive-object-store-client.ts';

/**
 * The target size of a block, the unit that one request reads from the object store. A larger batch
 * is a block of its own.
 */
export const ARCHIVE_BLOCK_BYTES: number = 1024 * 1024;

/**
 * Consecutive whole batches that are stored and read as one unit in the object store. The first
 * batch may begin before `startOffset`.
 */
export interface BatchBlock {
  readonly startOffset: number;
  readonly batches: Uint8Array;
  readonly aborted: readonly AbortedSpan[];
  /** When the last of the batches arrived, if that was later than their timestamps say. */
  readonly arrivedMs?: number;
}

export function addBatchBlockToObject(
  object: ArchiveObjectBuilder,
  block: BatchBlock,
  nowMs: number,
): ManifestEntry {
  const { startOffset, batches, aborted, arrivedMs = -1 } = block;
  let endOffset = startOffset;
  let maxTimestamp = -1;
  for (const { at } of batchesOf(batches)) {
    endOffset = offsetAfterBatchAt(batches, at);
    maxTimestamp = Math.max(maxTimestamp, maxTimestampAt(batches, at));
  }
  return {
    height: MANIFEST_BLOCK_LEVEL,
    extent: object.add(batches),
    bytes: batches.length,
    startOffset,
    endOffset,
    maxTimestamp,
    aborted,
    endsMs: Math.max(maxTimestamp < 0 ? nowMs : maxTimestamp, arrivedMs),
  };
}

/** The state of the local log at the end of an upload. It is needed to update the index of uploads. */
export interface LogStateAtUpload {
  readonly startOffset: number;
  readonly gapsBelow: number;
  readonly knowsProducer: (id: ProducerId) => boolean;
}

export class ArchiveRangeWriter {
  readonly object: ArchiveObjectBuilder;
  readonly #before: Manifest;
  readonly #crc32c: Crc32c;
  readonly #blocks: ManifestEntry[] = [];
  readonly #epochs: EpochStart[];
  /**
   * The producer state at the end of the offset range being uploaded. It is rebuilt from the
   * uploaded batches, because the log only knows the producer state at the log end offset.
   */
  readonly #producers = new ProducerState(Infinity);

  /** `before` is the index of the partition's earlier uploads, and `producers` the producer state after them. */
  constructor(key: string, before: Manifest, producers: Uint8Array, crc32c: Crc32c) {
    this.object = new ArchiveObjectBuilder(key, crc32c);
    this.#before = before;
    this.#crc32c = crc32c;
    this.#epochs = [...before.epochs];
    this.#producers.restore(decodeProducerSnapshot(producers, crc32c) ?? []);
  }

  get lastEpoch(): number {
    return this.#epochs.at(-1)?.epoch ?? -1;
  }

  /** Adds a block of batches to the object being built, and returns the offset after the block. */
  add(block: BatchBlock, nowMs: number): number {
    const { batches } = block;
    let offset = block.startOffset;
    for (const { at } of batchesOf(batches)) {
      const header = readBatchHeader(batches, at);
      const epoch = header.partitionLeaderEpoch;
      if (epoch !== this.lastEpoch) this.#epochs.push({ epoch, startOffset: offset });
      this.#producers.note(
        header,
        toStoredTransactionMarker(0 as Offset, decodeTransactionMarkerAt(header, batches, at)),
      );
      offset = header.nextOffset;
    }
    this.#blocks.push(addBatchBlockToObject(this.object, block, nowMs));
    return offset;
  }

  /**
   * Adds the new root of the manifest, the index of the partition's uploaded records, and returns
   * what must be uploaded.
   */
  finish({ startOffset, gapsBelow, knowsProducer }: LogStateAtUpload): FinishedArchiveRange {
    const { object } = this;
    const kept = this.#before.entries.filter(({ endOffset }) => endOffset > startOffset);
    const producers = this.#producers
      .entriesBelow(Infinity)
      .filter(({ producerId }) => knowsProducer(producerId));
    const root: Manifest = {
      entries: addRangeToManifest(kept, this.#blocks, object),
      epochs: this.#epochs.filter(
        (_, at, all) => (all[at + 1]?.startOffset ?? Infinity) > startOffset,
      ),
      producers:
        producers.length === 0
          ? undefined
          : object.add(encodeProducerSnapshot(producers, this.#crc32c)),
      gapsBelow: Math.max(gapsBelow, this.#before.gapsBelow),
      refreshedMs: this.#before.refreshedMs,
    };
    return finishArchiveRange(object, this.#blocks, root);
  }
}

export interface FinishedArchiveRange {
  /** The object key and byte range of the partition's new index. It is valid once `objects` are uploaded. */
  readonly manifest: Extent;
  readonly objects: readonly UnstoredArchiveObject[];
}

/** Appends the partition's index (`root`) to an object with records, and returns the objects to upload. */
export function finishArchiveRange(
  object: ArchiveObjectBuilder,
  blocks: readonly ManifestEntry[],
  root: Manifest,
): FinishedArchiveRange {
  const manifest = object.add(ManifestCodec.encode(root));
  const listsOnlyItself =
    blocks.length > 0 &&
    root.entries.length === 1 &&
    root.entries[0]?.height === MANIFEST_RANGE_LEVEL;
  if (listsOnlyItself) return { manifest, objects: [object] };
  const parts = encodeArchiveObjectIndexBackup(
    totalManifestEntryBytes(blocks),
    object.parts.slice(blocks.length),
  );
  return { manifest, objects: [object, { key: indexCopyKey(object.key), parts }] };
}
