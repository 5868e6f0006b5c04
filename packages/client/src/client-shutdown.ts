/**
 * Closes a client: first consumers and workers, whose handlers may still produce, then producers,
 * then connections. If `close` is called several times, the earliest deadline applies.
 */
import type { ClientPorts } from '@relevo/client-connection/client-ports';
import {
  DAY_MS,
  checkOptionalObjectHasMethods,
  checkOptionNames,
  checkedNumber,
} from '@relevo/client-connection/options';
import { isDoneBeforeAbort, onAbort } from '@relevo/client-connection/waiting';
import { HANDLER_DRAIN_TIMEOUT_MS } from './close-deadline.ts';
import type { CloseDeadline } from './close-deadline.ts';
import type { OpenConsumersAndWorkers } from './open-readers.ts';
import type { UnsentRecords } from './producer/producer-options.ts';
import type { AwakeAccumulatorTracker } from './producer/awake-accumulator-tracker.ts';

export interface CloseOptions {
  /**
   * The total time limit for closing, in ms. Running handlers and transactions are abandoned 1 s
   * before it, to leave time for committing. Default: 30 s for handlers, and then
   * `deliveryTimeoutMs` for pending records.
   */
  readonly timeoutMs?: number;
  /** Aborting this signal forces the close. Consumers, workers and transactions that are still open get 1 s more. */
  readonly signal?: AbortSignal;
}

/** The work that was left unfinished because `Relevo.close` timed out or was aborted. */
export interface CloseReport {
  /** The sends of these records have failed with CLOSED. */
  readonly unsent: readonly UnsentRecords[];
  /** Describes each interrupted consumer, worker or transaction. Unprocessed records will be delivered again. */
  readonly unfinished: readonly string[];
}

interface ClientShutdownDeps {
  readonly ports: Pick<ClientPorts, 'timers' | 'logger'>;
  readonly readers: OpenConsumersAndWorkers;
  readonly producers: AwakeAccumulatorTracker;
  readonly disconnect: () => void;
}

/** The time that is reserved before the close deadline to commit finished work and to leave groups. */
const LEAVE_MS = 1_000;
const WARN_AFTER_MS = 5_000;

export class ClientShutdown {
  readonly #deps: ClientShutdownDeps;
  readonly #near = new AbortController();
  readonly #passed = new AbortController();
  readonly deadline: CloseDeadline = { near: this.#near.signal, passed: this.#passed.signal };
  /** Each function removes a timer or a listener. */
  readonly #cleanUps: (() => void)[] = [];
  #closing: Promise<CloseReport> | undefined;
  #unfinished: readonly string[] = [];

  constructor(deps: ClientShutdownDeps) {
    this.#deps = deps;
  }

  get hasBegun(): boolean {
    return this.#closing !== undefined;
  }

  /**
   * Closes the client without a deadline. If a consumer's for-await loop is still processing a
   * record, this resolves early: that loop may itself be awaiting this call, which would deadlock.
   */
  async close(): Promise<void> {
    const { readers, producers } = this.#deps;
    this.#closing ??= this.#close();
    await Promise.race([readers.closeMembers(), this.#closing]);
    await (readers.members.length === 0 ? this.#closing : producers.flush());
  }

  async closeWithin(options: CloseOptions): Promise<CloseReport> {
    checkOptionNames('call of close', options, { timeoutMs: true, signal: true });
    const { timeoutMs = Infinity, signal } = options;
    checkOptionalObjectHasMethods('signal', signal, ['addEventListener', 'removeEventListener']);
    if (timeoutMs !== Infinity) {
      checkedNumber('timeoutMs', timeoutMs, 0, DAY_MS);
      this.#after(Math.max(timeoutMs - LEAVE_MS, timeoutMs / 2), () => this.#giveUp());
      this.#after(timeoutMs, () => this.#passed.abort());
    }
    this.deadline.handlersMs = Math.min(options.timeoutMs ?? HANDLER_DRAIN_TIMEOUT_MS, DAY_MS);
    this.#closing ??= this.#close();
    const abort = (): void => {
      this.#giveUp();
      this.#after(this.#unfinished.length > 0 ? LEAVE_MS : 0, () => this.#passed.abort());
    };
    if (signal?.aborted === true) this.#after(0, abort);
    this.#cleanUps.push(onAbort(signal, abort));
    return this.#closing.finally(() => this.#cleanUp());
  }

  async #close(): Promise<CloseReport> {
    const { readers, producers, ports, disconnect } = this.#deps;
    const { passed, handlersMs } = this.deadline;
    this.#after(WARN_AFTER_MS, () =>
      ports.logger.warn(
        'closing still waits: check for a handler that hangs, or a loop that was dropped without return(); close({ timeoutMs }) limits the wait',
        { waitsFor: this.#unfinishedParts(), unsent: producers.unsent() },
      ),
    );
    // Close group members first, because their running handlers may still use other consumers.
    await isDoneBeforeAbort(passed, readers.close({ onlyMembers: handlersMs !== undefined }));
    await isDoneBeforeAbort(passed, Promise.all([producers.finish(), readers.close()]));
    const report = { unsent: producers.unsent(), unfinished: this.#unfinished };
    if (report.unsent.length + report.unfinished.length > 0)
      ports.logger.warn('the client was closed before all its work was done', report);
    await isDoneBeforeAbort(passed, producers.close());
    disconnect();
    this.#cleanUp();
    return report;
  }

  #giveUp(): void {
    if (this.deadline.near.aborted) return;
    this.#unfinished = this.#unfinishedParts();
    this.#near.abort();
    void this.#deps.producers.endTransactions(0);
    void this.#deps.producers.flush();
  }

  #unfinishedParts(): string[] {
    const { readers, producers } = this.#deps;
    const names = readers.members.map(({ name }) => name);
    return [...new Set(names), ...(producers.hasTransactions ? ['a transaction'] : [])];
  }

  #after(ms: number, run: () => void): void {
    const timer = this.#deps.ports.timers.after(ms, run);
    this.#cleanUps.push(() => timer.cancel());
  }

  #cleanUp(): void {
    for (const cleanUp of this.#cleanUps.splice(0)) cleanUp();
  }
}
