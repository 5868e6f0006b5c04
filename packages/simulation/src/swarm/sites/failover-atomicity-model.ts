/**
 * Tracks the "bookings" that clients write to the topic LEDGER in either cluster. A booking is a
 * set of records that must be all present or all absent. Once acknowledged, it must stay in the
 * topic, or be among the records that a failover has truncated and saved in a `stranded.*` topic.
 */

interface Row {
  readonly key: string;
}

export interface FailoverAtomicWrite {
  /** The keys of records that are written together: in one transaction, if there are several. */
  readonly keys: readonly string[];
  outcome: 'unknown' | 'acknowledged' | 'refused';
}

export class FailoverAtomicityModel {
  /** The record keys that each cluster's consumer has received, by the consumer's name. */
  readonly seen: Map<string, Set<string>> = new Map();
  readonly #bookings: FailoverAtomicWrite[] = [];

  add(parts: readonly string[]): FailoverAtomicWrite {
    const keys = parts.map((part) => `${part}-${this.#bookings.length}`);
    const booking: FailoverAtomicWrite = { keys, outcome: 'unknown' };
    this.#bookings.push(booking);
    return booking;
  }

  /** Checks the topic once no transaction is open. `saved` has the records that either site truncated from it. */
  *check(rows: readonly Row[], saved: readonly Row[]): Generator<string> {
    const savedKeys = new Set(saved.map(({ key }) => key));
    for (const { keys, outcome } of this.#bookings) {
      const found = rows.flatMap(({ key }) => (keys.includes(key) ? key : []));
      if (found.length === 0) {
        if (outcome === 'acknowledged' && !keys.every((key) => savedKeys.has(key)))
          yield `unsaved: ${keys.join()} was acknowledged, but is neither in the ledger nor saved`;
      } else if (new Set(found).size < found.length)
        yield `duplicate: the ledger has ${found.join()}`;
      else if (found.length < keys.length)
        yield `torn-transaction: the ledger has ${found.join()} alone (${outcome})`;
      else if (outcome === 'refused')
        yield `aborted-read: the ledger has ${found.join()}, which was refused`;
    }
  }

  *unread(rows: readonly Row[]): Generator<string> {
    for (const [name, seen] of this.seen)
      for (const { key } of rows) if (!seen.has(key)) yield `skipped: ${name} never gets ${key}`;
  }
}
