/** The settings of the group coordinator. */
export interface GroupCoordinatorSettings {
  /**
   * `group.consumer.session.timeout.ms`: a member of a consumer group that is silent for this long
   * is removed. Default: 45,000.
   */
  readonly consumerSessionTimeoutMs: number;
  /**
   * `group.consumer.heartbeat.interval.ms`: how often members of consumer groups send heartbeats.
   * Must be well below `group.consumer.disconnect.grace.ms`.
   */
  readonly consumerHeartbeatIntervalMs: number;
  /**
   * `group.consumer.disconnect.grace.ms`: a member that disconnects without leaving the group is
   * removed after this time. Kafka has no such setting. Default: 3,000.
   */
  readonly consumerDisconnectGraceMs: number;
  /** `group.consumer.max.size`: members per consumer group. Default: 2^31 - 1. */
  readonly consumerMaxSize: number;

  /** `group.min.session.timeout.ms`: lowest session timeout of a classic member. Default: 6,000. */
  readonly classicMinSessionTimeoutMs: number;
  /** `group.max.session.timeout.ms`: highest session timeout of a classic member. Default: 1,800,000. */
  readonly classicMaxSessionTimeoutMs: number;
  /**
   * `group.initial.rebalance.delay.ms`: how long the first rebalance of a classic group waits for
   * more members. Default: 3,000.
   */
  readonly classicInitialRebalanceDelayMs: number;
  /** `group.max.size`: members per classic group. Default: 2^31 - 1. */
  readonly classicMaxSize: number;

  /** `group.share.max.size`: members per share group. Default: 1,000. */
  readonly shareMaxSize: number;

  /** `offset.metadata.max.bytes`: longest metadata of a committed offset. Default: 4,096. */
  readonly offsetMetadataMaxBytes: number;
  /**
   * `offsets.retention.minutes`, in ms: offsets that do not last are deleted this long after the group has become
   * empty or has stopped reading the topic. Default: 7 days.
   */
  readonly offsetsRetentionMs: number;
  /** Whether the expiry of committed offsets is paused, as after a restore from a backup. Default: false. */
  readonly isExpiryPaused?: (wallMs: number) => boolean;
  /** `offsets.retention.check.interval.ms`: how often expired offsets are looked for. Default: 600,000. */
  readonly offsetsRetentionCheckIntervalMs: number;
}
