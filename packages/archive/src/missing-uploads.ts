/**
 * Finds uploaded records whose objects have left the store, as through a lifecycle rule. It compares
 * the manifests with listings of their folders, so it downloads no records that are there.
 */
import { ManifestPageCodec } from '@relevo/rpc/gen/cluster/archive-objects';
import type { DamagedSpan, Extent, PartitionBackup } from '@relevo/rpc/gen/cluster/archive-objects';
import { runWithConcurrencyLimit, undefinedIfObjectLost } from './archive-object-store-client.ts';
import type { ArchiveObjectStoreClient } from './archive-object-store-client.ts';
import { originalObjectKeyOfCopy, parseObjectKeySuffix } from './keys.ts';
import {
  MANIFEST_RANGE_LEVEL,
  manifestEntriesInRange,
  manifestEntryObjectByteRangeOf,
} from './manifest.ts';
import { firstUploadDamage, verifyObjectExtent } from './verify-upload.ts';
import type { OffsetSpan } from './verify-upload.ts';

/** What a pointer or a restore point has of one partition in the store. */
export type Uploads = Pick<
  PartitionBackup,
  'topicId' | 'partition' | 'manifest' | 'startOffset' | 'manifestEnd' | 'tail'
>;

/**
 * Returns the offsets that these partitions lack, in order, for each one that lacks any. A listing
 * only raises the suspicion: each finding is confirmed by a read.
 */
export async function findMissingUploads<Log extends Uploads>(
  objects: ArchiveObjectStoreClient,
  logs: readonly Log[],
): Promise<Map<Log, DamagedSpan[]>> {
  const listing = new Listing(objects);
  const missing = new Map<Log, DamagedSpan[]>();
  await runWithConcurrencyLimit(logs, async (log) => {
    const { topicId, partition, manifest, startOffset, manifestEnd, tail } = log;
    const note = ({ startOffset: from, endOffset }: OffsetSpan, problem = ''): void => {
      const span = { topicId, partition, startOffset: from, endOffset, problem, isLost: false };
      if (problem !== '') missing.set(log, [...(missing.get(log) ?? []), span]);
    };
    for (const span of await listing.unlisted(manifest, { startOffset, endOffset: manifestEnd }))
      note(span, (await firstUploadDamage({ objects }, manifest, span))?.problem);
    for (const block of tail) {
      const extent = manifestEntryObjectByteRangeOf(block);
      if (!(await listing.has(extent))) note(block, await verifyObjectExtent({ objects }, extent));
    }
  });
  return missing;
}

/** The objects in the store. It lists the ranges of a topic, or the tails of a cluster, at the first question. */
class Listing {
  readonly #objects: ArchiveObjectStoreClient;
  /** To save memory, each object is represented by the random number in its key. */
  readonly #folders = new Map<string, Promise<ReadonlySet<number | undefined>>>();

  constructor(objects: ArchiveObjectStoreClient) {
    this.#objects = objects;
  }

  async has({ key }: Extent): Promise<boolean> {
    const folder = `${key.split('/', key.includes('/ranges/') ? 3 : 2).join('/')}/`;
    const listed = this.#folders.getOrInsertComputed(folder, () => this.#list(folder));
    return (await listed).has(parseObjectKeySuffix(key)?.random);
  }

  /** Returns the parts of `span` whose ranges are not listed, or whose page cannot be read. Neighbours are joined. */
  async unlisted(page: Extent | undefined, span: OffsetSpan): Promise<OffsetSpan[]> {
    const read = await undefinedIfObjectLost(this.#objects.decode(page, ManifestPageCodec));
    if (read === undefined) return [span];
    const parts: OffsetSpan[] = [];
    const add = ({ startOffset, endOffset }: OffsetSpan): void => {
      const before = parts.at(-1)?.endOffset === startOffset ? parts.pop() : undefined;
      parts.push({ startOffset: before?.startOffset ?? startOffset, endOffset });
    };
    for (const entry of manifestEntriesInRange(read.entries, span.startOffset, span.endOffset)) {
      const extent = manifestEntryObjectByteRangeOf(entry);
      const part = { ...entry, startOffset: Math.max(span.startOffset, entry.startOffset) };
      if (entry.height > MANIFEST_RANGE_LEVEL) (await this.unlisted(extent, part)).forEach(add);
      else if (!(await this.has(extent))) add(part);
    }
    return parts;
  }

  async #list(folder: string): Promise<ReadonlySet<number | undefined>> {
    const listed = new Set<number | undefined>();
    // An erasure replaces a tail by a copy in another folder.
    for (const one of new Set([folder, folder.replace('/tails/', '/redacted/')]))
      for await (const page of this.#objects.list(one))
        for (const { key } of page)
          listed.add(parseObjectKeySuffix(originalObjectKeyOfCopy(key))?.random);
    return listed;
  }
}
