/**
 * Checks that two workers of a queue with `by: 'key'` never run one key at once (invariant S8). The
 * signal of the first must fire before the second starts, and soon after its worker is cut off. A
 * worker whose event loop is blocked gets one block longer for both.
 */

/** The manual promises that a job's signal fires this soon after its worker is cut off from all brokers. */
const SIGNAL_WITHIN_MS = 2_500;

/** One call of a handler. */
export interface ObservedHandlerInvocation {
  readonly host: string;
  readonly key: string;
  readonly offset: number;
  readonly signal: AbortSignal;
}

export class KeyMutualExclusionChecker {
  /** For each process whose event loop is blocked again and again, the length of one block. */
  readonly blockMs: Map<string, number> = new Map();
  readonly #nowMs: () => number;
  /** The running handlers. Those that must stop have the time by which their signal must fire. */
  readonly #runs = new Map<
    ObservedHandlerInvocation,
    { readonly byMs: number; readonly why: string } | undefined
  >();
  readonly #anomalies: string[] = [];

  constructor(nowMs: () => number) {
    this.#nowMs = nowMs;
  }

  /** Notes that a handler starts. Returns a function to call when it ends. */
  started(run: ObservedHandlerInvocation): () => void {
    for (const other of this.#runs.keys()) {
      if (other.key !== run.key || other.signal.aborted) continue;
      this.#setStopDeadline(other, 0, `S8 two-workers: ${run.host} has started job ${run.offset}`);
    }
    this.#runs.set(run, undefined);
    const end = (): void => {
      this.#anomalies.push(...this.#lateness(run));
      this.#runs.delete(run);
    };
    run.signal.addEventListener('abort', end);
    return end;
  }

  cutOff(host: string): void {
    for (const run of this.#runs.keys())
      if (run.host === host)
        this.#setStopDeadline(run, SIGNAL_WITHIN_MS, `S8 late-signal: ${host} was cut off`);
  }

  died(host: string): void {
    for (const run of this.#runs.keys()) if (run.host === host) this.#runs.delete(run);
  }

  check(): string[] {
    return [...this.#anomalies, ...[...this.#runs.keys()].flatMap((run) => this.#lateness(run))];
  }

  #setStopDeadline(run: ObservedHandlerInvocation, withinMs: number, what: string): void {
    const nowMs = this.#nowMs();
    const byMs = nowMs + withinMs + (this.blockMs.get(run.host) ?? 0);
    if (byMs < (this.#runs.get(run)?.byMs ?? Infinity))
      this.#runs.set(run, { byMs, why: `${what} at ${Math.round(nowMs)} ms` });
  }

  #lateness(run: ObservedHandlerInvocation): string[] {
    const due = this.#runs.get(run);
    if (due === undefined || this.#nowMs() <= due.byMs) return [];
    const job = `job ${run.offset} of "${run.key}" on ${run.host}`;
    return [`${due.why}, but the signal of ${job} had not fired at ${Math.round(due.byMs)} ms`];
  }
}
