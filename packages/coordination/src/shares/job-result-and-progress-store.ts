/**
 * Stores the errors, progress reports and results of jobs ("notes"), up to a time limit and a size limit.
 *
 * At the size limit, a queue with more than an equal share displaces its own oldest notes. Otherwise
 * the queue with the most gives way. When the note of a failed or cancelled job goes, the same write
 * puts its offset into `OutcomeRanges`, so that only the text is lost.
 */
import { utf8Decode, utf8Encode } from '@relevo/base/bytes';
import type { StateMemoryBudgets } from '@relevo/base/state-budgets';
import { JOB_DELAY_MAX_MS } from '@relevo/domain/queue-headers';
import type { FinishedJobState } from '@relevo/domain/queue-headers';
import {
  decodeCoordinatorRecordKey,
  coordinatorRecordType,
} from '@relevo/kafka-protocol/coordinator-record';
import { shareJobNoteRecord } from '@relevo/kafka-protocol/gen/record-kinds';
import type { ShareJobNoteKey } from '@relevo/kafka-protocol/gen/share-job-note-key';
import type { ShareJobNoteValue } from '@relevo/kafka-protocol/gen/share-job-note-value';
import { encodeCoordinatorRecord } from '../record-of.ts';
import type { CoordinatorRecord } from '../shard.ts';
import { singleOffsetRange } from './offset-ranges.ts';
import { OutcomeRanges } from './outcome-ranges.ts';
import type { Outcome, OutcomeChange } from './outcome-ranges.ts';
import type { JobEvent, JobHistory, ShareStateChange } from './share-calls.ts';
import { decodeShareRecordValue } from './share-states.ts';
import type { OffsetRange } from './share-types.ts';

/** The kinds of information that are stored about a job. The numbers are on disk, and must not change. */
const KIND = {
  firstError: 0,
  lastError: 1,
  rejected: 2,
  progress: 3,
  accepted: 4,
  failed: 5,
  cancelling: 6,
  cancelled: 7,
  /** The offset of the job's copy in decimal, followed by `OPEN_MARK` until the copy is known to be committed. */
  copy: 8,
} as const;
const KINDS_OF_UNFINISHED = [
  KIND.firstError,
  KIND.lastError,
  KIND.rejected,
  KIND.progress,
  KIND.cancelling,
];
/** How long an unfinished job's errors and progress are kept. It must exceed the longest delivery delay. */
const UNFINISHED_MS = 2 * JOB_DELAY_MAX_MS;
/** The estimated memory overhead of one stored job error, progress report or result. */
const NOTE_BYTES = 512;
/** The estimated memory of one range of outcomes. */
const RANGE_BYTES = 100;
/** The store keeps one range of outcomes for each this many bytes of its size limit. */
const LIMIT_BYTES_PER_RANGE = 256;
/** How long deleted jobs are listed with the failures. They have no record whose end could end that. */
const DELETED_LISTED_MS = 30 * 86_400_000;
const EXPIRIES_PER_WRITE_MAX = 1_000;
const FROZEN_BYTES_MIN = 256 * 1024;
const EVICTIONS_PER_WRITE_MAX = 5_000;
/** An eviction also frees this part of a queue's notes, so that not every write needs one. */
const HEADROOM_PART = 1 / 64;
const OPEN_MARK = '?';
const NO_DATA: Uint8Array = new Uint8Array(0);
const NO_REASON = utf8Encode('the worker rejected the job without a reason');
const NO_ERROR = utf8Encode('the job was released without an error until it had no attempts left');
const DELETED_ERROR = 'the record was deleted before the queue had finished the job';

interface Note extends ShareJobNoteValue {
  readonly key: ShareJobNoteKey;
}

type Job = Omit<ShareJobNoteKey, 'kind'>;

/** The stored errors, progress report and result of one job, indexed by the numbers in `KIND`. */
type NotesOfJob = (ShareJobNoteValue | undefined)[];

interface Shelf {
  readonly notes: Map<string, Note>;
  readonly bytesByStore: Map<string, number>;
  bytes: number;
}

