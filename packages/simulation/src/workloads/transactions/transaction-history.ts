/** The clients' transactions and reads. Times are simulated milliseconds, and partitions have names like `orders-1`. */

export type TransactionOutcome = 'committed' | 'aborted' | 'unknown';

export interface TransactionAttemptRecord {
  readonly partition: string;
  /** The record's value, which is unique in the run. */
  readonly value: string;
  /** The acknowledged offset, or undefined if the write was not acknowledged. */
  offset?: number | undefined;
}

/** One attempt at a transaction. */
export interface TransactionAttempt {
  readonly name: string;
  /** Identifies the producer instance. Transactions with the same one ran one after the other. */
  readonly producer: object;
  readonly writes: TransactionAttemptRecord[];
  /** The last few values that each consumer had received when this transaction asked to commit. */
  reads: readonly string[];
  /** When the client asked to commit, or undefined if it never did. */
  commitAskedMs?: number | undefined;
  /** What the client was told. */
  outcome: TransactionOutcome;
  /** True if a newer producer with the same transactional id had committed before this one asked to commit. */
  isZombie?: boolean;
}

/** A record that a read_committed reader got. */
export interface CommittedRead {
  readonly partition: string;
  readonly offset: number;
  readonly value: string;
  readonly atMs: number;
}

export interface TransactionHistory {
  /** All transaction attempts, in the order in which they began. */
  readonly attempts: TransactionAttempt[];
  /** The records that each reader got, by its name. Each reads all partitions from start to end. */
  readonly readers: Map<string, CommittedRead[]>;
  /** The records that the read-process-write loops have read. After an abort, a record appears again. */
  readonly inputs: CommittedRead[];
}
