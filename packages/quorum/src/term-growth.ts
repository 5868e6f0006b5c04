/**
 * Limits how fast messages may raise the term. Terms never decrease, and there are only 2^31 of
 * them: anybody who could raise them at will could disable the quorum for good, because a restart
 * keeps the term. An election raises the term by one. So messages may raise it by
 *
 *     10,000 terms initially, which is also the maximum, plus 10 more each second
 *
 * and further if the sender itself confirms the term. A voter that was away while the others held
 * more elections refuses the first message, asks its sender at the sender's own address, and
 * accepts the next one. A caller that only pretends to be a voter cannot answer there. At 10 per
 * second the terms last for seven years, with a log line each minute.
 */
import type { BrokerId, Term } from '@relevo/base/ids';
import type { Clock, Logger } from '@relevo/base/ports';
import { TERM_MAX } from '@relevo/raft/limits';

const BUDGET_MAX = 10_000;
const BUDGET_PER_MS = 0.01;
const LINE_EVERY_MS = 60_000;
/**
 * Messages with an implausibly high term are logged only after this many in a row were refused. A
 * real voter confirms its term sooner, and then its messages are accepted.
 */
const UNCONFIRMED_MAX = 3;
const TERMS_LEFT_MIN = 2 ** 28;

/** True if the term is close to `TERM_MAX`. A quorum never gets that far by its own elections. */
export const areNearlyUsedUp = (term: Term): boolean => TERM_MAX - term < TERMS_LEFT_MIN;

export class TermGrowth {
  readonly #clock: Clock;
  readonly #logger: Logger;
  readonly #ask: (peer: BrokerId) => void;
  /** The Raft term that each peer reported when this node last called it. Terms up to it are trusted. */
  readonly #confirmed = new Map<BrokerId, number>();
  #budget = BUDGET_MAX;
  #asOfMs: number;
  /** How many messages were refused for an implausibly high term since a message last raised the local term. */
  #refused = 0;
  #lineDueMs = -Infinity;

  /** `ask` must request the peer's current Raft term, and pass the reply to the method `confirmed`. */
  constructor(
    deps: { readonly clock: Clock; readonly logger: Logger },
    ask: (peer: BrokerId) => void,
  ) {
    this.#clock = deps.clock;
    this.#logger = deps.logger;
    this.#ask = ask;
    this.#asOfMs = deps.clock.monotonicMs();
  }

  /**
   * Why a message with `term` must be refused by a voter whose term is `ours`; undefined: it is
   * fine.
   */
  problemWith(term: Term, ours: Term, from: BrokerId): string | undefined {
    const jump = term - ours;
    if (jump <= 0 || this.#isConfirmed(term, from)) return undefined;
    const left = this.#left();
    if (jump <= left) return undefined;
    this.#refused++;
    this.#ask(from);
    this.#tell(term, ours, from);
    return `term ${term} is ${jump} above the term of this node, ${ours}, and node ${from} has not confirmed it`;
  }

  confirmed(peer: BrokerId, term: number): void {
    this.#confirmed.set(peer, term);
  }

  /** Charges an increase of the local Raft term to the rate limit, unless the peer `from` has confirmed it. */
  grown(before: Term, after: Term, from: BrokerId): void {
    if (after <= before) return;
    this.#refused = 0;
    if (!this.#isConfirmed(after, from)) this.#budget = Math.max(0, this.#left() - after + before);
  }

  #isConfirmed(term: Term, from: BrokerId): boolean {
    return term <= (this.#confirmed.get(from) ?? 0);
  }

  #left(): number {
    const nowMs = this.#clock.monotonicMs();
    this.#budget = Math.min(BUDGET_MAX, this.#budget + (nowMs - this.#asOfMs) * BUDGET_PER_MS);
    this.#asOfMs = nowMs;
    return Math.floor(this.#budget);
  }

  #tell(term: Term, ours: Term, from: BrokerId): void {
    const nowMs = this.#clock.monotonicMs();
    if (this.#refused < UNCONFIRMED_MAX || nowMs < this.#lineDueMs) return;
    this.#lineDueMs = nowMs + LINE_EVERY_MS;
    this.#logger.error('refused messages that would raise the term of the quorum too far', {
      claimedSender: from,
      term,
      ours,
      refused: this.#refused,
      do:
        'without a cluster secret anybody who can reach the listener can send them: set cluster.secret.file ' +
        'on every node (deploy/README.md, "The cluster secret")',
    });
  }
}
