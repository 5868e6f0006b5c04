import { assert } from '@relevo/base/assert';
import type { Random } from '@relevo/base/ports';

/** A random wait from `minMs` (inclusive) to `maxMs` (exclusive), drawn each time. */
export interface RandomWaitRange {
  readonly minMs: number;
  readonly maxMs: number;
}

/** Limits and timeouts of the core, in milliseconds of the monotonic clock. */
export interface RaftOptions {
  /** Interval of heartbeats to each follower. Default 100; 20 to 1,000 is reasonable. */
  readonly heartbeatMs: number;
  /**
   * The election timeout of followers and candidates. For `minMs` after a replica has heard from a
   * leader, it refuses votes to others. Default 500 to 1,000; at least three heartbeats.
   */
  readonly election: RandomWaitRange;
  /** A leader that has not heard from a majority for this long steps down. Default 1,000. */
  readonly checkQuorumMs: number;
  /** Wait before the first pre-vote after a start. Default 20 to 120. */
  readonly coldStart: RandomWaitRange;
  /** Wait before the pre-vote if the leader's process is known to be gone. Default 10 to 50. */
  readonly leaderGone: RandomWaitRange;
  /** Wait between pre-votes while a majority does not answer. Default 100 to 200. */
  readonly preVoteRetry: RandomWaitRange;
  /**
   * Wait before the next attempt after a refused vote, most likely a split vote. Doubles with each
   * failed attempt, up to `election`. Default 20 to 120.
   */
  readonly splitVote: RandomWaitRange;
  /** A snapshot transfer without progress or answer for this long has failed. Default 10,000. */
  readonly snapshotTimeoutMs: number;
  /** A leadership transfer that takes longer is abandoned. Default 1,000. */
  readonly transferTimeoutMs: number;
  /** Maximum data size of one entry. Default 4 MiB. */
  readonly entryBytesMax: number;
  /** Maximum size of the entries in one append; a larger entry is sent alone. Default 1 MiB. */
  readonly appendBytesMax: number;
  /** Maximum number of unanswered appends per follower. Default 256. */
  readonly inflightAppendsMax: number;
  /** Maximum size of unanswered appends per follower. Default 8 MiB. */
  readonly inflightBytesMax: number;
  /**
   * Maximum size of uncommitted proposals; beyond it, proposals fail with `busy`. Default 32 MiB.
   */
  readonly uncommittedBytesMax: number;
  /** Maximum size of committed entries in one Ready; a larger entry comes alone. Default 4 MiB. */
  readonly committedBytesMax: number;
  /**
   * Maximum number of reads that wait for confirmation; beyond it, reads are refused. Default
   * 10,000.
   */
  readonly pendingReadsMax: number;
  /**
   * Entries kept in memory below a snapshot, so that slightly slow followers need no snapshot.
   * Default 1,000.
   */
  readonly retainedEntries: number;
  /** A learner can be promoted only if it lags by at most this many entries. Default 100. */
  readonly promotionLagMax: number;
}

const MIB = 2 ** 20;

export const DEFAULT_RAFT_OPTIONS: RaftOptions = {
  heartbeatMs: 100,
  election: { minMs: 500, maxMs: 1000 },
  checkQuorumMs: 1000,
  coldStart: { minMs: 20, maxMs: 120 },
  leaderGone: { minMs: 10, maxMs: 50 },
  preVoteRetry: { minMs: 100, maxMs: 200 },
  splitVote: { minMs: 20, maxMs: 120 },
  snapshotTimeoutMs: 10_000,
  transferTimeoutMs: 1000,
  entryBytesMax: 4 * MIB,
  appendBytesMax: MIB,
  inflightAppendsMax: 256,
  inflightBytesMax: 8 * MIB,
  uncommittedBytesMax: 32 * MIB,
  committedBytesMax: 4 * MIB,
  pendingReadsMax: 10_000,
  retainedEntries: 1000,
  promotionLagMax: 100,
};

/** Throws an AssertionError if the timeouts contradict each other. */
export function checkRaftTimeouts(options: RaftOptions): void {
  const { heartbeatMs, election, checkQuorumMs } = options;
  assert(heartbeatMs > 0, 'heartbeatMs is positive', { heartbeatMs });
  assert(election.minMs >= 3 * heartbeatMs, 'election.minMs is at least three heartbeats', {
    heartbeatMs,
    electionMinMs: election.minMs,
  });
  assert(checkQuorumMs >= election.minMs, 'checkQuorumMs >= election.minMs', { checkQuorumMs });
  const { coldStart, leaderGone, preVoteRetry, splitVote } = options;
  for (const range of [election, coldStart, leaderGone, preVoteRetry, splitVote]) {
    assert(range.minMs >= 0 && range.maxMs > range.minMs, 'a wait range is not empty', {
      minMs: range.minMs,
      maxMs: range.maxMs,
    });
  }
}

export const randomWaitMs = (range: RandomWaitRange, random: Random): number =>
  range.minMs + random.float() * (range.maxMs - range.minMs);
