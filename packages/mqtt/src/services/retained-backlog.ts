/**
 * Tracks the retained messages that an MQTT session's new subscriptions have yet to receive. A new
 * message on `a/b` must not overtake the older retained message of `a/b`, so the session stops
 * reading that partition until the retained message is sent. Subscriptions that block a partition
 * in this way get their retained messages first.
 */
import type {
  MqttPartitionOffsets,
  MqttDeliveryProgress,
  PendingRetainedMessagesQuery,
} from '@relevo/coordination/mqtt/session-calls';
import type { StoredMqttMessage } from '@relevo/node/peers/calls/mqtt';
import { TopicFilterTrie } from './filter-tree.ts';

/** The most topic filters whose retained messages are fetched at once. More would delay newly published messages. */
const ROUND_FILTERS = 100;
/**
 * Each SUBSCRIBE queues a lookup of retained messages. At most this many are queued per topic
 * filter, so that a client that keeps subscribing without reading cannot exhaust the memory.
 */
const REPEATS_MAX = 2;

export type PendingRetainedQuery = {
  -readonly [Key in keyof PendingRetainedMessagesQuery]: PendingRetainedMessagesQuery[Key];
};
type Place = Pick<StoredMqttMessage, 'name' | 'partition' | 'offset'>;

export class PendingRetainedLookups {
  /**
   * The subscriptions that still wait for retained messages, oldest first. In this order, the
   * offsets at which they began (`before`) never decrease.
   */
  readonly #queries = new Set<PendingRetainedQuery>();
  readonly #tree = new TopicFilterTrie<PendingRetainedQuery>();
  /** The last record that had to wait for a retained message, by partition key. */
  readonly #held = new Map<string, Place>();

  /**
   * Serializes the pending lookups of retained messages, to be saved with the MQTT session. With
   * `isCompact`, an entry omits the offsets at which its subscription began (`before`) if the
   * previous entry has the same ones.
   */
  stored(): MqttDeliveryProgress['retained'] {
    return [...this.#queries].map(({ filter, after, before }, at, all) =>
      before === all[at - 1]?.before ? { filter, after } : { filter, after, before },
    );
  }

  restore(stored: MqttDeliveryProgress['retained']): void {
    let before: MqttPartitionOffsets = {};
    for (const query of stored) this.add({ ...query, before: (before = query.before ?? before) });
  }

  add(query: PendingRetainedQuery): void {
    if (this.#tree.withFilter(query.filter).length >= REPEATS_MAX) return;
    this.#queries.add(query);
    this.#tree.add(query);
  }

  has(query: PendingRetainedQuery): boolean {
    return this.#queries.has(query);
  }

  finish(query: PendingRetainedQuery): void {
    this.#queries.delete(query);
    this.#tree.delete(query);
    if (this.#queries.size === 0) this.#held.clear();
  }

  cancel(filter: string): void {
    for (const query of this.#tree.withFilter(filter)) this.finish(query);
  }

  moveOffsets(move: (offsets: MqttPartitionOffsets) => MqttPartitionOffsets): void {
    for (const query of this.#queries) query.before = move(query.before);
  }

  /**
   * Whether the delivery of `record` must wait, because a new subscription may have yet to get an
   * older retained message with the same MQTT topic name. If so, fetching that message gets
   * priority.
   */
  hold(record: Place): boolean {
    if (this.#queries.size === 0 || this.#holders(record).length === 0) return false;
    const { name, partition, offset } = record;
    this.#held.set(partition, { name, partition, offset });
    return true;
  }

  isHeld(partition: string, offset: number): boolean {
    const held = this.#held.get(partition);
    return held?.offset === offset && this.#holders(held).length > 0;
  }

  /**
   * Chooses the subscriptions whose retained messages are fetched together in the next request.
   * They must all have subscribed at the same log offsets. Only the first may already have received
   * some of its retained messages, because the request has just one paging cursor.
   */
  nextRound(): PendingRetainedQuery[] {
    const urgent = new Set([...this.#held.values()].flatMap((held) => this.#holders(held)));
    const all = [...this.#queries];
    const first = all.find((query) => urgent.has(query)) ?? all[0];
    if (first === undefined) return [];
    const round = new Set([first]);
    for (const query of [...urgent, ...all]) {
      if (
        query.before === first.before &&
        query.after === '' &&
        round.add(query).size === ROUND_FILTERS
      )
        break;
    }
    return [...round];
  }

  #holders({ name, partition, offset }: Place): PendingRetainedQuery[] {
    const holders: PendingRetainedQuery[] = [];
    this.#tree.match(name, (query) => {
      if (name > query.after && offset >= (query.before[partition] ?? Infinity))
        holders.push(query);
    });
    return holders;
  }
}
