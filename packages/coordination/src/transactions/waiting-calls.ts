import type { CallId } from '../shard.ts';

/** How long a request waits for the previous transaction's markers. This is longer than a leader failover. */
const WAIT_MS = 3_000;

export interface WaitingCall<Request> {
  readonly call: CallId;
  readonly id: string;
  readonly asked: Request;
  readonly untilMs: number;
}

/** The requests that wait for the previous transaction of their transactional id to complete, oldest first. */
export class WaitingCalls<Request> {
  readonly #byCall = new Map<CallId, WaitingCall<Request>>();
  readonly #byId = new Map<string, Set<WaitingCall<Request>>>();

  get oldest(): WaitingCall<Request> | undefined {
    return this.#byCall.values().next().value;
  }

  of(id: string): readonly WaitingCall<Request>[] {
    return [...(this.#byId.get(id) ?? [])];
  }

  /** Queues a request. If it is already queued, it keeps its position and its deadline. */
  add(call: CallId, id: string, asked: Request, nowMs: number): void {
    if (this.#byCall.has(call)) return;
    const waiting = { call, id, asked, untilMs: nowMs + WAIT_MS };
    this.#byCall.set(call, waiting);
    this.#byId.set(id, (this.#byId.get(id) ?? new Set<WaitingCall<Request>>()).add(waiting));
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
