/**
 * Tracks which records the members of a consumer group have processed. Fails as soon as a partition
 * has two owners, or a record is skipped or overtakes another one with the same key.
 */

/** A record whose value is `KEY NUMBER`. The numbers of a key follow one another from 1 on; some may be repeated. */
export interface PerKeySequencedTestRecord {
  readonly partition: number;
  readonly offset: number;
  readonly key: string;
  readonly number: number;
}

export interface PartitionOwner {
  readonly member: string;
  /** The member epoch in which the member got the partition. */
  readonly epoch: number;
}

interface PartitionLedger {
  owner: PartitionOwner | undefined;
  /** All records below this offset were processed. */
  doneBelow: number;
  /** The offsets above `doneBelow` that were already processed. */
  readonly done: Set<number>;
  /** The highest offset that a member was told is committed. */
  confirmed: number;
}

export class GroupDeliveryChecker {
  readonly #partitions = new Map<number, PartitionLedger>();
  /** Records are numbered per key. This maps each key to the number up to which all were processed. */
  readonly #numbers = new Map<string, number>();
  readonly #onWrong: (error: Error) => void;
  #handed = 0;
  #repeated = 0;

  constructor(onWrong: (error: Error) => void) {
    this.#onWrong = onWrong;
  }

  /** The number of records that were delivered to group members. */
  get deliveredCount(): number {
    return this.#handed;
  }

  /** The number of deliveries of records that had already been processed. */
  get redeliveredCount(): number {
    return this.#repeated;
  }

  doneBelow(partition: number): number {
    return this.#of(partition).doneBelow;
  }

  /** A member starts to process a record. */
  noteDelivery(
    owner: PartitionOwner,
    { partition, offset, key, number }: PerKeySequencedTestRecord,
  ): void {
    this.#handed++;
    const ledger = this.#of(partition);
    const { owner: last } = ledger;
    const what = `partition ${partition}, offset ${offset}`;
    if (last !== undefined && last.member !== owner.member && owner.epoch <= last.epoch) {
      this.#onWrong(
        new Error(
          `G1: two owners of ${what}: ${owner.member} since epoch ${owner.epoch}, but ${last.member} since epoch ${last.epoch}`,
        ),
      );
    }
    ledger.owner = owner;
    if (offset < ledger.doneBelow || ledger.done.has(offset)) this.#repeated++;
    const before = this.#numbers.get(key) ?? 0;
    if (number > before + 1) {
      this.#onWrong(
        new Error(
          `${what}: ${owner.member} got ${key} ${number}, but ${key} ${before + 1} is not processed`,
        ),
      );
    }
  }

  processed({ partition, offset, key, number }: PerKeySequencedTestRecord): void {
    const ledger = this.#of(partition);
    if (offset >= ledger.doneBelow) ledger.done.add(offset);
    while (ledger.done.delete(ledger.doneBelow)) ledger.doneBelow++;
    if (number === (this.#numbers.get(key) ?? 0) + 1) this.#numbers.set(key, number);
  }

  /** A member was told that this offset is committed. */
  confirm(partition: number, offset: number): void {
    const ledger = this.#of(partition);
    ledger.confirmed = Math.max(ledger.confirmed, offset);
  }

  confirmed(partition: number): number {
    return this.#of(partition).confirmed;
  }

  /**
   * Checks a group's committed offset. All records below it must be processed. It must be at least
   * `confirmed`, the highest commit that was acknowledged before this offset was fetched.
   */
  committed(partition: number, offset: number, confirmed = 0): void {
    const { doneBelow } = this.#of(partition);
    const what = `partition ${partition}: offset ${offset} is committed`;
    if (offset > doneBelow) {
      this.#onWrong(new Error(`${what}, but ${doneBelow} is not processed`));
    }
    if (offset < confirmed) this.#onWrong(new Error(`${what}, but it was ${confirmed} before`));
  }

  #of(partition: number): PartitionLedger {
    let ledger = this.#partitions.get(partition);
    if (ledger === undefined) {
      ledger = { owner: undefined, doneBelow: 0, done: new Set(), confirmed: 0 };
      this.#partitions.set(partition, ledger);
    }
    return ledger;
  }
}
