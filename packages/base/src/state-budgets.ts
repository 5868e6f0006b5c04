/**
 * The budgets for state that clients create, which keep any client from filling a broker's heap.
 *
 * Whoever holds such state reports its estimated size with `add`, and asks for `refusal` before it
 * creates more for a newcomer. `add` itself never fails, so loading and replication may exceed a budget.
 *
 * Most clusters have much of only one kind, so the shares add up to more than the heap. A budget
 * therefore shrinks when the other kinds leave less than its share, but never below a minimum.
 */
import { limitedLogger } from './limited-logger.ts';
import type { Logger, Ports } from './ports.ts';

export type StateKind = 'producers' | 'transactional_ids';

interface KindFacts {
  /** The kind's name in a sentence. */
  readonly noun: string;
  /** The part of the heap that the kind may use, without the broker's own needs. */
  readonly share: number;
  /** What to do at the budget, besides giving the brokers more memory. */
  readonly advice: string;
}

export const STATE_KINDS: Readonly<Record<StateKind, KindFacts>> = {
  producers: {
    noun: 'idempotent producers',
    share: 0.4,
    advice: 'reuse producers instead of creating one for each record',
  },
  transactional_ids: {
    noun: 'transactional ids',
    share: 0.6,
    advice: 'reuse transactional ids, or lower transactional.id.expiration.ms',
  },
};

const MIB = 1024 * 1024;
/** The heap that a broker needs without any client. */
const OWN_BYTES = 48 * MIB;
/** The share of all kinds together. The rest is for partitions, requests and garbage. */
const TOTAL_SHARE = 0.7;
/** Each kind gets this share whatever the others use, so that one careless application does not shut out all. */
const SHARE_MIN = 0.01;

/** A broker has one instance. */
export class StateBudgets {
  readonly #roomBytes: number;
  readonly #logger: Logger | undefined;
  readonly #used = new Map<StateKind, number>();
  readonly #refusals = new Map<StateKind, number>();
  #totalBytes = 0;

  /** `heapBytes` is the most that long-lived objects can take before the process dies. */
  constructor(heapBytes: number, deps?: Pick<Ports, 'clock' | 'logger' | 'metrics'>) {
    this.#roomBytes = Math.max(heapBytes - OWN_BYTES, heapBytes / 4);
    if (deps === undefined) return;
    this.#logger = limitedLogger(deps);
    const byKind = (read: (kind: StateKind) => number) => () =>
      KINDS.map((kind) => ({ labels: { kind }, value: read(kind) }));
    deps.metrics.measure(
      'relevo_client_state_bytes',
      'Estimated memory of the state that clients have created',
      byKind((kind) => this.usedBytes(kind)),
    );
    deps.metrics.measure(
      'relevo_client_state_budget_bytes',
      'The most memory that a kind of state may take now',
      byKind((kind) => this.limitBytes(kind)),
    );
    deps.metrics.measure(
      'relevo_client_state_refusals_total',
      'Requests for new state that were refused at its budget',
      byKind((kind) => this.#refusals.get(kind) ?? 0),
      'counter',
    );
  }

  /** Notes that the state of a kind has grown, or with negative `bytes` that it has shrunk. */
  add(kind: StateKind, bytes: number): void {
    this.#used.set(kind, this.usedBytes(kind) + bytes);
    this.#totalBytes += bytes;
  }

  usedBytes(kind: StateKind): number {
    return this.#used.get(kind) ?? 0;
  }

  limitBytes(kind: StateKind): number {
    const room = this.#roomBytes;
    const left = room * TOTAL_SHARE - (this.#totalBytes - this.usedBytes(kind));
    return Math.floor(Math.max(room * SHARE_MIN, Math.min(room * STATE_KINDS[kind].share, left)));
  }

  hasRoom(kind: StateKind, bytes = 1): boolean {
    return this.usedBytes(kind) + bytes <= this.limitBytes(kind);
  }

  /**
   * Returns undefined if `bytes` more fit. Otherwise it counts and logs a refusal, and returns its
   * message. The caller adds a code that clients retry for its kind of request.
   */
  refusal(kind: StateKind, bytes = 1): string | undefined {
    if (this.hasRoom(kind, bytes)) return undefined;
    this.#refusals.set(kind, (this.#refusals.get(kind) ?? 0) + 1);
    const { noun, advice } = STATE_KINDS[kind];
    const size = `${(this.limitBytes(kind) / MIB).toFixed(1)} MiB`;
    const message = `the broker's memory budget for ${noun} (${size}) is full, so new ones must wait; ${advice}, or give the brokers a larger heap`;
    // Many of Kafka's responses have no room for a message, so the log must say it too.
    this.#logger?.warn(`refusing new ${noun}`, { why: message });
    return message;
  }
}

const isStateKind = (name: string): name is StateKind => name in STATE_KINDS;

const KINDS = Object.keys(STATE_KINDS).filter(isStateKind);
