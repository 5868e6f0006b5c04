/**
 * Which records of a partition were processed, and which offset can be committed. Records can be finished in any order, but
 * the committed offset never passes one that is not finished.
 */
import { Fifo } from '@relevo/base/fifo';
import { isMutated } from '@relevo/base/mutations';

/** A record, or several in a row, that the application got or will get. */
export interface OpenRecords {
  /** The offset of the first record. */
  readonly offset: number;
  /** Leader epoch of the offset before it; -1: unknown. */
  readonly epochBefore: number;
  isFinished: boolean;
  /** Reading continues elsewhere, so these records must not be processed any more. */
  isDropped: boolean;
}

export interface Reached {
  /** The next offset to read. */
  readonly offset: number;
  /** Leader epoch of the record before it; -1: unknown. */
  readonly leaderEpoch: number;
}

export class Progress {
  /** In the order of their offsets. */
  readonly #open = new Fifo<OpenRecords>();

  get openCount(): number {
    return this.#open.size;
  }

  open(offset: number, epochBefore: number): OpenRecords {
    const records = { offset, epochBefore, isFinished: false, isDropped: false };
    this.#open.push(records);
    return records;
  }

  finish(records: OpenRecords): void {
    records.isFinished = true;
    while (this.#open.peek()?.isFinished === true) this.#open.shift();
  }

  /** What is open will not be processed. */
  drop(): void {
    for (const records of this.#open.clear()) records.isDropped = true;
  }

  /** The offset to commit. `position`: where reading will continue. */
  reached(position: Reached): Reached {
    const first = this.#open.peek();
    if (first === undefined || isMutated('unfinished-records-committed')) return position;
    return { offset: first.offset, leaderEpoch: first.epochBefore };
  }
}
