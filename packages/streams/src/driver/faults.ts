import { createHash } from 'node:crypto';

export interface FaultCounts {
  /** The work since the last commit is lost. */
  crashesBeforeCommit: number;
  /** The number of crashes after a transaction committed, but before the local state stores were updated. */
  crashesAfterCommit: number;
  /** The task goes to another instance, whose local stores are out of date. */
  rebalances: number;
  lostStateDirectories: number;
}

export type TestDriverFaultKind = keyof FaultCounts;

const FAULTS: readonly TestDriverFaultKind[] = [
  'crashesBeforeCommit',
  'crashesAfterCommit',
  'rebalances',
  'lostStateDirectories',
];

/** Randomly picks the crashes and rebalances to inject into a test. The same seed gives the same faults. */
export class FaultPicker {
  readonly counts: FaultCounts = {
    crashesBeforeCommit: 0,
    crashesAfterCommit: 0,
    rebalances: 0,
    lostStateDirectories: 0,
  };
  readonly seed: number;
  #draws = 0;
  #total = 0;

  constructor(seed: number) {
    this.seed = seed;
  }

  /** Whether the first two faults are still being injected: a crash before the first commit, and one after it. */
  get isOpening(): boolean {
    return this.#total < 2;
  }

  randomBelow(count: number): number {
    return (
      createHash('sha256')
        .update(`${this.seed}/${this.#draws++}`)
        .digest()
        .readUInt32BE() % count
    );
  }

  /** Picks the fault to inject at a commit, if any. Faults get rarer over time, to keep long tests fast. */
  next(): TestDriverFaultKind | undefined {
    const fault =
      FAULTS[
        this.isOpening ? this.#total : this.randomBelow(FAULTS.length + 1 + (this.#total >> 2))
      ];
    if (fault === undefined) return undefined;
    this.#total++;
    this.counts[fault]++;
    return fault;
  }
}
