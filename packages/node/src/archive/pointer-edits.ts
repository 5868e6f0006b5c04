/**
 * Lets the controller edit archive pointers: the metadata that says which of a partition's records
 * are in the object store. An edit is ignored if the partition's leader changes the pointer first.
 */
import type { Uuid } from '@relevo/base/ids';
import type { ArchivePointerProposal } from '@relevo/controller/commands';
import type { ClusterImage } from '@relevo/controller/image';
import { liveOrSoftDeletedPartitionOf } from '@relevo/controller/metadata/partition-image';
import { archivePointerOf } from '@relevo/controller/parts/archive';
import type { ArchivePointer } from '@relevo/controller/parts/archive';
import type { ArchiveDeps } from './archive-deps.ts';

export function archivePointerEdit(
  image: ClusterImage,
  topicId: Uuid,
  partition: number,
  change: Partial<ArchivePointer>,
): ArchivePointerProposal {
  const before = archivePointerOf(image, topicId, partition);
  return {
    topicId,
    partition,
    leaderEpoch: liveOrSoftDeletedPartitionOf(image, topicId, partition)?.leaderEpoch ?? -1,
    generation: image.archive?.generation ?? '',
    round: undefined,
    pointer: { ...before, ...change, version: before.version + 1 },
  };
}

/**
 * After a restore from backup, retention deletes nothing for `backup.restore.pause.ms`. If that
 * setting has been lowered since, this shortens each partition's remaining pause to the new value.
 */
export async function shortenRetentionPauses(deps: ArchiveDeps): Promise<void> {
  const image = deps.image();
  const pauseMs = deps.settings.current['backup.restore.pause.ms'];
  const pausedUntilMs = Math.ceil(deps.clock.wallMs()) + pauseMs;
  const proposals = [...image.pointers].flatMap(([topicId, ofTopic]) =>
    [...ofTopic]
      .filter(([, pointer]) => pointer.pausedUntilMs > pausedUntilMs)
      .map(([partition]) => archivePointerEdit(image, topicId, partition, { pausedUntilMs })),
  );
  if (proposals.length > 0) await deps.controller.execute({ kind: 'commitPointers', proposals });
}
