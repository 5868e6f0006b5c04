/**
 * Settings of share groups (KIP-932, KIP-1191), with Kafka's names where Kafka has them. Values set on a
 * group are stored as text in the cluster's metadata. A missing setting uses the broker's default.
 */
import { ApiError } from '@relevo/base/errors';
import { closestSpelling } from '@relevo/base/closest-spelling';
import { isTopicName } from '@relevo/base/topic-name';
import type { ClusterImage } from '../image.ts';
import {
  invalidSettingValueError,
  parseStoredSetting,
  settingTextToStore,
  settingTypeOfKind,
} from './setting-kinds.ts';
import {
  BOOLEAN_SETTING_SCHEMA,
  indexSettingsByName,
  settingDefaultsOf,
  integerSettingSchema,
  settingOfKind,
  enumSettingSchema,
} from './setting-definitions.ts';
import type {
  SettingDefinitionWithField,
  SettingDefinition,
  SettingValuesOf,
} from './setting-definitions.ts';
import type { DescribedSetting } from './topic-config.ts';

/** Where a share group starts in a partition that it has not read before (`share.auto.offset.reset`). */
export type ShareOffsetReset =
  | { readonly kind: 'latest' | 'earliest' }
  | { readonly kind: 'byDuration'; readonly durationMs: number };

/** The parsed settings of a share group. */
export type ShareSettings = SettingValuesOf<typeof SHARE_SETTING_DEFINITIONS>;

export const DEAD_LETTER_SETTING = 'errors.deadletterqueue.topic.name';
export const SHARE_RETRY_JITTER_SETTING = 'share.retry.backoff.jitter';

const HOUR_MS = 3600 * 1000;
const DAY_MS = 24 * HOUR_MS;

interface ShareRow extends SettingDefinition {
  /**
   * The syntax of a text setting. `parse` returns undefined for invalid text, and `valid` describes
   * the allowed values for the error message.
   */
  readonly syntax?: { readonly parse: (value: string) => unknown; readonly valid: string };
}

export const SHARE_SETTING_DEFINITIONS = {
  deadLetterCopies: {
    name: 'errors.deadletterqueue.copy.record.enable',
    schema: settingOfKind({ type: 'text' }).default('true'),
    syntax: {
      parse: (text: string): string | undefined => (/^true$/i.test(text) ? 'true' : undefined),
      valid: 'true, because a redrive needs the record',
    },
    text: 'A dead letter always has the key, value and headers of its record.',
  },
  deadLetterTopic: {
    name: DEAD_LETTER_SETTING,
    schema: settingOfKind({ type: 'text' }).default(''),
    syntax: {
      parse: (name: string): string | undefined =>
        name === '' || (isTopicName(name) && !name.startsWith('__')) ? name : undefined,
      valid: 'a topic name that does not start with "__"',
    },
    text: 'Gets the records that are rejected or given up.',
  },
  autoOffsetReset: {
    name: 'share.auto.offset.reset',
    schema: settingOfKind<ShareOffsetReset>({ type: 'text' }).default({ kind: 'latest' }),
    syntax: {
      parse: parseOffsetReset,
      valid: 'latest, earliest, or a duration such as by_duration:PT1H',
    },
    text: 'Where the group starts in a partition that it has not read before. Durations are in ISO 8601.',
  },
  deliveryCountLimit: {
    name: 'share.delivery.count.limit',
    schema: integerSettingSchema(1, 1000).default(5),
    text: 'A record is given up after this many attempts.',
  },
  heartbeatIntervalMs: {
    name: 'share.heartbeat.interval.ms',
    schema: integerSettingSchema(100, 60_000).default(1000),
    text: 'The time between heartbeats; at most a third of the session timeout is used.',
  },
  isolationLevel: {
    name: 'share.isolation.level',
    schema: enumSettingSchema('read_uncommitted', 'read_committed').default('read_uncommitted'),
    text: 'With `read_committed`, aborted and open transactions are not delivered.',
  },
  ordering: {
    name: 'share.ordering',
    schema: enumSettingSchema('none', 'key').default('none'),
    text: 'With `key`, records with the same key are delivered one at a time, in order.',
  },
  partitionMaxRecordLocks: {
    name: 'share.partition.max.record.locks',
    // The upper limit is 10,000 so that the share coordinator can store the state of all locked
    // records in a single write.
    schema: integerSettingSchema(1, 10_000).default(2000),
    text: 'The most records in flight per partition.',
  },
  paused: {
    name: 'share.paused',
    schema: BOOLEAN_SETTING_SCHEMA.default(false),
    text: 'Members get no records, but can acknowledge those they hold.',
  },
  rateLimitMax: {
    name: 'share.rate.limit.max',
    schema: integerSettingSchema(0, 1_000_000_000).default(0),
    text: 'All members together get this many records per `share.rate.limit.per.ms`, evenly spaced. 0: no limit.',
  },
  rateLimitPerMs: {
    name: 'share.rate.limit.per.ms',
    schema: integerSettingSchema(1, DAY_MS).default(1000),
    text: 'The period of `share.rate.limit.max`.',
  },
  recordLockDurationMs: {
    name: 'share.record.lock.duration.ms',
    schema: integerSettingSchema(100, 12 * HOUR_MS).default(30_000),
    text: 'How long a member holds a record without renewing it.',
  },
  resultRetentionMs: {
    name: 'share.result.retention.ms',
    schema: integerSettingSchema(0, 30 * DAY_MS).default(DAY_MS),
    text: 'How long the result of a job can be read.',
  },
  retryBackoffJitter: {
    name: SHARE_RETRY_JITTER_SETTING,
    schema: settingOfKind<number>({ type: 'fraction', min: 0, max: 1 }).default(0),
    text: 'Each delay after a failed attempt is shortened at random by up to this part of it.',
  },
  retryBackoffMaxMs: {
    name: 'share.retry.backoff.max.ms',
    schema: integerSettingSchema(0, 30 * DAY_MS).default(HOUR_MS),
    text: 'The longest delay after a failed attempt.',
  },
  retryBackoffMs: {
    name: 'share.retry.backoff.ms',
    schema: integerSettingSchema(0, 30 * DAY_MS).default(0),
    text: 'The delay after the first failed attempt. It doubles with each further one.',
  },
  sessionTimeoutMs: {
    name: 'share.session.timeout.ms',
    schema: integerSettingSchema(1000, HOUR_MS).default(45_000),
    text: 'A member that is silent for this long is removed.',
  },
} satisfies Record<string, ShareRow>;

