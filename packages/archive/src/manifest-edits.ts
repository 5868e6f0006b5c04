/** Edits a manifest (the index of a partition's uploaded records) to repair it, or to trim its start or end. */
import { concatBytes } from '@relevo/base/bytes';
import type { Offset } from '@relevo/base/ids';
import { shortenGapFillerBatch } from '@relevo/log/partition/committed-log-truncation';
import {
  ManifestCodec,
  manifest as newManifest,
  manifestEntry,
} from '@relevo/rpc/gen/cluster/archive-objects';
import type { Manifest, ManifestEntry } from '@relevo/rpc/gen/cluster/archive-objects';
import {
  MANIFEST_RANGE_LEVEL,
  totalManifestEntryBytes,
  walkManifest,
  addRangeToManifest,
  manifestEntriesInRange,
} from './manifest.ts';
import type { ManifestPageReader } from './manifest.ts';
import { ArchiveObjectBuilder, undefinedIfObjectLost } from './archive-object-store-client.ts';
import type { ArchiveObjectStoreClient } from './archive-object-store-client.ts';
import { addBatchBlockToObject, finishArchiveRange } from './range-writer.ts';
import type { FinishedArchiveRange } from './range-writer.ts';
import { verifyObjectExtent } from './verify-upload.ts';
import { sliceBatches } from './archived-log-reader.ts';
import type { RemoteLog } from './archived-log-reader.ts';

/**
 * Truncates a partition's manifest (index of uploaded records) at offset `upTo`, so that uploads
 * can resume there. Returns the new root page, without a producer snapshot. References to
 * unreadable index pages are kept, because an operator may still recover those pages.
 */
export async function truncatedManifestRoot(
  objects: ArchiveObjectStoreClient,
  { manifest: extent, startOffset }: RemoteLog,
  upTo: number,
  nowMs: number,
): Promise<Manifest> {
  const truncated = async (entries: readonly ManifestEntry[]): Promise<ManifestEntry[]> => {
    const kept = manifestEntriesInRange(entries, startOffset, upTo);
    const last = kept.at(-1);
    if (last === undefined || last.height === MANIFEST_RANGE_LEVEL) return kept;
    const page = await undefinedIfObjectLost(objects.decode(last.extent, ManifestCodec));
    return page ? [...kept.slice(0, -1), ...(await truncated(page.entries))] : kept;
  };
  const lostRoot = manifestEntry({
    height: MANIFEST_RANGE_LEVEL + 1,
    extent,
    startOffset,
    endOffset: upTo,
    maxTimestamp: nowMs,
    endsMs: nowMs,
  });
  const root =
    (await undefinedIfObjectLost(objects.decode(extent, ManifestCodec))) ??
    newManifest({ entries: [lostRoot] });
  return {
    ...root,
    entries: await truncated(root.entries),
    epochs: root.epochs.filter((epoch) => epoch.startOffset < upTo),
    producers: undefined,
  };
}

/** The index of a partition's uploaded records from `startOffset` on, and the encoded producer state. */
export interface ManifestSuffix {
  readonly startOffset: number;
  readonly root: Manifest;
  readonly producers: Uint8Array;
}

/** Returns the part of a partition's manifest that lists the uploads starting at or after offset `from`. */
export async function manifestSuffix(
  objects: ArchiveObjectStoreClient,
  { manifest }: RemoteLog,
  from: number,
): Promise<ManifestSuffix | undefined> {
  const read: ManifestPageReader = (extent) => objects.decode(extent, ManifestCodec);
  const isEarlier = ({ startOffset }: ManifestEntry): boolean => startOffset < from;
  const entries: ManifestEntry[] = [];
  for await (const entry of walkManifest(
    read,
    manifest,
    from,
    (one) => one.height > MANIFEST_RANGE_LEVEL && isEarlier(one),
  ))
    if (!isEarlier(entry)) entries.push(entry);
  if (entries[0] === undefined) return undefined;
  const root = await objects.decode(manifest, ManifestCodec);
  const producers = await objects.read(root.producers);
  return { startOffset: entries[0].startOffset, root: { ...root, entries }, producers };
}

/** Concatenates two indexes of a partition's uploaded records, `manifest` and then `rest`, into a new object. */
export async function concatManifests(
  objects: ArchiveObjectStoreClient,
  { manifest }: RemoteLog,
  rest: ManifestSuffix,
  key: string,
): Promise<FinishedArchiveRange> {
  const { entries } = await objects.decode(manifest, ManifestCodec);
  const object = new ArchiveObjectBuilder(key, objects.crc32c);
  return finishArchiveRange(object, [], {
    ...rest.root,
    entries: [...entries, ...rest.root.entries],
    producers: rest.root.producers && object.add(rest.producers),
  });
}

