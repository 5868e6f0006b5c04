/**
 * An immutable set of the ids of the last 10,000 deleted topics. A broker that finds the directory
 * of an unknown topic uses it to tell a deleted topic from a new one that its metadata still lacks.
 *
 * To make additions cheap, recent ids are kept in a small set, which is merged into the large one
 * from time to time. The content is the same whether it was built from the log or a snapshot.
 */
import type { Uuid } from '@relevo/base/ids';

export const REMEMBERED_DELETED_TOPIC_IDS_MAX = 10_000;
const RECENT_MAX = 256;

interface Contents {
  /**
   * Maps the id of each deleted topic to its sequence number in the order of deletion. Entries with
   * a number below `from` have expired. The most recent deletions are kept in a separate set.
   */
  readonly older: ReadonlyMap<Uuid, number>;
  readonly from: number;
  readonly recent: ReadonlySet<Uuid>;
}

export class DeletedTopicIds implements Iterable<Uuid> {
  readonly #older: ReadonlyMap<Uuid, number>;
  readonly #from: number;
  readonly #recent: ReadonlySet<Uuid>;

  private constructor({ older, from, recent }: Contents) {
    this.#older = older;
    this.#from = Math.max(from, older.size + recent.size - REMEMBERED_DELETED_TOPIC_IDS_MAX);
    this.#recent = recent;
  }

  /** Builds the set from topic ids in the order of their deletion, oldest first. */
  static of(ids: Iterable<Uuid>): DeletedTopicIds {
    const older = new Map([...ids].map((id, place) => [id, place]));
    return new DeletedTopicIds({ older, from: 0, recent: new Set() });
  }

  get size(): number {
    return this.#older.size - this.#from + this.#recent.size;
  }

  has(id: Uuid): boolean {
    return this.#recent.has(id) || (this.#older.get(id) ?? -1) >= this.#from;
  }

  /** Yields the topic ids in the order of their deletion, oldest first. */
  *[Symbol.iterator](): Iterator<Uuid> {
    for (const [id, place] of this.#older) if (place >= this.#from) yield id;
    yield* this.#recent;
  }

  with(ids: readonly Uuid[]): DeletedTopicIds {
    if (ids.length === 0) return this;
    const recent = new Set([...this.#recent, ...ids]);
    if (recent.size > RECENT_MAX) return DeletedTopicIds.of([...this, ...ids]);
    return new DeletedTopicIds({ older: this.#older, from: this.#from, recent });
  }
}
