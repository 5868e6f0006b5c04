/** The checkers' decoded form of partition logs. All times are simulated milliseconds. */

export type TransactionResult = 'commit' | 'abort';

export interface LoggedRecord {
  readonly offset: number;
  readonly key: string;
  readonly value: string;
}

export interface CheckedLogBatch {
  readonly offset: number;
  readonly nextOffset: number;
  readonly leaderEpoch: number;
  /** The producer id, or -1 for none. The checkers assume that a batch with a producer id is transactional. */
  readonly producerId: number;
  readonly producerEpoch: number;
  /** The sequence number of the batch's first record, or -1 if it has none. */
  readonly sequence: number;
  readonly marker: TransactionResult | undefined;
  /** The batch's records. In internal topics, their keys and values are left empty. */
  readonly records: readonly LoggedRecord[];
  /** The transaction states in this batch. Only batches of `__transaction_state` have any. */
  readonly states: readonly LoggedTransactionState[];
}

export interface BatchWriteAndReplicationTimes {
  /** When the leader wrote the batch to its disk. */
  readonly writtenMs: number;
  /** When a second broker wrote the batch to its disk. */
  replicatedMs: number;
}

export interface CheckedLogBatchWithTimes extends CheckedLogBatch, BatchWriteAndReplicationTimes {}

export interface LoggedTransactionState {
  readonly transactionalId: string;
  /** Kafka's name of the transaction state, such as `Ongoing`. `Dead` means that the transactional id has expired. */
  readonly state: string;
  readonly producerId: number;
  readonly producerEpoch: number;
  readonly partitions: readonly string[];
}

/** By partition: all batches from offset 0 on, as they were before compaction. */
export type UncompactedBatchesByPartition = ReadonlyMap<
  string,
  readonly CheckedLogBatchWithTimes[]
>;

/** What a transaction has written to one partition. */
export interface TransactionSpan<Of extends CheckedLogBatch = CheckedLogBatchWithTimes> {
  readonly batches: [Of, ...Of[]];
  /** The commit or abort marker that ends this transaction, or undefined if it is still open. */
  end: Of | undefined;
}

/** Groups a log's batches by transaction, in the order of the transactions' first offsets. */
export function transactionSpansOf<Of extends CheckedLogBatch>(
  log: readonly Of[],
): TransactionSpan<Of>[] {
  const spans: TransactionSpan<Of>[] = [];
  const open = new Map<number, TransactionSpan<Of>>();
  for (const batch of log.filter(({ producerId }) => producerId >= 0)) {
    const span = open.get(batch.producerId);
    if (batch.marker !== undefined) {
      if (span !== undefined) span.end = batch;
      open.delete(batch.producerId);
    } else if (span === undefined) {
      const begun: TransactionSpan<Of> = { batches: [batch], end: undefined };
      open.set(batch.producerId, begun);
      spans.push(begun);
    } else span.batches.push(batch);
  }
  return spans;
}

export const recordsOfTransactionSpan = ({
  batches,
}: TransactionSpan<CheckedLogBatch>): LoggedRecord[] => batches.flatMap(({ records }) => records);

/** What a read_committed reader must get, in order. */
export const committedRecords = (log: readonly CheckedLogBatch[]): LoggedRecord[] =>
  transactionSpansOf(log)
    .filter(({ end }) => end?.marker === 'commit')
    .flatMap(recordsOfTransactionSpan)
    .sort((one, other) => one.offset - other.offset);

/** Returns the last record of each key, which is what compaction must keep. */
export const latestByKey = (records: readonly LoggedRecord[]): LoggedRecord[] => [
  ...new Map(records.map((record) => [record.key, record])).values(),
];