/** Finished jobs of one store that follow each other. */
export interface ListedJobs extends OffsetRange {
  readonly storeId: string;
}

interface Deps {
  readonly stateBudgets?: StateMemoryBudgets | undefined;
  /** The store ids of each queue. */
  readonly queueStores: () => Iterable<readonly string[]>;
  /** Whether all brokers know `OutcomeRanges`. Until then, only marks are stored. */
  readonly keepsOutcomes: () => boolean;
}

export class JobResultAndProgressStore {
  readonly #bytesMax: number;
  /** The errors and progress of unfinished jobs. They are separate, so finished jobs' results cannot evict them. */
  readonly #ofUnfinished: Shelf = newShelf();
  readonly #ofFinished: Shelf = newShelf();
  /** The errors of jobs that have failed for good. They are separate, so that a flood of results cannot evict them. */
  readonly #ofFailed: Shelf = newShelf();
  /** The marks of cancelled jobs that are not finished yet. They are never evicted, or the jobs would run. */
  readonly #ofCancelling: Shelf = newShelf();
  readonly #outcomes = new OutcomeRanges();
  readonly #evictable = [this.#ofFinished, this.#ofUnfinished, this.#ofFailed];
  readonly #shelves = [...this.#evictable, this.#ofCancelling];
  /** The offsets in `#ofCancelling`, by store id. */
  readonly #cancelling = new Map<string, Set<number>>();
  readonly #deps: Deps;
  /** While the broker's memory budget for job results is full, they may not grow beyond this size. */
  #frozenBytes: number | undefined;

  constructor(bytesMax: number, deps: Deps) {
    this.#bytesMax = bytesMax;
    this.#deps = deps;
  }

  /** The estimated heap size of all stored job errors, progress and results. Their payloads are off-heap. */
  get heapBytes(): number {
    const count = this.#evictable.reduce((sum, { notes }) => sum + notes.size, 0);
    return NOTE_BYTES * count + RANGE_BYTES * this.#outcomes.count;
  }

