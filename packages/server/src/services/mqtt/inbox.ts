/**
 * A session's subscriptions, its position in each partition, and the messages that it has read there.
 *
 * A subscription starts at the ends of the logs. Its retained messages are the state at those very offsets, and come
 * after all earlier records and before all later ones. So no old value follows a new one.
 */
import { partitionName } from '@relevo/base/ids';
import { isMutated } from '@relevo/base/mutations';
import type { Counter, Logger } from '@relevo/base/ports';
import type {
  Offsets,
  Progress,
  RetainedQuery,
  SessionState,
  StoredSubscription,
} from '@relevo/coordination/mqtt/session-calls';
import { pause } from '../patience.ts';
import type { SubscribeRequest } from './device.ts';
import { Feed } from './feed.ts';
import type { FeedDeps } from './feed.ts';
import type { Partition } from './mapped-logs.ts';
import { MessageQueue } from './message-queue.ts';
import type { QueueMemory, Queued } from './message-queue.ts';
import type { LoggedMessage } from './messages.ts';
import type { RetainedMessages } from './retained-messages.ts';
import type { Subscriber, Subscription } from './subscription.ts';

/** Less room is not worth a read. */
const WANTS_BELOW_LOAD = 0.25;
const POLL_MAX_MS = 200;

export interface InboxDeps extends FeedDeps {
  readonly logger: Logger;
  readonly retainedMessages: RetainedMessages;
  /** Those of this broker, by partition key. */
  readonly feeds: Map<string, Feed>;
  readonly queueMemory: QueueMemory;
  readonly missedRecords: Counter;
}

export interface InboxOwner {
  readonly clientId: string;
  readonly isDetached: boolean;
  /** Messages are waiting, or the progress has changed. */
  wake(): void;
}

export class Inbox implements Subscriber {
  readonly subscriptions: Map<string, Subscription> = new Map();
  readonly #owner: InboxOwner;
  readonly #deps: InboxDeps;
  readonly #feeds = new Map<string, Feed>();
  readonly #queue: MessageQueue;
  /** Those of new subscriptions. The first one holds later records back. */
  #retained: { -readonly [Key in keyof RetainedQuery]: RetainedQuery[Key] }[] = [];
  /** Earlier records came while the device was away. */
  #resumedAt: Offsets = {};
  #missedRecords = 0;
  #topics: readonly string[] = [];

  constructor(owner: InboxOwner, deps: InboxDeps) {
    this.#owner = owner;
    this.#deps = deps;
    this.#queue = new MessageQueue(deps.queueMemory);
  }

