/** What the clients have done and seen. Times are those of the world, in ms. Partitions go by name: `orders-1`. */

export type Outcome = 'committed' | 'aborted' | 'unknown';

export interface Written {
  readonly partition: string;
  /** Unique in the run. */
  readonly value: string;
  /** Undefined: it was not acknowledged. */
  offset?: number | undefined;
}

/** One attempt at a transaction. */
export interface Attempt {
  readonly name: string;
  /** The attempts of one producer run one after the other. */
  readonly producer: object;
  readonly writes: Written[];
  /** Values that it had seen when it asked to commit. */
  reads: readonly string[];
  /** Undefined: it has not asked to commit. */
  commitAskedMs?: number | undefined;
  /** What the client was told. */
  outcome: Outcome;
  /** A successor with its transactional id had committed before it asked to commit. */
  isZombie?: boolean;
}

/** A record that a read_committed reader got. */
export interface Read {
  readonly partition: string;
  readonly offset: number;
  readonly value: string;
  readonly atMs: number;
}

export interface TransactionHistory {
  /** In the order in which they began. */
  readonly attempts: Attempt[];
  /** By reader. Each reads all partitions from start to end. */
  readonly readers: Map<string, Read[]>;
  /** What processors got. They read a record again after an abort. */
  readonly inputs: Read[];
}
