/**
 * A partition's manifest is the index of its records in the object store. Each upload adds one
 * range of offsets, which is split into blocks of batches. The index is a tree of pages that grows
 * only at its right edge:
 *
 *     root:  [ page of 4,096 ranges ][ page of 64 ranges ] … [ range ][ range ]
 *                                                                └──> [ block ][ block ] …
 *
 * When the root's last 64 entries have the same tree height, they move into a new page. So an
 * upload writes a new root and rarely a page. Deleting records changes no page: readers skip the
 * entries below the log start offset. They also skip entries beyond the end offset of the parent
 * entry, which a repair may have lowered.
 */
import { defined } from '@relevo/base/assert';
import { ManifestPageCodec } from '@relevo/rpc/gen/cluster/archive-objects';
import type { Extent, ManifestEntry, ManifestPage } from '@relevo/rpc/gen/cluster/archive-objects';
import type { ArchiveObjectBuilder } from './archive-object-store-client.ts';

export const MANIFEST_BLOCK_LEVEL = 0;
export const MANIFEST_RANGE_LEVEL = 1;
const PAGE_ENTRIES = 64;

export type ManifestPageReader = (extent: Extent) => Promise<ManifestPage>;

export const manifestEntryObjectByteRangeOf = ({ extent }: ManifestEntry): Extent =>
  defined(extent, 'the extent of a manifest entry');

export const totalManifestEntryBytes = (entries: readonly { readonly bytes: number }[]): number =>
  entries.reduce((sum, { bytes }) => sum + bytes, 0);

/**
 * Adds an uploaded offset range to a partition's manifest, a tree of index pages. `blocks`
 * describes the range's batches. Writes the new pages into `object`, and returns the entries of the
 * new root.
 */
export function addRangeToManifest(
  root: readonly ManifestEntry[],
  blocks: readonly ManifestEntry[],
  object: ArchiveObjectBuilder,
): ManifestEntry[] {
  const entries = [...root, addPage(blocks, object)];
  const isAsLast = ({ height }: ManifestEntry): boolean => height === entries.at(-1)?.height;
  while (entries.length >= PAGE_ENTRIES && entries.slice(-PAGE_ENTRIES).every(isAsLast))
    entries.push(addPage(entries.splice(-PAGE_ENTRIES), object));
  return entries;
}

function addPage(entries: readonly ManifestEntry[], object: ArchiveObjectBuilder): ManifestEntry {
  const { height, startOffset } = defined(entries[0], 'an entry of a page');
  const highest = (field: 'endOffset' | 'maxTimestamp' | 'endsMs'): number =>
    entries.reduce((most, entry) => Math.max(most, entry[field]), -1);
  return {
    height: height + 1,
    extent: object.add(ManifestPageCodec.encode({ entries })),
    startOffset,
    endOffset: highest('endOffset'),
    bytes: totalManifestEntryBytes(entries),
    maxTimestamp: highest('maxTimestamp'),
    endsMs: highest('endsMs'),
    aborted: [],
  };
}

/**
 * Walks the manifest tree in offset order, and yields the entries that end above offset `from`.
 * Descends into an inner entry if `opens` returns true for it; otherwise yields that entry itself.
 */
export async function* walkManifest(
  read: ManifestPageReader,
  page: Extent | undefined,
  from: number,
  opens: (entry: ManifestEntry) => boolean = () => true,
  upTo: number = Infinity,
): AsyncGenerator<ManifestEntry> {
  if (page === undefined) return;
  for (const entry of manifestEntriesInRange((await read(page)).entries, from, upTo)) {
    if (entry.height === MANIFEST_BLOCK_LEVEL || !opens(entry)) yield entry;
    else yield* walkManifest(read, entry.extent, from, opens, entry.endOffset);
  }
}

/** The entries with offsets between `from` and `upTo`. The last one is cut off at `upTo`. */
export const manifestEntriesInRange = (
  entries: readonly ManifestEntry[],
  from: number,
  upTo: number,
): ManifestEntry[] =>
  entries
    .filter(({ startOffset, endOffset }) => Math.max(startOffset, from) < Math.min(endOffset, upTo))
    .map((entry) => (entry.endOffset > upTo ? cutOff(entry, upTo) : entry));

function cutOff(entry: ManifestEntry, endOffset: number): ManifestEntry {
  const share = (endOffset - entry.startOffset) / (entry.endOffset - entry.startOffset);
  return { ...entry, endOffset, bytes: Math.ceil(share * entry.bytes) };
}
