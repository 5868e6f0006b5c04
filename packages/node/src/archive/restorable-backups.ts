/**
 * A restore copies few records, so it would succeed without the others. This checks first that the
 * store has all objects of the point, and leaves out the missing ones if the operator accepts that.
 */
import { partitionBackupsOf } from '@relevo/archive/backups';
import { findMissingUploads } from '@relevo/archive/missing-uploads';
import type { RestorePointHead } from '@relevo/archive/restore-point-catalog';
import type { OffsetSpan } from '@relevo/archive/verify-upload';
import { ApiError } from '@relevo/base/errors';
import type { LiveTopic } from '@relevo/controller/image';
import type { PartitionBackup } from '@relevo/rpc/gen/cluster/archive-objects';
import type { ArchiveDeps } from './archive-deps.ts';

const NAMED_MAX = 10;

export interface RestorableBackups {
  readonly backups: readonly PartitionBackup[];
  /** Says what the partitions lack. It is empty unless the loss was accepted. */
  readonly losses: readonly string[];
}

/** Returns all partitions of a point. Rejects if those of `topics` lack objects, unless `acceptLoss` is set. */
export async function restorableBackups(
  { objects, catalog, onMissingUploads }: ArchiveDeps,
  head: RestorePointHead,
  topics: Iterable<LiveTopic>,
  { acceptLoss }: { readonly acceptLoss: boolean },
): Promise<RestorableBackups> {
  const all = await partitionBackupsOf(objects, head);
  const isErased = await catalog.loadErasedTopicLookup(head.point.generation);
  const names = new Map<string, string>([...topics].map(({ id, name }) => [id, name]));
  const needed = all.filter(({ topicId }) => names.has(topicId) && !isErased(topicId));
  const missing = await findMissingUploads(objects, needed);
  const [first] = [...missing.values()].flat();
  if (first === undefined) return { backups: all, losses: [] };
  onMissingUploads();

  const losses: string[] = [];
  const backups = all.map((backup) => {
    const spans = missing.get(backup);
    if (spans === undefined) return backup;
    const start = firstLoadableOffset(backup, spans);
    const name = `${names.get(backup.topicId)}-${backup.partition}`;
    if (start > backup.startOffset)
      losses.push(`${name} begins at offset ${start} instead of ${backup.startOffset}`);
    for (const { startOffset, endOffset } of spans.filter((span) => span.endOffset > start))
      losses.push(`readers of ${name} stop at its lost offsets ${startOffset} to ${endOffset - 1}`);
    return start > backup.startOffset ? startingAt(backup, start) : backup;
  });
  const unnamed = losses.splice(NAMED_MAX).length;
  if (unnamed > 0) losses.push(`${unnamed} more ranges of offsets are lost`);
  if (acceptLoss) return { backups, losses };
  throw new ApiError(
    'POLICY_VIOLATION',
    `the point ${head.point.id} lacks records, so nothing is restored: ${first.problem}. Put the objects back, ` +
      `choose another point, or restore the rest with --accept-loss. Then ${losses.join('; ')}`,
  );
}

/**
 * A leader must load the tail, and all of a compacted log, so the log begins after a gap in those.
 * Any other gap stays, unless it is at the start, because the records before it can still be read.
 */
function firstLoadableOffset(backup: PartitionBackup, gaps: readonly OffsetSpan[]): number {
  let start = backup.startOffset;
  for (const { startOffset, endOffset } of gaps)
    if (startOffset <= start || backup.isCompacted || endOffset > backup.manifestEnd)
      start = endOffset;
  return start;
}

const startingAt = (backup: PartitionBackup, startOffset: number): PartitionBackup => ({
  ...backup,
  startOffset,
  tail: backup.tail.filter(({ endOffset }) => endOffset > startOffset),
  ...(startOffset >= backup.manifestEnd && {
    manifest: undefined,
    manifestEnd: startOffset,
    manifestBytes: 0,
    manifestEpoch: -1,
  }),
});
