/**
 * The controller's own edits of archive pointers, which say what each partition has in the object
 * store. An edit is ignored if the partition's leader has changed the pointer first.
 */
import type { Uuid } from '@relevo/base/ids';
import type { PointerProposal } from '@relevo/controller/commands';
import type { ClusterImage } from '@relevo/controller/image';
import { storedPartition } from '@relevo/controller/partition-image';
import { pointerOf } from '@relevo/controller/parts/archive';
import type { ArchivePointer } from '@relevo/controller/parts/archive';
import type { ArchiveDeps } from './archive-deps.ts';

export function pointerEdit(
  image: ClusterImage,
  topicId: Uuid,
  partition: number,
  change: Partial<ArchivePointer>,
): PointerProposal {
  const before = pointerOf(image, topicId, partition);
  return {
    topicId,
    partition,
    leaderEpoch: storedPartition(image, topicId, partition)?.leaderEpoch ?? -1,
    generation: image.archive?.generation ?? '',
    round: undefined,
    pointer: { ...before, ...change, version: before.version + 1 },
  };
}

/**
 * A restore pauses retention for `backup.restore.pause.ms`. This shortens those pauses if the
 * setting is lower now, as happens when the restored settings include a short
 * `erasure.deadline.ms`.
 */
export async function shortenPauses(deps: ArchiveDeps): Promise<void> {
  const image = deps.image();
  const pauseMs = deps.settings.current['backup.restore.pause.ms'];
  const pausedUntilMs = Math.ceil(deps.clock.wallMs()) + pauseMs;
  const proposals = [...image.pointers].flatMap(([topicId, ofTopic]) =>
    [...ofTopic]
      .filter(([, pointer]) => pointer.pausedUntilMs > pausedUntilMs)
      .map(([partition]) => pointerEdit(image, topicId, partition, { pausedUntilMs })),
  );
  if (proposals.length > 0) await deps.controller.execute({ kind: 'commitPointers', proposals });
}
