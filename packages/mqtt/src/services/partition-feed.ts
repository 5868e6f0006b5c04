/**
 * Reads one partition for all MQTT sessions of this broker, with just two readers.
 *
 * The live reader delivers new records as they arrive, and never waits for a session. A session
 * whose message queue is full switches to the catch-up reader, which all lagging sessions share.
 * Once the session has caught up, it switches back to the live reader.
 */
import type { Timers } from '@relevo/base/ports';
import { nextTurn } from '@relevo/base/sleep';
import type { StoredMqttMessage } from '@relevo/node/peers/calls/mqtt';
import type { ConsumedRecord } from '@relevo/node/peers/calls/records';
import { TopicFilterTrie } from './filter-tree.ts';
import type {
  MqttLogReadResult,
  MqttBackingTopicStore,
  MqttLogPartition,
} from './mqtt-backing-topic-store.ts';
import type { MqttTopicMapping } from './topic-mapping.ts';
import { recordToMqttMessage } from './messages.ts';
import type { MqttPartitionFeedListener, MqttSubscription } from './subscription.ts';

/**
 * After this many records and subscription matches, a reader yields to the event loop, so that
 * other work such as the broker's heartbeat can run.
 */
const MATCHES_PER_TURN = 20_000;

export interface PartitionFeedDeps {
  readonly timers: Timers;
  readonly logs: MqttBackingTopicStore;
  readonly mapping: MqttTopicMapping;
  /** The subscriptions of all sessions on this broker. */
  readonly subscriptions: TopicFilterTrie<MqttSubscription>;
}

interface Cursor {
  readonly subscriber: MqttPartitionFeedListener;
  /** The next offset for this subscriber. It is not updated while the subscriber keeps up with the log's end. */
  next: number;
  reader: 'live' | 'waiting' | 'catchingUp';
}

export class MqttPartitionFeed {
  readonly partition: MqttLogPartition;
  readonly #deps: PartitionFeedDeps;
  readonly #cursors = new Map<MqttPartitionFeedListener, Cursor>();
  /** The positions of the subscribers that have fallen behind the log's end, longest waiting first. */
  readonly #behind = new Set<Cursor>();
  readonly #stop = new AbortController();
  #next: number;
  #isCatchingUp = false;

  /** Starts reading the partition's new records, from its end offset `end`. */
  constructor(partition: MqttLogPartition, end: number, deps: PartitionFeedDeps) {
    this.partition = partition;
    this.#next = end;
    this.#deps = deps;
    void this.#follow();
  }

  get isStopped(): boolean {
    return this.#stop.signal.aborted;
  }

  join(subscriber: MqttPartitionFeedListener, next: number): void {
    const cursor: Cursor = { subscriber, next, reader: 'live' };
    this.#cursors.set(subscriber, cursor);
    this.#place(cursor, next);
    this.wake(subscriber);
  }

