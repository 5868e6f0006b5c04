/**
 * Implements `consumer.run`: calls the handler for fetched records, several at a time.
 *
 * Records wait in one queue ("lane") per partition or key. A failed record is retried after a
 * backoff, which blocks only its own lane. After the last attempt, it goes to the dead-letter
 * topic, or the consumer fails. Queued records keep waiting if their partition is paused. They are
 * dropped if it is revoked or lost, except for those that it needs to drain (see `ConsumerOwnedPartition`).
 */
import type { Buffer } from 'node:buffer';
import { Fifo } from '@relevo/base/fifo';
import { backoffMs } from '@relevo/base/retry';
import { errorMessageOf } from '@relevo/base/errors';
import type { TimerHandle } from '@relevo/base/ports';
import { RelevoError, toRelevoError } from '@relevo/client-connection/errors';
import type { ConsumedRecord } from '../consumer/consumer-options.ts';
import {
  DEAD_LETTER_HEALTH_CHECK_LABEL,
  DeadLetterWriter,
  warnIfNoDeadLetterTopic,
} from '../consumer/dead-letters.ts';
import type { PartitionReader } from '../consumer/partition-reader.ts';
import type { ConsumedPartitionSet, PartitionSetDeps } from '../consumer/partition-set.ts';
import { StackDeduplicator } from '../handlers/error-stacks.ts';
import type { StuckHandlerRecord } from '../handlers/handler-state.ts';
import { withHandlerTimeout } from '../handlers/timeout.ts';
import { isSkipRetriesError } from '../handlers/unrecoverable-error.ts';
import { errorClassAndCodeText, tagErrorWithHealthProblem } from '../health/failures.ts';
import type { ConsumerOwnedPartition } from './ownership.ts';
import { HandlerLaneScheduler } from './lane-scheduler.ts';
import type { HandlerLaneWork } from './lane-scheduler.ts';
import type { InProgressRecords } from './progress.ts';
import { ConsumerReadAheadLimiter, recordMemoryBytes } from './consumer-read-ahead-limiter.ts';
import type { ConsumerRunSettings } from './run-options.ts';
import type { RecordsBeingHandled, SlowRecordMonitor } from './slow-records.ts';

export interface ConsumerHandlerRunnerHost<Key, Value> {
  readonly group: string;
  readonly closed: Promise<void>;
  readonly slowRecords: SlowRecordMonitor;
  readonly partitions: ConsumedPartitionSet<Key, Value>;
  ownershipOf(reader: PartitionReader): ConsumerOwnedPartition;
  /** Whether handlers may start. When this turns true again, the consumer must call `ConsumerHandlerRunner.startHandlers`. */
  mayRead(): boolean;
  /** The consumer cannot go on. */
  onFailed(error: RelevoError): void;
}

interface Task<Key, Value> {
  readonly ownership: ConsumerOwnedPartition;
  readonly open: InProgressRecords;
  readonly record: ConsumedRecord<Key, Value>;
  /** The raw key, value and headers, which are kept for the dead-letter topic. */
  readonly key: Buffer | null;
  readonly value: Buffer | null;
  readonly headers: ConsumedRecord<Key, Value>['headers'];
}

interface Job<Key, Value> {
  readonly work: HandlerLaneWork<Task<Key, Value>>;
  /** How many times the handler has been called for these records. */
  attempts: number;
  /** Whether the handler has failed for these records before their partition began to drain. */
  hasFailedWhileOpen: boolean;
}

interface Failure<Key, Value> {
  readonly task: Task<Key, Value>;
  /** When the record's first attempt began, in monotonic ms. */
  readonly sinceMs: number;
  readonly failures: number;
  readonly error: string;
}

/** A retry is logged as a warning after this many failures of a record, and for a new kind of error. */
const FAILURES_BEFORE_WARNING = 5;

