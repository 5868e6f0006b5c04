/** Reads the partitions of a restore point, bypassing the caches. */
import { ManifestPageCodec, PartitionBackupsCodec } from '@relevo/rpc/gen/cluster/archive-objects';
import type {
  ManifestEntry,
  PartitionBackup,
  PointHead,
} from '@relevo/rpc/gen/cluster/archive-objects';
import { walkManifest } from './manifest.ts';
import type { ManifestPageReader } from './manifest.ts';
import type { ArchiveObjectStoreClient } from './archive-object-store-client.ts';
import { sliceBatches } from './archived-log-reader.ts';

const READ_AHEAD = 8;

export async function partitionBackupsOf(
  objects: ArchiveObjectStoreClient,
  head: Pick<PointHead, 'partitions'>,
): Promise<PartitionBackup[]> {
  const lists = head.partitions.map((extent) => objects.decode(extent, PartitionBackupsCodec));
  return (await Promise.all(lists)).flatMap(({ partitions }) => partitions);
}

/**
 * Yields the batches of a partition's backup, a block at a time, starting with the batch that
 * contains offset `from`.
 */
export async function* readPartitionBackupBatches(
  objects: ArchiveObjectStoreClient,
  backup: PartitionBackup,
  from: number,
): AsyncGenerator<BackupBatches> {
  const reading: Promise<BackupBatches>[] = [];
  for await (const block of backupBlocks(objects, backup, from)) {
    const read = objects
      .read(block.extent)
      .then((bytes) => ({ block, batches: sliceBatches(bytes, from) }));
    // Avoid an unhandled rejection. The caller still gets the error when it reaches this block.
    read.catch(() => undefined);
    if (reading.push(read) === READ_AHEAD) yield* reading.splice(0, 1);
  }
  yield* reading;
}

interface BackupBatches {
  readonly block: ManifestEntry;
  readonly batches: Uint8Array;
}

export async function* backupBlocks(
  objects: ArchiveObjectStoreClient,
  { manifest, manifestEnd, tail }: PartitionBackup,
  from: number,
): AsyncGenerator<ManifestEntry> {
  const read: ManifestPageReader = (extent) => objects.decode(extent, ManifestPageCodec);
  if (from < manifestEnd) yield* walkManifest(read, manifest, from);
  yield* tail.filter(({ endOffset }) => endOffset > from);
}
