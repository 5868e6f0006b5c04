/**
 * Remembers the offsets that this consumer returned before it lost a partition. If it gets the
 * partition back, a late commit of such an offset is refused: it could undo other members' commits.
 */
export interface OffsetRange {
  readonly from: number;
  /** The offset after the last one in the range. */
  readonly to: number;
}

/** A partition that the consumer has or had. */
interface OwnPartition {
  readonly name: string;
  /** All records that the application got are in this range. Undefined: it got none. */
  readonly returned: OffsetRange | undefined;
  readonly reader: { readonly position: number | undefined };
}

/** The number of formerly owned partitions to remember. Beyond it, the oldest entry is dropped. */
const PARTITIONS_MAX = 10_000;

export class FormerAssignments {
  /** For each formerly owned partition, by name, the range of offsets that were returned to the application. */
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
  isFromEarlierAssignment({ name, returned, reader }: OwnPartition, offset: number): boolean {
    // Committing the consumer's current position is always allowed, also after a seek.
    if (offset === reader.position || has(returned, offset - 1)) return false;
    return has(this.#ranges.get(name), offset - 1);
  }
}

const has = (range: OffsetRange | undefined, offset: number): boolean =>
  range !== undefined && offset >= range.from && offset < range.to;
