/**
 * The log of a mirrored partition accepts only the batches that its mirror copies from the source,
 * because any other batch would take their offsets.
 */
import { ApiError } from '@relevo/base/errors';
import type { ClusterImage } from '@relevo/controller/image';
import { checkNotMirrored } from '@relevo/controller/mirror-rules';
import { followsSource } from '@relevo/controller/parts/mirrors';
import { nextOffsetAt, recordCountAt, sizeInBytesAt } from '@relevo/record/batch-header';
import type { LeaderRole } from './leader-role.ts';
import type { Partition } from './partition.ts';

/**
 * Throws if the partition is mirrored from another cluster, and so read-only. During the last step
 * of the topic's promotion to a writable topic, the error is retriable.
 */
export function checkWritable(
  image: ClusterImage,
  { topicId, number, name, leader }: Partition,
): void {
  const entry = image.mirroredTopics.get(topicId);
  if (entry === undefined) return;
  if (followsSource(entry) || entry.phase === 'rejoining')
    checkNotMirrored(image, topicId, 'write to it');
  const mirroredEpoch = image.storedTopics.get(topicId)?.restoredAfterEpochs?.[number] ?? -1;
  if (entry.phase === 'promoted' && (leader?.replica.leaderEpoch ?? -1) > mirroredEpoch) return;
  throw new ApiError('LEADER_NOT_AVAILABLE', `${name} is being promoted: try again shortly`);
}

/**
 * Appends consecutive batches from a mirror's source, and sends them to the followers. If the disk
 * has room for only the first batches, the followers still get those.
 */
export function appendRun(
  partition: Partition,
  role: LeaderRole,
  run: Uint8Array,
  now: { readonly wallMs: number; readonly monotonicMs: number },
): void {
  const { log, logEndOffset: base } = partition;
  try {
    log.appendAsFollower(run, now.wallMs, role.replica.leaderEpoch);
  } finally {
    const end = log.logEndOffset;
    if (end > base && partition.leader === role) {
      let [bytes, records] = [0, 0];
      for (
        ;
        bytes < run.length && nextOffsetAt(run, bytes) <= end;
        bytes += sizeInBytesAt(run, bytes)
      )
        records += recordCountAt(run, bytes);
      partition.traffic.produced(bytes, records);
      role.appended(run.subarray(0, bytes), base, end, now.monotonicMs);
    }
  }
}
