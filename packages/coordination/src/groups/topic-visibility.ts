/**
 * Leaves out the topics that match a member's pattern, but that it may not describe. Kafka does that with the rights of
 * whichever member makes it resolve the pattern. Here each member has its own, and a change of rights counts at once.
 */
import { actorKey } from '@relevo/base/rights';
import type { Actor } from '@relevo/base/rights';

export type MayDescribe = (actor: Actor, topic: string) => boolean;

/** The most actors that are cached for one pattern. Members come and go with ever new addresses. */
const ACTORS_MAX = 2_000;

export class TopicVisibility {
  readonly #mayDescribe: MayDescribe;
  /** Caches the visible topics by matched set and actor, because each rebalance asks for every member. */
  #known = new WeakMap<ReadonlySet<string>, Map<string, ReadonlySet<string>>>();

  constructor(mayDescribe: MayDescribe) {
    this.#mayDescribe = mayDescribe;
  }

  /**
   * Returns the topics in `matched` that the actor may describe; `matched` must never change. A
   * member that an older version has stored has no actor until its next heartbeat.
   */
  visible(matched: ReadonlySet<string> | undefined, actor: Actor | undefined): Iterable<string> {
    if (matched === undefined || actor === undefined) return matched ?? [];
    const byActor = this.#known.get(matched) ?? new Map<string, ReadonlySet<string>>();
    const known = byActor.get(actorKey(actor));
    if (known !== undefined) return known;
    const names = [...matched].filter((topic) => this.#mayDescribe(actor, topic));
    const visible = names.length === matched.size ? matched : new Set(names);
    if (byActor.size >= ACTORS_MAX) byActor.clear();
    this.#known.set(matched, byActor.set(actorKey(actor), visible));
    return visible;
  }

  rightsChanged(): void {
    this.#known = new WeakMap();
  }
}
