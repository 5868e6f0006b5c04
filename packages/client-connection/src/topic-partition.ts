export interface TopicPartition {
  readonly topic: string;
  readonly partition: number;
}

/** Records that were removed from the log before the consumer read them. */
export interface Gap extends TopicPartition {
  /** The next offset to read. */
  readonly from: number;
  /** The offset after the gap, at which reading can continue. */
  readonly to: number;
  /** Set if only tombstones may be missing, which compaction has removed while the group was away. */
  readonly isOfDeletions?: boolean;
}

/** Records that were read but are no longer in the log, because the new leader did not have them. */
export interface Truncation extends TopicPartition {
  /** The offset after the last record that was read. */
  readonly position: number;
  /** From this offset on, the log has different records, or none yet. */
  readonly divergence: number;
}

/** Where a record was written. */
export interface Receipt {
  readonly topic: string;
  readonly partition: number;
  /** It is -1 with acks "none", or if a retry was a duplicate whose offset the broker no longer knows. */
  readonly offset: number;
  /** The epoch of the leader that wrote the record. */
  readonly leaderEpoch: number;
  /** Ms since 1970 UTC, as stored in the log. */
  readonly timestamp: number;
  /** Brokers that had the record on disk (fsynced) when it was acknowledged. */
  readonly syncedOn: readonly number[];
  /**
   * Identifies the record for `admin.verifyReceipts` and `relevo verify receipt`. Only with the option `receiptTokens`, and if
   * the offset is known.
   */
  readonly token?: string;
  /** Only for a record with an `id` or a `jobId`: whether the receipt is that of another send, so that this one added nothing. */
  readonly isRepeat?: boolean;
  /** Set for a repeat of an `id` whose job a queue has cancelled: no job exists. A `jobId` would have added one. */
  readonly isCancelled?: true;
  /**
   * With `replaceIn`, what the earlier job was. `waiting`: it has not run, and never will. `started`: it has had an attempt; its
   * worker is told to stop, and it is not retried. `finished`: it had ended. Absent if there was none.
   */
  readonly replaced?: 'waiting' | 'started' | 'finished';
}
