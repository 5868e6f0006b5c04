/**
 * Tracks the retained messages that an MQTT session's new subscriptions have yet to receive, with a
 * pending query for each subscription. A live record must not overtake the retained message of its
 * MQTT topic name, so the record waits while a query may still return that message. A waiting
 * record blocks its partition, so the queries that records wait for are served first.
 */
import type { Offsets, Progress, RetainedQuery } from '@relevo/coordination/mqtt/session-calls';
import type { LoggedMessage } from '@relevo/node/peers/calls/mqtt';
import { FilterTree } from './filter-tree.ts';

/**
 * Limit for the topic filters whose retained messages are fetched together. Live messages queue up
 * behind the fetched ones.
 */
const ROUND_FILTERS = 100;
/**
 * Limit for pending retained queries with the same filter. A device that repeats its SUBSCRIBE and
 * reads nothing must not fill the memory.
 */
const REPEATS_MAX = 2;

export type Query = { -readonly [Key in keyof RetainedQuery]: RetainedQuery[Key] };
type Place = Pick<LoggedMessage, 'name' | 'partition' | 'offset'>;

export class RetainedBacklog {
  /**
   * The subscriptions that still wait for retained messages, oldest first. In this order, the
   * offsets at which they began (`before`) never decrease.
   */
  readonly #queries = new Set<Query>();
  readonly #tree = new FilterTree<Query>();
  /** The last record that had to wait for a retained message, by partition key. */
  readonly #held = new Map<string, Place>();

  /**
   * Returns the subscriptions that still wait for retained messages, to be stored with the MQTT
   * session. With `isCompact`, an entry omits `before` (the offsets at which its subscription
   * began) if the previous entry has the same value. Older brokers cannot read that form.
   */
  stored(isCompact: boolean): Progress['retained'] {
    return [...this.#queries].map(({ filter, after, before }, at, all) =>
      isCompact && before === all[at - 1]?.before ? { filter, after } : { filter, after, before },
    );
  }

  restore(stored: Progress['retained']): void {
    let before: Offsets = {};
    for (const query of stored) this.add({ ...query, before: (before = query.before ?? before) });
  }

  add(query: Query): void {
    if (this.#tree.withFilter(query.filter).length >= REPEATS_MAX) return;
    this.#queries.add(query);
    this.#tree.add(query);
  }

  has(query: Query): boolean {
    return this.#queries.has(query);
  }

  finish(query: Query): void {
    this.#queries.delete(query);
    this.#tree.delete(query);
    if (this.#queries.size === 0) this.#held.clear();
  }

  cancel(filter: string): void {
    for (const query of this.#tree.withFilter(filter)) this.finish(query);
  }

  moveOffsets(move: (offsets: Offsets) => Offsets): void {
    for (const query of this.#queries) query.before = move(query.before);
  }

  /**
   * Returns true, and remembers the record, if its delivery must wait because a new subscription
   * has yet to get the retained message of the same MQTT topic name.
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
   * Chooses the subscriptions whose retained messages are fetched together next. All of the chosen
   * subscriptions began at the same log offsets, and only the first may have received some of its
   * retained messages already.
   */
  nextRound(): Query[] {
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

  #holders({ name, partition, offset }: Place): Query[] {
    const holders: Query[] = [];
    this.#tree.match(name, (query) => {
      if (name > query.after && offset >= (query.before[partition] ?? Infinity))
        holders.push(query);
    });
    return holders;
  }
}
