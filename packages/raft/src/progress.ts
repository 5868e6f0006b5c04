/**
 * What a leader knows about one follower.
 *
 *     probe      one append at a time, to find where the logs match
 *     replicate  appends are pipelined, within the limits
 *     snapshot   the follower needs entries that were compacted; it gets a snapshot and nothing else
 *
 *     probe --accepted--> replicate --rejected, unreachable--> probe
 *     probe --entries were compacted--> snapshot --installed, failed, timed out--> probe
 */
import { assert } from '@relevo/base/assert';
import { logIndex, type LogIndex } from '@relevo/base/ids';
import { UNKNOWN_DIRECTORY_ID, type DirectoryId } from './replica-key.ts';

export interface RaftInflightLimits {
  readonly appendsMax: number;
  readonly bytesMax: number;
}

export type RaftPeerProgressState = 'probe' | 'replicate' | 'snapshot';

interface Inflight {
  readonly lastIndex: LogIndex;
  readonly bytes: number;
}

export class RaftPeerProgress {
  readonly #limits: RaftInflightLimits;
  #state: RaftPeerProgressState = 'probe';
  #matchIndex: LogIndex = logIndex(0);
  #nextIndex: LogIndex;
  /** Whether an append that probes where the follower's log matches the leader's is still unanswered. */
  #probeSent = false;
  #inflights: Inflight[] = [];
  #inflightBytes = 0;
  #snapshotIndex: LogIndex = logIndex(0);
  #snapshotHeardMs = 0;

  /** When the follower last answered. Before its first answer, this is when the leader began to track it. */
  lastContactMs: number;
  /** True if the follower has answered this leader, and its process is not known to be gone. */
  responsive = false;
  /** The id of the follower's data directory, from its last reply. The id changes if the disk is wiped. */
  directoryId: DirectoryId = UNKNOWN_DIRECTORY_ID;
  /** The newest commit index that was sent to the follower in an append. */
  commitSent: LogIndex = logIndex(0);
  /** The highest heartbeat `round` that the follower has echoed. It confirms leadership for linearizable reads. */
  roundAcked = 0;
  /** Send an append even if there is nothing new, because one may have been lost. */
  mustSendAppend = false;

  constructor(nextIndex: LogIndex, nowMs: number, limits: RaftInflightLimits) {
    this.#nextIndex = nextIndex;
    this.lastContactMs = nowMs;
    this.#limits = limits;
  }

  get state(): RaftPeerProgressState {
    return this.#state;
  }

  /** The follower's log matches the leader's up to here, and is durable up to here. */
  get matchIndex(): LogIndex {
    return this.#matchIndex;
  }

  /** The first entry of the next append. */
  get nextIndex(): LogIndex {
    return this.#nextIndex;
  }

  /** Unanswered appends with entries. */
  get inflightCount(): number {
    return this.#inflights.length;
  }

  get paused(): boolean {
    switch (this.#state) {
      case 'probe':
        return this.#probeSent;
      case 'replicate':
        return (
          this.#inflights.length >= this.#limits.appendsMax ||
          this.#inflightBytes >= this.#limits.bytesMax
        );
      case 'snapshot':
        return true;
    }
  }

  /** An append was sent that ends at `lastIndex` (`nextIndex - 1` if it has no entries). */
  sent(lastIndex: LogIndex, bytes: number): void {
    assert(!this.paused, 'nothing is sent to a paused follower', { state: this.#state });
    this.mustSendAppend = false;
    if (this.#state === 'probe') {
      this.#probeSent = true;
      return;
    }
    if (lastIndex < this.#nextIndex) return;
    this.#nextIndex = logIndex(lastIndex + 1);
    this.#inflights.push({ lastIndex, bytes });
    this.#inflightBytes += bytes;
  }

  /**
   * Records that the follower has all entries up to `index`, and returns whether its match index
   * has advanced. `baseIndex` is the last entry that the leader has compacted away.
   */
  accepted(index: LogIndex, baseIndex: LogIndex): boolean {
    const news = index > this.#matchIndex;
    if (news) this.#matchIndex = index;
    this.#nextIndex = logIndex(Math.max(this.#nextIndex, index + 1));
    while (this.#inflights[0] !== undefined && this.#inflights[0].lastIndex <= index) this.#free();
    if (index < this.#matchIndex) return false;
    if (this.#state === 'probe') this.#becomeReplicate();
    if (this.#state === 'snapshot' && index >= baseIndex) {
      this.#snapshotIndex = logIndex(0);
      this.#becomeReplicate();
    }
    return news;
  }

  /**
   * The follower's log does not match at `rejectedIndex`; it may match at `agreeIndex`. Returns
   * false for an outdated answer.
   */
  rejected(rejectedIndex: LogIndex, agreeIndex: LogIndex): boolean {
    if (this.#state === 'snapshot') return false;
    if (this.#state === 'replicate') {
      if (rejectedIndex <= this.#matchIndex) return false;
      this.becomeProbe();
      return true;
    }
    if (rejectedIndex !== this.#nextIndex - 1) return false;
    this.#nextIndex = logIndex(
      Math.max(Math.min(rejectedIndex, agreeIndex + 1), this.#matchIndex + 1),
    );
    this.#probeSent = false;
    return true;
  }

  /** Switches to the `probe` state, starting after the last entry that is known to match. */
  becomeProbe(): void {
    const afterSnapshot = this.#state === 'snapshot' ? this.#snapshotIndex + 1 : 0;
    this.#state = 'probe';
    this.#probeSent = false;
    this.#inflights = [];
    this.#inflightBytes = 0;
    this.#nextIndex = logIndex(Math.max(this.#matchIndex + 1, afterSnapshot));
  }

  becomeSnapshot(index: LogIndex, nowMs: number): void {
    this.becomeProbe();
    this.#state = 'snapshot';
    this.#snapshotIndex = index;
    this.#snapshotHeardMs = nowMs;
  }

  /** Another part of the snapshot was sent, so the transfer makes progress. */
  snapshotProgressed(nowMs: number): void {
    if (this.#state === 'snapshot') this.#snapshotHeardMs = nowMs;
  }

  /** The snapshot did not arrive. Probe again. */
  snapshotFailed(): void {
    if (this.#state !== 'snapshot') return;
    this.#snapshotIndex = logIndex(0);
    this.becomeProbe();
  }

  /** When the current snapshot transfer counts as failed; Infinity without one. */
  snapshotDeadlineMs(timeoutMs: number): number {
    return this.#state === 'snapshot' ? this.#snapshotHeardMs + timeoutMs : Infinity;
  }

  /** The connection broke, so messages in flight may be lost. */
  disconnected(): void {
    if (this.#state === 'snapshot') this.snapshotFailed();
    else this.becomeProbe();
  }

  /** Call it when the follower answers a heartbeat. If it lags, triggers another append, in case one was lost. */
  heartbeatAnswered(lastIndex: LogIndex): void {
    if (this.#state === 'probe') this.#probeSent = false;
    if (this.#matchIndex >= lastIndex) return;
    if (this.#state === 'replicate' && this.paused) this.#free();
    this.mustSendAppend = true;
  }

  #becomeReplicate(): void {
    this.becomeProbe();
    this.#state = 'replicate';
  }

  #free(): void {
    this.#inflightBytes -= this.#inflights.shift()?.bytes ?? 0;
  }
}
