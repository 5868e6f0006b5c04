/**
 * Runs the transactions of one transactional id, one after the other:
 *
 *   get the epoch --> run the function --> write records and offsets, at the same time --> commit | abort
 */
import { errorMessageOf } from '@relevo/base/errors';
import type { TimerHandle } from '@relevo/base/ports';
import { isRecordRefused } from '@relevo/client-core/partition-producer';
import type { ProducerIdentity } from '@relevo/client-core/partition-producer';
import { RelevoError, abortedError, closedError } from '@relevo/client-connection/errors';
import type { RelevoErrorCode } from '@relevo/client-connection/errors';
import { isDoneWithin, onAbort } from '@relevo/client-connection/waiting';
import { Accumulator } from '../producer/accumulator.ts';
import type { AccumulatorDeps, ProducerTopicWaitCause } from '../producer/accumulator.ts';
import { OpenTransaction } from './open-transaction.ts';
import { sendOffsets } from './send-offsets.ts';
import type { TransactionOffsets } from './send-offsets.ts';
import { TransactionSession, transactionAbortedError } from './transaction-session.ts';
import type { TransactionSettings } from './transaction-session.ts';

export interface TransactionRunRequest<Result> {
  readonly work: (open: OpenTransaction) => Result | PromiseLike<Result>;
  /** The consumer offsets to commit. `offsets.committed()` or `offsets.failed()` is called with the outcome. */
  readonly offsets?: TransactionOffsets | undefined;
  /** How many times `work` may run if the transaction keeps failing with TRANSACTION_ABORTED. Default: 1. */
  readonly attempts?: number | undefined;
  /** Called before each retry, which is skipped if it returns false. */
  readonly mayRepeat?: () => boolean;
  readonly signal?: AbortSignal | undefined;
}

const WAITING_MAX = 10_000;
/** How long `close` waits for the answer to its abort. */
const CLOSE_ABORT_MS = 1_000;

const TRANSIENT: ReadonlySet<RelevoErrorCode> = new Set<RelevoErrorCode>([
  'TRANSACTION_ABORTABLE',
  'INVALID_TXN_STATE',
  'INVALID_PRODUCER_EPOCH',
  'INVALID_PRODUCER_ID_MAPPING',
  'PRODUCER_FENCED',
  'UNKNOWN_PRODUCER_ID',
  'OUT_OF_ORDER_SEQUENCE_NUMBER',
  'DELIVERY_TIMED_OUT',
  'TIMED_OUT',
]);

/**
 * Whether a write that failed with this error can succeed in a new transaction. That includes a
 * batch rejected on a retry: it may just be too large, and a new transaction can send it in parts.
 */
export const isRetriableInNewTransaction = ({ code, outcomeUnknown }: RelevoError): boolean =>
  TRANSIENT.has(code) || (isRecordRefused(code) && outcomeUnknown);

/** Whether a consumer can recover from this transaction error by rewinding to its committed offsets. */
export const isRecoverableByRewind = ({ code, outcomeUnknown }: RelevoError): boolean =>
  outcomeUnknown ||
  code === 'TRANSACTION_ABORTED' ||
  code === 'FENCED_MEMBER_EPOCH' ||
  code === 'TIMED_OUT';

export class TransactionRunner {
  readonly #settings: TransactionSettings;
  readonly #deps: AccumulatorDeps;
  readonly #session: TransactionSession;
  readonly #accumulator: Accumulator;
  /** Resolves when all transactions have ended. */
  #last: Promise<unknown> = Promise.resolve();
  #waiting = 0;
  #isClosed = false;
  #renewal: TimerHandle | undefined;
  /** Fails the open transaction at once, without waiting for the application's callback to return. */
  #interrupt: ((error: RelevoError) => void) | undefined;

  constructor(settings: TransactionSettings, deps: AccumulatorDeps) {
    this.#settings = settings;
    this.#deps = deps;
    this.#session = new TransactionSession(settings, deps);
    this.#accumulator = new Accumulator(
      { settings: settings.producer, transactional: this.#session },
      deps,
    );
  }

  get bufferedBytes(): number {
    return this.#accumulator.bufferedBytes;
  }

  /** For health checks: the call that the coordinator has not answered, if any. */
  waits(): readonly ProducerTopicWaitCause[] {
    return this.#session.waits();
  }

  /** Whether the coordinator has yet to confirm the last transaction's commit or abort. */
  get isUnsettled(): boolean {
    return this.#session.isUnsettled;
  }

