/**
 * Records that cannot be handed to a writer yet. A record passes up to three queues, and skips
 * each that is empty and has no reason to hold it:
 *
 *     its topic's queue          the topic or a schema is being looked up
 *     its partition's queue      the partition has no room in the buffer
 *     the partition's id queue   its records with ids have no room; later ones with their keys follow
 *
 * So a record waits only behind records whose order it must keep.
 */
import { Fifo } from '@relevo/base/fifo';
import type { TopicView } from '@relevo/client-connection/cluster-view';
import { RelevoError, toRelevoError } from '@relevo/client-connection/errors';
import type { SchemaRegistryClient } from '../schemas/registry.ts';
import type { Topic } from '../schemas/topic.ts';
import type { ProducerBufferSpace } from './buffer-space.ts';
import type { ProducerPartitionSender } from './producer-partition-sender.ts';
import { keyHash } from './partitioner.ts';
import { estimateRecordSize } from './prepared-record.ts';
import type { PreparedRecord } from './prepared-record.ts';
import type { SendHandle } from './producer-batch.ts';
import type { ProducerBufferShare } from './share.ts';

export interface UnbatchedRecord {
  readonly record: PreparedRecord;
  /** Settles the promise of `send`. It is undefined for records from `enqueue`, which have no promise. */
  readonly handle: SendHandle | undefined;
  /** When the record's delivery timeout expires, in ms on the monotonic clock. */
  readonly deadlineMs: number;
}

/** What the records of one queue wait for. */
export interface UnbatchedRecordWaitReason {
  readonly topic: string;
  /** The partition that has no room in the buffer. Undefined during a lookup. */
  readonly writer: ProducerPartitionSender | undefined;
  /** Why the latest attempt to register a schema has failed. */
  readonly lastError: RelevoError | undefined;
}

/** Selects the records of one producer, of one topic, or both. */
export interface UnbatchedRecordFilter {
  readonly share?: ProducerBufferShare | undefined;
  readonly topic?: string | undefined;
}

export interface UnbatchedRecordQueuesEvents {
  /** Gets a topic's metadata. Rejects with a RelevoError if the topic does not exist. */
  lookUp(topic: string): Promise<TopicView>;
  onFound(topic: string, view: TopicView): void;
  /** Called when a record starts to wait for room in a partition. */
  onQueued(writer: ProducerPartitionSender, record: PreparedRecord): void;
  /** Chooses the partition of a record whose topic was found. Throws if there is none. */
  writerOf(record: PreparedRecord): ProducerPartitionSender;
  /** Whether the record has an id, or must follow an unsettled record that has one. */
  needsIdWriter(writer: ProducerPartitionSender, record: PreparedRecord): boolean;
  /** Hands a record to its writer. Throws if it is too large. */
  place(writer: ProducerPartitionSender, waiting: UnbatchedRecord): void;
  refuse(waiting: UnbatchedRecord, error: RelevoError): void;
  /** Called with partitions that wait for room, and so should send their open batches. */
  onShort(writers: readonly ProducerPartitionSender[]): void;
}

interface Waiting extends UnbatchedRecord {
  readonly size: number;
  /** Counts up in the order of the calls. */
  readonly serial: number;
  /** Called when the record leaves its current queue. */
  onMoved: (() => void)[] | undefined;
}

interface Queue extends UnbatchedRecordWaitReason {
  readonly records: Fifo<Waiting>;
  lastError: RelevoError | undefined;
}

interface PartitionQueues {
  readonly all: Queue;
  readonly ids: Queue;
  /** For each key hash in `ids`, the serial of the last record that has it. */
  readonly lastOfKey: Map<number, number>;
}

export class UnbatchedRecordQueues {
  readonly #events: UnbatchedRecordQueuesEvents;
  readonly #registry: SchemaRegistryClient;
  readonly #space: ProducerBufferSpace;
  readonly #byTopic = new Map<string, Queue>();
  readonly #byWriter = new Map<ProducerPartitionSender, PartitionQueues>();
  /** The number of waiting records of each topic and each producer that has any. */
  readonly #counts = new Map<string | ProducerBufferShare, number>();
  #bytes = 0;
  #serial = 0;
  #admitting: 'no' | 'yes' | 'again' = 'no';

