/**
 * Records which dead letters of one group in one partition are settled: sent back or discarded. It is stored as a
 * committed offset. All letters before the offset are settled, and marks in the metadata name the later ones.
 *
 *     metadata = TOPIC_ID [";" [marks]]     It is empty if an operator has set the offset.
 *     marks    = [[gap, length, …], [[filter, end], …]]
 *
 * The first list has runs of offsets, each counted from the end of the run before. The second settles all letters before
 * `end` that pass a filter, so it stays short however many there are. Marks are dropped when the offset passes them.
 */
import { ApiError } from '@relevo/base/errors';
import { firstTimeline, timelineIdsOf } from '@relevo/domain/timeline';
import type { TopicTimeline } from '@relevo/domain/timeline';
import { deadLetterErrorId } from './dead-letter.ts';
import type { DeadLetter } from './dead-letter.ts';

const REDRIVE_MARKS_SEPARATOR = ';';

/** Selects dead letters by error: `=ID` matches the error with that id, and `~TEXT` any error containing TEXT. */
export type DeadLetterErrorFilter = string;

export const matchesDeadLetterError = (
  filter: DeadLetterErrorFilter,
  letter: DeadLetter,
): boolean =>
  filter.startsWith('=')
    ? deadLetterErrorId(letter) === filter.slice(1)
    : letter.error.includes(filter.slice(1));

interface StoredPosition {
  readonly offset: number;
  readonly metadata: string;
}

type Marks = readonly [runs: number[], filters: [DeadLetterErrorFilter, number][]];

export class RedrivePosition {
  readonly #topicId: string;
  #offset = 0;
  /** The offset ranges of dead letters that were resent or discarded. They are sorted, and never adjacent. */
  #settledRanges: { from: number; end: number }[] = [];
  #filters = new Map<DeadLetterErrorFilter, number>();
  #hasStoredMarks = false;

  /**
   * Parses a stored position. It is ignored if the topic has since been deleted and re-created. It
   * stays valid after a failover or restore, which carries committed offsets along with the
   * records.
   */
  constructor(
    topicId: string,
    { offset, metadata }: StoredPosition = { offset: 0, metadata: '' },
    timeline: TopicTimeline = firstTimeline(topicId),
  ) {
    // Choose the id that identifies the topic in the commit's metadata. Older clients recognise
    // only the topic id. After a failover, the other cluster recognises only ids of timelines
    // (branches of the topic's history). So store the topic id if it works for both, else the
    // current timeline's id.
    this.#topicId = timeline.ancestors.some(({ id }) => id === topicId) ? topicId : timeline.id;
    const storedId =
      metadata && timelineIdsOf({ topicId, timeline }).find((id) => metadata.startsWith(id));
    if (storedId === undefined) return;
    this.#offset = offset;
    const marks = metadata.slice(storedId.length + REDRIVE_MARKS_SEPARATOR.length);
    if (marks === '') return;
    const [runs, filters] = parseMarks(marks);
    for (let at = 0, end = 0; at < runs.length; at += 2) {
      const from = end + (runs[at] ?? 0);
      end = from + (runs[at + 1] ?? 0);
      this.#settledRanges.push({ from, end });
    }
    this.#filters = new Map(filters);
    this.#hasStoredMarks = true;
  }

  get offset(): number {
    return this.#offset;
  }

  get hasMarks(): boolean {
    return this.#settledRanges.length + this.#filters.size > 0;
  }

  isSettled(offset: number, letter: DeadLetter): boolean {
    if (this.coversOffset(offset)) return true;
    for (const [filter, end] of this.#filters)
      if (offset < end && matchesDeadLetterError(filter, letter)) return true;
    return false;
  }

  /** Whether this offset is recorded as resent or discarded. Entries that match by error text or id are not checked. */
  coversOffset(offset: number): boolean {
    return (
      offset < this.#offset ||
      this.#settledRanges.some(({ from, end }) => from <= offset && offset < end)
    );
  }

  /** Returns the offset below which all dead letters that match the error filter were resent or discarded. */
  endOf(filter: DeadLetterErrorFilter): number {
    return this.#filters.get(filter) ?? 0;
  }

  settleBefore(offset: number): void {
    this.#offset = Math.max(this.#offset, offset);
    this.#settledRanges = this.#settledRanges.filter(({ end }) => end > this.#offset);
    this.#filters = new Map([...this.#filters].filter(([, end]) => end > this.#offset));
  }

  settleMatching(filter: DeadLetterErrorFilter, end: number): void {
    this.#filters.set(filter, Math.max(end, this.endOf(filter)));
  }

  settleOffsets(offsets: readonly number[]): void {
    const all = [...this.#settledRanges, ...offsets.map((from) => ({ from, end: from + 1 }))];
    this.#settledRanges = [];
    for (const run of all.sort((a, b) => a.from - b.from)) {
      const last = this.#settledRanges.at(-1);
      if (last !== undefined && run.from <= last.end) last.end = Math.max(last.end, run.end);
      else this.#settledRanges.push(run);
    }
  }

  toCommit(): StoredPosition {
    this.#hasStoredMarks ||= this.hasMarks;
    const runs = this.#settledRanges.flatMap(({ from, end }, at) => [
      from - (this.#settledRanges[at - 1]?.end ?? 0),
      end - from,
    ]);
    const marks = this.hasMarks ? JSON.stringify([runs, [...this.#filters]]) : '';
    const separator = this.#hasStoredMarks ? REDRIVE_MARKS_SEPARATOR : '';
    return { offset: this.#offset, metadata: this.#topicId + separator + marks };
  }
}

function parseMarks(text: string): Marks {
  let cause: unknown;
  try {
    const marks: unknown = JSON.parse(text);
    if (isMarks(marks)) return marks;
  } catch (error) {
    cause = error;
  }
  throw new ApiError(
    'INVALID_REQUEST',
    'the position of the last redrive has an unknown format: use a newer version',
    { cause },
  );
}

const isMarks = (value: unknown): value is Marks =>
  Array.isArray(value) &&
  value.length === 2 &&
  isListOf(value[0], Number.isSafeInteger) &&
  isListOf(
    value[1],
    (pair) => Array.isArray(pair) && typeof pair[0] === 'string' && Number.isSafeInteger(pair[1]),
  );

const isListOf = (list: unknown, isItem: (item: unknown) => boolean): boolean =>
  Array.isArray(list) && list.every(isItem);
