/**
 * The retained messages that the new subscriptions of a session are still to get. A record from the
 * log waits only if the retained message of its own name may be among them. Such a record blocks
 * its partition, so the query that it waits for is served first.
 */
import type { Offsets, Progress, RetainedQuery } from '@relevo/coordination/mqtt/session-calls';
import type { LoggedMessage } from '../../peers/calls/mqtt.ts';
import { FilterTree } from './filter-tree.ts';

/**
 * Limit for the filters whose retained messages are fetched in one round. Live messages queue up
 * behind those of a round.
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
   * The pending queries for retained messages. The oldest is first, so their `before` never falls.
   */
  readonly #queries = new Set<Query>();
  readonly #tree = new FilterTree<Query>();
  /** The last record that had to wait for a retained message, by partition key. */
  readonly #held = new Map<string, Place>();

  /**
   * Returns the pending queries for storing. With `isCompact`, a query omits `before` if it shares
   * that of the previous query; older brokers cannot read this form.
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
   * Returns true, and remembers the record, if it must wait for the retained message of its name.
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

  /** The queries to serve next. They have the same `before`, and only the first may have begun. */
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
