/**
 * Tracks a client's running transactions, and the record accumulators that are in use ("awake").
 * Idle producers are not tracked, so they can be garbage-collected without `close`.
 *
 * An accumulator releases its streams, timers and listeners when it has been idle for `IDLE_MS`, or
 * when more than `IDLE_MAX` are idle. It keeps its producer id and sequence numbers. The next record
 * wakes it.
 */
import type { TimerHandle } from '@relevo/base/ports';
import type { ClientPorts } from '@relevo/client-connection/client-ports';
import { Accumulator } from './accumulator.ts';
import type { AccumulatorDeps, AccumulatorEvents, ProducerTopicWaitCause } from './accumulator.ts';
import { DEFAULT_PRODUCER_SETTINGS } from './producer-options.ts';
import type { UnsentRecords } from './producer-options.ts';

interface Transactions {
  close(timeoutMs?: number): Promise<void>;
  waits(): readonly ProducerTopicWaitCause[];
}

const IDLE_MS = 10_000;
/** How many idle accumulators may keep their gRPC streams open. A broker connection allows only 500 streams. */
const IDLE_MAX = 100;

export class AwakeAccumulatorTracker implements AccumulatorEvents {
  /** The producers with a `transactionalId`. Each keeps its id from expiring until it is closed or fenced. */
  readonly idHolders: Set<Transactions> = new Set();
  readonly #ports: Pick<ClientPorts, 'clock' | 'timers'>;
  readonly #awake = new Set<Accumulator>();
  /** When each accumulator last became empty, oldest first. An entry stays even if new records arrive. */
  readonly #idleSinceMs = new Map<Accumulator, number>();
  readonly #running = new Map<Promise<unknown>, Transactions>();
  #shared: Accumulator | undefined;
  #timer: TimerHandle | undefined;
  #isClosing = false;

  constructor(ports: Pick<ClientPorts, 'clock' | 'timers'>) {
    this.#ports = ports;
  }

  /** The client's active accumulators, including those of internal producers. No other has pending records. */
  get awake(): ReadonlySet<Accumulator> {
    return this.#awake;
  }

  /** True: no producer accepts records any more. */
  get isClosing(): boolean {
    return this.#isClosing;
  }

  get hasTransactions(): boolean {
    return this.#running.size > 0;
  }

  /**
   * Returns the accumulator that all producers with default options share. It is replaced if its
   * producer id may have been fenced, as happens when the cluster is restored from a backup.
   */
  shared(deps: AccumulatorDeps): Accumulator {
    if (this.#shared === undefined || this.#shared.mayBeFenced)
      this.#shared = new Accumulator({ settings: DEFAULT_PRODUCER_SETTINGS }, deps);
    return this.#shared;
  }

  /** Tracks a running transaction until `work` settles, so that closing the client can wait for it or abort it. */
  hold(transactions: Transactions, work: Promise<unknown>): void {
    const release = (): void => void this.#running.delete(work);
    this.#running.set(work, transactions);
    work.then(release, release);
  }

  onIdle(accumulator: Accumulator): void {
    this.#awake.add(accumulator);
    if (this.#isClosing) return;
    this.#idleSinceMs.delete(accumulator);
    this.#idleSinceMs.set(accumulator, this.#ports.clock.monotonicMs());
    if (this.#timer === undefined) this.#sweepAfter(IDLE_MS);
    if (this.#idleSinceMs.size === IDLE_MAX + 1) this.#ports.timers.soon(() => this.#sweep());
  }

  onReleased(accumulator: Accumulator): void {
    this.#awake.delete(accumulator);
    this.#idleSinceMs.delete(accumulator);
  }

  /** For health checks: what the pending records and the running transactions wait for. */
  waits(): ProducerTopicWaitCause[] {
    return [...this.#awake, ...new Set(this.#running.values())].flatMap((each) => each.waits());
  }

  unsent(): UnsentRecords[] {
    const sums = new Map<string, UnsentRecords>();
    for (const records of [...this.#awake].flatMap((each) => each.unsent())) {
      const key = `${records.outcomeUnknown} ${records.topic}`;
      const recordCount = records.recordCount + (sums.get(key)?.recordCount ?? 0);
      sums.set(key, { ...records, recordCount });
    }
    return [...sums.values()];
  }

  /** Resolves when all current records are settled. Each send reports its own failure. */
  async flush(): Promise<void> {
    await Promise.allSettled([...this.#awake].map((each) => each.flush()));
  }

  /** Aborts the transactions that still run after `timeoutMs`. Default: the delivery timeout of their producer. */
  async endTransactions(timeoutMs?: number): Promise<void> {
    const all = new Set([...this.#running.values(), ...this.idHolders]);
    await Promise.all([...all].map((each) => each.close(timeoutMs)));
  }

  /** Accepts no more records or transactions, and waits for the pending ones. */
  async finish(): Promise<void> {
    this.#isClosing = true;
    await Promise.all([this.flush(), this.endTransactions()]);
  }

  /** Fails the pending records with CLOSED, and ends all streams. */
  async close(): Promise<void> {
    this.#isClosing = true;
    this.#timer?.cancel();
    this.#idleSinceMs.clear();
    await Promise.all([
      this.endTransactions(0),
      ...[...this.#awake].map((each) => each.end(Infinity)),
    ]);
  }

  #sweepAfter(ms: number): void {
    this.#timer = this.#ports.timers.after(ms, () => this.#sweep());
  }

  #sweep(): void {
    this.#timer?.cancel();
    this.#timer = undefined;
    const nowMs = this.#ports.clock.monotonicMs();
    for (const [accumulator, sinceMs] of this.#idleSinceMs) {
      const leftMs = Math.floor(sinceMs + IDLE_MS - nowMs);
      if (leftMs > 0 && this.#idleSinceMs.size <= IDLE_MAX) return this.#sweepAfter(leftMs);
      this.#idleSinceMs.delete(accumulator);
      if (accumulator.isIdle) void accumulator.releaseResources();
    }
  }
}
