/**
 * Callers that wait for the quorum: proposals wait until their entry is applied, reads until the
 * state machine has caught up.
 */
import { ApiError } from '@relevo/base/errors';
import type { LogIndex, Term } from '@relevo/base/ids';
import type { RaftLogEntry } from '@relevo/raft/messages';

interface Waiter {
  readonly index: LogIndex;
  readonly resolve: (index: LogIndex) => void;
  readonly reject: (error: ApiError) => void;
}

interface ProposalWaiter extends Waiter {
  readonly term: Term;
}

interface ReadWaiter {
  readonly resolve: () => void;
  readonly reject: (error: ApiError) => void;
}

/** The outcome is unknown: the next leader may or may not commit the entry. */
export const leadershipLostError = (what: string): ApiError =>
  new ApiError(
    'NOT_CONTROLLER',
    `this node lost the leadership of the quorum: the outcome of ${what} is unknown; ask the new leader`,
  );

export class PendingRaftRequests {
  /** The proposals that wait to be applied, in the order of their log indexes. */
  #proposals: ProposalWaiter[] = [];
  /** The reads that wait for a majority to confirm this leader, by the id that was passed to the Raft core. */
  readonly #reads = new Map<number, ReadWaiter>();
  /** The reads whose leadership check has passed, and that wait for entries to be applied. */
  #confirmedReads: Waiter[] = [];

  /** Resolves when the proposed entry is applied. Rejects if an entry of another term takes its index. */
  forProposal(index: LogIndex, term: Term): Promise<LogIndex> {
    return new Promise((resolve, reject) => {
      this.#proposals.push({ index, term, resolve, reject });
    });
  }

  forRead(context: number): Promise<void> {
    return new Promise((resolve, reject) => {
      this.#reads.set(context, { resolve, reject });
    });
  }

  confirmRead(context: number, index: LogIndex): void {
    const read = this.#reads.get(context);
    this.#reads.delete(context);
    if (read === undefined) return;
    this.#confirmedReads.push({ index, resolve: () => read.resolve(), reject: read.reject });
  }

  dropRead(context: number): void {
    const read = this.#reads.get(context);
    this.#reads.delete(context);
    read?.reject(leadershipLostError('a read'));
  }

  /** Settles the proposals up to these applied entries. A proposal fails if its entry has another term. */
  applied(entries: readonly RaftLogEntry[]): void {
    for (const { index, term } of entries) {
      while (this.#proposals[0] !== undefined && this.#proposals[0].index <= index) {
        const [proposal] = this.#proposals.splice(0, 1);
        if (proposal?.index === index && proposal.term === term) proposal.resolve(index);
        else proposal?.reject(leadershipLostError('a proposal'));
      }
    }
  }

  /** Answers the reads that the state machine has caught up with. */
  answerReads(appliedIndex: LogIndex): void {
    if (this.#confirmedReads.length === 0) return;
    const ready = this.#confirmedReads.filter((read) => read.index <= appliedIndex);
    if (ready.length === 0) return;
    this.#confirmedReads = this.#confirmedReads.filter((read) => read.index > appliedIndex);
    for (const read of ready) read.resolve(read.index);
  }

  /** Leadership is lost: the outcome of all proposals is unknown. */
  dropProposals(): void {
    for (const proposal of this.#proposals.splice(0))
      proposal.reject(leadershipLostError('a proposal'));
  }

  /** Rejects all waiting proposals and reads, because the quorum has stopped. */
  dropAll(error: ApiError): void {
    const reads = [...this.#reads.values(), ...this.#confirmedReads.splice(0)];
    this.#reads.clear();
    for (const call of [...this.#proposals.splice(0), ...reads]) call.reject(error);
  }
}
