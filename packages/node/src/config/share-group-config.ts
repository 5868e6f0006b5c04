/** The limits of share groups, and the defaults of their settings. They have Kafka's names. */
import {
  SHARE_GROUP_SETTING_DEFAULTS,
  SHARE_SETTING_DEFINITIONS,
} from '@relevo/controller/settings/group-config';
import type { ShareSettings } from '@relevo/controller/settings/group-config';
import type { z } from 'zod';
import { integerRangeSettingSchema } from './setting-types.ts';
import type { SettingDefinitions, SettingValues } from './setting-types.ts';

/** Builds the schema of a broker-wide default, with the same range and default as the given group setting. */
const defaultOf = ({
  schema,
}: typeof SHARE_SETTING_DEFINITIONS.sessionTimeoutMs): z.ZodType<number> =>
  integerRangeSettingSchema(schema.kind.min, schema.kind.max).default(schema.byDefault);

export const shareGroupSettingDefinitions = {
  'group.share.record.lock.duration.ms': {
    schema: defaultOf(SHARE_SETTING_DEFINITIONS.recordLockDurationMs),
    text:
      'How long a member of a share group holds a record without renewing it, unless the group ' +
      'sets `share.record.lock.duration.ms`.',
  },
  'group.share.delivery.count.limit': {
    schema: defaultOf(SHARE_SETTING_DEFINITIONS.deliveryCountLimit),
    text:
      'A share group gives a record up after this many attempts, unless the group sets ' +
      '`share.delivery.count.limit`.',
  },
  'group.share.partition.max.record.locks': {
    schema: defaultOf(SHARE_SETTING_DEFINITIONS.partitionMaxRecordLocks),
    text:
      'The most records of a partition that a share group has in flight, unless the group sets ' +
      '`share.partition.max.record.locks`.',
  },
  'group.share.session.timeout.ms': {
    schema: defaultOf(SHARE_SETTING_DEFINITIONS.sessionTimeoutMs),
    text:
      'A member of a share group that sends no heartbeat for this long is removed, unless the ' +
      'group sets `share.session.timeout.ms`.',
  },
  'group.share.heartbeat.interval.ms': {
    schema: defaultOf(SHARE_SETTING_DEFINITIONS.heartbeatIntervalMs),
    text:
      'How often members of a share group send a heartbeat, unless the group sets ' +
      '`share.heartbeat.interval.ms`.',
  },
  'group.share.max.size': {
    schema: integerRangeSettingSchema(1, 10_000).default(1000),
    text: 'The maximum number of members of a share group.',
    scope: 'cluster',
  },
  'group.share.max.share.sessions': {
    schema: integerRangeSettingSchema(1, 100_000).default(2000),
    text: 'The maximum number of Kafka share consumers that fetch from this broker.',
  },
} satisfies SettingDefinitions;

export type ShareGroupConfig = SettingValues<typeof shareGroupSettingDefinitions>;

/** Returns the default settings of share groups, according to the broker's configuration. */
export const shareGroupDefaultsOf = (config: ShareGroupConfig): ShareSettings => ({
  ...SHARE_GROUP_SETTING_DEFAULTS,
  recordLockDurationMs: config['group.share.record.lock.duration.ms'],
  deliveryCountLimit: config['group.share.delivery.count.limit'],
  partitionMaxRecordLocks: config['group.share.partition.max.record.locks'],
  sessionTimeoutMs: config['group.share.session.timeout.ms'],
  heartbeatIntervalMs: config['group.share.heartbeat.interval.ms'],
});
