/**
 * A partition's tail is its newest records, which are not in the object store yet. For a backup, a
 * broker packs the tails of all its partitions into a few objects, to save requests. Each ends with
 * a table of contents (`TailDirectory`), and the last object also lists the partitions:
 *
 *     blocks │ PartitionBackups, in the last one │ TailDirectory │ its length int32 │ its CRC uint32
 */
import { ByteReader, ByteWriter } from '@relevo/base/bytes';
import type { ByteRange } from '@relevo/base/object-store';
import { PartitionBackupsCodec, TailDirectoryCodec } from '@relevo/rpc/gen/cluster/archive-objects';
import type {
  Extent,
  ManifestEntry,
  PartitionBackup,
  TailBlock,
} from '@relevo/rpc/gen/cluster/archive-objects';
import { originalObjectKeyOfCopy, redactedObjectsFolder } from './keys.ts';
import { ArchiveObjectBuilder } from './archive-object-store-client.ts';
import type { ArchiveObjectStoreClient } from './archive-object-store-client.ts';
import { ARCHIVE_BLOCK_BYTES, addBatchBlockToObject } from './range-writer.ts';
import type { BatchBlock } from './range-writer.ts';

const SUFFIX_BYTES = 8;

export interface BackupTailWriterDeps extends Pick<ArchiveObjectStoreClient, 'crc32c'> {
  readonly newKey: () => string;
  readonly put: (object: ArchiveObjectBuilder) => Promise<void>;
}

export class BackupTailWriter {
  readonly #bytesMax: number;
  readonly #deps: BackupTailWriterDeps;
  #object: ArchiveObjectBuilder;
  #blocks: TailBlock[] = [];

  constructor(bytesMax: number, deps: BackupTailWriterDeps) {
    this.#bytesMax = bytesMax;
    this.#deps = deps;
    this.#object = new ArchiveObjectBuilder(deps.newKey(), deps.crc32c);
  }

  /**
   * Adds a block of a partition's newest batches to a restore point. The upload may be deferred, so
   * the block is only safely stored once all calls of `add` and the final `finish` have succeeded.
   */
  async add(topicId: string, block: BatchBlock): Promise<ManifestEntry> {
    this.#blocks.push({ topicId, position: this.#object.length, length: block.batches.length });
    const entry = addBatchBlockToObject(this.#object, { ...block, aborted: [] }, 0);
    if (this.#object.length >= this.#bytesMax) await this.#flush();
    return entry;
  }

  async finish(partitions: readonly PartitionBackup[]): Promise<Extent> {
    const extent = this.#object.add(PartitionBackupsCodec.encode({ partitions }));
    await this.#flush();
    return extent;
  }

  #flush(): Promise<void> {
    const { newKey, crc32c, put } = this.#deps;
    const object = this.#object;
    const { length, crc } = object.add(TailDirectoryCodec.encode({ blocks: this.#blocks }));
    object.add(new ByteWriter(SUFFIX_BYTES).int32(length).uint32(crc).finish());
    this.#object = new ArchiveObjectBuilder(newKey(), crc32c);
    this.#blocks = [];
    return put(object);
  }
}

/**
 * Chooses which of an earlier restore point's blocks of batches a new restore point reuses. Small
 * blocks at the end are instead uploaded again together with the new records, so that they do not
 * pile up. After n restore points, about log n small blocks remain.
 */
export function reusedBackupBlocks(
  earlier: readonly ManifestEntry[],
  endOffset: number,
): ManifestEntry[] {
  const stays = (block: ManifestEntry): boolean =>
    block.bytes >= ARCHIVE_BLOCK_BYTES / 4 ||
    block.endOffset - block.startOffset > 2 * (endOffset - block.endOffset);
  return earlier.slice(0, earlier.findLastIndex(stays) + 1);
}

/**
 * Overwrites the records of erased topics with zeros, in an object that holds several topics. All
 * other bytes keep their positions. If the object's table of contents is damaged, everything except
 * the byte ranges `inUse` (position → length) is zeroed.
 *
 * The result is stored under a new key with the version number `round`, and the original is
 * deleted.
 */
export async function zeroErasedTopicsInArchiveObject(
  objects: ArchiveObjectStoreClient,
  key: string,
  round: number,
  isErased: (block: TailBlock) => boolean,
  inUse: ReadonlyMap<number, number> | undefined,
): Promise<void> {
  const folder = redactedObjectsFolder(originalObjectKeyOfCopy(key));
  // The key of a rewritten object ends in a version number. Replace it only with a higher version,
  // or two controllers could each delete the version that the other has written, leaving none.
  if (key.startsWith(folder) && Number(key.slice(folder.length)) >= round) return;
  const bytes = await objects.find(key);
  if (bytes === undefined) return;
  const blocks = directoryOf(objects, bytes)?.filter(isErased) ?? (inUse && gapsOf(inUse, bytes));
  if (blocks === undefined) throw objects.damaged(key, 'its directory cannot be read');
  const erased = blocks
    .map(({ position, length }) => bytes.subarray(position, position + length))
    .filter((block) => block.some((byte) => byte !== 0));
  for (const block of erased) block.fill(0);
  if (erased.length === 0) return;
  await objects.mark({ key: folder + round, parts: [bytes] });
  await objects.delete(key);
}

/** Reads the table of contents at the end of a multi-topic object. Undefined if its CRC does not match. */
function directoryOf(
  { crc32c }: ArchiveObjectStoreClient,
  bytes: Uint8Array,
): readonly TailBlock[] | undefined {
  if (bytes.length < SUFFIX_BYTES) return undefined;
  const suffix = new ByteReader(bytes.subarray(-SUFFIX_BYTES));
  const directory = bytes.subarray(-SUFFIX_BYTES - suffix.int32(), -SUFFIX_BYTES);
  if (crc32c(directory) !== suffix.uint32()) return undefined;
  return TailDirectoryCodec.decode(directory).blocks;
}

/**
 * Returns the byte ranges of an object that `parts` (position → length) does not cover, for the
 * caller to zero. Leaves out the object's last bytes, the length and CRC of its table of contents:
 * zeros there would look like a valid, empty table.
 */
function gapsOf(parts: ReadonlyMap<number, number>, { length: size }: Uint8Array): ByteRange[] {
  const gaps: ByteRange[] = [];
  let position = 0;
  for (const [start, length] of [...parts].sort(([a], [b]) => a - b)) {
    gaps.push({ position, length: start - position });
    position = start + length;
  }
  return [...gaps, { position, length: Math.max(0, size - SUFFIX_BYTES - position) }];
}
