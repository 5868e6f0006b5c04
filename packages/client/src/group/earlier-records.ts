/**
 * Which records this consumer got from partitions that it gave up or lost later. If it gets such a partition again, a handler
 * can still be working on one of them. Its commit would undo what other consumers have committed meanwhile.
 */
export interface OffsetRange {
  readonly from: number;
  /** Exclusive. */
  readonly to: number;
}

/** A partition that the consumer has or had. */
interface OwnPartition {
  readonly name: string;
  /** All records that the application got are in this range. Undefined: it got none. */
  readonly returned: OffsetRange | undefined;
  readonly reader: { readonly position: number | undefined };
}

/** Partitions that are remembered. The ones that were given up first are forgotten first. */
const PARTITIONS_MAX = 10_000;

export class EarlierRecords {
  /** The offsets that the application got, by partition name, so that they also match a re-created topic. */
  readonly #ranges = new Map<string, OffsetRange>();

  /** Remembers the records that were returned from a partition that is now revoked or lost. */
  add({ name, returned }: OwnPartition): void {
    if (returned === undefined) return;
    const known = this.#ranges.get(name) ?? returned;
    this.#ranges.delete(name);
    this.#ranges.set(name, {
      from: Math.min(known.from, returned.from),
      to: Math.max(known.to, returned.to),
    });
    for (const oldest of this.#ranges.keys()) {
      if (this.#ranges.size <= PARTITIONS_MAX) break;
      this.#ranges.delete(oldest);
    }
  }

  /** Whether the record before this offset was returned only during an earlier assignment of the partition. */
  isBefore({ name, returned, reader }: OwnPartition, offset: number): boolean {
    // Committing the consumer's current position is always allowed, also after a seek.
    if (offset === reader.position || has(returned, offset - 1)) return false;
    return has(this.#ranges.get(name), offset - 1);
  }
}

const has = (range: OffsetRange | undefined, offset: number): boolean =>
  range !== undefined && offset >= range.from && offset < range.to;
