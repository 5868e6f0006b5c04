/** Replaces a part of a manifest for a repair, its first range to drop deleted records, or its end after a rewind. */
import { concatBytes } from '@relevo/base/bytes';
import type { Offset } from '@relevo/base/ids';
import { fillerUpTo } from '@relevo/log/partition/log-rewind';
import {
  ManifestCodec,
  manifest as newManifest,
  manifestEntry,
} from '@relevo/rpc/gen/cluster/archive-objects';
import type { Manifest, ManifestEntry } from '@relevo/rpc/gen/cluster/archive-objects';
import { RANGE, bytesOf, walk, withRange, within } from './manifest.ts';
import type { ReadPage } from './manifest.ts';
import { ObjectBuilder, unlessLost } from './objects.ts';
import type { Objects } from './objects.ts';
import { addBlock, finishRange } from './range-writer.ts';
import type { FinishedRange } from './range-writer.ts';
import { problemOf } from './read-back.ts';
import { sliceBatches } from './remote-logs.ts';
import type { RemoteLog } from './remote-logs.ts';

/**
 * Returns a root that lists only the records below `upTo`, for uploads to continue there. It knows
 * no producers. A page that cannot be read stays listed, so it works again if somebody puts it back.
 */
export async function truncatedRoot(
  objects: Objects,
  { manifest: extent, startOffset }: RemoteLog,
  upTo: number,
  nowMs: number,
): Promise<Manifest> {
  const truncated = async (entries: readonly ManifestEntry[]): Promise<ManifestEntry[]> => {
    const kept = within(entries, startOffset, upTo);
    const last = kept.at(-1);
    if (last === undefined || last.height === RANGE) return kept;
    const page = await unlessLost(objects.decode(last.extent, ManifestCodec));
    return page ? [...kept.slice(0, -1), ...(await truncated(page.entries))] : kept;
  };
  const lostRoot = manifestEntry({
    height: RANGE + 1,
    extent,
    startOffset,
    endOffset: upTo,
    maxTimestamp: nowMs,
    endsMs: nowMs,
  });
  const root =
    (await unlessLost(objects.decode(extent, ManifestCodec))) ??
    newManifest({ entries: [lostRoot] });
  return {
    ...root,
    entries: await truncated(root.entries),
    epochs: root.epochs.filter((epoch) => epoch.startOffset < upTo),
    producers: undefined,
  };
}

/** The end of a manifest, from the beginning of a range on. */
export interface ManifestRest {
  readonly startOffset: number;
  readonly root: Manifest;
  readonly producers: Uint8Array;
}

/** The ranges that begin at `from` or later. Undefined if there are none. */
export async function restOf(
  objects: Objects,
  { manifest }: RemoteLog,
  from: number,
): Promise<ManifestRest | undefined> {
  const read: ReadPage = (extent) => objects.decode(extent, ManifestCodec);
  const isEarlier = ({ startOffset }: ManifestEntry): boolean => startOffset < from;
  const entries: ManifestEntry[] = [];
  for await (const entry of walk(
    read,
    manifest,
    from,
    (one) => one.height > RANGE && isEarlier(one),
  ))
    if (!isEarlier(entry)) entries.push(entry);
  if (entries[0] === undefined) return undefined;
  const root = await objects.decode(manifest, ManifestCodec);
  const producers = await objects.read(root.producers);
  return { startOffset: entries[0].startOffset, root: { ...root, entries }, producers };
}

/** Builds an object without records, whose root lists the ranges of a log and then those of `rest`. */
export async function joinedWith(
  objects: Objects,
  { manifest }: RemoteLog,
  rest: ManifestRest,
  key: string,
): Promise<FinishedRange> {
  const { entries } = await objects.decode(manifest, ManifestCodec);
  const object = new ObjectBuilder(key, objects.crc32c);
  return finishRange(object, [], {
    ...rest.root,
    entries: [...entries, ...rest.root.entries],
    producers: rest.root.producers && object.add(rest.producers),
  });
}