/**
 * Repairs a partition's manifest (index of uploaded records) whose producer snapshot is missing or
 * damaged, by removing the reference to the snapshot. A restore then starts with empty producer
 * state instead of failing. Returns undefined if no such repair is needed.
 */
export async function withoutLostProducerSnapshot(
  objects: ArchiveObjectStoreClient,
  { manifest }: RemoteLog,
  key: string,
): Promise<FinishedArchiveRange | undefined> {
  const root = await undefinedIfObjectLost(objects.decode(manifest, ManifestCodec));
  if (!root?.producers || (await verifyObjectExtent({ objects }, root.producers)) === '')
    return undefined;
  return finishArchiveRange(new ArchiveObjectBuilder(key, objects.crc32c), [], {
    ...root,
    producers: undefined,
  });
}

/**
 * Copies `first`, a partition's oldest uploaded offset range, to a new object without the batches
 * below the log start offset. The old object can then be garbage-collected.
 */
export async function trimOldestUploadedRange(
  objects: ArchiveObjectStoreClient,
  { manifest, startOffset }: RemoteLog,
  first: ManifestEntry,
  { key, nowMs }: { readonly key: string; readonly nowMs: number },
): Promise<FinishedArchiveRange> {
  const read: ManifestPageReader = (extent) => objects.decode(extent, ManifestCodec);
  const object = new ArchiveObjectBuilder(key, objects.crc32c);
  const blocks: ManifestEntry[] = [];
  for await (const block of walkManifest(
    read,
    first.extent,
    startOffset,
    undefined,
    first.endOffset,
  )) {
    const batches = sliceBatches(await objects.read(block.extent), startOffset);
    blocks.push({
      ...block,
      extent: object.add(batches),
      bytes: batches.length,
      startOffset: Math.max(startOffset, block.startOffset),
    });
  }
  const entries = addRangeToManifest([], blocks, object);
  const listsFirst = (entry: ManifestEntry): boolean => entry.startOffset < first.endOffset;
  for await (const entry of walkManifest(read, manifest, first.endOffset, listsFirst))
    entries.push(entry);
  const root = await objects.decode(manifest, ManifestCodec);
  const snapshot = root.producers && (await undefinedIfObjectLost(objects.read(root.producers)));
  const producers = snapshot && object.add(snapshot);
  return finishArchiveRange(object, blocks, { ...root, entries, producers, refreshedMs: nowMs });
}

export interface RewoundManifest extends FinishedArchiveRange {
  readonly lastEpoch: number;
  readonly bytes: number;
  /** Whether all records below the truncation offset are known to be intact, and none was compacted away. */
  readonly isWhole: boolean;
}

/**
 * Truncates a partition's uploaded records at `endOffset`, by building a new manifest (index).
 * Readers always get whole blocks of batches, so the last block is replaced by a shortened copy.
 */
export async function rewoundManifest(
  objects: ArchiveObjectStoreClient,
  log: RemoteLog & { readonly endOffset: number },
  keyAt: (offset: number) => string,
  nowMs: number,
): Promise<RewoundManifest> {
  const read: ManifestPageReader = (extent) => objects.decode(extent, ManifestCodec);
  const upTo = log.endOffset as Offset;
  const found = await undefinedIfObjectLost(
    walkManifest(read, log.manifest, upTo - 1, undefined, upTo).next(),
  );
  const last = found?.done === false ? found.value : undefined;
  const stored = last && (await undefinedIfObjectLost(objects.read(last.extent)));
  const startOffset = stored ? Math.max(last.startOffset, log.startOffset) : upTo;
  const root = await truncatedManifestRoot(objects, log, upTo, nowMs);
  const object = new ArchiveObjectBuilder(keyAt(startOffset), objects.crc32c);
  const blocks: ManifestEntry[] = [];
  if (stored) {
    const filler = shortenGapFillerBatch(sliceBatches(stored, upTo), upTo, objects.crc32c);
    const batches = concatBytes([
      sliceBatches(stored, startOffset, { upTo }),
      ...(filler ? [filler] : []),
    ]);
    const aborted = last.aborted.filter(({ firstOffset }) => firstOffset < upTo);
    const block = { startOffset, batches, aborted, arrivedMs: last.endsMs };
    blocks.push(addBatchBlockToObject(object, block, nowMs));
  }
  const kept = manifestEntriesInRange(root.entries, log.startOffset, startOffset);
  const entries = stored ? addRangeToManifest(kept, blocks, object) : kept;
  return {
    ...finishArchiveRange(object, blocks, { ...root, entries }),
    lastEpoch: root.epochs.at(-1)?.epoch ?? -1,
    bytes: totalManifestEntryBytes(entries),
    isWhole: blocks[0]?.endOffset === upTo && root.gapsBelow <= upTo,
  };
}
