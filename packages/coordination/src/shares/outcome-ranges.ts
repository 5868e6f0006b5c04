/**
 * Remembers which finished jobs did not succeed, as ranges of offsets without texts. They do not expire.
 *
 * A range is stored as a note under its first offset, with the data `OUTCOME LAST_OFFSET`, so mirrors
 * and restores carry it like any other note. Where a range cannot be kept, its share partition gets
 * a _mark_: a job up to that offset is not taken for a success, unless its result is stored.
 */
import { utf8Decode, utf8Encode } from '@relevo/base/bytes';
import { shareJobNoteRecord } from '@relevo/kafka-protocol/gen/record-kinds';
import type { ShareJobNoteKey } from '@relevo/kafka-protocol/gen/share-job-note-key';
import type { ShareJobNoteValue } from '@relevo/kafka-protocol/gen/share-job-note-value';
import { encodeCoordinatorRecord } from '../record-of.ts';
import type { CoordinatorRecord } from '../shard.ts';
import { appendOffsetRange, firstIndexWhere } from './offset-ranges.ts';
import type { OffsetRange } from './share-types.ts';

/** The kinds of the notes. The numbers are on disk. A mark is stored under offset 0, in decimal. */
const [MARK_KIND, RANGE_KIND] = [64, 65];
/**
 * `retried`: the job has failed, and has got a copy. `missed`: its record is deleted, but that is no
 * failure of its queue. The names are on disk.
 */
const OUTCOMES = ['failed', 'retried', 'cancelled', 'deleted', 'missed'] as const;
const SHED_RANGES_MAX = 256;

export type Outcome = (typeof OUTCOMES)[number];

export interface OutcomeRange extends OffsetRange {
  readonly outcome: Outcome;
  /** When the range last grew, in ms since 1970. */
  readonly timeMs: number;
}

export interface OutcomeChange extends OffsetRange {
  readonly storeId: string;
  readonly outcome: Outcome;
}

export class OutcomeRanges {
  /** The sorted ranges, by store id. */
  readonly #stores = new Map<string, OutcomeRange[]>();
  readonly #marks = new Map<string, number>();
  #count = 0;

  get count(): number {
    return this.#count;
  }

  of(storeId: string): readonly OutcomeRange[] {
    return this.#stores.get(storeId) ?? [];
  }

  at(storeId: string, offset: number): Outcome | undefined {
    return overlapping(this.of(storeId), offset, offset)[0]?.outcome;
  }

  /** Returns the highest offset of a job whose outcome is forgotten, or -1. */
  markOf(storeId: string): number {
    return this.#marks.get(storeId) ?? -1;
  }

  /** Returns the records that store these outcomes. Of two changes to one job, the later wins. */
  set(changes: readonly OutcomeChange[], wallMs: number): CoordinatorRecord[] {
    return [...new Set(changes.map(({ storeId }) => storeId))].flatMap((storeId) => {
      const own = changes.filter((change) => change.storeId === storeId);
      const all = this.of(storeId);
      const near = own.flatMap((one) => overlapping(all, one.firstOffset - 1, one.lastOffset + 1));
      const before = [...new Set(near)].sort((a, b) => a.firstOffset - b.firstOffset);
      const draft = [...before];
      for (const change of own) overwrite(draft, { ...change, timeMs: wallMs });
      const after: { -readonly [Key in keyof OutcomeRange]: OutcomeRange[Key] }[] = [];
      for (const range of draft) {
        appendOffsetRange(after, { ...range }, (a, b) => a.outcome === b.outcome);
        const last = after.at(-1);
        if (last !== undefined) last.timeMs = Math.max(last.timeMs, range.timeMs);
      }
      const kept = new Set(after.map(({ firstOffset }) => firstOffset));
      return [
        ...before.flatMap((one) => (kept.has(one.firstOffset) ? [] : tombstoneOf(storeId, one))),
        ...after.map((range) => recordOf(storeId, range)),
      ];
    });
  }

  /** Returns the records that raise the marks to these jobs. */
  forget(jobs: readonly Pick<OutcomeChange, 'storeId' | 'lastOffset'>[]): CoordinatorRecord[] {
    const highest = new Map<string, number>();
    for (const { storeId, lastOffset } of jobs)
      if (lastOffset > (highest.get(storeId) ?? this.markOf(storeId)))
        highest.set(storeId, lastOffset);
    return [...highest].map(([storeId, offset]) => markRecordOf(storeId, offset));
  }

