export interface TopicPartition {
  readonly topic: string;
  readonly partition: number;
}

/** Records that were read but are no longer in the log, because the new leader did not have them. */
export interface Truncation extends TopicPartition {
  /** The offset after the last record that was read. */
  readonly position: number;
  /** From this offset on, the log has different records, or none yet. */
  readonly divergence: number;
}