  /** Removes a subscriber. The feed stops when its last subscriber leaves. */
  leave(subscriber: MqttPartitionFeedListener): void {
    const cursor = this.#cursors.get(subscriber);
    if (cursor !== undefined) this.#behind.delete(cursor);
    this.#cursors.delete(subscriber);
    if (this.#cursors.size === 0) this.#stop.abort();
  }

  /** Returns the offset of the subscriber's next record. For an unknown subscriber, that is the next new record. */
  positionOf(subscriber: MqttPartitionFeedListener): number {
    const { reader = 'live', next = 0 } = this.#cursors.get(subscriber) ?? {};
    return reader === 'live' ? Math.max(next, this.#next) : next;
  }

  /** Resumes reading the log for a lagging subscriber whose message queue may have room again. */
  wake(subscriber: MqttPartitionFeedListener): void {
    if (!this.#isCatchingUp && this.#cursors.get(subscriber)?.reader === 'waiting')
      void this.#catchUp();
  }

  async #follow(): Promise<void> {
    const { logs, timers, subscriptions } = this.#deps;
    for (let chunk; (chunk = await logs.read(this.partition, this.#next, this.#stop.signal));) {
      if (chunk.next < this.#next) this.#truncate(chunk.next);
      if (chunk.isGap)
        this.#reportGap(
          [...this.#cursors.values()].filter(({ reader }) => reader === 'live'),
          chunk,
        );
      for (let { records } = chunk; ; await nextTurn(timers)) {
        records = this.#offer(records, subscriptions, 'live');
        this.#next = records[0]?.offset ?? chunk.next;
        if (records.length === 0) break;
      }
    }
  }

  async #catchUp(): Promise<void> {
    const { logs, timers } = this.#deps;
    this.#isCatchingUp = true;
    for (let turn = 0; ; turn++) {
      const wanted = this.#readyLaggingCursors().map(({ next }) => next);
      if (wanted[0] === undefined) break;
      // Choose where to read for lagging subscribers. Every second read starts at the lowest offset
      // that any needs, so that the slowest catch up with the others and can share their reads. The
      // other reads serve the subscriber that has waited longest, so that none starves.
      let from = turn % 2 === 0 ? wanted[0] : wanted.reduce((a, b) => Math.min(a, b));
      const chunk = await logs.read(this.partition, from, this.#stop.signal);
      if (chunk === undefined) break;
      if (chunk.next < from) this.#truncate(chunk.next);
      for (let { records } = chunk; from < chunk.next; await nextTurn(timers)) {
        records = this.#serveBehind({ ...chunk, records }, from);
        from = records[0]?.offset ?? chunk.next;
      }
    }
    this.#isCatchingUp = false;
  }

  /**
   * Offers the records in `chunk`, read from the offset `from`, to the lagging subscribers that
   * need them next. It may stop early to yield to the event loop, and returns the remaining
   * records.
   */
  #serveBehind(chunk: MqttLogReadResult, from: number): readonly ConsumedRecord[] {
    const served = this.#readyLaggingCursors().filter(
      ({ next }) => next >= from && next < chunk.next,
    );
    const tree = new TopicFilterTrie<MqttSubscription>();
    for (const cursor of served) {
      cursor.reader = 'catchingUp';
      for (const subscription of cursor.subscriber.subscriptions.values()) tree.add(subscription);
    }
    if (chunk.isGap) this.#reportGap(served, chunk);
    const rest = this.#offer(chunk.records, tree, 'catchingUp');
    for (const cursor of served) {
      const reached = cursor.reader === 'catchingUp' ? (rest[0]?.offset ?? chunk.next) : 0;
      this.#place(cursor, Math.max(cursor.next, reached));
    }
    return rest;
  }

  /**
   * Passes records to the subscribers with matching topic filters. `reader` selects either the
   * up-to-date subscribers or those catching up. A subscriber that refuses a record must catch up
   * later. Returns the unprocessed records if it is time to yield to the event loop.
   */
  #offer(
    records: readonly ConsumedRecord[],
    tree: TopicFilterTrie<MqttSubscription>,
    reader: Cursor['reader'],
  ): readonly ConsumedRecord[] {
    const { topic, key: partition } = this.partition;
    let matches = 0;
    for (const [at, record] of records.entries()) {
      if (++matches > MATCHES_PER_TURN) return records.slice(at);
      const { offset, timestampMs } = record;
      const name = this.#deps.mapping.nameOf(topic, record);
      if (name === undefined) continue;
      let message: StoredMqttMessage | undefined;
      tree.match(name, (subscription) => {
        matches++;
        const cursor = this.#cursors.get(subscription.subscriber);
        if (cursor?.reader !== reader || offset < cursor.next) return;
        message ??= recordToMqttMessage(record, name, { topic, partition, offset, timestampMs });
        if (cursor.subscriber.offer(message, subscription)) return;
        cursor.next = offset;
        cursor.reader = 'waiting';
        this.#behind.add(cursor);
      });
    }
    return [];
  }

  #readyLaggingCursors(): Cursor[] {
    return [...this.#behind].filter(({ subscriber, next }) =>
      subscriber.wants(this.partition.key, next),
    );
  }

  #place(cursor: Cursor, next: number): void {
    cursor.next = next;
    cursor.reader = next >= this.#next ? 'live' : 'waiting';
    this.#behind.delete(cursor);
    if (cursor.reader === 'waiting') this.#behind.add(cursor);
  }

  #reportGap(cursors: readonly Cursor[], { next }: MqttLogReadResult): void {
    for (const { subscriber } of cursors) {
      const count = next - this.positionOf(subscriber);
      if (count > 0) subscriber.missed(this.partition, count);
    }
  }

  #truncate(end: number): void {
    for (const cursor of this.#cursors.values()) {
      this.#place(cursor, Math.min(end, this.positionOf(cursor.subscriber)));
      cursor.subscriber.truncated(this.partition.key, end);
      this.wake(cursor.subscriber);
    }
  }
}
