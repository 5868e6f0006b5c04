/** The limits of share groups, and the defaults of their settings. They have Kafka's names. */
import { SHARE_DEFAULTS, SHARE_RANGES } from '@relevo/controller/group-config';
import type { ShareNumber, ShareSettings } from '@relevo/controller/group-config';
import type { z } from 'zod';
import { integer } from './setting-types.ts';

const defaultOf = (field: ShareNumber): z.ZodType<number> =>
  integer(...SHARE_RANGES[field]).default(SHARE_DEFAULTS[field]);

export const shareGroupFields: Readonly<Record<keyof ShareGroupConfig, z.ZodType<number>>> = {
  'group.share.record.lock.duration.ms': defaultOf('recordLockDurationMs'),
  'group.share.delivery.count.limit': defaultOf('deliveryCountLimit'),
  'group.share.partition.max.record.locks': defaultOf('partitionMaxRecordLocks'),
  'group.share.session.timeout.ms': defaultOf('sessionTimeoutMs'),
  'group.share.heartbeat.interval.ms': defaultOf('heartbeatIntervalMs'),
  'group.share.max.size': integer(1, 10_000).default(1000),
  'group.share.max.share.sessions': integer(1, 100_000).default(2000),
};

export interface ShareGroupConfig {
  /**
   * How long a member of a share group holds a record without renewing it, unless the group sets
   * `share.record.lock.duration.ms`. Default: 30,000.
   */
  readonly 'group.share.record.lock.duration.ms': number;
  /**
   * A share group gives a record up after this many attempts, unless the group sets
   * `share.delivery.count.limit`. Default: 5.
   */
  readonly 'group.share.delivery.count.limit': number;
  /**
   * The most records of a partition that a share group has in flight, unless the group sets
   * `share.partition.max.record.locks`. Default: 2,000.
   */
  readonly 'group.share.partition.max.record.locks': number;
  /**
   * A member of a share group that sends no heartbeat for this long is removed, unless the group sets
   * `share.session.timeout.ms`. Default: 45,000.
   */
  readonly 'group.share.session.timeout.ms': number;
  /**
   * How often members of a share group send a heartbeat, unless the group sets
   * `share.heartbeat.interval.ms`. Default: 1,000.
   */
  readonly 'group.share.heartbeat.interval.ms': number;
  /** The maximum number of members of a share group. Default: 1,000. */
  readonly 'group.share.max.size': number;
  /** The maximum number of Kafka share consumers that fetch from this broker. Default: 2,000. */
  readonly 'group.share.max.share.sessions': number;
}

/** Returns the settings of a share group that overrides none, to be passed to `shareSettingsOf`. */
export const shareDefaultsOf = (config: ShareGroupConfig): ShareSettings => ({
  ...SHARE_DEFAULTS,
  recordLockDurationMs: config['group.share.record.lock.duration.ms'],
  deliveryCountLimit: config['group.share.delivery.count.limit'],
  partitionMaxRecordLocks: config['group.share.partition.max.record.locks'],
  sessionTimeoutMs: config['group.share.session.timeout.ms'],
  heartbeatIntervalMs: config['group.share.heartbeat.interval.ms'],
});
