/** Settings of one partition's log. They are the topic settings named below, as in Kafka. */
export interface LogConfig {
  /** `segment.bytes`: maximum size of a segment, up to 2^31-1. */
  readonly segmentBytes: number;
  /** `segment.ms`: a new segment is also started when the records span more time than this. */
  readonly segmentMs: number;
  /** `index.interval.bytes`: approximate distance between index entries. */
  readonly indexIntervalBytes: number;
  /**
   * `retention.ms`: segments are deleted when their newest record is older than this, and has been
   * in the log for as long. -1: never.
   */
  readonly retentionMs: number;
  /**
   * `retention.bytes`: the oldest segments are deleted as long as the rest has at least this size.
   * -1: no limit.
   */
  readonly retentionBytes: number;
  /** `max.message.bytes`: largest batch that a leader accepts, header included. */
  readonly maxMessageBytes: number;
  /** `max.decompressed.message.bytes`: largest record of a compressed batch. Default: no limit. */
  readonly decompressedRecordBytesMax?: number;
  /** `message.timestamp.type`: timestamps come from the producer's clock or from the leader's. */
  readonly timestampType: 'CreateTime' | 'LogAppendTime';
  /**
   * `sync`: an offset counts as synced after fdatasync. `os`: immediately, so a power cut loses
   * records.
   */
  readonly flushMode: 'sync' | 'os';
  /**
   * `producer.id.expiration.ms`: a producer is forgotten when it has not appended for this long.
   */
  readonly producerIdExpirationMs: number;
  /** `cleanup.policy` contains `compact`: the latest record of each key is kept. */
  readonly isCompacted: boolean;
  /** `delete.retention.ms`: how long compaction keeps records without a value. */
  readonly deleteRetentionMs: number;
  /** `min.cleanable.dirty.ratio`: compaction waits until this fraction of the log is uncompacted. */
  readonly minCleanableDirtyRatio: number;
  /** `min.compaction.lag.ms`: younger records are not compacted. */
  readonly minCompactionLagMs: number;
  /**
   * `max.compaction.lag.ms`: older records are compacted even if the log has not reached
   * `min.cleanable.dirty.ratio`.
   */
  readonly maxCompactionLagMs: number;
  /**
   * `message.timestamp.after.max.ms`: how far a record's timestamp may be ahead of the leader's
   * clock. Later timestamps are rejected, because retention would keep them too long. Default: 1 h.
   */
  readonly timestampAfterMaxMs?: number;
  /**
   * `message.timestamp.before.max.ms`: batches with a create time further behind the leader's
   * clock are rejected. Default: no limit.
   */
  readonly timestampBeforeMaxMs?: number;
  /**
   * Whether this log may use a part of the space that is held back for when the disk is full. Set
   * for the logs of coordinators. Default: false.
   */
  readonly usesReserve?: boolean;
}

const HOUR_MS = 3_600_000;

/** Kafka's defaults, except for `flushMode`. */
export const DEFAULT_LOG_CONFIG: LogConfig = {
  segmentBytes: 2 ** 30,
  segmentMs: 7 * 24 * HOUR_MS,
  indexIntervalBytes: 4096,
  retentionMs: 7 * 24 * HOUR_MS,
  retentionBytes: -1,
  maxMessageBytes: 2 ** 20,
  timestampType: 'CreateTime',
  flushMode: 'sync',
  producerIdExpirationMs: 24 * HOUR_MS,
  isCompacted: false,
  deleteRetentionMs: 24 * HOUR_MS,
  minCleanableDirtyRatio: 0.5,
  minCompactionLagMs: 0,
  maxCompactionLagMs: Number.MAX_SAFE_INTEGER,
};

export const TIMESTAMP_AFTER_MAX_MS: number = HOUR_MS;
