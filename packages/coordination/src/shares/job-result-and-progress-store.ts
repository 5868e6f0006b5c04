/**
 * Stores the errors, progress reports and results of jobs ("notes"), up to a time limit and a size limit.
 *
 * At the size limit, a queue with more than an equal share displaces its own oldest notes. Otherwise
 * the queue with the most gives way. For each share partition, the highest offset of a failed job
 * whose note is gone is kept, so that such a job is not taken for a success.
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
import { shareJobNoteValue } from '@relevo/kafka-protocol/gen/share-job-note-value';
import type { ShareJobNoteValue } from '@relevo/kafka-protocol/gen/share-job-note-value';
import { encodeCoordinatorRecord } from '../record-of.ts';
import type { CoordinatorRecord } from '../shard.ts';
import type { JobEvent, JobHistory } from './share-calls.ts';
import { decodeShareRecordValue } from './share-states.ts';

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
/** The kind of the note that has the highest offset of a forgotten failure, in decimal. It is stored under offset 0. */
const FORGOTTEN_KIND = 64;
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
const FROZEN_BYTES_MIN = 256 * 1024;
const EVICTIONS_PER_WRITE_MAX = 5_000;
/** An eviction also frees this part of a queue's notes, so that not every write needs one. */
const HEADROOM_PART = 1 / 64;
const OPEN_MARK = '?';
const NO_DATA: Uint8Array = new Uint8Array(0);
const NO_REASON = utf8Encode('the worker rejected the job without a reason');
const NO_ERROR = utf8Encode('the job was released without an error until it had no attempts left');

interface Note extends ShareJobNoteValue {
  readonly key: ShareJobNoteKey;
}

/** The stored errors, progress report and result of one job, indexed by the numbers in `KIND`. */
type NotesOfJob = (ShareJobNoteValue | undefined)[];

interface Shelf {
  readonly notes: Map<string, Note>;
  readonly bytesByStore: Map<string, number>;
  bytes: number;
}

/** The store ids of each queue. */
type QueueStores = () => Iterable<readonly string[]>;

export class JobResultAndProgressStore {
  readonly #bytesMax: number;
  /** The errors and progress of unfinished jobs. They are separate, so finished jobs' results cannot evict them. */
  readonly #ofUnfinished: Shelf = newShelf();
  readonly #ofFinished: Shelf = newShelf();
  /** The errors of jobs that have failed for good. They are separate, so that a flood of results cannot evict them. */
  readonly #ofFailed: Shelf = newShelf();
  /** The marks of cancelled jobs that are not finished yet. They are never evicted, or the jobs would run. */
  readonly #ofCancelling: Shelf = newShelf();
  /** The notes of `FORGOTTEN_KIND`. They last as long as their share partitions. */
  readonly #ofForgotten: Shelf = newShelf();
  readonly #evictable = [this.#ofFinished, this.#ofUnfinished, this.#ofFailed];
  readonly #shelves = [...this.#evictable, this.#ofCancelling, this.#ofForgotten];
  /** The offsets in `#ofCancelling`, by store id. */
  readonly #cancelling = new Map<string, Set<number>>();
  readonly #budgets: StateMemoryBudgets | undefined;
  readonly #queueStores: QueueStores;
  /** While the broker's memory budget for job results is full, they may not grow beyond this size. */
  #frozenBytes: number | undefined;

  constructor(bytesMax: number, budgets?: StateMemoryBudgets, queueStores: QueueStores = () => []) {
    this.#queueStores = queueStores;
    this.#bytesMax = bytesMax;
    this.#budgets = budgets;
  }

  /** The estimated heap size of all stored job errors, progress and results. Their payloads are off-heap. */
  get heapBytes(): number {
    return NOTE_BYTES * this.#evictable.reduce((sum, { notes }) => sum + notes.size, 0);
  }

  get cancellingBytes(): number {
    return this.#ofCancelling.bytes;
  }