export class ConsumerHandlerRunner<Key, Value> {
  readonly #settings: ConsumerRunSettings<Key, Value>;
  readonly #handle: ConsumerRunSettings<Key, Value>['handle'];
  readonly #deps: PartitionSetDeps;
  readonly #host: ConsumerHandlerRunnerHost<Key, Value>;
  readonly #deadLetters: DeadLetterWriter;
  readonly #stacks = new StackDeduplicator();
  readonly #lanes = new HandlerLaneScheduler<Task<Key, Value>>();
  /** Handler calls that are ready to run, because their retry backoff has ended or their partition was resumed. */
  readonly #dueRetries = new Fifo<Job<Key, Value>>();
  /** The postponed handler calls of each paused partition. */
  readonly #paused = new Map<ConsumerOwnedPartition, Job<Key, Value>[]>();
  /** The handler calls that wait for their back-off, by the name of their partition, oldest first. */
  readonly #backoffs = new Map<string, Map<Job<Key, Value>, TimerHandle>>();
  readonly #readAhead: ConsumerReadAheadLimiter;
  readonly #failing = new Map<Job<Key, Value>, Failure<Key, Value>>();
  /** The records of each running handler; undefined marks a free slot. This is faster than a Set. */
  readonly #slots: (readonly Task<Key, Value>[] | undefined)[] = [];
  readonly #freeSlots: number[] = [];
  #running = 0;
  #isPulling = false;
  #isOver = false;

