/**
 * Records that cannot be added to a batch yet, because their topic or schema is being looked up, or the buffer is full.
 * They keep their order: first they wait in the queue of their topic, then in the queue for memory.
 */
import { Fifo } from '@relevo/base/fifo';
import type { TopicView } from '@relevo/client-connection/cluster-view';
import { RelevoError, callError } from '@relevo/client-connection/errors';
import type { Registry } from '../schemas/registry.ts';
import type { Topic } from '../schemas/topic.ts';
import { roughSize } from './prepared-record.ts';
import type { PreparedRecord } from './prepared-record.ts';
import type { SendHandle } from './producer-batch.ts';
import type { Share } from './share.ts';

export interface WaitingRecord {
  readonly record: PreparedRecord;
  /** Settles the promise of `send`. It is undefined for records from `enqueue`, which have no promise. */
  readonly handle: SendHandle | undefined;
  readonly size: number;
  /** When the record's delivery timeout expires, in ms on the monotonic clock. */
  readonly deadlineMs: number;
  readonly waitsFor: 'topic' | 'memory';
}

export interface WaitingRoomEvents {
  /** Gets a topic's metadata. Rejects with a RelevoError if the topic does not exist. */
  lookUp(topic: string): Promise<TopicView>;
  onFound(topic: string, view: TopicView): void;
  /** Whether there is memory for the record now. */
  hasRoom(waiting: WaitingRecord): boolean;
  place(waiting: WaitingRecord): void;
  refuse(waiting: WaitingRecord, error: RelevoError): void;
  /** Called when a record has stopped waiting, or has moved to the queue of those that wait for buffer space. */
  onMoved(): void;
}

interface Waiting extends WaitingRecord {
  waitsFor: 'topic' | 'memory';
  onGone: (() => void)[] | undefined;
  /**
   * The error from registering the record's schema. The send is rejected only when the record
   * reaches the head of the queue, because `flush` assumes that records leave the queue in order.
   */
  failure?: RelevoError | undefined;
}

export class WaitingRoom {
  readonly #events: WaitingRoomEvents;
  readonly #registry: Registry;
  readonly #byTopic = new Map<string, Fifo<Waiting>>();
  readonly #forMemory = new Fifo<Waiting>();
  #bytes = 0;
  #admitting = false;

  constructor(registry: Registry, events: WaitingRoomEvents) {
    this.#registry = registry;
    this.#events = events;
  }

  /** Size of all waiting records. */
  get bytes(): number {
    return this.#bytes;
  }

  get isShortOfMemory(): boolean {
    return this.#forMemory.size > 0;
  }

