/**
 * The log of a mirrored partition accepts only the batches that its mirror copies from the source,
 * because any other batch would take their offsets.
 */
import { ApiError } from '@relevo/base/errors';
import type { ClusterImage } from '@relevo/controller/image';
import { leaderEpochsBeforeLastRestore } from '@relevo/controller/metadata/topic-image';
import { checkTopicStateAllows, topicStateVerdict } from '@relevo/controller/topics/topic-state';
import {
  maxTimestampAt,
  offsetAfterBatchAt,
  recordCountAt,
  batchSizeAt,
} from '@relevo/record/batch-header';
import type { LeaderRole } from './leader-role.ts';
import type { Partition } from './partition.ts';

/**
 * Throws if the topic's state forbids writes. A mirrored topic that has just been made writable
 * also refuses them until the partition's leader has begun a new leader epoch.
 */
export function checkTopicStateAllowsWrites(
  image: ClusterImage,
  { topicId, number, name, leader }: Partition,
): void {
  const decision = topicStateVerdict(image, topicId, 'write');
  if (decision === 'allowed' && !image.mirroredTopics.has(topicId)) return;
  if (decision !== 'promoting') checkTopicStateAllows(image, topicId, 'write', 'write to it');
  const mirroredEpoch =
    leaderEpochsBeforeLastRestore(image.storedTopics.get(topicId))?.[number] ?? -1;
  if (decision === 'allowed' && (leader?.replica.leaderEpoch ?? -1) > mirroredEpoch) return;
  throw new ApiError('LEADER_NOT_AVAILABLE', `${name} is being promoted: try again shortly`);
}

/**
 * Appends consecutive batches from a mirror's source, and sends them to the followers. If the disk
 * has room for only the first batches, the followers still get those.
 */
export function appendMirroredBatches(
  partition: Partition,
  role: LeaderRole,
  run: Uint8Array,
  now: { readonly wallMs: number; readonly monotonicMs: number },
): void {
  const { log, logEndOffset: base } = partition;
  log.noteArrival(maxTimestampAt(run), now.wallMs);
  try {
    log.appendAsFollower(run, now.wallMs, role.replica.leaderEpoch);
  } finally {
    const end = log.logEndOffset;
    if (end > base && partition.leader === role) {
      let [bytes, records] = [0, 0];
      for (
        ;
        bytes < run.length && offsetAfterBatchAt(run, bytes) <= end;
        bytes += batchSizeAt(run, bytes)
      )
        records += recordCountAt(run, bytes);
      partition.traffic.produced(bytes, records);
      role.appended(run.subarray(0, bytes), base, end, now.monotonicMs);
    }
  }
}
