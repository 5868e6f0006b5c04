/**
 * Limits how fast incoming messages may raise the Raft term. There are only 2^31 terms, and they
 * never decrease, so a forged message with a huge term could disable the quorum permanently.
 *
 * The limit is a token bucket that holds 10,000 terms and gains 10 per second. At that rate the
 * terms last for seven years. A message over the limit is refused, and this node asks the claimed
 * sender for its term, at its known address, where an impostor cannot answer. Terms up to the
 * answer are then accepted, so a voter that has missed many elections can still catch up.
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
export const isTermNearMax = (term: Term): boolean => TERM_MAX - term < TERMS_LEFT_MIN;

export class TermGrowthLimiter {
  readonly #clock: Clock;
  readonly #logger: Logger;
  readonly #ask: (peer: BrokerId) => void;
  /** The Raft term that each peer reported when this node last called it. Terms up to it are trusted. */
  readonly #confirmed = new Map<BrokerId, number>();
  #budget = BUDGET_MAX;
  #asOfMs: number;
  /** How many messages were refused for an implausibly high term since a message last raised the local term. */
  #refused = 0;
  #nextLogMs = -Infinity;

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

  /** Returns an error message if a message's `term` is implausibly far above this node's term, `ours`. */
  problemWith(term: Term, ours: Term, from: BrokerId): string | undefined {
    const jump = term - ours;
    if (jump <= 0 || this.#isConfirmed(term, from)) return undefined;
    const left = this.#remainingBudget();
    if (jump <= left) return undefined;
    this.#refused++;
    this.#ask(from);
    this.#logRefusals(term, ours, from);
    return `term ${term} is ${jump} above the term of this node, ${ours}, and node ${from} has not confirmed it`;
  }

  confirmed(peer: BrokerId, term: number): void {
    this.#confirmed.set(peer, term);
  }

  /** Call it after a message has raised the local Raft term. Counts the increase against the rate limit for terms. */
  grown(before: Term, after: Term, from: BrokerId): void {
    if (after <= before) return;
    this.#refused = 0;
    if (!this.#isConfirmed(after, from))
      this.#budget = Math.max(0, this.#remainingBudget() - after + before);
  }

  #isConfirmed(term: Term, from: BrokerId): boolean {
    return term <= (this.#confirmed.get(from) ?? 0);
  }

  #remainingBudget(): number {
    const nowMs = this.#clock.monotonicMs();
    this.#budget = Math.min(BUDGET_MAX, this.#budget + (nowMs - this.#asOfMs) * BUDGET_PER_MS);
    this.#asOfMs = nowMs;
    return Math.floor(this.#budget);
  }

  #logRefusals(term: Term, ours: Term, from: BrokerId): void {
    const nowMs = this.#clock.monotonicMs();
    if (this.#refused < UNCONFIRMED_MAX || nowMs < this.#nextLogMs) return;
    this.#nextLogMs = nowMs + LINE_EVERY_MS;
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