/**
 * If the producer snapshot of a manifest is lost, no point with it can be restored. This builds a
 * root without one, whose producers begin anew after a restore. Undefined if there is no such need.
 */
export async function withoutLostProducers(
  objects: Objects,
  { manifest }: RemoteLog,
  key: string,
): Promise<FinishedRange | undefined> {
  const root = await unlessLost(objects.decode(manifest, ManifestCodec));
  if (!root?.producers || (await problemOf({ objects }, root.producers)) === '') return undefined;
  return finishRange(new ObjectBuilder(key, objects.crc32c), [], { ...root, producers: undefined });
}

/**
 * Copies `first`, the oldest range of a log, to a new object with this key, without the batches
 * below the log's start. Nothing in the new manifest refers to the range's old object.
 */
export async function trimFirstRange(
  objects: Objects,
  { manifest, startOffset }: RemoteLog,
  first: ManifestEntry,
  { key, nowMs }: { readonly key: string; readonly nowMs: number },
): Promise<FinishedRange> {
  const read: ReadPage = (extent) => objects.decode(extent, ManifestCodec);
  const object = new ObjectBuilder(key, objects.crc32c);
  const blocks: ManifestEntry[] = [];
  for await (const block of walk(read, first.extent, startOffset, undefined, first.endOffset)) {
    const batches = sliceBatches(await objects.read(block.extent), startOffset);
    blocks.push({
      ...block,
      extent: object.add(batches),
      bytes: batches.length,
      startOffset: Math.max(startOffset, block.startOffset),
    });
  }
  const entries = withRange([], blocks, object);
  const listsFirst = (entry: ManifestEntry): boolean => entry.startOffset < first.endOffset;
  for await (const entry of walk(read, manifest, first.endOffset, listsFirst)) entries.push(entry);
  const root = await objects.decode(manifest, ManifestCodec);
  const snapshot = root.producers && (await unlessLost(objects.read(root.producers)));
  const producers = snapshot && object.add(snapshot);
  return finishRange(object, blocks, { ...root, entries, producers, refreshedMs: nowMs });
}

export interface RewoundManifest extends FinishedRange {
  readonly lastEpoch: number;
  readonly bytes: number;
  /** False if the last block is lost, or was uploaded from a log that was compacted beyond the rewind. */
  readonly isWhole: boolean;
}

/** Builds a manifest that ends at `endOffset`. Readers get whole blocks, so the last one is copied up to there. */
export async function rewoundManifest(
  objects: Objects,
  log: RemoteLog & { readonly endOffset: number },
  keyAt: (offset: number) => string,
  nowMs: number,
): Promise<RewoundManifest> {
  const read: ReadPage = (extent) => objects.decode(extent, ManifestCodec);
  const upTo = log.endOffset as Offset;
  const found = await unlessLost(walk(read, log.manifest, upTo - 1, undefined, upTo).next());
  const last = found?.done === false ? found.value : undefined;
  const stored = last && (await unlessLost(objects.read(last.extent)));
  const startOffset = stored ? Math.max(last.startOffset, log.startOffset) : upTo;
  const root = await truncatedRoot(objects, log, upTo, nowMs);
  const object = new ObjectBuilder(keyAt(startOffset), objects.crc32c);
  const blocks: ManifestEntry[] = [];
  if (stored) {
    const filler = fillerUpTo(sliceBatches(stored, upTo), upTo, objects.crc32c);
    const batches = concatBytes([
      sliceBatches(stored, startOffset, { upTo }),
      ...(filler ? [filler] : []),
    ]);
    const aborted = last.aborted.filter(({ firstOffset }) => firstOffset < upTo);
    blocks.push(addBlock(object, { startOffset, batches, aborted }, nowMs));
  }
  const kept = within(root.entries, log.startOffset, startOffset);
  const entries = stored ? withRange(kept, blocks, object) : kept;
  return {
    ...finishRange(object, blocks, { ...root, entries }),
    lastEpoch: root.epochs.at(-1)?.epoch ?? -1,
    bytes: bytesOf(entries),
    isWhole: blocks[0]?.endOffset === upTo && root.gapsBelow <= upTo,
  };
}
