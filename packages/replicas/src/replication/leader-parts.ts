/** Helpers with which a follower checks and appends the batches that its leader sends. */
import type { LeaderEpoch, Offset } from '@relevo/base/ids';
import type { LogError } from '@relevo/log/files/log-error';
import type { PartitionLog } from '@relevo/log/partition/partition-log';
import { baseOffsetAt, offsetAfterBatchAt } from '@relevo/record/batch-header';
import type { LeaderPart } from '@relevo/rpc/gen/cluster/replication';

/**
 * Whether the log can append this part of a leader's message now. If not, call `prepareFollowerLogForAppend` first.
 */
export const canAppendReplicatedBatchesNow = (log: PartitionLog, part: LeaderPart): boolean =>
  log.acceptsNow(part.batches.length) &&
  (part.gapsBelow === 0 ||
    (part.gapsBelow <= log.compaction.tombstonesRemovedBelow &&
      part.markersRemovedBelow <= log.compaction.markersRemovedBelow));

/** Whether the leader's compaction may have removed a transaction marker that this follower is still waiting for. */
export const mayLackTransactionMarkers = (log: PartitionLog, part: LeaderPart): boolean =>
  log.logEndOffset < part.markersRemovedBelow && log.transactions.open.size > 0;

/**
 * Whether this follower may hold a value whose tombstone the leader has already compacted away.
 * Leaders keep tombstones until all replicas are in sync, but do not wait for former replicas. So
 * this can happen if a partition is reassigned back to a broker that still has its old log.
 */
export const mayLackTombstones = (log: PartitionLog, part: LeaderPart): boolean =>
  log.logEndOffset < part.gapsBelow && log.logEndOffset > log.localLogStartOffset;

/**
 * Prepares a follower's log to append the leader's data in `parts`: creates or checks its files,
 * and permits the offset gaps that the leader's compaction has left. `parts` may grow meanwhile.
 */
export async function prepareFollowerLogForAppend(
  log: PartitionLog,
  parts: readonly LeaderPart[],
): Promise<void> {
  await log.prepareForAppends('urgent');
  for (const { gapsBelow, markersRemovedBelow } of parts) {
    if (gapsBelow > 0) await log.allowGapsBelow(gapsBelow as Offset, markersRemovedBelow as Offset);
  }
}

/**
 * Appends batches from the leader to a follower's log. If the leader's log start offset lies inside
 * a batch, the leader sends that batch whole, and an empty follower log then begins with it too.
 */
export function appendFromLeader(
  log: PartitionLog,
  batches: Uint8Array,
  nowMs: number,
  leaderEpoch: LeaderEpoch,
): void {
  const { localLogStartOffset: start, logEndOffset: end } = log;
  const base = baseOffsetAt(batches);
  const isWithin = start === end && base < start && start < offsetAfterBatchAt(batches);
  if (isWithin) log.truncateFullyAndStartAt(base, log.producersBelow(start));
  log.appendAsFollower(batches, nowMs, leaderEpoch);
  if (isWithin) log.deleteRecordsBefore(start);
}

/**
 * Whether an append error means that the leader's batches arrived damaged. The CRC does not cover a
 * batch's leader epoch and base offset, so damage there shows as a mismatch with the local log.
 */
export const isCorruptBatchError = ({ kind }: LogError): boolean =>
  kind === 'badBatch' || kind === 'oldLeaderEpoch' || kind === 'notNext';

export const totalBatchBytes = (parts: readonly LeaderPart[]): number =>
  parts.reduce((sum, { batches }) => sum + batches.length, 0);