  /** Returns the sorted offsets of a share partition's jobs that are cancelled, but not finished yet. */
  cancellingIn(storeId: string): number[] {
    return [...(this.#cancelling.get(storeId) ?? [])].sort((a, b) => a - b);
  }

  /** Returns the outcomes of the jobs in these stores that have ended in `state` and have no copy, newest first. */
  finished(
    state: FinishedJobState,
    stores: Pick<ReadonlySet<string>, 'has'>,
    wallMs: number,
  ): Note[] {
    const kind = KIND[state];
    return [...this.#shelfOf(kind).notes.values()]
      .filter(({ key, expiresMs }) => key.kind === kind && expiresMs > wallMs)
      .filter(({ key }) => stores.has(key.storeId) && !this.#copyOf(key)?.isCommitted)
      .reverse();
  }

  /**
   * Returns the log records that let jobs lead to their copies. A call can arrive late, so a
   * committed copy beats an open one, and otherwise the later copy wins.
   */
  link(
    links: readonly (Omit<ShareJobNoteKey, 'kind'> & { readonly copyOffset: number })[],
    isCommitted: boolean,
    wallMs: number,
  ): CoordinatorRecord[] {
    const records = links[0] === undefined ? [] : this.#makeRoom(links[0].storeId);
    for (const { storeId, offset, copyOffset } of links) {
      const key = { storeId, offset, kind: KIND.copy };
      const known = this.#copyOf(key);
      const isStale =
        known?.isCommitted === isCommitted ? copyOffset <= known.offset : known?.isCommitted;
      if (isStale) continue;
      const data = utf8Encode(`${copyOffset}${isCommitted ? '' : OPEN_MARK}`);
      const note = { deliveryCount: 0, data, timeMs: 0, expiresMs: wallMs + UNFINISHED_MS };
      records.push(encodeCoordinatorRecord(shareJobNoteRecord, key, note));
    }
    return records;
  }

  historyOf(storeId: string, offset: number, wallMs: number): JobHistory {
    const stored = this.#ofJob(storeId, offset);
    const notes = stored.map((note) => (note && note.expiresMs > wallMs ? note : undefined));
    const accepted = notes[KIND.accepted];
    const failed = notes[KIND.failed];
    const error = textOf(failed ?? lastErrorIn(notes));
    const isCancelled = (notes[KIND.cancelled] ?? notes[KIND.cancelling]) && true;
    const hasOutcome = (accepted ?? failed ?? isCancelled) !== undefined;
    const mayHaveFailed =
      stored[KIND.failed] !== undefined || offset <= this.#forgottenUpTo(storeId);
    return {
      state: accepted ? 'accepted' : failed ? 'failed' : 'done',
      deliveryCount: (accepted ?? failed ?? notes[KIND.cancelled])?.deliveryCount ?? 0,
      isCancelled,
      mayHaveFailed: (mayHaveFailed && !hasOutcome) || undefined,
      progress: notes[KIND.progress]?.data,
      result: accepted?.data,
      finishedAtMs: (accepted ?? failed ?? notes[KIND.cancelled])?.timeMs || undefined,
      copy: copyIn(notes[KIND.copy]),
      error,
      firstError: textOf(notes[KIND.firstError]) ?? error,
      isRejected: notes[KIND.rejected] !== undefined,
    };
  }

  /** Returns the log records that store the jobs' errors, progress and results from `events`. */
  decide(
    storeId: string,
    events: readonly JobEvent[],
    wallMs: number,
    retentionMs: number,
  ): CoordinatorRecord[] {
    if (events.length === 0) return [];
    const jobs = new Map<number, NotesOfJob>();
    for (const event of events) {
      const notes = jobs.get(event.offset) ?? this.#ofJob(storeId, event.offset);
      jobs.set(event.offset, notes);
      apply(event, notes, wallMs, retentionMs);
    }
    const unstored = retentionMs > 0 ? [] : events.filter(({ type }) => type === 'failed');
    const records = this.#makeRoom(storeId, unstored);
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

  /** Returns the record by which the store `to` remembers that jobs below `endOffset` have failed in the store `from`. */
  carryFailures(from: string, to: string, endOffset: number): CoordinatorRecord[] {
    let offset = this.#forgottenUpTo(from);
    if (this.#ofFailed.bytesByStore.has(from))
      for (const { key } of this.#ofFailed.notes.values())
        if (key.storeId === from) offset = Math.max(offset, key.offset);
    return this.#evictedFailureRecords([{ storeId: to, offset: Math.min(offset, endOffset - 1) }]);
  }

  *keys(): Generator<ShareJobNoteKey> {
    for (const { notes } of this.#shelves) for (const { key } of notes.values()) yield key;
  }

  /** Yields tombstones for the job results and errors that have expired, or whose queue was reset or deleted. */
  *unused(usedStores: ReadonlySet<string>, wallMs: number): Generator<CoordinatorRecord> {
    const expired = [...this.#ofFailed.notes.values()].filter(
      ({ key, expiresMs }) => expiresMs <= wallMs && usedStores.has(key.storeId),
    );
    yield* this.#evictedFailureRecords(expired.map(({ key }) => key));
    for (const { notes } of this.#shelves) {
      for (const { key, expiresMs } of notes.values()) {
        if (expiresMs <= wallMs || !usedStores.has(key.storeId))
          yield encodeCoordinatorRecord(shareJobNoteRecord, key);
      }
    }
  }

  replay(record: CoordinatorRecord): void {
    if (coordinatorRecordType(record.key) !== shareJobNoteRecord.type) return;
    const key = decodeCoordinatorRecordKey(shareJobNoteRecord, record.key);
    const value = decodeShareRecordValue(shareJobNoteRecord, record);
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

  #copyOf(job: ShareJobNoteKey): JobHistory['copy'] {
    return copyIn(this.#ofFailed.notes.get(nameOf({ ...job, kind: KIND.copy })));
  }

  #shelfOf(kind: number): Shelf {
    // A job's error is older than the link to its copy, and so is evicted first. Otherwise the job could be retried twice.
    if (kind === KIND.failed || kind === KIND.copy) return this.#ofFailed;
    if (kind === KIND.cancelling) return this.#ofCancelling;
    if (kind === FORGOTTEN_KIND) return this.#ofForgotten;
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

  #forgottenUpTo(storeId: string): number {
    return Number(textOf(this.#ofForgotten.notes.get(nameOf(forgottenKey(storeId)))) ?? -1);
  }

  /** Returns the records that remember these failed jobs. They must not be written after the jobs' notes are deleted. */
  #evictedFailureRecords(jobs: readonly Omit<ShareJobNoteKey, 'kind'>[]): CoordinatorRecord[] {
    const highest = new Map<string, number>();
    for (const { storeId, offset } of jobs)
      if (offset > (highest.get(storeId) ?? this.#forgottenUpTo(storeId)))
        highest.set(storeId, offset);
    return [...highest].map(([storeId, offset]) =>
      encodeCoordinatorRecord(
        shareJobNoteRecord,
        forgottenKey(storeId),
        shareJobNoteValue({ expiresMs: Number.MAX_SAFE_INTEGER, data: utf8Encode(String(offset)) }),
      ),
    );
  }

  /** Returns the records that evict notes for the store `storeId`. Its `unstored` failures are forgotten with them. */
  #makeRoom(storeId: string, unstored: readonly JobEvent[] = []): CoordinatorRecord[] {
    const evicted = this.#evictions(storeId);
    return [
      ...this.#evictedFailureRecords([
        ...evicted.filter(({ kind }) => this.#shelfOf(kind) === this.#ofFailed),
        ...unstored.map(({ offset }) => ({ storeId, offset })),
      ]),
      ...evicted.map((key) => encodeCoordinatorRecord(shareJobNoteRecord, key)),
    ];
  }

  /** Chooses the notes that must go before the store `writer` adds some. */
  #evictions(writer: string): ShareJobNoteKey[] {
    const bytes = this.#evictable.reduce((sum, shelf) => sum + shelf.bytes, 0);
    const isFull = this.#budgets?.hasRoom('job_results') === false;
    this.#frozenBytes = isFull
      ? (this.#frozenBytes ?? Math.max(bytes, FROZEN_BYTES_MIN))
      : undefined;
    const limit = Math.min(this.#bytesMax, this.#frozenBytes ?? Infinity);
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
    return Array.from(this.#queueStores(), (stores) => ({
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

const forgottenKey = (storeId: string): ShareJobNoteKey => ({
  storeId,
  offset: 0,
  kind: FORGOTTEN_KIND,
});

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
