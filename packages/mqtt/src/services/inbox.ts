/**
 * An MQTT session's subscriptions, its offset in each partition, and its queue of unsent messages.
 *
 * A new subscription starts at each partition's end offset, and gets the messages that were
 * retained at that offset. A retained message is delivered after all earlier records, and before
 * all later ones with the same MQTT topic name. So a client never gets an old value after a newer
 * one.
 */
import { partitionName } from '@relevo/base/ids';
import type { Counter, Logger } from '@relevo/base/ports';
import { sleepOrYield } from '@relevo/base/sleep';
import type { ClusterImage } from '@relevo/controller/image';
import { leaderEpochsBeforeLastRestore } from '@relevo/controller/metadata/topic-image';
import type {
  MqttPartitionOffsets,
  MqttDeliveryProgress,
  MqttSessionState,
  StoredSubscription,
} from '@relevo/coordination/mqtt/session-calls';
import { mqttFilterCovers } from '@relevo/domain/mqtt-names';
import type { StoredMqttMessage } from '@relevo/node/peers/calls/mqtt';
import { isSysFilter } from './sys-topics.ts';
import type { SysTopics } from './sys-topics.ts';
import type { MqttSubscribeRequest } from './device.ts';
import { MqttPartitionFeed } from './partition-feed.ts';
import type { PartitionFeedDeps } from './partition-feed.ts';
import type { MqttLogPartition } from './mqtt-backing-topic-store.ts';
import { MqttMessageQueue } from './message-queue.ts';
import type { MqttQueueMemory, QueuedMqttMessage } from './message-queue.ts';
import {
  isDeletedTopicRestorable,
  offsetWithRestoreFallback,
  findLiveOrRestorableTopicOfPartition,
} from './restored-topics.ts';
import { PendingRetainedLookups } from './retained-backlog.ts';
import type { PendingRetainedQuery } from './retained-backlog.ts';
import type { RetainedMessages } from './retained-messages.ts';
import type { MqttPartitionFeedListener, MqttSubscription } from './subscription.ts';

/**
 * An MQTT session that lags behind reads from the log again once its delivery queue is filled to
 * less than this fraction. A fuller queue has too little room to be worth a read.
 */
const WANTS_BELOW_LOAD = 0.25;
const POLL_MAX_MS = 200;

export interface SessionInboxDeps extends PartitionFeedDeps {
  readonly logger: Logger;
  readonly image: () => ClusterImage;
  readonly status: SysTopics;
  readonly retainedMessages: RetainedMessages;
  /** The partition readers that all sessions of this broker share, by partition key. */
  readonly feeds: Map<string, MqttPartitionFeed>;
  readonly queueMemory: MqttQueueMemory;
  readonly missedRecords: Counter;
}

export interface SessionInboxOwner {
  readonly clientId: string;
  readonly isDetached: boolean;
  /** Tells the MQTT session that it has messages to send, or new offsets to save. */
  wake(): void;
  fail(error: unknown): void;
}

export class SessionInbox implements MqttPartitionFeedListener {
  readonly subscriptions: Map<string, MqttSubscription> = new Map();
  readonly #owner: SessionInboxOwner;
  readonly #deps: SessionInboxDeps;
  readonly #feeds = new Map<string, MqttPartitionFeed>();
  /** The session's read offsets in soft-deleted topics. It resumes there if the deletion is undone. */
  #hidden: MqttPartitionOffsets = {};
  /** The partitions of restored topics for which the session's start offset is still being looked up. */
  readonly #awaited = new Map<string, MqttLogPartition>();
  readonly #queue: MqttMessageQueue;
  readonly #retained = new PendingRetainedLookups();
  #isSendingRetained = false;
  /**
   * The partitions' end offsets at the time when the session was resumed. Earlier records came
   * before this connection.
   */
  #resumedAt: MqttPartitionOffsets = {};
  #missedRecords = 0;
  #topics: readonly string[] = [];

  constructor(owner: SessionInboxOwner, deps: SessionInboxDeps) {
    this.#owner = owner;
    this.#deps = deps;
    this.#queue = new MqttMessageQueue(deps.queueMemory);
  }

  get topics(): readonly string[] {
    return this.#topics;
  }

