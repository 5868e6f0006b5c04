/**
 * Limits the failed requests for the records of one partition. The counts outlive a writer, because the
 * worker opens a new one after each failure. A failed request counts for each of its records.
 */
import type { SinkRecord } from '../../connector.ts';
import { RefusedError } from '../../errors.ts';
import { RequestFailedError } from './endpoint.ts';

export class HttpSinkRecordAttemptLimiter {
  readonly #limit: number;
  /** The failed requests by offset. */
  readonly #counts = new Map<number, number>();

  constructor(limit: number) {
    this.#limit = limit;
  }

  /** Whether the first record was part of a failed request. Earlier records are finished, and are forgotten. */
  isRepeat([first]: readonly SinkRecord[]): boolean {
    if (first === undefined) return false;
    for (const offset of this.#counts.keys())
      if (offset < first.offset) this.#counts.delete(offset);
    return this.#counts.has(first.offset);
  }

  /**
   * Counts a failure, and returns the error to throw. At the limit it is a refusal, after which the
   * worker halves the batch. So only a record that also fails alone follows `onError`.
   */
  failed(records: readonly SinkRecord[], error: unknown): unknown {
    if (!(error instanceof RequestFailedError)) return error;
    const [count = 0] = records.map(({ offset }) => {
      const next = (this.#counts.get(offset) ?? 0) + 1;
      this.#counts.set(offset, next);
      return next;
    });
    if (count < this.#limit || error.isDoubtful) return error;
    return new RefusedError(count === 1 ? error.message : `${error.message} (${count} attempts)`);
  }
}
