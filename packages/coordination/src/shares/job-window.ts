/**
 * A share partition's in-flight window: the unfinished jobs read from the log, except delayed ones,
 * as sorted offset ranges. Finished jobs are removed, so one slow job does not make it grow.
 */
import { appendOffsetRange, firstIndexWhere, offsetRangeSize } from './offset-ranges.ts';
import type { JobRangeState, StoredJobRange } from './share-calls.ts';
import type { OffsetRange } from './share-types.ts';

/** The record has no key. Hashes of keys are not negative. */
export const NO_KEY_HASH = -1;
/** Marks a job whose key has not been read. Keys are read only if the queue keeps order per key. */
export const UNKNOWN_KEY_HASH = -2;

interface Facts {
  firstOffset: number;
  lastOffset: number;
  state: JobRangeState;
  deliveryCount: number;
  /** The member that holds an acquired range. Undefined if it was acquired under an earlier leader. */
  member: string | undefined;
  /** When the holder's lock expires, in monotonic time. */
  lockedUntilMs: number;
  /** While the records are locked for a member but not yet sent, the id of that acquisition; otherwise 0. */
  grant: number;
  /** When the job's delivery delay ended, or 0 if it was not delayed. */
  dueMs: number;
  /** The hash of the record's key, or `UNKNOWN_KEY_HASH`. An offset range of several records always has `UNKNOWN_KEY_HASH`. */
  key: number;
  /** Whether the range is known to lie within one record batch. */
  isInOneBatch: boolean;
  /** Whether the job's last delivery ended without an acknowledgement, for example because its lock expired. */
  wasAbandoned: boolean;
  /** Whether the share coordinator may have stored a progress report for the job. */
  hasProgress: boolean;
  /** Whether the holder has the job from an earlier leader. */
  isClaimed: boolean;
  /** Whether a worker has postponed the job. Later jobs with its key wait for it, as they do for a retry. */
  isPostponed: boolean;
}

export type JobRange = Readonly<Facts>;

type Counts = Record<JobRangeState | 'due' | 'unknownKeys', number>;

export class JobWindow {
  readonly #ranges: JobRange[] = [];
  readonly #counts: Counts = { available: 0, acquired: 0, archiving: 0, due: 0, unknownKeys: 0 };

  get ranges(): readonly JobRange[] {
    return this.#ranges;
  }

  /** The number of records in each state. `due` counts the available records that were delayed before. */
  get counts(): Readonly<Counts> {
    return this.#counts;
  }

  add({ firstOffset, lastOffset }: OffsetRange, facts: Partial<Facts>): void {
    const range: JobRange = {
      firstOffset,
      lastOffset,
      state: facts.state ?? 'available',
      deliveryCount: facts.deliveryCount ?? 0,
      member: undefined,
      lockedUntilMs: facts.lockedUntilMs ?? Infinity,
      grant: 0,
      dueMs: facts.dueMs ?? 0,
      key: facts.key ?? UNKNOWN_KEY_HASH,
      isInOneBatch: facts.isInOneBatch ?? false,
      wasAbandoned: false,
      hasProgress: facts.hasProgress ?? false,
      isClaimed: false,
      isPostponed: facts.isPostponed ?? false,
    };
    this.#ranges.splice(this.#indexOf(firstOffset), 0, range);
    this.#count(range, 1);
  }

  change(range: JobRange, facts: Partial<Facts>): void {
    this.#count(range, -1);
    Object.assign(range, facts);
    this.#count(range, 1);
  }

  remove(range: JobRange): void {
    this.#ranges.splice(this.#indexOf(range.firstOffset), 1);
    this.#count(range, -1);
  }

  find(offset: number): JobRange | undefined {
    const range = this.#ranges[this.#indexOf(offset)];
    return range !== undefined && range.firstOffset <= offset ? range : undefined;
  }

  overlapping({ firstOffset, lastOffset }: OffsetRange): JobRange[] {
    const end = firstIndexWhere(this.#ranges, (range) => range.firstOffset > lastOffset);
    return this.#ranges.slice(this.#indexOf(firstOffset), end);
  }

  /** Returns the job ranges within the given offsets, after splitting any range that crosses either boundary. */
  isolate({ firstOffset, lastOffset }: OffsetRange): JobRange[] {
    this.#splitBefore(firstOffset);
    this.#splitBefore(lastOffset + 1);
    return this.overlapping({ firstOffset, lastOffset });
  }

  stored(): StoredJobRange[] {
    const stored: StoredJobRange[] = [];
    for (const { firstOffset, lastOffset, state, deliveryCount, dueMs } of this.#ranges) {
      const isDue = dueMs > 0 && state !== 'archiving' ? true : undefined;
      appendOffsetRange(stored, { firstOffset, lastOffset, state, deliveryCount, isDue }, areAlike);
    }
    return stored;
  }

  #splitBefore(offset: number): void {
    const index = this.#indexOf(offset);
    const range: Facts | undefined = this.#ranges[index];
    if (range === undefined || range.firstOffset >= offset) return;
    this.#ranges.splice(index + 1, 0, { ...range, firstOffset: offset });
    range.lastOffset = offset - 1;
  }

  #indexOf(offset: number): number {
    return firstIndexWhere(this.#ranges, (range) => range.lastOffset >= offset);
  }

  #count(range: JobRange, sign: 1 | -1): void {
    const records = sign * offsetRangeSize(range);
    this.#counts[range.state] += records;
    if (range.state === 'available' && range.dueMs > 0) this.#counts.due += records;
    if (range.key === UNKNOWN_KEY_HASH) this.#counts.unknownKeys += records;
  }
}

const areAlike = (a: StoredJobRange, b: StoredJobRange): boolean =>
  a.state === b.state && a.deliveryCount === b.deliveryCount && a.isDue === b.isDue;
