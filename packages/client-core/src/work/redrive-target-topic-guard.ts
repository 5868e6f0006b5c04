/**
 * Decides to which topics dead letters may be resent ("redriven"). The target comes from a header
 * that any producer can forge, and the write uses the operator's rights. So if ACLs are enforced,
 * only topics that the queue reads or the operator names are allowed. Other dead letters stay put.
 */
import type { DeadLetter } from './dead-letter.ts';

interface TopicCount {
  readonly topic: string;
  readonly count: number;
}

/** Dead letters that may not be resent are counted by target topic, for at most this many topics. */
const WITHHELD_MAX = 100;

export class RedriveTargetTopicGuard {
  readonly #allowed: ReadonlySet<string> | undefined;
  readonly #sent = new Map<string, number>();
  readonly #withheld = new Map<string, number>();

  constructor(allowed: readonly string[] | 'all') {
    this.#allowed = allowed === 'all' ? undefined : new Set(allowed);
  }

  /** Returns whether the dead letter may be resent to its original topic, and counts it for the final report. */
  admit({ topic }: DeadLetter): boolean {
    const isAllowed = this.#allowed?.has(topic) ?? true;
    const counts = isAllowed ? this.#sent : this.#withheld;
    if (isAllowed || counts.has(topic) || counts.size < WITHHELD_MAX)
      counts.set(topic, (counts.get(topic) ?? 0) + 1);
    return isAllowed;
  }

  get counts(): { topics: TopicCount[]; withheld?: TopicCount[] } {
    const [topics, withheld] = [listOf(this.#sent), listOf(this.#withheld)];
    return withheld.length === 0 ? { topics } : { topics, withheld };
  }
}

const listOf = (counts: ReadonlyMap<string, number>): TopicCount[] =>
  [...counts].map(([topic, count]) => ({ topic, count }));