  constructor(
    registry: SchemaRegistryClient,
    space: ProducerBufferSpace,
    events: UnbatchedRecordQueuesEvents,
  ) {
    this.#registry = registry;
    this.#space = space;
    this.#events = events;
  }

  /** Size of all waiting records. */
  get bytes(): number {
    return this.#bytes;
  }

  /** Whether any record of this topic or producer is waiting. */
  has(owner: string | ProducerBufferShare): boolean {
    return this.#bytes > 0 && this.#counts.has(owner);
  }

  /** Whether records wait for room that this partition's batches take. */
  waitsFor(writer: ProducerPartitionSender): boolean {
    return this.#byWriter.size > 0 && (this.#space.isFull || this.#byWriter.has(writer));
  }

  /**
   * Fills in the record's schema ids. Returns false if the record must wait, because the ids are
   * not known yet or earlier records of its topic are still waiting.
   */
  tryFillSchemaIds(record: PreparedRecord): boolean {
    if (this.#byTopic.size > 0 && this.#byTopic.has(record.topic)) return false;
    return record.definition === undefined || this.#registry.writeIds(record, record.definition);
  }

  /** Whether a new record for this partition must wait for room in the buffer. */
  mustWait(writer: ProducerPartitionSender, record: PreparedRecord): boolean {
    if (this.#bytes === 0 && this.#space.hasCommonRoom(estimateRecordSize(record))) return false;
    const queues = this.#byWriter.get(writer);
    if (queues !== undefined && queues.all.records.size > 0) return true;
    return this.#blockedIn(writer, queues, record) !== undefined;
  }

  /** Queues a record: for room in the buffer if its partition is given, and otherwise for the lookup of its topic. */
  add(
    { record, handle, deadlineMs }: UnbatchedRecord,
    writer: ProducerPartitionSender | undefined,
  ): void {
    const [size, serial] = [estimateRecordSize(record), ++this.#serial];
    const waiting = { record, handle, deadlineMs, size, serial, onMoved: undefined };
    this.#count(waiting, 1);
    if (writer !== undefined) this.#waitForRoom(writer, waiting);
    else (this.#byTopic.get(record.topic) ?? this.#newLookup(record.topic)).records.push(waiting);
  }

  /** Hands waiting records to their writers, as far as the buffer has room for them. */
  admit(): void {
    if (this.#byWriter.size === 0) return;
    // Handing over a record can free memory, which calls `admit` again.
    const isNested = this.#admitting !== 'no';
    this.#admitting = 'again';
    if (isNested) return;
    while (this.#admitting === 'again') {
      this.#admitting = 'yes';
      const served: ProducerPartitionSender[] = [];
      for (const [writer, queues] of this.#byWriter) {
        const hasMoved = this.#advance(writer, queues);
        const isEmpty = queues.all.records.size + queues.ids.records.size === 0;
        if (hasMoved || isEmpty) this.#byWriter.delete(writer);
        if (!hasMoved || isEmpty) continue;
        // A partition that was served goes to the back, so that all take turns.
        this.#byWriter.set(writer, queues);
        served.push(writer);
      }
      if (this.#byWriter.size > 0) this.#events.onShort(served);
    }
    this.#admitting = 'no';
  }

  /** Rejects the records that are past their deadline; returns the next deadline. */
  expire(nowMs: number, reason: (obstacle: UnbatchedRecordWaitReason) => RelevoError): number {
    for (const queue of this.#queues()) {
      let error: RelevoError | undefined;
      while ((queue.records.peek()?.deadlineMs ?? Infinity) <= nowMs) {
        const waiting = queue.records.shift();
        if (waiting !== undefined) this.#refuse(waiting, (error ??= reason(queue)));
      }
    }
    this.admit();
    return this.waitReasons().reduce(
      (next, { deadlineMs }) => Math.min(next, deadlineMs),
      Infinity,
    );
  }

  /** Rejects the waiting records. `share` and `writers` limit this to one producer or some partitions. */
  rejectAll(
    error: RelevoError,
    {
      share,
      writers,
    }: { readonly share?: ProducerBufferShare; readonly writers?: ReadonlySet<unknown> } = {},
  ): void {
    const refused: Waiting[] = [];
    for (const { writer, records } of this.#queues()) {
      if (writers?.has(writer) === false) continue;
      for (const waiting of records.clear()) {
        if (share === undefined || waiting.handle?.share === share) refused.push(waiting);
        else records.push(waiting);
      }
    }
    for (const waiting of refused) this.#refuse(waiting, error);
    this.admit();
  }

  records(): readonly UnbatchedRecord[] {
    return this.#queues().flatMap(({ records }) => records.toArray());
  }

  /** What each queue that has records waits for, with the deadline of its oldest one. */
  waitReasons(): { readonly obstacle: UnbatchedRecordWaitReason; readonly deadlineMs: number }[] {
    return this.#queues().flatMap((obstacle) => {
      const oldest = obstacle.records.peek();
      return oldest === undefined ? [] : { obstacle, deadlineMs: oldest.deadlineMs };
    });
  }

  /** Calls `run` once the selected records that are waiting now have reached their writers, or failed. */
  whenAdmitted(
    filter: UnbatchedRecordFilter,
    run: () => void,
    lastSerial: number = this.#serial,
  ): void {
    const { share, topic } = filter;
    const mayWait = (share === undefined || this.has(share)) && (!topic || this.has(topic));
    const isSelected = ({ serial, handle }: Waiting): boolean =>
      serial <= lastSerial && (share === undefined || handle?.share === share);
    for (const queue of mayWait ? this.#queues() : []) {
      if (topic !== undefined && queue.topic !== topic) continue;
      if ((queue.records.peek()?.serial ?? Infinity) > lastSerial) continue;
      const last = queue.records.findLast(isSelected);
      if (last === undefined) continue;
      (last.onMoved ??= []).push(() => this.whenAdmitted(filter, run, lastSerial));
      return;
    }
    run();
  }

  #queues(): Queue[] {
    const forRoom = [...this.#byWriter.values()].flatMap(({ ids, all }) => [ids, all]);
    return [...forRoom, ...this.#byTopic.values()];
  }

  #count({ record, handle, size }: Waiting, change: 1 | -1): void {
    this.#bytes += change * size;
    for (const owner of [record.topic, handle?.share]) {
      if (owner === undefined) continue;
      const count = (this.#counts.get(owner) ?? 0) + change;
      if (count === 0) this.#counts.delete(owner);
      else this.#counts.set(owner, count);
    }
  }

  #place(writer: ProducerPartitionSender, waiting: Waiting): void {
    this.#count(waiting, -1);
    try {
      this.#events.place(writer, waiting);
    } catch (error) {
      this.#events.refuse(waiting, toRelevoError('sending a record', error));
    }
    tellMoved(waiting);
  }

  #refuse(waiting: Waiting, error: RelevoError): void {
    this.#count(waiting, -1);
    this.#events.refuse(waiting, error);
    tellMoved(waiting);
  }

  // ------------------------------------------------------------------------------ room in the buffer

  /** Returns the queue in which a record that is next for its partition must wait, if any. */
  #blockedIn(
    writer: ProducerPartitionSender,
    queues: PartitionQueues | undefined,
    record: PreparedRecord,
  ): 'all' | 'ids' | undefined {
    const needsIdWriter = this.#events.needsIdWriter(writer, record);
    if (queues !== undefined && queues.ids.records.size > 0) {
      const { key } = record;
      if (needsIdWriter || (key !== null && queues.lastOfKey.has(keyHash(key)))) return 'ids';
    }
    if (
      this.#space.hasRoom(needsIdWriter ? writer.idUsage : writer.usage, estimateRecordSize(record))
    )
      return undefined;
    return needsIdWriter ? 'ids' : 'all';
  }

  #waitForRoom(writer: ProducerPartitionSender, waiting: Waiting): void {
    this.#events.onQueued(writer, waiting.record);
    const queues = this.#byWriter.get(writer) ?? {
      all: newQueue(writer.topic, writer),
      ids: newQueue(writer.topic, writer),
      lastOfKey: new Map(),
    };
    this.#byWriter.set(writer, queues);
    const { all } = queues;
    if (all.records.size === 0 && this.#blockedIn(writer, queues, waiting.record) === 'ids')
      waitWithIds(queues, waiting);
    else all.records.push(waiting);
    tellMoved(waiting);
    if (all.records.size <= 1) this.#events.onShort([writer]);
  }

  /** Moves a partition's records on as far as possible. Returns whether any has moved. */
  #advance(writer: ProducerPartitionSender, queues: PartitionQueues): boolean {
    const { all, ids, lastOfKey } = queues;
    let hasMoved = false;
    for (let head = ids.records.peek(); head !== undefined; head = ids.records.peek()) {
      if (this.#blockedIn(writer, undefined, head.record) !== undefined) break;
      ids.records.shift();
      this.#place(writer, head);
      hasMoved = true;
    }
    const oldestSerial = ids.records.peek()?.serial ?? Infinity;
    for (const [hash, serial] of lastOfKey) {
      if (serial >= oldestSerial) break;
      lastOfKey.delete(hash);
    }
    for (let head = all.records.peek(); head !== undefined; head = all.records.peek()) {
      const blockedIn = this.#blockedIn(writer, queues, head.record);
      if (blockedIn === 'all') break;
      all.records.shift();
      if (blockedIn === undefined) this.#place(writer, head);
      else waitWithIds(queues, head);
      hasMoved = true;
    }
    return hasMoved;
  }

  // ----------------------------------------------------------------------------------------- lookups

  #newLookup(topic: string): Queue {
    const queue = newQueue(topic, undefined);
    this.#byTopic.set(topic, queue);
    this.#lookUp(queue).catch((error: unknown) => {
      this.#byTopic.delete(topic);
      const failure = toRelevoError(`sending to topic "${topic}"`, error);
      for (const waiting of queue.records.clear()) this.#refuse(waiting, failure);
    });
    return queue;
  }

  /** Finds a topic, and releases its records. A lookup that times out is repeated, because later records have time left. */
  async #lookUp(queue: Queue): Promise<void> {
    const { topic } = queue;
    for (;;) {
      try {
        this.#events.onFound(topic, await this.#events.lookUp(topic));
        break;
      } catch (error) {
        const isLate = error instanceof RelevoError && error.code === 'TIMED_OUT';
        if (!isLate || queue.records.size === 0) throw error;
      }
    }
    await this.#release(queue);
  }

  /** Gets the schema ids for a topic's waiting records, and moves each on to its partition. */
  async #release(queue: Queue): Promise<void> {
    const { topic, records } = queue;
    const registry = this.#registry;
    const failures = new Map<Topic, RelevoError>();
    for (let head = records.peek(); head !== undefined; head = records.peek()) {
      const { definition } = head.record;
      const isComplete = definition === undefined || registry.writeIds(head.record, definition);
      const failure = isComplete ? undefined : failures.get(definition);
      if (!isComplete && failure === undefined) {
        await registry
          .register(definition)
          .catch((error: unknown) => {
            registry.logIfRetriable(error);
            queue.lastError = unsent(topic, error);
          })
          .catch((error: unknown) => failures.set(definition, unsent(topic, error)));
        continue;
      }
      records.shift();
      if (failure === undefined) this.#toPartition(head);
      else this.#refuse(head, failure);
    }
    this.#byTopic.delete(topic);
  }

  #toPartition(waiting: Waiting): void {
    let writer: ProducerPartitionSender;
    try {
      writer = this.#events.writerOf(waiting.record);
    } catch (error) {
      return this.#refuse(waiting, toRelevoError('sending a record', error));
    }
    if (this.mustWait(writer, waiting.record)) this.#waitForRoom(writer, waiting);
    else this.#place(writer, waiting);
  }
}

const newQueue = (topic: string, writer: ProducerPartitionSender | undefined): Queue => ({
  topic,
  writer,
  records: new Fifo(),
  lastError: undefined,
});

function waitWithIds({ ids, lastOfKey }: PartitionQueues, waiting: Waiting): void {
  ids.records.push(waiting);
  if (waiting.record.key !== null) {
    // The map stays in the order of the queue, so that the keys that have left are at its front.
    const hash = keyHash(waiting.record.key);
    lastOfKey.delete(hash);
    lastOfKey.set(hash, waiting.serial);
  }
  tellMoved(waiting);
}

/** Builds the error for records whose schema registration failed. They were never sent, so the outcome is known. */
function unsent(topic: string, cause: unknown): RelevoError {
  const { code, message } = toRelevoError(`sending to topic "${topic}"`, cause);
  return new RelevoError(code, message, { cause });
}

function tellMoved(waiting: Waiting): void {
  const listeners = waiting.onMoved;
  waiting.onMoved = undefined;
  for (const listener of listeners ?? []) listener();
}