  get progress(): Pick<Progress, 'positions' | 'topics' | 'retained' | 'missedRecords'> {
    const positions: Record<string, number> = {};
    for (const { message, from } of this.#queue.items) {
      if (from === 'log' && this.#feeds.has(message.partition) && !isMutated('mqtt-queued-is-sent'))
        positions[message.partition] ??= message.offset;
    }
    for (const [key, feed] of this.#feeds) positions[key] ??= feed.positionOf(this);
    return {
      positions,
      topics: this.#topics,
      retained: this.#retained.map((query) => ({ ...query })),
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

  /** `ends`: those of the subscriptions' topics. */
  resume({ subscriptions, progress }: SessionState, ends: Offsets): void {
    this.#resumedAt = ends;
    this.#missedRecords = progress?.missedRecords ?? 0;
    for (const options of subscriptions) this.#add(options);
    this.#retained = progress?.retained.map((query) => ({ ...query })) ?? [];
    // After an unclean election, stored offsets may be beyond the end.
    for (const [key, end] of Object.entries(ends)) this.truncated(key, end);
    this.follow(ends, ({ partition }) => {
      // A new rule does not bring the whole history of its topic.
      const stored =
        progress?.positions[partition.key] ??
        (progress?.topics.includes(partition.topic) ? 0 : this.#deps.logs.origin(partition));
      return Math.min(stored, ends[partition.key] ?? stored);
    });
    if (this.#retained.length > 0) void this.#sendRetained();
  }

  /** `ends`: those of the requests' topics. */
  subscribe(requests: readonly SubscribeRequest[], ends: Offsets): void {
    const from: Record<string, number> = {};
    for (const [key, end] of Object.entries(ends))
      from[key] = Math.max(end, this.#deps.feeds.get(key)?.positionOf(this) ?? 0);
    const wasIdle = this.#retained.length === 0;
    for (const { retainHandling, ...options } of requests) {
      const { filter } = options;
      const known = this.subscriptions.get(filter);
      if (known === undefined) this.#add({ ...options, from });
      else known.options = { ...options, from: known.options.from };
      if (retainHandling === 2 || (retainHandling === 1 && known !== undefined)) continue;
      // A device that repeats its request and reads nothing must not fill the memory.
      if (
        known === undefined ||
        this.#retained.findLastIndex((query) => query.filter === filter) < 1
      )
        this.#retained.push({ filter, before: from, after: '' });
    }
    this.follow(from, ({ partition }) => from[partition.key] ?? 0);
    if (wasIdle) void this.#sendRetained();
  }

  /** Messages that were already read are still sent. Call `follow` afterwards. */
  unsubscribe(filter: string): boolean {
    const subscription = this.subscriptions.get(filter);
    if (subscription !== undefined) this.#deps.subscriptions.delete(subscription);
    this.#retained = this.#retained.filter((query, at) => at === 0 || query.filter !== filter);
    return this.subscriptions.delete(filter);
  }

  /** Reads the partitions that the subscriptions need now. By default, a new one is read from its first record. */
  follow(ends: Offsets = {}, startOf: (feed: Feed) => number = () => 0): void {
    const { logs, feeds } = this.#deps;
    this.#topics = [...new Set([...this.subscriptions.values()].flatMap((one) => one.topics))];
    const unwanted = new Map(this.#feeds);
    for (const partition of this.#topics.flatMap((topic) => logs.partitions(topic))) {
      const { key } = partition;
      if (unwanted.delete(key)) continue;
      const feed = feeds.get(key) ?? new Feed(partition, ends[key] ?? 0, this.#deps);
      feeds.set(key, feed);
      this.#feeds.set(key, feed);
      feed.join(this, startOf(feed));
    }
    for (const [key, feed] of unwanted) {
      this.#feeds.delete(key);
      feed.leave(this);
      if (feed.isStopped) feeds.delete(key);
    }
  }

  close(): void {
    this.#retained = [];
    for (const filter of this.subscriptions.keys()) this.unsubscribe(filter);
    this.follow();
    this.#queue.clear();
  }

  offer(message: LoggedMessage, subscription: Subscription): boolean {
    const { partition, offset } = message;
    const { from, noLocal, qos } = subscription.options;
    if (offset < (from[partition] ?? 0) || (noLocal && message.clientId === this.#owner.clientId))
      return true;
    // QoS 0 is at most once, and an earlier connection may have got it.
    if ((qos === 0 || message.qos === 0) && offset < (this.#resumedAt[partition] ?? 0)) return true;
    const last = this.#queue.items.at(-1);
    if (last?.message === message) last.subscriptions.push(subscription);
    else if (this.#queue.load >= 1 || this.#isHeldBack(partition, offset)) return false;
    else this.push({ message, subscriptions: [subscription], from: 'log' });
    return true;
  }

  push(item: Queued): void {
    this.#queue.push(item);
    this.#owner.wake();
  }

  /** From now on, the message is no part of the `progress`. Call `refill` afterwards. */
  take(): Queued | undefined {
    const item = this.#queue.shift();
    if (item?.from === 'retained' && this.#retained[0]) this.#retained[0].after = item.message.name;
    return item;
  }

  refill(): void {
    if (this.#queue.load < WANTS_BELOW_LOAD)
      for (const feed of this.#feeds.values()) feed.wake(this);
  }

  wants(partition: string, offset: number): boolean {
    return this.#queue.load < WANTS_BELOW_LOAD && !this.#isHeldBack(partition, offset);
  }

  missed({ topic, number }: Partition, records: number): void {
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
    const cut = (offsets: Offsets): Offsets =>
      (offsets[partition] ?? 0) > end ? { ...offsets, [partition]: end } : offsets;
    this.#resumedAt = cut(this.#resumedAt);
    for (const query of this.#retained) query.before = cut(query.before);
    for (const one of this.subscriptions.values())
      one.options = { ...one.options, from: cut(one.options.from) };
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
  }

  #isHeldBack(partition: string, offset: number): boolean {
    return this.#retained.some(({ before }) => offset >= (before[partition] ?? Infinity));
  }

  async #sendRetained(): Promise<void> {
    for (let query; (query = this.#retained[0]) !== undefined && !this.#owner.isDetached;) {
      const subscription = this.subscriptions.get(query.filter);
      const { messages, after } = await this.#deps.retainedMessages.find(query);
      if (messages.length > 0 && subscription !== undefined) {
        await this.#until(() =>
          [...this.#feeds].every(
            ([key, feed]) => feed.positionOf(this) >= (this.#retained[0]?.before[key] ?? 0),
          ),
        );
        if (this.#owner.isDetached) return;
        for (const message of messages)
          this.push({ message, subscriptions: [subscription], from: 'retained' });
        await this.#until(() => this.#queue.items.every(({ from }) => from !== 'retained'));
        if (this.#owner.isDetached) return;
      }
      if (after !== undefined && subscription !== undefined) query.after = after;
      else this.#retained.shift();
      this.refill();
    }
  }

  /** It polls, because the live reader does not tell a session that its position has moved. */
  async #until(condition: () => boolean): Promise<void> {
    for (
      let ms = 0;
      !condition() && !this.#owner.isDetached;
      ms = Math.min(2 * ms + 1, POLL_MAX_MS)
    )
      await pause(this.#deps.timers, ms);
  }
}
