import type { CallId } from '../shard.ts';

/** How long a request waits for the previous transaction's markers. This is longer than a leader failover. */
const WAIT_MS = 3_000;

export interface WaitingTransactionCall<Request> {
  readonly call: CallId;
  readonly id: string;
  readonly asked: Request;
  readonly untilMs: number;
}

/** The requests that wait for the previous transaction of their transactional id to complete, oldest first. */
export class WaitingTransactionCalls<Request> {
  readonly #byCall = new Map<CallId, WaitingTransactionCall<Request>>();
  readonly #byId = new Map<string, Set<WaitingTransactionCall<Request>>>();

  get oldest(): WaitingTransactionCall<Request> | undefined {
    return this.#byCall.values().next().value;
  }

  of(id: string): readonly WaitingTransactionCall<Request>[] {
    return [...(this.#byId.get(id) ?? [])];
  }

  /** Queues a request. If it is already queued, it keeps its position and its deadline. */
  add(call: CallId, id: string, asked: Request, nowMs: number): void {
    if (this.#byCall.has(call)) return;
    const waiting = { call, id, asked, untilMs: nowMs + WAIT_MS };
    this.#byCall.set(call, waiting);
    this.#byId.set(
      id,
      (this.#byId.get(id) ?? new Set<WaitingTransactionCall<Request>>()).add(waiting),
    );
  }

  delete(call: CallId): void {
    const waiting = this.#byCall.get(call);
    if (waiting === undefined) return;
    this.#byCall.delete(call);
    const others = this.#byId.get(waiting.id);
    others?.delete(waiting);
    if (others?.size === 0) this.#byId.delete(waiting.id);
  }
}
