/**
 * The writes of one transaction. It can be committed when its function has finished and all writes have succeeded.
 *
 *   open --the function has finished--> draining --all writes have succeeded--> complete
 *   open, draining --a write fails | timeout | a record is added while draining--> failed
 */
import { RelevoError, toRelevoError } from '@relevo/client-connection/errors';
import type { Accumulator } from '../producer/accumulator.ts';
import type { PreparedRecord } from '../producer/prepared-record.ts';
import type { SendHandle } from '../producer/producer-batch.ts';

export class OpenTransaction {
  /** The number of this attempt, starting at 1. */
  readonly attempt: number;
  readonly #accumulator: Accumulator;
  readonly #abort = new AbortController();
  readonly #over = Promise.withResolvers<void>();
  #state: 'open' | 'draining' | 'complete' | 'failed' = 'open';
  #failure: RelevoError | undefined;
  #unanswered = 0;
  #hasWrites = false;

  constructor(accumulator: Accumulator, attempt: number) {
    this.#accumulator = accumulator;
    this.attempt = attempt;
  }

  /** Aborted by the first failure. */
  get signal(): AbortSignal {
    return this.#abort.signal;
  }

  get failure(): RelevoError | undefined {
    return this.#failure;
  }

  get isComplete(): boolean {
    return this.#state === 'complete';
  }

  /** Whether any record or offset was sent. If not, the transaction needs no commit or abort. */
  get hasWrites(): boolean {
    return this.#hasWrites;
  }

  /**
   * Sends a record in the transaction. On failure, `outcome.reject` gets the error that failed the
   * transaction, and `isCause` says whether this record caused that error.
   */
  add(
    record: PreparedRecord,
    outcome: {
      readonly resolve?: SendHandle['resolve'];
      readonly reject: (error: RelevoError, isCause: boolean) => void;
    },
  ): void {
    const handle: SendHandle = {
      timestamp: record.timestamp,
      resolve: (receipt) => {
        outcome.resolve?.(receipt);
        this.#answered();
      },
      reject: (error) => {
        const isCause = this.#failure === undefined;
        this.fail(error);
        outcome.reject(this.#failure ?? error, isCause);
      },
    };
    try {
      this.#beginWrite();
      this.#accumulator.submit(record, handle);
    } catch (error) {
      handle.reject(toRelevoError('sending a record', error));
    }
  }

  /** Calls `write`, which sends consumer offsets, and makes the commit wait for it. Does nothing after a failure. */
  addOffsets(write: () => Promise<void>): void {
    if (this.#state === 'failed') return;
    this.#beginWrite();
    write().then(
      () => this.#answered(),
      (error: unknown) => this.fail(toRelevoError('sending offsets', error)),
    );
  }

  /** Accepts no more writes. Resolves when the transaction is complete or has failed. */
  drain(): Promise<void> {
    if (this.#state === 'open') this.#state = 'draining';
    this.#completeIfDrained();
    return this.#over.promise;
  }

  /** Has no effect on a transaction that is complete, or has failed before. */
  fail(error: RelevoError): void {
    if (this.#state === 'complete' || this.#state === 'failed') return;
    this.#state = 'failed';
    this.#failure = error;
    this.#over.resolve();
    this.#abort.abort(error);
  }

  #beginWrite(): void {
    if (this.#state !== 'open') {
      const message =
        'tx.send was called after the function of its transaction had finished; await all work in that function';
      throw this.#failure ?? new RelevoError('CLOSED', message);
    }
    this.#hasWrites = true;
    this.#unanswered++;
  }

  #answered(): void {
    this.#unanswered--;
    this.#completeIfDrained();
  }

  #completeIfDrained(): void {
    if (this.#state !== 'draining' || this.#unanswered > 0) return;
    this.#state = 'complete';
    this.#over.resolve();
  }
}
