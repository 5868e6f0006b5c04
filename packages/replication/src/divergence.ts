/**
 * Finds where two logs diverge, using only (leader epoch, end offset) pairs (KIP-101, KIP-279).
 *
 * The follower sends the epoch of its last record and its log end. The leader finds its own largest
 * epoch up to that one, and where that epoch ends in its log. If it is the same epoch and ends at
 * or after the follower's log end, the follower's log is a prefix of the leader's, because (epoch,
 * offset) always identifies the same record. Otherwise the follower truncates its log and sends its
 * new position. Each round removes at least one record, so this ends at the last common (epoch, end
 * offset) or at the start of the log. Up to there, both logs hold the same records, as invariant P1
 * demands of in-sync replicas. Compaction keeps the last batch of each epoch, so the ends of epochs
 * stay comparable.
 */
import { assert } from '@relevo/base/assert';
import { NO_LEADER_EPOCH } from '@relevo/base/ids';
import type { LeaderEpoch, Offset } from '@relevo/base/ids';

export interface EpochEnd {
  readonly epoch: LeaderEpoch;
  /** The offset after the epoch's last record. */
  readonly endOffset: Offset;
}

/** The parts of a log that are needed here; `PartitionLog` of @relevo/log implements it. */
export interface EpochHistory {
  readonly localLogStartOffset: Offset;
  readonly logEndOffset: Offset;
  /**
   * The largest epoch up to `asked`, and its end: the start of the next epoch, or the log end. If
   * all epochs in the log are newer: `asked` and the start of the oldest epoch.
   */
  endOffsetForEpoch(asked: LeaderEpoch): EpochEnd;
}

export interface ReportedLogPosition {
  /** Epoch of the last record; -1 if the log is empty. */
  readonly lastEpoch: LeaderEpoch;
  readonly endOffset: Offset;
}

export type LogDivergenceVerdict =
  /** The follower's log is a prefix of the leader's. Continue from its end. */
  | { readonly kind: 'prefix' }
  | { readonly kind: 'diverging'; readonly from: EpochEnd }
  /** The logs have nothing in common. Copy everything from the leader's log start. */
  | { readonly kind: 'outOfRange' };

const PREFIX: LogDivergenceVerdict = { kind: 'prefix' };
const OUT_OF_RANGE: LogDivergenceVerdict = { kind: 'outOfRange' };

/**
 * Compares the position of a follower or consumer with the leader's log. `readableFrom` is the first offset that
 * this reader can get: followers copy only the local log, but consumers also read from the object store.
 */
export function compareWithLeaderLog(
  leader: EpochHistory,
  follower: ReportedLogPosition,
  readableFrom: Offset = leader.localLogStartOffset,
): LogDivergenceVerdict {
  if (follower.endOffset < readableFrom) return OUT_OF_RANGE;
  if (follower.lastEpoch === NO_LEADER_EPOCH) {
    return follower.endOffset <= leader.logEndOffset ? PREFIX : OUT_OF_RANGE;
  }
  const own = leader.endOffsetForEpoch(follower.lastEpoch);
  if (own.epoch === follower.lastEpoch && own.endOffset >= follower.endOffset) return PREFIX;
  return { kind: 'diverging', from: own };
}

/**
 * Checks whether a follower's log is a prefix of the leader's. If the leader has deleted all
 * records of the follower's last epoch, the logs cannot be compared. The follower must then start
 * over (`outOfRange`), unless it is in the ISR or ELR (`hasCommitted`).
 */
export function checkFollowerDivergence(
  leader: EpochHistory,
  follower: ReportedLogPosition,
  hasCommitted: boolean,
): LogDivergenceVerdict {
  const verdict = compareWithLeaderLog(leader, follower);
  if (verdict !== PREFIX || hasCommitted || follower.lastEpoch === NO_LEADER_EPOCH) return verdict;
  const { endOffset } = leader.endOffsetForEpoch(follower.lastEpoch);
  return endOffset > leader.localLogStartOffset ? PREFIX : OUT_OF_RANGE;
}

/** Returns the offset to which a follower truncates, given the diverging epoch that its leader has reported. */
export function truncationPoint(
  follower: EpochHistory & ReportedLogPosition,
  leader: EpochEnd,
): Offset {
  assert(leader.epoch <= follower.lastEpoch, 'the epoch in the leader’s answer is not above ours', {
    leader: leader.epoch,
    ours: follower.lastEpoch,
  });
  const own = follower.endOffsetForEpoch(leader.epoch);
  // Truncate to where the leader's reported epoch ends in the shorter of the two logs. If the
  // follower never had that epoch, truncate to the end of its closest earlier epoch.
  const common =
    own.epoch === leader.epoch && leader.endOffset < own.endOffset
      ? leader.endOffset
      : own.endOffset;
  return common > follower.localLogStartOffset ? common : follower.localLogStartOffset;
}

/** Whether a log that ends at `one` has records that a log that ends at `other` lacks. */
export const isLogAhead = (one: ReportedLogPosition, other: ReportedLogPosition): boolean =>
  one.endOffset > other.endOffset
    ? // A log that retention has emptied has no last epoch, so only the offsets count then.
      one.lastEpoch >= other.lastEpoch || one.lastEpoch === NO_LEADER_EPOCH
    : one.lastEpoch > other.lastEpoch && other.lastEpoch !== NO_LEADER_EPOCH;
