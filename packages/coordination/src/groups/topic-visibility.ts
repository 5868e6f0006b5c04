/**
 * Filters the topics that match a member's subscription pattern down to those that its ACLs let it
 * describe. Kafka applies one member's ACLs to the whole group. Relevo applies each member's own,
 * and reacts to ACL changes at once.
 */
import { aclCallerIdentityKey } from '@relevo/base/rights';
import type { AclCallerIdentity } from '@relevo/base/rights';

export type TopicDescribeAuthorizer = (actor: AclCallerIdentity, topic: string) => boolean;

/** The most clients (user and address) whose authorized topics are cached for one subscription pattern. */
const ACTORS_MAX = 2_000;

export class TopicVisibility {
  readonly #mayDescribe: TopicDescribeAuthorizer;
  /** Caches which of a pattern's matching topics each client may describe, since every rebalance needs that. */
  #known = new WeakMap<ReadonlySet<string>, Map<string, ReadonlySet<string>>>();

  constructor(mayDescribe: TopicDescribeAuthorizer) {
    this.#mayDescribe = mayDescribe;
  }

  /**
   * Returns the topics in `matched` that `actor` may describe, or all if the actor is unknown, as
   * for a member stored by an older version. `matched` is a cache key, and must not be modified.
   */
  visible(
    matched: ReadonlySet<string> | undefined,
    actor: AclCallerIdentity | undefined,
  ): Iterable<string> {
    if (matched === undefined || actor === undefined) return matched ?? [];
    const byActor = this.#known.get(matched) ?? new Map<string, ReadonlySet<string>>();
    const known = byActor.get(aclCallerIdentityKey(actor));
    if (known !== undefined) return known;
    const names = [...matched].filter((topic) => this.#mayDescribe(actor, topic));
    const visible = names.length === matched.size ? matched : new Set(names);
    if (byActor.size >= ACTORS_MAX) byActor.clear();
    this.#known.set(matched, byActor.set(aclCallerIdentityKey(actor), visible));
    return visible;
  }

  rightsChanged(): void {
    this.#known = new WeakMap();
  }
}
