/**
 * Linearizable reads that wait until the leader has confirmed that it still leads (Raft thesis,
 * 6.4). Waiting reads are grouped into numbered rounds. Heartbeats carry the latest round's number,
 * and followers echo it. A round is confirmed once a majority has echoed its number or a higher
 * one. A read normally triggers heartbeats at once; a lazy read waits for the next ones.
 */
import { assert } from '@relevo/base/assert';
import { logIndex, type LogIndex } from '@relevo/base/ids';
import type { RaftReadIndexState } from './ready.ts';

interface Round {
  readonly number: number;
  readonly index: LogIndex;
  readonly contexts: readonly number[];
}

export class RaftReadIndexRequests {
  #round = 0;
  #waiting: number[] = [];
  #hasUrgent = false;
  #rounds: Round[] = [];
  readonly #contexts = new Set<number>();

  /** The number of the latest batch of linearizable reads. Heartbeats carry it, and followers echo it. */
  get round(): number {
    return this.#round;
  }

  get size(): number {
    return this.#contexts.size;
  }

  get hasWaiting(): boolean {
    return this.#waiting.length > 0;
  }

  /** Whether a waiting read needs heartbeats to be sent now to confirm leadership, not at the next interval. */
  get hasUrgent(): boolean {
    return this.#hasUrgent;
  }

  add(context: number, awaitsHeartbeat: boolean): void {
    assert(!this.#contexts.has(context), 'a read context is used once', { context });
    this.#contexts.add(context);
    this.#waiting.push(context);
    this.#hasUrgent ||= !awaitsHeartbeat;
  }

  /** Puts all waiting linearizable reads into a new batch, with `commit` as their read index. */
  startRound(commit: LogIndex): void {
    this.#round++;
    this.#rounds.push({ number: this.#round, index: commit, contexts: this.#waiting });
    this.#waiting = [];
    this.#hasUrgent = false;
  }

  /** Removes and returns the reads confirmed by `ackedRound`, the highest heartbeat number a majority has echoed. */
  confirmed(ackedRound: number): RaftReadIndexState[] {
    const states: RaftReadIndexState[] = [];
    let last = logIndex(0);
    while (this.#rounds[0] !== undefined && this.#rounds[0].number <= ackedRound) {
      const { index, contexts } = this.#rounds[0];
      assert(index >= last, 'later reads see at least as much', { index, last });
      last = index;
      this.#rounds.shift();
      for (const context of contexts) {
        this.#contexts.delete(context);
        states.push({ context, index });
      }
    }
    return states;
  }

  /** Cancels all pending linearizable reads, and returns the ids that their callers gave them. */
  drop(): number[] {
    const contexts = [...this.#contexts];
    this.#contexts.clear();
    this.#waiting = [];
    this.#hasUrgent = false;
    this.#rounds = [];
    return contexts;
  }
}