  get progress(): Pick<
    MqttDeliveryProgress,
    'positions' | 'topics' | 'retained' | 'missedRecords'
  > {
    const positions: Record<string, number> = {};
    for (const { message, from } of this.#queue.items) {
      const hasPosition = this.#feeds.has(message.partition) || message.partition in this.#hidden;
      if (from === 'log' && hasPosition) positions[message.partition] ??= message.offset;
    }
    for (const [key, feed] of this.#feeds) positions[key] ??= feed.positionOf(this);
    for (const [key, offset] of Object.entries(this.#hidden)) positions[key] ??= offset;
    return {
      positions,
      topics: this.#topics,
      retained: this.#retained.stored(),
      missedRecords: this.#missedRecords,
    };
  }

  get storedSubscriptions(): StoredSubscription[] {
    const { positions } = this.progress;
    return [...this.subscriptions.values()].map(({ options }) => {
      const ahead = Object.entries(options.from).filter(
        ([key, offset]) => offset > (positions[key] ?? offset),
      );
      return { ...options, from: Object.fromEntries(ahead) };
    });
  }

  /**
   * Restores the subscriptions and positions of a stored session. `ends` are the end offsets of the
   * subscriptions' topics.
   */
  resume({ subscriptions, progress }: MqttSessionState, ends: MqttPartitionOffsets): void {
    this.#resumedAt = ends;
    this.#missedRecords = progress?.missedRecords ?? 0;
    for (const options of subscriptions) this.#add(options);
    this.#retained.restore(progress?.retained ?? []);
    // After an unclean leader election, the session's stored offsets may be beyond the log end.
    for (const [key, end] of Object.entries(ends)) this.truncated(key, end);
    this.follow(ends, (partition) => {
      // A change of the MQTT-to-topic mapping may have added a topic since the session was saved.
      // Start such a topic at the offset where MQTT began to use it, and skip its older records.
      const stored =
        offsetWithRestoreFallback(this.#deps.image(), progress?.positions ?? {}, partition.key) ??
        (progress?.topics.includes(partition.topic)
          ? undefined
          : this.#deps.logs.origin(partition));
      return stored === undefined ? undefined : Math.min(stored, ends[partition.key] ?? stored);
    });
    this.#keepDeletedTopicPositions(Object.entries(progress?.positions ?? {}));
    void this.#sendRetained();
  }

  /**
   * Adds or replaces MQTT subscriptions. New ones start at `ends`, the partitions' end offsets.
   * `status` has the broker's current `$SYS` messages, for the filters that match them.
   */
  subscribe(
    requests: readonly MqttSubscribeRequest[],
    ends: MqttPartitionOffsets,
    status: readonly StoredMqttMessage[],
  ): void {
    const from: Record<string, number> = {};
    for (const [key, end] of Object.entries(ends))
      from[key] = Math.max(end, this.#deps.feeds.get(key)?.positionOf(this) ?? 0);
    for (const { retainHandling, ...options } of requests) {
      const { filter } = options;
      const known = this.subscriptions.get(filter);
      if (known === undefined) this.#add({ ...options, from });
      else known.options = { ...options, from: known.options.from };
      if (retainHandling === 2 || (retainHandling === 1 && known !== undefined)) continue;
      this.#retained.add({ filter, before: from, after: '' });
      if (isSysFilter(options))
        this.#pushStatus(status, [{ options: { ...options, from } }], 'retained');
    }
    this.follow(from, ({ key }) => from[key]);
    this.#keepDeletedTopicPositions(Object.entries({ ...from, ...this.#hidden }));
    void this.#sendRetained();
  }

  /**
   * Removes a subscription, and returns whether it existed. Its queued messages are still sent.
   * Call `this.follow()` afterwards, to stop reading partitions that are no longer needed.
   */
  unsubscribe(filter: string): boolean {
    const subscription = this.subscriptions.get(filter);
    if (subscription !== undefined) this.#deps.subscriptions.delete(subscription);
    this.#retained.cancel(filter);
    return this.subscriptions.delete(filter);
  }

  /**
   * Updates which partitions the MQTT session reads, to match its subscriptions. `startOf` gives an
   * added partition's start offset. The default is 0, unless the topic was restored from a backup.
   */
  follow(
    ends: MqttPartitionOffsets = {},
    startOf?: (partition: MqttLogPartition) => number | undefined,
  ): void {
    const { logs, feeds } = this.#deps;
    const image = this.#deps.image();
    this.#topics = [...new Set([...this.subscriptions.values()].flatMap((one) => one.topics))];
    const unwanted = new Map(this.#feeds);
    const unawaited = new Set(this.#awaited.keys());
    for (const partition of this.#topics.flatMap((topic) => logs.partitions(topic))) {
      const { key } = partition;
      if (unwanted.delete(key) || unawaited.delete(key)) continue;
      const start = offsetWithRestoreFallback(image, this.#hidden, key) ?? startOf?.(partition);
      if (
        start === undefined &&
        leaderEpochsBeforeLastRestore(findLiveOrRestorableTopicOfPartition(image, key))
      )
        this.#joinRestored(partition);
      else this.#join(partition, start ?? 0, ends[key]);
    }
    for (const key of unawaited) this.#awaited.delete(key);
    const left = Object.entries(this.#hidden);
    for (const [key, feed] of unwanted) {
      left.push([key, feed.positionOf(this)]);
      this.#feeds.delete(key);
      feed.leave(this);
      if (feed.isStopped) feeds.delete(key);
    }
    this.#keepDeletedTopicPositions(left);
  }

  close(): void {
    this.#deps.status.unwatch(this);
    for (const filter of this.subscriptions.keys()) this.unsubscribe(filter);
    this.follow();
    this.#queue.clear();
  }

  offer(message: StoredMqttMessage, subscription: MqttSubscription): boolean {
    const { partition, offset } = message;
    const { from, noLocal, qos } = subscription.options;
    if (offset < (from[partition] ?? 0) || (noLocal && message.clientId === this.#owner.clientId))
      return true;
    // Skip QoS 0 messages that were written before this connection resumed the session. QoS 0 means
    // at most once, and an earlier connection may already have received them.
    if ((qos === 0 || message.qos === 0) && offset < (this.#resumedAt[partition] ?? 0)) return true;
    const last = this.#queue.items.at(-1);
    if (last?.message === message) last.subscriptions.push(subscription);
    else if (this.#queue.load >= 1 || this.#retained.hold(message)) return false;
    else this.push({ message, subscriptions: [subscription], from: 'log' });
    return true;
  }

  statusMeasured(messages: readonly StoredMqttMessage[]): void {
    const asking = [...this.subscriptions.values()].filter(isSysFilter);
    if (asking.length === 0) this.#deps.status.unwatch(this);
    this.#pushStatus(messages, asking, 'log');
  }

  push(item: QueuedMqttMessage): void {
    this.#queue.push(item);
    this.#owner.wake();
  }

  /**
   * Removes the next message from the queue, so that the session's position moves past it. Call
   * `refill` afterwards, to resume reading.
   */
  take(): QueuedMqttMessage | undefined {
    const item = this.#queue.shift();
    if (item?.query !== undefined) item.query.after = item.message.name;
    return item;
  }

  refill(): void {
    if (this.#queue.load < WANTS_BELOW_LOAD)
      for (const feed of this.#feeds.values()) feed.wake(this);
  }

  wants(partition: string, offset: number): boolean {
    return this.#queue.load < WANTS_BELOW_LOAD && !this.#retained.isHeld(partition, offset);
  }

  missed({ topic, number }: MqttLogPartition, records: number): void {
    this.#missedRecords += records;
    this.#deps.missedRecords.add(records);
    this.#deps.logger.warn('records were deleted before an MQTT session had read them', {
      clientId: this.#owner.clientId,
      partition: partitionName(topic, number),
      records,
      do: `keep ${topic} for as long as devices stay away: see its retention.ms and retention.bytes`,
    });
    this.#owner.wake();
  }

  truncated(partition: string, end: number): void {
    const cut = (offsets: MqttPartitionOffsets): MqttPartitionOffsets =>
      (offsets[partition] ?? 0) > end ? { ...offsets, [partition]: end } : offsets;
    this.#resumedAt = cut(this.#resumedAt);
    this.#retained.moveOffsets(cut);
    for (const one of this.subscriptions.values())
      one.options = { ...one.options, from: cut(one.options.from) };
  }

  #join(partition: MqttLogPartition, start: number, end = start): void {
    const { feeds, image } = this.#deps;
    const { key } = partition;
    for (const one of leaderEpochsBeforeLastRestore(
      findLiveOrRestorableTopicOfPartition(image(), key),
    )
      ? this.subscriptions.values()
      : []) {
      const { from } = one.options;
      const offset = key in from ? undefined : offsetWithRestoreFallback(image(), from, key);
      if (offset !== undefined) one.options = { ...one.options, from: { ...from, [key]: offset } };
    }
    const feed = feeds.get(key) ?? new MqttPartitionFeed(partition, end, this.#deps);
    feeds.set(key, feed);
    this.#feeds.set(key, feed);
    feed.join(this, start);
  }

  #joinRestored(partition: MqttLogPartition): void {
    const { key } = partition;
    this.#awaited.set(key, partition);
    const isWanted = (): boolean => this.#awaited.get(key) === partition;
    this.#deps.logs.restoredStart(partition).then(
      (start) => {
        if (!isWanted()) return;
        this.#awaited.delete(key);
        this.#join(partition, start, this.#resumedAt[key]);
      },
      (error: unknown) => {
        if (isWanted()) this.#owner.fail(error);
      },
    );
  }

  #keepDeletedTopicPositions(positions: readonly [key: string, offset: number][]): void {
    const [image, names] = [this.#deps.image(), new Set(this.#topics)];
    const kept = positions.filter(([key]) => {
      const topic = findLiveOrRestorableTopicOfPartition(image, key);
      return (
        topic !== undefined &&
        (topic.deletion !== undefined || isDeletedTopicRestorable(topic, names))
      );
    });
    this.#hidden = Object.fromEntries(kept);
  }

  #add(options: StoredSubscription): void {
    const { filter } = options;
    const subscription = {
      filter,
      options,
      subscriber: this,
      topics: this.#deps.mapping.topicsOf(filter),
    };
    this.subscriptions.set(filter, subscription);
    this.#deps.subscriptions.add(subscription);
    if (isSysFilter(options)) this.#deps.status.watch(this);
  }

  /** Queues the broker statistics (`$SYS` topics) that match the subscriptions. Drops them if the queue is full. */
  #pushStatus(
    messages: readonly StoredMqttMessage[],
    asking: QueuedMqttMessage['subscriptions'],
    from: QueuedMqttMessage['from'],
  ): void {
    for (const message of messages) {
      const subscriptions = asking.filter(({ options }) =>
        mqttFilterCovers(options.filter, message.name),
      );
      if (subscriptions.length > 0 && this.#queue.load < 1)
        this.push({ message, subscriptions, from });
    }
  }

  async #sendRetained(): Promise<void> {
    if (this.#isSendingRetained) return;
    this.#isSendingRetained = true;
    while (!this.#owner.isDetached) {
      const [first, ...more] = this.#retained.nextRound();
      if (first === undefined) break;
      await this.#sendRound(first, more);
      this.refill();
    }
    this.#isSendingRetained = false;
  }

  async #sendRound(
    first: PendingRetainedQuery,
    more: readonly PendingRetainedQuery[],
  ): Promise<void> {
    const backlog = this.#retained;
    const pages = await this.#deps.retainedMessages.find(
      first,
      more.map(({ filter }) => filter),
    );
    const answered = pages.map((page, at) => ({ ...page, query: more[at - 1] ?? first }));
    if (pages.some(({ messages }) => messages.length > 0)) {
      const hasReached = (): boolean =>
        [...this.#feeds].every(([key, feed]) => feed.positionOf(this) >= (first.before[key] ?? 0));
      // Before sending a new subscription's retained messages, wait until the session has read all
      // records from before the SUBSCRIBE. That reading may itself be blocked until another
      // subscription has received its retained messages. To avoid a deadlock, also stop waiting
      // when another subscription becomes the most urgent one.
      await this.#until(() => hasReached() || backlog.nextRound()[0] !== first);
      if (!hasReached() || this.#owner.isDetached) return;
      for (const { query, messages } of answered) {
        const subscription = this.subscriptions.get(query.filter);
        if (subscription === undefined || !backlog.has(query)) continue;
        for (const message of messages)
          this.push({ message, subscriptions: [subscription], from: 'retained', query });
      }
      await this.#until(() => this.#queue.items.every(({ query }) => query === undefined));
      if (this.#owner.isDetached) return;
    }
    for (const { query, after } of answered) {
      if (after === undefined) backlog.finish(query);
      else query.after = after;
    }
  }

  /**
   * Waits until the condition holds or the connection ends. It polls, because the partition reader
   * that MQTT sessions share does not notify a session when its read position advances.
   */
  async #until(condition: () => boolean): Promise<void> {
    for (
      let ms = 0;
      !condition() && !this.#owner.isDetached;
      ms = Math.min(2 * ms + 1, POLL_MAX_MS)
    )
      await sleepOrYield(this.#deps.timers, ms);
  }
}