  constructor(
    settings: ConsumerRunSettings<Key, Value>,
    deps: PartitionSetDeps,
    host: ConsumerHandlerRunnerHost<Key, Value>,
  ) {
    const { tracing, ports } = deps;
    this.#settings = settings;
    const limit = { timeoutMs: settings.timeoutMs, timers: ports.timers, closed: host.closed };
    const handle = withHandlerTimeout(settings.handle, limit);
    this.#handle =
      tracing === undefined
        ? handle
        : (records, context) => tracing.handle(host.group, records, () => handle(records, context));
    this.#deps = deps;
    this.#host = host;
    this.#deadLetters = new DeadLetterWriter(deps);
    const ownerships = (): ConsumerOwnedPartition[] => this.#ownerships();
    this.#readAhead = new ConsumerReadAheadLimiter(settings, {
      ...ports,
      group: host.group,
      ownerships,
    });
    if (settings.deadLetterTopic === undefined) return;
    host.partitions.buryInvalidRecords(settings.deadLetterTopic);
    warnIfNoDeadLetterTopic(settings.deadLetterTopic, deps);
  }

  /** Starts handlers for waiting records, up to the concurrency limit. Call it whenever one may have become ready. */
  startHandlers(): void {
    while (!this.#isOver && this.#running < this.#settings.concurrency && this.#host.mayRead()) {
      const job = this.#next();
      if (job === undefined) {
        this.#pull();
        return;
      }
      void this.#run(job);
    }
  }

  /** Marks the `slow` records as hanging. That lifts the read-ahead limit, so that other keys can be processed. */
  markHangingRecords(slow: ReadonlySet<object>): void {
    for (const tasks of this.#slots) {
      if (tasks?.[0] !== undefined && slow.has(tasks[0].record)) this.#markStuck(tasks);
    }
    for (const ownership of this.#ownerships()) this.#resumeReadAhead(ownership);
    this.startHandlers();
  }

  /** Lists the records that block their partitions or are being retried, for health reports. */
  problemRecords(): StuckHandlerRecord[] {
    const troubles = this.#readAhead.blockingRecords();
    for (const { task, sinceMs, ...failure } of this.#failing.values()) {
      if (!isWanted(task) || task.ownership.reader.isPaused) continue;
      const { topic, partition, offset } = task.record;
      const forMs = Math.round(this.#deps.ports.clock.monotonicMs() - sinceMs);
      troubles.push({ kind: 'failing', topic, partition, offset, forMs, ...failure });
    }
    return troubles;
  }

  /** Requeues the records that waited because their partition was paused, unless it still is, and starts handlers. */
  resume(): void {
    for (const [ownership, jobs] of this.#paused) {
      if (ownership.isOpen && ownership.reader.isPaused) continue;
      this.#paused.delete(ownership);
      for (const job of jobs) this.#dueRetries.push(job);
    }
    this.startHandlers();
  }

  /** Returns the records of all running handlers, even those whose partition the consumer has lost. */
  busy(): RecordsBeingHandled[] {
    return this.#slots.flatMap((tasks = []) => {
      const [first, last] = [tasks[0], tasks.at(-1)];
      if (first === undefined || last === undefined) return [];
      const { ownership, record } = first;
      const [offset, lastOffset] = [record.offset, last.record.offset];
      return { id: record, ownership, offset, lastOffset, count: tasks.length };
    });
  }

  /** How many records of the partition are queued for a handler, or waiting for a retry. */
  waitingIn(ownership: ConsumerOwnedPartition): number {
    let count = ownership.progress.unfinishedCount;
    for (const tasks of this.#slots)
      if (tasks?.[0]?.ownership === ownership && !tasks[0].open.isDropped) count -= tasks.length;
    return count;
  }

  /** Stops starting handlers, and cancels scheduled retries. Running handlers continue. */
  stop(): void {
    this.#isOver = true;
    for (const timers of this.#backoffs.values()) timers.forEach((timer) => timer.cancel());
    this.#backoffs.clear();
  }

  /** Stops, and closes the dead-letter producer. Call it after the last handler has ended. */
  close(): void {
    this.stop();
    this.#deadLetters.close();
  }

  #next(): Job<Key, Value> | undefined {
    const retried = this.#dueRetries.shift();
    if (retried !== undefined) return retried;
    if (this.#settings.batchRecords > 1 && !this.#fillBatch()) return undefined;
    const work = this.#lanes.next(this.#settings.batchRecords);
    return work === undefined ? undefined : { work, attempts: 0, hasFailedWhileOpen: false };
  }

  // --------------------------------------------------------------------------------------------- pull

  #pull(): void {
    if (this.#isPulling) return;
    this.#isPulling = true;
    this.#host.partitions
      // Wait for new records, or until already queued ones can be handled. Any number ends the
      // wait.
      .next(() => this.#pullBatch() ?? (this.#fillBatch() ? 0 : undefined))
      .then(
        ({ done }) => {
          this.#isPulling = false;
          // `resume` starts handlers. It also clears out records left over from partitions that
          // were revoked while paused, which would otherwise block newer records in their queues.
          if (done !== true) this.resume();
        },
        // Reading has failed. Just stop here, because the consumer already reports that error.
        () => this.stop(),
      );
  }

  /** Moves one batch of fetched records into the handlers' queues. Returns their count, or undefined if none. */
  #pullBatch(): number | undefined {
    const tasks = this.#host.partitions.takeBatch(
      (record, reader, view): Task<Key, Value> => {
        const ownership = this.#host.ownershipOf(reader);
        const open = ownership.open(record.offset);
        // The cast is safe, because key and value are subarrays of a Buffer.
        const { key, value } = view as { key: Buffer | null; value: Buffer | null };
        // Keep the raw headers for a possible dead letter: decoding removes those with schema ids.
        const { headers } = this.#deps.decoderOf === undefined ? record : view;
        return { ownership, open, record, key, value, headers };
      },
      (reader) => this.#readAhead.roomIn(this.#host.ownershipOf(reader)),
    );
    const [first] = tasks ?? [];
    if (tasks === undefined || first === undefined) return undefined;
    this.#dropStaleRetries(first.ownership.name);
    let bytes = 0;
    for (const task of tasks) {
      this.#addToLane(task);
      bytes += recordMemoryBytes(task);
    }
    this.#readAhead.taken(first.ownership, bytes);
    return tasks.length;
  }

  /** Frees the lanes of records from before a seek, or from an earlier assignment, without waiting for their back-off. */
  #dropStaleRetries(partition: string): void {
    const timers = this.#backoffs.get(partition);
    if (timers === undefined) return;
    for (const [job, timer] of timers) {
      if (job.work.items.some(isWanted)) return;
      timer.cancel();
      timers.delete(job);
      this.#done(job);
    }
  }

  #addToLane(task: Task<Key, Value>): void {
    const { by } = this.#settings;
    const { ownership, key } = task;
    if (by === 'key' && key !== null)
      this.#lanes.add(`${ownership.name}:${key.toString('latin1')}`, task);
    else this.#lanes.add(ownership.name, task, by === 'partition');
  }

  /** Queues more fetched records for the next handler call, up to `batchRecords`. Returns whether it can start. */
  #fillBatch(): boolean {
    const tasks = this.#lanes.upcoming;
    if (tasks === undefined) return false;
    const reader = tasks.last()?.ownership.reader;
    while (
      tasks.size < this.#settings.batchRecords &&
      reader?.isOpen === true &&
      this.#readAhead.hasMemory
    ) {
      if (reader.hasData && this.#pullBatch() !== undefined) continue;
      if (reader.isDecompressing) return false;
      break;
    }
    // Check again: the user's deserializer may have thrown, or blocked until the session expired.
    return !this.#isOver && this.#host.mayRead();
  }

  // ---------------------------------------------------------------------------------------------- run

  async #run(job: Job<Key, Value>): Promise<void> {
    const { items } = job.work;
    const tasks = items.every(isWanted) ? items : items.filter(isWanted);
    const first = tasks[0];
    if (first === undefined) {
      this.#done(job);
      return;
    }
    const { ownership } = first;
    if (ownership.reader.isPaused) {
      this.#paused.getOrInsert(ownership, []).push(job);
      return;
    }
    this.#running++;
    ownership.enter();
    ownership.noteStarted((tasks.at(-1) ?? first).record.offset);
    job.attempts++;
    try {
      const { signal } = ownership;
      const slot = this.#freeSlots.pop() ?? this.#slots.length;
      this.#slots[slot] = tasks;
      let failure: { readonly error: unknown } | undefined;
      try {
        await this.#handle(tasks.map(recordOf), { signal, attempt: job.attempts });
      } catch (error) {
        failure = { error };
      }
      this.#slots[slot] = undefined;
      this.#freeSlots.push(slot);
      // An aborted handler may have returned early, so do not mark its records as processed.
      if (signal.aborted) this.#done(job);
      else if (
        failure === undefined ||
        (await this.#retryOrDeadLetter(job, tasks, failure.error))
      ) {
        for (const task of tasks) ownership.finish(task.open);
        this.#done(job);
        this.#resumeReadAhead(ownership);
      }
    } catch (error) {
      this.#done(job);
      if (!ownership.isLost) this.#host.onFailed(toRelevoError(ownership.name, error));
    } finally {
      this.#running--;
      ownership.leave();
      this.startHandlers();
    }
  }

  /** Handles a handler's error, by retrying or dead-lettering its records. Returns true if they were dead-lettered. */
  async #retryOrDeadLetter(
    job: Job<Key, Value>,
    tasks: readonly Task<Key, Value>[],
    error: unknown,
  ): Promise<boolean> {
    const { attempts, backoff, deadLetterTopic } = this.#settings;
    const { ports } = this.#deps;
    const [first] = tasks;
    if (first === undefined) return true;
    const { ownership, record } = first;
    job.hasFailedWhileOpen ||= ownership.isOpen;
    const mayRetry = job.attempts < attempts && !isSkipRetriesError(error);
    // A service that shuts down may have closed its database already. So failures that began while
    // draining do not make a dead letter: the next owner tries the record again.
    const isAtFault = job.hasFailedWhileOpen || isSkipRetriesError(error);
    if (!mayRetry && (!isAtFault || deadLetterTopic === undefined)) ownership.stopDraining();
    if (!ownership.mayStart(record.offset) || (mayRetry && first.open.isDropped)) {
      this.#done(job);
      return false;
    }
    const facts = { partition: ownership.name, offset: record.offset, attempt: job.attempts };
    const why = errorMessageOf(error);
    const stack = this.#stacks.stackIfNew(error);
    if (mayRetry) {
      const level = stack || job.attempts === FAILURES_BEFORE_WARNING ? 'warn' : 'debug';
      ports.logger[level]('a handler failed, trying again', { ...facts, why, ...stack });
      const tookMs = this.#host.slowRecords.attemptEnded(record);
      const sinceMs = this.#failing.get(job)?.sinceMs ?? ports.clock.monotonicMs() - tookMs;
      this.#failing.set(job, {
        task: first,
        sinceMs,
        failures: job.attempts,
        error: errorClassAndCodeText(error),
      });
      const waitMs = backoffMs(backoff, job.attempts - 1, ports.random);
      const timers = this.#backoffs.getOrInsertComputed(ownership.name, () => new Map());
      const timer = ports.timers.after(waitMs, () => {
        timers.delete(job);
        this.#dueRetries.push(job);
        this.startHandlers();
      });
      timers.set(job, timer);
      ownership.noteRetry(ports.clock.monotonicMs() + waitMs);
      this.#markStuck(tasks);
      this.#resumeReadAhead(ownership);
      return false;
    }
    const { topic, partition, offset } = record;
    if (deadLetterTopic === undefined) {
      if (stack) ports.logger.warn('a handler failed for good', { ...facts, why, ...stack });
      throw tagErrorWithHealthProblem(handlerFailed(facts, error), {
        call: 'handler',
        topic,
        partition,
        offset,
      });
    }
    ports.logger.warn('records go to the dead-letter topic', {
      ...facts,
      deadLetterTopic,
      why,
      ...stack,
    });
    const handling = { group: this.#host.group, attempts: job.attempts };
    for (const { record: each, key, value, headers } of tasks) {
      const letter = { ...each, key, value, headers, error: why, handling };
      const written = this.#deadLetters.write(letter, deadLetterTopic);
      this.#host.partitions.activity.track(
        { ...DEAD_LETTER_HEALTH_CHECK_LABEL, topic, partition, offset: each.offset },
        written,
      );
      await written;
    }
    return true;
  }

  #done(job: Job<Key, Value>): void {
    // A draining partition has little time, so its keys do not queue behind those of the others.
    this.#lanes.done(job.work, job.work.items[0]?.ownership.isDraining);
    if (this.#failing.size > 0) this.#failing.delete(job);
  }

  #markStuck(tasks: readonly Task<Key, Value>[]): void {
    for (const { ownership, open } of tasks) ownership.progress.markStuck(open);
  }

  #resumeReadAhead(ownership: ConsumerOwnedPartition): void {
    if (this.#readAhead.resumeIfBelowLimit(ownership))
      this.#host.partitions.release([ownership.reader]);
  }

  #ownerships(): ConsumerOwnedPartition[] {
    if (this.#isOver) return [];
    return this.#host.partitions.readers.map((reader) => this.#host.ownershipOf(reader));
  }
}

const isWanted = ({ ownership, open }: Task<unknown, unknown>): boolean =>
  ownership.mayStart(open.offset) && !open.isDropped;

function handlerFailed(
  { partition, offset, attempt }: { partition: string; offset: number; attempt: number },
  cause: unknown,
): RelevoError {
  const times = attempt === 1 ? 'once' : `${attempt} times`;
  return new RelevoError(
    'HANDLER_FAILED',
    `${partition} at offset ${offset}: the handler failed ${times}: ${errorMessageOf(cause)}; fix it, or set deadLetterTopic`,
    { cause },
  );
}

const recordOf = <Key, Value>({ record }: Task<Key, Value>): Task<Key, Value>['record'] => record;