export const SHARE_GROUP_SETTING_DEFAULTS: ShareSettings =
  settingDefaultsOf(SHARE_SETTING_DEFINITIONS);

/** A group's rate limit, or 0 if it has none. */
export const rateLimitJobsPerMsOf = ({ rateLimitMax, rateLimitPerMs }: ShareSettings): number =>
  rateLimitMax / rateLimitPerMs;

const SETTINGS = indexSettingsByName<keyof ShareSettings, ShareRow>(SHARE_SETTING_DEFINITIONS);

type WithGroups = Pick<ClusterImage, 'groupSettings'>;

/**
 * Cache of parsed group settings, keyed by the defaults and then by the group's stored settings.
 */
const parsed = new WeakMap<ShareSettings, WeakMap<object, ShareSettings>>();

/**
 * The effective settings of a group, which need not exist. The result is cached: it is the same object until a
 * setting of the group changes.
 */
export function shareSettingsOf(
  image: WithGroups,
  group: string,
  defaults: ShareSettings = SHARE_GROUP_SETTING_DEFAULTS,
): ShareSettings {
  const config = image.groupSettings.get(group);
  if (config === undefined) return defaults;
  const cache = parsed.get(defaults) ?? new WeakMap<object, ShareSettings>();
  const known = cache.get(config);
  if (known !== undefined) return known;
  const settings = { ...defaults };
  for (const [name, value] of config) {
    // Ignore unknown settings and values: a controller of a newer version may have stored them.
    const setting = SETTINGS.get(name);
    if (setting === undefined) continue;
    const meaning = setting.syntax
      ? setting.syntax.parse(value)
      : parseStoredSetting(setting.kind, value);
    if (meaning !== undefined) Object.assign(settings, { [setting.field]: meaning });
  }
  parsed.set(defaults, cache.set(config, settings));
  return settings;
}

/** Returns the text to store. Throws INVALID_CONFIG for an unknown setting or an invalid value. */
export function checkGroupSetting(name: string, given: string): string {
  const { kind, syntax } = settingNamed(name);
  const value = settingTextToStore(name, kind, given);
  if (syntax && syntax.parse(value) === undefined)
    throw invalidSettingValueError(name, given, syntax.valid);
  return value;
}

/** Throws INVALID_CONFIG for an unknown setting. */
export const checkGroupSettingName = (name: string): void => void settingNamed(name);

function settingNamed(name: string): SettingDefinitionWithField<keyof ShareSettings, ShareRow> {
  const setting = SETTINGS.get(name);
  if (setting !== undefined) return setting;
  const shown = name.slice(0, 100);
  const guess = closestSpelling(shown, SETTINGS.keys());
  const hint =
    guess === undefined
      ? `the settings are ${[...SETTINGS.keys()].join(', ')}`
      : `did you mean ${guess}?`;
  throw new ApiError('INVALID_CONFIG', `unknown group setting "${shown}": ${hint}`);
}

export interface DescribedGroupSetting extends Omit<DescribedSetting, 'source'> {
  readonly source: 'group' | 'broker' | 'default';
}

/** All settings of a group with their values as text, by name. */
export function describeGroupSettings(
  image: WithGroups,
  group: string,
  defaults: ShareSettings,
): readonly DescribedGroupSetting[] {
  return [...SETTINGS].map(([name, { field, kind }]) => {
    const value = textOf(defaults[field]);
    const source = value === textOf(SHARE_GROUP_SETTING_DEFAULTS[field]) ? 'default' : 'broker';
    const inherited = { value, source } as const;
    const own = image.groupSettings.get(group)?.get(name);
    const effective = own === undefined ? inherited : ({ value: own, source: 'group' } as const);
    const type = settingTypeOfKind(kind);
    return { name, ...effective, isDefault: own === undefined, inherited, type, note: '' };
  });
}

function textOf(value: ShareSettings[keyof ShareSettings]): string {
  if (typeof value !== 'object') return String(value);
  return value.kind === 'byDuration' ? `by_duration:PT${value.durationMs / 1000}S` : value.kind;
}

/**
 * Matches `by_duration:` and an ISO 8601 duration with at least one of days, hours, minutes and
 * seconds.
 */
const BY_DURATION =
  /^by_duration:P(?=.)(?:(\d{1,6})D)?(?:T(?=.)(?:(\d{1,7})H)?(?:(\d{1,9})M)?(?:(\d{1,11}(?:\.\d{1,9})?)S)?)?$/i;

function parseOffsetReset(value: string): ShareOffsetReset | undefined {
  if (value === 'latest' || value === 'earliest') return { kind: value };
  const found = BY_DURATION.exec(value);
  if (found === null) return undefined;
  const unitsMs = [DAY_MS, HOUR_MS, 60_000, 1000];
  const durationMs = unitsMs.reduce((sum, ms, at) => sum + ms * Number(found[at + 1] ?? 0), 0);
  return { kind: 'byDuration', durationMs: Math.round(durationMs) };
}
