/**
 * Tracks the retained messages that an MQTT session's new subscriptions have yet to receive. A
 * newly published message must not overtake the older retained message with the same MQTT topic
 * name, so it waits. That blocks its whole partition for the session, so the subscriptions that
 * cause such a wait get their retained messages first.
 */
import type { Offsets, Progress, RetainedQuery } from '@relevo/coordination/mqtt/session-calls';
import type { LoggedMessage } from '@relevo/node/peers/calls/mqtt';
import { FilterTree } from './filter-tree.ts';

/** The most topic filters whose retained messages are fetched at once. More would delay newly published messages. */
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
   * Returns the subscriptions that have yet to get their retained messages, in the form stored with
   * the MQTT session. With `isCompact`, start offsets that equal those of the previous entry are
   * omitted; older brokers cannot read that form.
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
   * Whether a record must wait, because a new subscription has yet to get the older retained
   * message with the same MQTT topic name. If so, that subscription is served first.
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
   * Chooses the subscriptions whose retained messages are fetched in the next request. A request
   * has one set of offsets and one paging cursor. So all must have begun at the same offsets, and
   * all but the first must be at their first page.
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