  /** Whether there are too many ranges of outcomes, so that `shed` must be called. */
  get isOverfull(): boolean {
    const { count } = this.#outcomes;
    return (
      count * LIMIT_BYTES_PER_RANGE > this.#bytesMax ||
      count * RANGE_BYTES > (this.#frozenBytes ?? Infinity)
    );
  }

  shed(): CoordinatorRecord[] {
    return this.#outcomes.shed();
  }

  get cancellingBytes(): number {
    return this.#ofCancelling.bytes;
  }

  /** Returns the sorted offsets of a share partition's jobs that are cancelled, but not finished yet. */
  cancellingIn(storeId: string): number[] {
    return [...(this.#cancelling.get(storeId) ?? [])].sort((a, b) => a - b);
  }

  /**
   * Lists the jobs that have ended in `state` and have no copy: those with a note, newest first, and
   * then the others. `logStarts` has the stores to list, each with the first offset that has a record.
   */
  finished(
    state: FinishedJobState,
    logStarts: ReadonlyMap<string, number>,
    wallMs: number,
  ): ListedJobs[] {
    const kind = KIND[state];
    const noted = [...this.#shelfOf(kind).notes.values()].filter(({ key, expiresMs }) => {
      const logStart = logStarts.get(key.storeId);
      if (key.kind !== kind || logStart === undefined) return false;
      if (expiresMs <= wallMs && (state === 'accepted' || key.offset < logStart)) return false;
      const isRetried = this.#outcomes.at(key.storeId, key.offset) === 'retried';
      return !isRetried && !this.#copyOf(key)?.isCommitted;
    });
    const others = [...logStarts].flatMap(([storeId, logStart]) =>
      this.#outcomes
        .of(storeId)
        .filter(({ outcome, lastOffset }) => outcome === state && lastOffset >= logStart)
        .map((range) => ({
          ...range,
          storeId,
          firstOffset: Math.max(range.firstOffset, logStart),
        })),
    );
    return [
      ...others,
      ...noted.map(({ key }) => ({ storeId: key.storeId, ...singleOffsetRange(key.offset) })),
    ].reverse();
  }

  /** Lists the jobs of a store that were recently deleted unfinished, the highest offsets first. */
  deleted(storeId: string, wallMs: number): ListedJobs[] {
    return this.#outcomes
      .of(storeId)
      .filter(({ outcome, timeMs }) => outcome === 'deleted' && timeMs + DELETED_LISTED_MS > wallMs)
      .map((range) => ({ ...range, storeId }))
      .reverse();
  }

  /**
   * Returns the log records that let jobs lead to their copies. A call can arrive late, so a
   * committed copy beats an open one, and otherwise the later copy wins.
   */
  link(
    links: readonly (Job & { readonly copyOffset: number })[],
    isCommitted: boolean,
    wallMs: number,
  ): CoordinatorRecord[] {
    const records: CoordinatorRecord[] = [];
    const retried: OutcomeChange[] = [];
    for (const { storeId, offset, copyOffset } of links) {
      const key = { storeId, offset, kind: KIND.copy };
      const known = this.#copyOf(key);
      const isStale =
        known?.isCommitted === isCommitted ? copyOffset <= known.offset : known?.isCommitted;
      if (isStale) continue;
      const data = utf8Encode(`${copyOffset}${isCommitted ? '' : OPEN_MARK}`);
      const note = { deliveryCount: 0, data, timeMs: 0, expiresMs: wallMs + UNFINISHED_MS };
      records.push(encodeCoordinatorRecord(shareJobNoteRecord, key, note));
      if (isCommitted && this.#deps.keepsOutcomes() && this.#outcomeOf(key) === 'failed')
        retried.push(changeOf(key, 'retried'));
    }
    const evicted = links[0] === undefined ? [] : this.#evictions(links[0].storeId);
    return [...this.#drop(evicted, retried, wallMs), ...records];
  }

  historyOf(storeId: string, offset: number, wallMs: number): JobHistory {
    const notes = this.#ofJob(storeId, offset).map((note) =>
      note && note.expiresMs > wallMs ? note : undefined,
    );
    const accepted = notes[KIND.accepted];
    const failed = notes[KIND.failed];
    const copy = copyIn(notes[KIND.copy]);
    const outcome = this.#outcomeOf({ storeId, offset });
    const isDeleted = outcome === 'deleted' || outcome === 'missed';
    const hasFailed = outcome === 'failed' || (outcome === 'retried' && copy !== undefined);
    const isCancelled = outcome === 'cancelled' || notes[KIND.cancelling] !== undefined;
    const isKnown = accepted !== undefined || hasFailed || isDeleted || isCancelled;
    // Without the link, nobody can say what has become of a retried job.
    const isForgotten = outcome === 'retried' || offset <= this.#outcomes.markOf(storeId);
    const error = isDeleted ? DELETED_ERROR : textOf(failed ?? lastErrorIn(notes));
    return {
      state: accepted ? 'accepted' : hasFailed || isDeleted ? 'failed' : 'done',
      deliveryCount: (accepted ?? failed ?? notes[KIND.cancelled])?.deliveryCount ?? 0,
      isCancelled: isCancelled || undefined,
      isDeleted: isDeleted || undefined,
      mayHaveFailed: (isForgotten && !isKnown) || undefined,
      progress: notes[KIND.progress]?.data,
      result: accepted?.data,
      finishedAtMs: (accepted ?? failed ?? notes[KIND.cancelled])?.timeMs || undefined,
      copy,
      error,
      firstError: textOf(notes[KIND.firstError]) ?? error,
      isRejected: notes[KIND.rejected] !== undefined,
    };
  }

  /** Returns the log records that store the jobs' errors, progress and results, and which jobs are deleted. */
  decide(
    storeId: string,
    { events, deleted = [] }: Pick<ShareStateChange, 'events' | 'deleted'>,
    wallMs: number,
    retentionMs: number,
  ): CoordinatorRecord[] {
    if (events.length + deleted.length === 0) return [];
    const jobs = new Map<number, NotesOfJob>();
    for (const event of events) {
      const notes = jobs.get(event.offset) ?? this.#ofJob(storeId, event.offset);
      jobs.set(event.offset, notes);
      apply(event, notes, wallMs, retentionMs);
    }
    const changes = deleted.map(({ isListed, ...range }): OutcomeChange => ({
      ...range,
      storeId,
      outcome: isListed ? 'deleted' : 'missed',
    }));
    for (const { type, cancellation, offset } of retentionMs > 0 ? [] : events) {
      if (type === 'failed') changes.push(this.#failureOf({ storeId, offset }));
      if (cancellation === 'cancelled') changes.push(changeOf({ storeId, offset }, cancellation));
    }
    const records = this.#drop(this.#evictions(storeId), changes, wallMs);
    for (const [offset, notes] of jobs) {
      for (const [kind, before] of this.#ofJob(storeId, offset).entries()) {
        if (notes[kind] === before) continue;
        records.push(
          encodeCoordinatorRecord(shareJobNoteRecord, { storeId, offset, kind }, notes[kind]),
        );
      }
    }
    return records;
  }

  /** Returns the record by which the store `to` remembers that not all jobs below `endOffset` have succeeded in `from`. */
  carryFailures(from: string, to: string, endOffset: number): CoordinatorRecord[] {
    const outcomes = this.#outcomes;
    let offset = Math.max(outcomes.markOf(from), outcomes.of(from).at(-1)?.lastOffset ?? -1);
    if (this.#ofFailed.bytesByStore.has(from))
      for (const { key } of this.#ofFailed.notes.values())
        if (key.storeId === from) offset = Math.max(offset, key.offset);
    return outcomes.forget([{ storeId: to, lastOffset: Math.min(offset, endOffset - 1) }]);
  }

  /** Returns the records that clear the ranges of outcomes from `endOffset` on. */
  cutOutcomes(storeId: string, endOffset: number): CoordinatorRecord[] {
    return this.#outcomes.cut(storeId, endOffset);
  }

  /** Like `cutOutcomes`, but also deletes the notes of finished jobs, for which it must search. */
  cut(storeId: string, endOffset: number): CoordinatorRecord[] {
    const tombstones = [...this.#ofFailed.notes.values(), ...this.#ofFinished.notes.values()]
      .filter(({ key }) => key.storeId === storeId && key.offset >= endOffset)
      .map(({ key }) => encodeCoordinatorRecord(shareJobNoteRecord, key));
    return [...tombstones, ...this.cutOutcomes(storeId, endOffset)];
  }

  *keys(): Generator<ShareJobNoteKey> {
    for (const { notes } of this.#shelves) for (const { key } of notes.values()) yield key;
    yield* this.#outcomes.keys(() => true);
  }

  /** Yields the records that delete expired notes, and those of reset or deleted queues. Each list must be written atomically. */
  *unused(usedStores: ReadonlySet<string>, wallMs: number): Generator<CoordinatorRecord[]> {
    const expired: ShareJobNoteKey[] = [];
    for (const { notes } of this.#shelves) {
      for (const { key, expiresMs } of notes.values()) {
        if (!usedStores.has(key.storeId)) yield [encodeCoordinatorRecord(shareJobNoteRecord, key)];
        else if (expiresMs <= wallMs && expired.length < EXPIRIES_PER_WRITE_MAX) expired.push(key);
      }
    }
    yield this.#drop(expired, [], wallMs);
    for (const key of this.#outcomes.keys((storeId) => !usedStores.has(storeId)))
      yield [encodeCoordinatorRecord(shareJobNoteRecord, key)];
  }

  replay(record: CoordinatorRecord): void {
    if (coordinatorRecordType(record.key) !== shareJobNoteRecord.type) return;
    const key = decodeCoordinatorRecordKey(shareJobNoteRecord, record.key);
    const value = decodeShareRecordValue(shareJobNoteRecord, record);
    if (this.#outcomes.replay(key, value)) return;
    const name = nameOf(key);
    const shelf = this.#shelfOf(key.kind);
    const growth = bytesOf(value) - bytesOf(shelf.notes.get(name));
    const storeBytes = (shelf.bytesByStore.get(key.storeId) ?? 0) + growth;
    shelf.bytes += growth;
    if (storeBytes > 0) shelf.bytesByStore.set(key.storeId, storeBytes);
    else shelf.bytesByStore.delete(key.storeId);
    shelf.notes.delete(name);
    if (value !== undefined)
      shelf.notes.set(name, { ...value, key, data: new Uint8Array(value.data) });
    if (key.kind !== KIND.cancelling) return;
    const offsets = this.#cancelling.get(key.storeId) ?? new Set<number>();
    if (value !== undefined) this.#cancelling.set(key.storeId, offsets.add(key.offset));
    else if (offsets.delete(key.offset) && offsets.size === 0) this.#cancelling.delete(key.storeId);
  }

  #copyOf(job: Job): JobHistory['copy'] {
    return copyIn(this.#ofFailed.notes.get(nameOf({ ...job, kind: KIND.copy })));
  }

  #shelfOf(kind: number): Shelf {
    if (kind === KIND.failed || kind === KIND.copy) return this.#ofFailed;
    if (kind === KIND.cancelling) return this.#ofCancelling;
    return kind === KIND.accepted || kind === KIND.cancelled
      ? this.#ofFinished
      : this.#ofUnfinished;
  }

  #ofJob(storeId: string, offset: number): NotesOfJob {
    return Object.values(KIND).map((kind) => {
      const { notes } = this.#shelfOf(kind);
      return notes.size === 0 ? undefined : notes.get(nameOf({ storeId, offset, kind }));
    });
  }

  /** Returns how a job has ended, unless it has succeeded. An expired note counts until it is deleted. */
  #outcomeOf(job: Job): Outcome | undefined {
    const kept = this.#outcomes.at(job.storeId, job.offset);
    const has = (kind: number): boolean => this.#shelfOf(kind).notes.has(nameOf({ ...job, kind }));
    if (kept === 'retried') return kept;
    return has(KIND.failed) ? 'failed' : has(KIND.cancelled) ? 'cancelled' : kept;
  }

  /** Returns the outcome to keep for a failed job. A link that is still open counts, because its copy may be committed. */
  #failureOf(job: Job): OutcomeChange {
    const isRetried = this.#copyOf(job) !== undefined || this.#outcomeOf(job) === 'retried';
    return changeOf(job, isRetried ? 'retried' : 'failed');
  }

  /** Returns the records that delete these notes but keep their jobs' outcomes, and then store `more`. */
  #drop(
    keys: readonly ShareJobNoteKey[],
    more: readonly OutcomeChange[],
    wallMs: number,
  ): CoordinatorRecord[] {
    const kept = keys.flatMap((key) => {
      if (key.kind === KIND.cancelled) return changeOf(key, 'cancelled');
      const isOfFailure = this.#shelfOf(key.kind) === this.#ofFailed;
      return isOfFailure && this.#outcomeOf(key) === 'failed' ? this.#failureOf(key) : [];
    });
    const changes = [...kept, ...more];
    return [
      ...(this.#deps.keepsOutcomes()
        ? this.#outcomes.set(changes, wallMs)
        : this.#outcomes.forget(changes.filter(isFailure))),
      ...keys.map((key) => encodeCoordinatorRecord(shareJobNoteRecord, key)),
    ];
  }

  /** Chooses the notes that must go before the store `writer` adds some. */
  #evictions(writer: string): ShareJobNoteKey[] {
    const bytes = this.#evictable.reduce((sum, shelf) => sum + shelf.bytes, 0);
    const rangeBytes = RANGE_BYTES * this.#outcomes.count;
    const isFull = this.#deps.stateBudgets?.hasRoom('job_results') === false;
    this.#frozenBytes = isFull
      ? (this.#frozenBytes ?? Math.max(bytes + rangeBytes, FROZEN_BYTES_MIN))
      : undefined;
    // At the broker's budget, notes make room for the ranges of outcomes.
    const room = Math.max((this.#frozenBytes ?? Infinity) - rangeBytes, FROZEN_BYTES_MIN);
    const limit = Math.min(this.#bytesMax, room);
    const excess = bytes - limit;
    if (excess <= 0) return [];
    const queues = this.#queuesBySize();
    const own = queues.find(({ stores }) => stores.includes(writer));
    const victim = own && own.bytes - excess >= limit / queues.length ? own : queues[0];
    const stores = new Set(victim?.stores ?? [writer]);
    const shelf = this.#evictable.reduce((a, b) =>
      bytesIn(b, stores) > bytesIn(a, stores) ? b : a,
    );
    const keys: ShareJobNoteKey[] = [];
    let left = excess + bytesIn(shelf, stores) * HEADROOM_PART;
    for (const note of shelf.notes.values()) {
      if (!stores.has(note.key.storeId)) continue;
      left -= bytesOf(note);
      if (keys.push(note.key) === EVICTIONS_PER_WRITE_MAX || left <= 0) break;
    }
    return keys;
  }

  /** The queues that have notes, the largest first. */
  #queuesBySize(): { readonly stores: readonly string[]; readonly bytes: number }[] {
    return Array.from(this.#deps.queueStores(), (stores) => ({
      stores,
      bytes: this.#evictable.reduce((sum, shelf) => sum + bytesIn(shelf, stores), 0),
    }))
      .filter(({ bytes }) => bytes > 0)
      .sort((a, b) => b.bytes - a.bytes);
  }
}

const newShelf = (): Shelf => ({ notes: new Map(), bytesByStore: new Map(), bytes: 0 });

function bytesIn({ bytesByStore }: Shelf, stores: Iterable<string>): number {
  let bytes = 0;
  for (const storeId of stores) bytes += bytesByStore.get(storeId) ?? 0;
  return bytes;
}

const changeOf = ({ storeId, offset }: Job, outcome: Outcome): OutcomeChange => ({
  storeId,
  ...singleOffsetRange(offset),
  outcome,
});

const isFailure = ({ outcome }: OutcomeChange): boolean =>
  outcome !== 'cancelled' && outcome !== 'missed';

function apply(event: JobEvent, notes: NotesOfJob, wallMs: number, retentionMs: number): void {
  const type = event.cancellation ?? event.type;
  const { deliveryCount } = (type === 'cancelled' && notes[KIND.cancelling]) || event;
  const data =
    type === 'failed'
      ? (lastErrorIn(notes)?.data ?? (notes[KIND.rejected] ? NO_REASON : NO_ERROR))
      : (event.data ?? NO_DATA);
  const note = { deliveryCount, data, timeMs: 0, expiresMs: wallMs + UNFINISHED_MS };
  if (type === 'error') notes[notes[KIND.firstError] ? KIND.lastError : KIND.firstError] = note;
  else if (type === 'rejected' || type === 'progress') notes[KIND[type]] = note;
  else if (type === 'cancelling')
    notes[KIND.cancelling] = { ...note, expiresMs: Number.MAX_SAFE_INTEGER };
  else {
    for (const kind of KINDS_OF_UNFINISHED) notes[kind] = undefined;
    if (type !== 'done' && retentionMs > 0)
      notes[KIND[type]] = { ...note, timeMs: wallMs, expiresMs: wallMs + retentionMs };
  }
}

function copyIn(note: ShareJobNoteValue | undefined): JobHistory['copy'] {
  const text = textOf(note);
  if (text === undefined) return undefined;
  return { offset: Number.parseInt(text, 10), isCommitted: !text.endsWith(OPEN_MARK) };
}

const lastErrorIn = (notes: NotesOfJob): ShareJobNoteValue | undefined =>
  [notes[KIND.rejected], notes[KIND.lastError], notes[KIND.firstError]].find(
    (note) => note && note.data.length > 0,
  );

const textOf = (note: ShareJobNoteValue | undefined): string | undefined =>
  note && note.data.length > 0 ? utf8Decode(note.data) : undefined;

const nameOf = ({ storeId, offset, kind }: ShareJobNoteKey): string =>
  `${storeId}${kind}:${offset}`;

const bytesOf = (note: ShareJobNoteValue | undefined): number =>
  note ? NOTE_BYTES + note.data.length : 0;
