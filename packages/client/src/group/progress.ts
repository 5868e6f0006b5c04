/**
 * Which records of a partition were processed, and which offset can be committed. Records can be finished in any order, but
 * the committed offset never passes one that is not finished.
 */
import { Fifo } from '@relevo/base/fifo';

/** The processing state of one consumed record, or of several consecutive ones. */
export interface InProgressRecords {
  /** The offset of the record, or of the first one if this entry tracks several. */
  readonly offset: number;
  /** The leader epoch at `offset - 1`, or -1 if it is unknown. */
  readonly epochBefore: number;
  isFinished: boolean;
  /** Whether the handler of these records hangs or has failed. */
  isStuck: boolean;
  /** The bytes that are freed once these records and all earlier ones are processed. */
  bytes: number;
  /** Set by a seek or a rewind, after which these records must not be processed. */
  isDropped: boolean;
}

export interface ReachedReadPosition {
  /** The next offset to read. */
  readonly offset: number;
  /** The leader epoch at `offset - 1`, or -1 if it is unknown. */
  readonly leaderEpoch: number;
}

export class PartitionProcessingProgress {
  /** The records passed to the application, in offset order, starting with the oldest unfinished one. */
  readonly #unfinished = new Fifo<InProgressRecords>();
  /** The memory used by the records that were read but cannot be committed yet. */
  bytes = 0;
  stuckCount = 0;
  unfinishedCount = 0;
  #allFinished: PromiseWithResolvers<void> | undefined;

  /** The oldest unfinished records. Nothing after them can be committed yet. */
  get first(): InProgressRecords | undefined {
    return this.#unfinished.peek();
  }

  get openCount(): number {
    return this.#unfinished.size;
  }

  /** How many finished records cannot be committed yet, because an earlier one is unfinished. */
  get finishedAheadCount(): number {
    return this.#unfinished.size - this.unfinishedCount;
  }

  open(offset: number, epochBefore: number): InProgressRecords {
    const records = {
      offset,
      epochBefore,
      isFinished: false,
      isStuck: false,
      bytes: 0,
      isDropped: false,
    };
    this.#unfinished.push(records);
    this.unfinishedCount++;
    return records;
  }

  /** Counts `bytes` as memory used by the newest records, until they and all earlier ones are processed. */
  addBytes(bytes: number): void {
    const last = this.#unfinished.last();
    if (last === undefined) return;
    last.bytes += bytes;
    this.bytes += bytes;
  }

  markStuck(records: InProgressRecords): void {
    if (records.isStuck || records.isDropped) return;
    records.isStuck = true;
    this.stuckCount++;
  }

  finish(records: InProgressRecords): void {
    if (records.isDropped) return;
    if (records.isStuck) this.stuckCount--;
    this.unfinishedCount--;
    records.isFinished = true;
    while (this.#unfinished.peek()?.isFinished === true)
      this.bytes -= this.#unfinished.shift()?.bytes ?? 0;
    if (this.#unfinished.size === 0) this.#allFinished?.resolve();
  }

  /**
   * Returns a promise that resolves when all records in progress are finished, or undefined if
   * there are none. A second call replaces the first call's promise, which then never resolves.
   */
  untilFinished(): Promise<void> | undefined {
    return this.#unfinished.size === 0
      ? undefined
      : (this.#allFinished = Promise.withResolvers()).promise;
  }

  /** Marks all tracked records as dropped, so that no handler starts on them, and resets the counters. */
  drop(): void {
    for (const records of this.#unfinished.clear()) records.isDropped = true;
    this.bytes = 0;
    this.stuckCount = 0;
    this.unfinishedCount = 0;
  }

  /** Returns the offset to commit: that of the oldest unfinished record, or the read `position` if there is none. */
  reached(position: ReachedReadPosition): ReachedReadPosition {
    const first = this.#unfinished.peek();
    if (first === undefined) return position;
    return { offset: first.offset, leaderEpoch: first.epochBefore };
  }
}