  /**
   * Fences earlier producers with our transactional id, in the background. If that fails, the first
   * transaction tries again.
   */
  fenceEarlierProducers(): void {
    this.#session.begin().catch((error: unknown) => {
      this.#deps.ports.logger.debug('could not take over the transactional id', {
        why: errorMessageOf(error),
      });
    });
  }

  /**
   * Fences earlier producers with this transactional id, and keeps the id alive until `close`. If
   * the id expired, the coordinator would forget its epoch, and a fenced producer could use it
   * again.
   */
  fenceAndKeepIdAlive(onReleased: () => void): void {
    if (this.#isClosed || this.#session.fenced !== undefined) return onReleased();
    this.fenceEarlierProducers();
    this.#renewal = this.#deps.ports.timers.after(this.#session.renewalMs, () => {
      this.#last = this.#last.then(() => this.fenceAndKeepIdAlive(onReleased));
    });
  }

  /** See `Producer.transaction`. */
  run<Result>(request: TransactionRunRequest<Result>): Promise<Result> {
    if (this.#waiting >= WAITING_MAX) {
      request.offsets?.failed?.();
      const message = `${WAITING_MAX} transactions are already waiting; await them, or use more producers`;
      return Promise.reject(new RelevoError('BUFFER_FULL', message));
    }
    this.#waiting++;
    const done = this.#last.then(() => this.#runWithAttempts(request));
    this.#last = done.catch(() => undefined);
    return done;
  }

  /** Waits for the transactions, at most `timeoutMs`, and aborts the rest. */
  async close(timeoutMs: number): Promise<void> {
    const { timers } = this.#deps.ports;
    await isDoneWithin(timers, timeoutMs, this.#last);
    this.#isClosed = true;
    this.#renewal?.cancel();
    this.#interrupt?.(closedError('the producer'));
    await isDoneWithin(
      timers,
      this.#deps.connections.allowing(CLOSE_ABORT_MS),
      this.#last,
      this.#deps.deadline?.passed,
    );
    this.#session.close();
    await this.#accumulator.close(0);
  }

  async #runWithAttempts<Result>(request: TransactionRunRequest<Result>): Promise<Result> {
    const { offsets, attempts = 1 } = request;
    this.#waiting--;
    for (let attempt = 1; ; attempt++) {
      try {
        const result = await this.#runOnce(request, attempt);
        offsets?.committed?.();
        return result;
      } catch (error) {
        const wasAborted = error instanceof RelevoError && error.code === 'TRANSACTION_ABORTED';
        if (wasAborted && attempt < attempts && request.mayRepeat?.() !== false) continue;
        offsets?.failed?.();
        throw error;
      }
    }
  }

  async #runOnce<Result>(request: TransactionRunRequest<Result>, attempt: number): Promise<Result> {
    this.#throwIfCancelled(request);
    const identity = await this.#begin(request);
    this.#throwIfCancelled(request);
    const open = new OpenTransaction(this.#accumulator, attempt);
    let result: Result;
    try {
      result = await this.#runCallback(open, identity, request);
    } catch (error) {
      const { failure } = open;
      open.fail(endedError());
      this.#accumulator.reset(endedError);
      if (open.hasWrites) await this.#session.abort();
      throw failure !== undefined && error === failure ? this.#errorAfterAbort(failure) : error;
    }
    this.#accumulator.reset(endedError);
    if (open.hasWrites) await this.#session.commit();
    return result;
  }

  /** Gets the producer epoch, and waits for earlier transactions that commit offsets of the same consumer. */
  async #begin({ signal, offsets }: TransactionRunRequest<unknown>): Promise<ProducerIdentity> {
    const aborted = Promise.withResolvers<never>();
    const stopListening = onAbort(signal, () =>
      aborted.reject(abortedError('the transaction', { cause: signal?.reason })),
    );
    try {
      const ready = Promise.all([this.#session.begin(), offsets?.earlierEnded]);
      const [identity] = await Promise.race([ready, aborted.promise]);
      return identity;
    } finally {
      stopListening();
    }
  }

  #throwIfCancelled({ signal, offsets }: TransactionRunRequest<unknown>): void {
    if (this.#isClosed) throw closedError('the producer');
    if (signal?.aborted === true) throw abortedError('the transaction', { cause: signal.reason });
    offsets?.check?.();
  }

  /** Runs the transaction's callback, and waits until all its records and offsets are written. */
  async #runCallback<Result>(
    open: OpenTransaction,
    identity: ProducerIdentity,
    { work, offsets, signal }: TransactionRunRequest<Result>,
  ): Promise<Result> {
    const { transactionalId, timeoutMs } = this.#settings;
    const interrupted = Promise.withResolvers<never>();
    const interrupt = (error: RelevoError): void => {
      open.fail(error);
      interrupted.reject(open.failure ?? error);
    };
    this.#interrupt = interrupt;
    const timer = this.#deps.ports.timers.after(timeoutMs, () => interrupt(this.#timeoutError()));
    const stopListening = onAbort(signal, () =>
      interrupt(abortedError('the transaction', { cause: signal?.reason })),
    );
    try {
      const working = new Promise<Result>((resolve) => resolve(work(open)));
      const result = await Promise.race([working, interrupted.promise]);
      if (offsets !== undefined && !offsets.isEmpty) {
        const producer = { transactionalId, ...identity };
        open.addOffsets(() =>
          sendOffsets(this.#deps, offsets, { producer, timeoutMs, signal: open.signal }),
        );
      }
      const drained = open.drain();
      if (open.failure === undefined) await this.#accumulator.skipLingerUntil(drained);
      if (open.failure !== undefined) throw open.failure;
      // Check again that the member owns the partitions: it may have lost them during the writes. A
      // later loss is safe, because a new owner waits for the offsets of this open transaction.
      offsets?.check?.();
      return result;
    } finally {
      this.#interrupt = undefined;
      timer.cancel();
      stopListening();
    }
  }

  #timeoutError(): RelevoError {
    const { timeoutMs } = this.#settings;
    return new RelevoError(
      'TIMED_OUT',
      `it took longer than transactionTimeoutMs (${timeoutMs} ms)${this.#accumulator.whyLate()}`,
    );
  }

  /** Builds the error for an aborted transaction. It never has `outcomeUnknown`, because nothing was committed. */
  #errorAfterAbort(cause: RelevoError): RelevoError {
    if (isRetriableInNewTransaction(cause))
      return this.#session.fenced ?? transactionAbortedError(cause);
    return new RelevoError(cause.code, `${cause.message}; nothing was committed`, { cause });
  }
}

const endedError = (): RelevoError => new RelevoError('CLOSED', 'the transaction was aborted');
