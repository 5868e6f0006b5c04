/**
 * Decides where a redrive may write. A dead letter names its origin in headers, which any producer
 * can write, and the redrive has the rights of an operator. So where ACLs are enforced, a letter
 * goes only to a topic that its queue reads or that the operator has named. Others keep waiting.
 */
import type { DeadLetter } from './dead-letter.ts';

interface TopicCount {
  readonly topic: string;
  readonly count: number;
}

/** The most topics that a redrive lists as those to which it was not allowed to send dead letters back. */
const WITHHELD_MAX = 100;

export class RedriveTargets {
  readonly #allowed: ReadonlySet<string> | undefined;
  readonly #sent = new Map<string, number>();
  readonly #withheld = new Map<string, number>();

  constructor(allowed: readonly string[] | 'all') {
    this.#allowed = allowed === 'all' ? undefined : new Set(allowed);
  }

  /** Counts the letter, and returns whether it is sent. */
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