  /**
   * Returns the records that forget the lowest ranges of the store that has the most. Its failed and
   * deleted jobs stay while they are the minority, so that a flood of cancellations cannot displace them.
   */
  shed(): CoordinatorRecord[] {
    const [storeId, all] = [...this.#stores].reduce((a, b) => (b[1].length > a[1].length ? b : a));
    const spare = all.filter(({ outcome }) => outcome !== 'failed' && outcome !== 'deleted');
    const count = Math.min(SHED_RANGES_MAX, Math.ceil(all.length / 64));
    const gone = (2 * spare.length >= all.length ? spare : all).slice(0, count);
    return [
      ...this.forget(gone.map(({ lastOffset }) => ({ storeId, lastOffset }))),
      ...gone.map((range) => tombstoneOf(storeId, range)),
    ];
  }

  /** Returns the records that clear the offsets from `endOffset` on, which a truncated log will use again. */
  cut(storeId: string, endOffset: number): CoordinatorRecord[] {
    const lastOffset = endOffset - 1;
    const records = overlapping(this.of(storeId), endOffset, Infinity).map((range) =>
      range.firstOffset < endOffset
        ? recordOf(storeId, { ...range, lastOffset })
        : tombstoneOf(storeId, range),
    );
    if (this.markOf(storeId) > lastOffset) records.push(markRecordOf(storeId, lastOffset));
    return records;
  }

  /** Yields the keys of the stores that `selects`, the highest offsets first, because those are cheapest to remove. */
  *keys(selects: (storeId: string) => boolean): Generator<ShareJobNoteKey> {
    for (const storeId of this.#marks.keys()) if (selects(storeId)) yield markKeyOf(storeId);
    for (const [storeId, ranges] of this.#stores)
      if (selects(storeId)) for (const range of ranges.toReversed()) yield keyOf(storeId, range);
  }

  /** Returns false if the note is neither a range nor a mark. */
  replay(
    { storeId, offset, kind }: ShareJobNoteKey,
    value: ShareJobNoteValue | undefined,
  ): boolean {
    if (kind === MARK_KIND) {
      if (value === undefined) this.#marks.delete(storeId);
      else this.#marks.set(storeId, Number(utf8Decode(value.data)));
    }
    if (kind !== RANGE_KIND) return kind === MARK_KIND;
    const ranges = this.#stores.get(storeId) ?? [];
    const index = firstIndexWhere(ranges, ({ firstOffset }) => firstOffset >= offset);
    const removed = ranges[index]?.firstOffset === offset ? 1 : 0;
    const added = value === undefined ? [] : [rangeOf(offset, value)];
    ranges.splice(index, removed, ...added);
    this.#count += added.length - removed;
    if (ranges.length === 0) this.#stores.delete(storeId);
    else this.#stores.set(storeId, ranges);
    return true;
  }
}

function overlapping(ranges: readonly OutcomeRange[], first: number, last: number): OutcomeRange[] {
  return ranges.slice(
    firstIndexWhere(ranges, ({ lastOffset }) => lastOffset >= first),
    firstIndexWhere(ranges, ({ firstOffset }) => firstOffset > last),
  );
}

/** Puts `range` into the sorted `ranges`, and cuts back those that it overlaps. */
function overwrite(ranges: OutcomeRange[], range: OutcomeRange): void {
  const { firstOffset: first, lastOffset: last } = range;
  const old = overlapping(ranges, first, last);
  const [lowest, highest] = [old[0], old.at(-1)];
  ranges.splice(
    firstIndexWhere(ranges, ({ lastOffset }) => lastOffset >= first),
    old.length,
    ...(lowest && lowest.firstOffset < first ? [{ ...lowest, lastOffset: first - 1 }] : []),
    range,
    ...(highest && highest.lastOffset > last ? [{ ...highest, firstOffset: last + 1 }] : []),
  );
}

function rangeOf(firstOffset: number, { data, timeMs }: ShareJobNoteValue): OutcomeRange {
  const [name, last] = utf8Decode(data).split(' ');
  // An outcome of a later version is at least no success, and gets no copy.
  const outcome = OUTCOMES.find((one) => one === name) ?? 'retried';
  return { firstOffset, lastOffset: Number(last), outcome, timeMs };
}

const keyOf = (storeId: string, { firstOffset: offset }: OffsetRange): ShareJobNoteKey => ({
  storeId,
  offset,
  kind: RANGE_KIND,
});

const markKeyOf = (storeId: string): ShareJobNoteKey => ({ storeId, offset: 0, kind: MARK_KIND });

const lasting = (key: ShareJobNoteKey, text: string, timeMs: number): CoordinatorRecord =>
  encodeCoordinatorRecord(shareJobNoteRecord, key, {
    deliveryCount: 0,
    data: utf8Encode(text),
    timeMs,
    expiresMs: Number.MAX_SAFE_INTEGER,
  });

const recordOf = (storeId: string, range: OutcomeRange): CoordinatorRecord =>
  lasting(keyOf(storeId, range), `${range.outcome} ${range.lastOffset}`, range.timeMs);

const markRecordOf = (storeId: string, offset: number): CoordinatorRecord =>
  lasting(markKeyOf(storeId), String(offset), 0);

const tombstoneOf = (storeId: string, range: OffsetRange): CoordinatorRecord =>
  encodeCoordinatorRecord(shareJobNoteRecord, keyOf(storeId, range));