  /**
   * Fills in the record's schema ids. Returns false if the record must wait, because the ids are
   * not known yet or earlier records of its topic are still waiting.
   */
  tryComplete(record: PreparedRecord): boolean {
    if (this.#byTopic.size > 0 && this.#byTopic.has(record.topic)) return false;
    return record.definition === undefined || this.#registry.writeIds(record, record.definition);
  }

  waitForTopic(record: PreparedRecord, handle: SendHandle | undefined, deadlineMs: number): void {
    const queue = this.#byTopic.get(record.topic) ?? this.#lookUp(record.topic);
    queue.push(this.#enter(record, handle, deadlineMs, 'topic'));
  }

  waitForMemory(record: PreparedRecord, handle: SendHandle | undefined, deadlineMs: number): void {
    this.#forMemory.push(this.#enter(record, handle, deadlineMs, 'memory'));
  }

  /** Moves waiting records into batches, in order, while the producer's buffer has room. */
  admit(): void {
    // Guard against re-entry: adding a record to a batch can free memory, which calls `admit`
    // again.
    if (this.#admitting || this.#forMemory.size === 0) return;
    this.#admitting = true;
    for (;;) {
      const head = this.#forMemory.peek();
      if (head === undefined || !this.#events.hasRoom(head)) break;
      this.#forMemory.shift();
      this.#leave(head);
      if (head.failure === undefined) this.#events.place(head);
      else this.#events.refuse(head, head.failure);
      tellGone(head);
    }
    this.#admitting = false;
    this.#events.onMoved();
  }

  /** Rejects the records that are past their deadline; returns the next deadline. */
  expire(nowMs: number, reason: (waiting: WaitingRecord) => RelevoError): number {
    let earliest = Infinity;
    for (const queue of this.#queues()) {
      for (;;) {
        const head = queue.peek();
        if (head === undefined) break;
        if (head.deadlineMs > nowMs) {
          earliest = Math.min(earliest, head.deadlineMs);
          break;
        }
        queue.shift();
        this.#refuse(head, reason(head));
      }
    }
    this.#events.onMoved();
    return earliest;
  }

  refuseAll(error: RelevoError): void {
    for (const waiting of this.#queues().flatMap((queue) => queue.clear()))
      this.#refuse(waiting, error);
  }

  /** Rejects the waiting records of one producer. */
  withdraw(share: Share, error: RelevoError): void {
    for (const queue of this.#queues()) {
      for (const waiting of queue.clear()) {
        if (waiting.handle?.share !== share) {
          queue.push(waiting);
          continue;
        }
        // A flush waits through a callback on the last queued record. If that is the record being
        // removed, move the callback to the record before it.
        const before = queue.last();
        if (before && waiting.onGone) (before.onGone ??= []).push(...waiting.onGone.splice(0));
        this.#refuse(waiting, error);
      }
    }
  }

  records(): readonly WaitingRecord[] {
    return this.#queues().flatMap((queue) => queue.toArray());
  }

  /** The oldest record of each topic that is being looked up. */
  firstOfTopics(): readonly WaitingRecord[] {
    return [...this.#byTopic.values()].flatMap((queue) => queue.peek() ?? []);
  }

  /** Calls `run` once all records now waiting are in a batch or have failed. `share` limits this to one producer. */
  onceGone(share: Share | undefined, run: () => void): void {
    const lasts = this.#queues().flatMap(
      (queue) =>
        queue.findLast(({ handle }) => share === undefined || handle?.share === share) ?? [],
    );
    let left = lasts.length;
    if (left === 0) run();
    for (const last of lasts) {
      last.onGone ??= [];
      last.onGone.push(() => {
        if (--left === 0) run();
      });
    }
  }

  #queues(): Fifo<Waiting>[] {
    return [this.#forMemory, ...this.#byTopic.values()];
  }

  #enter(
    record: PreparedRecord,
    handle: SendHandle | undefined,
    deadlineMs: number,
    waitsFor: 'topic' | 'memory',
  ): Waiting {
    const size = roughSize(record);
    this.#bytes += size;
    return { record, handle, size, deadlineMs, waitsFor, onGone: undefined };
  }

  #leave(waiting: Waiting): void {
    this.#bytes -= waiting.size;
  }

  #refuse(waiting: Waiting, error: RelevoError): void {
    this.#leave(waiting);
    this.#events.refuse(waiting, error);
    tellGone(waiting);
  }

  #lookUp(topic: string): Fifo<Waiting> {
    const queue = new Fifo<Waiting>();
    this.#byTopic.set(topic, queue);
    this.#events
      .lookUp(topic)
      .then((view) => {
        this.#events.onFound(topic, view);
        return this.#release(topic, queue);
      })
      .catch((error: unknown) => {
        this.#byTopic.delete(topic);
        const failure = callError(`sending to topic "${topic}"`, error);
        for (const waiting of queue.clear()) this.#refuse(waiting, failure);
        this.#events.onMoved();
      });
    return queue;
  }

  /** Gets the schema ids for a topic's waiting records, and moves each to the queue that waits for buffer space. */
  async #release(topic: string, queue: Fifo<Waiting>): Promise<void> {
    const registry = this.#registry;
    const failures = new Map<Topic, RelevoError>();
    for (let head = queue.peek(); head !== undefined; head = queue.peek()) {
      const { definition } = head.record;
      if (definition !== undefined && !registry.writeIds(head.record, definition)) {
        head.failure = failures.get(definition);
        if (head.failure === undefined) {
          this.admit();
          await registry
            .register(definition)
            .catch((error: unknown) => registry.tolerate(error))
            .catch((error: unknown) => failures.set(definition, unsent(topic, error)));
          continue;
        }
      }
      queue.shift();
      head.waitsFor = 'memory';
      this.#forMemory.push(head);
    }
    this.#byTopic.delete(topic);
    this.admit();
  }
}

/** Builds the error for records whose schema registration failed. They were never sent, so the outcome is known. */
function unsent(topic: string, cause: unknown): RelevoError {
  const { code, message } = callError(`sending to topic "${topic}"`, cause);
  return new RelevoError(code, message, { cause });
}

function tellGone(waiting: Waiting): void {
  for (const listener of waiting.onGone ?? []) listener();
}
