/**
 * Settings of share groups (KIP-932, KIP-1191), with Kafka's names where Kafka has them. Values set on a
 * group are stored as text in the cluster's metadata. A missing setting uses the broker's default.
 */
import { ApiError } from '@relevo/base/errors';
import { nearest } from '@relevo/base/nearest';
import { isTopicName } from '@relevo/base/topic-name';
import type { ClusterImage } from './image.ts';
import { invalidValue, meaningOf, storedValue, typeOfKind } from './setting-kinds.ts';
import type { SettingKind } from './setting-kinds.ts';
import type { DescribedSetting } from './topic-config.ts';

/** Where a group starts in a partition that it has not read before. */
export type ShareOffsetReset =
  | { readonly kind: 'latest' | 'earliest' }
  | { readonly kind: 'byDuration'; readonly durationMs: number };

/** The parsed settings of a share group. */
export interface ShareSettings {
  /**
   * `share.auto.offset.reset`: where the group starts in a partition that it has not read before. Durations are
   * in ISO 8601. Default: latest.
   */
  readonly autoOffsetReset: ShareOffsetReset;
  /** `share.isolation.level`: with `read_committed`, aborted and open transactions are not delivered. Default: read_uncommitted. */
  readonly isolationLevel: 'read_uncommitted' | 'read_committed';
  /** `share.record.lock.duration.ms`: how long a member holds a record without renewing it. Default: 30,000. */
  readonly recordLockDurationMs: number;
  /** `share.delivery.count.limit`: a record is given up after this many attempts. Default: 5. */
  readonly deliveryCountLimit: number;
  /** `share.partition.max.record.locks`: the most records in flight per partition. Default: 2,000. */
  readonly partitionMaxRecordLocks: number;
  /** `share.session.timeout.ms`: a member that is silent for this long is removed. Default: 45,000. */
  readonly sessionTimeoutMs: number;
  /** `share.heartbeat.interval.ms`: the time between heartbeats; at most a third of the session timeout is used. Default: 1,000. */
  readonly heartbeatIntervalMs: number;
  /** `errors.deadletterqueue.topic.name`: gets the records that are rejected or given up. Default: empty, for none. */
  readonly deadLetterTopic: string;
  /** `share.retry.backoff.ms`: the delay after the first failed attempt. It doubles with each further one. Default: 0. */
  readonly retryBackoffMs: number;
  /** `share.retry.backoff.max.ms`: the longest delay after a failed attempt. Default: 1 h. */
  readonly retryBackoffMaxMs: number;
  /** `share.ordering`: with `key`, records with the same key are delivered one at a time, in order. Default: none. */
  readonly ordering: 'none' | 'key';
  /** `share.paused`: members get no records, but can acknowledge those they hold. Default: false. */
  readonly paused: boolean;
  /** `share.result.retention.ms`: how long the result of a job can be read. Default: 24 h. */
  readonly resultRetentionMs: number;
}

export const DEAD_LETTER_SETTING = 'errors.deadletterqueue.topic.name';

const HOUR_MS = 3600 * 1000;
const DAY_MS = 24 * HOUR_MS;

export const SHARE_DEFAULTS: ShareSettings = {
  autoOffsetReset: { kind: 'latest' },
  isolationLevel: 'read_uncommitted',
  recordLockDurationMs: 30_000,
  deliveryCountLimit: 5,
  partitionMaxRecordLocks: 2000,
  sessionTimeoutMs: 45_000,
  heartbeatIntervalMs: 1000,
  deadLetterTopic: '',
  retryBackoffMs: 0,
  retryBackoffMaxMs: HOUR_MS,
  ordering: 'none',
  paused: false,
  resultRetentionMs: DAY_MS,
};

export type ShareNumber = {
  [Field in keyof ShareSettings]: ShareSettings[Field] extends number ? Field : never;
}[keyof ShareSettings];

/** The allowed range of each numeric setting, for groups and for the defaults of brokers. */
export const SHARE_RANGES: Readonly<Record<ShareNumber, readonly [min: number, max: number]>> = {
  recordLockDurationMs: [100, 12 * HOUR_MS],
  deliveryCountLimit: [1, 1000],
  // At this maximum, the state of all locked records still fits into one write of the share
  // coordinator.
  partitionMaxRecordLocks: [1, 10_000],
  sessionTimeoutMs: [1000, HOUR_MS],
  heartbeatIntervalMs: [100, 60_000],
  retryBackoffMs: [0, 30 * DAY_MS],
  retryBackoffMaxMs: [0, 30 * DAY_MS],
  resultRetentionMs: [0, 30 * DAY_MS],
};

interface Setting {
  readonly field: keyof ShareSettings;
  readonly kind: SettingKind;
  /**
   * The syntax of a text setting. `parse` returns undefined for invalid text, and `valid` describes
   * the allowed values for the error message.
   */
  readonly syntax?: { readonly parse: (value: string) => unknown; readonly valid: string };
}

function integer(field: ShareNumber): Setting {
  const [min, max] = SHARE_RANGES[field];
  return { field, kind: { type: 'integer', min, max } };
}

const oneOf = (field: keyof ShareSettings, ...values: string[]): Setting => ({
  field,
  kind: { type: 'oneOf', values },
});

const OFFSET_RESET: Setting = {
  field: 'autoOffsetReset',
  kind: { type: 'text' },
  syntax: {
    parse: parseOffsetReset,
    valid: 'latest, earliest, or a duration such as by_duration:PT1H',
  },
};

const DEAD_LETTER_TOPIC: Setting = {
  field: 'deadLetterTopic',
  kind: { type: 'text' },
  syntax: {
    parse: (name) =>
      name === '' || (isTopicName(name) && !name.startsWith('__')) ? name : undefined,
    valid: 'a topic name that does not start with "__"',
  },
};

const SETTINGS: ReadonlyMap<string, Setting> = new Map([
  [DEAD_LETTER_SETTING, DEAD_LETTER_TOPIC],
  ['share.auto.offset.reset', OFFSET_RESET],
  ['share.delivery.count.limit', integer('deliveryCountLimit')],
  ['share.heartbeat.interval.ms', integer('heartbeatIntervalMs')],
  ['share.isolation.level', oneOf('isolationLevel', 'read_uncommitted', 'read_committed')],
  ['share.ordering', oneOf('ordering', 'none', 'key')],
  ['share.partition.max.record.locks', integer('partitionMaxRecordLocks')],
  ['share.paused', oneOf('paused', 'true', 'false')],
  ['share.record.lock.duration.ms', integer('recordLockDurationMs')],
  ['share.result.retention.ms', integer('resultRetentionMs')],
  ['share.retry.backoff.max.ms', integer('retryBackoffMaxMs')],
  ['share.retry.backoff.ms', integer('retryBackoffMs')],
  ['share.session.timeout.ms', integer('sessionTimeoutMs')],
]);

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
  defaults: ShareSettings = SHARE_DEFAULTS,
): ShareSettings {
  const config = image.groupSettings.get(group);
  if (config === undefined) return defaults;
  const cache = parsed.get(defaults) ?? new WeakMap<object, ShareSettings>();
  const known = cache.get(config);
  if (known !== undefined) return known;
  const settings = { ...defaults };
  for (const [name, value] of config) {
    // A newer controller may allow settings and values that this node does not know.
    const setting = SETTINGS.get(name);
    if (setting === undefined) continue;
    const meaning = setting.syntax ? setting.syntax.parse(value) : meaningOf(setting.kind, value);
    if (meaning !== undefined) Object.assign(settings, { [setting.field]: meaning });
  }
  parsed.set(defaults, cache.set(config, settings));
  return settings;
}

/** Returns the text to store. Throws INVALID_CONFIG for an unknown setting or an invalid value. */
export function checkGroupSetting(name: string, given: string): string {
  const { kind, syntax } = settingNamed(name);
  const value = storedValue(name, kind, given);
  if (syntax && syntax.parse(value) === undefined) throw invalidValue(name, given, syntax.valid);
  return value;
}

/** Throws INVALID_CONFIG for an unknown setting. */
export const checkGroupSettingName = (name: string): void => void settingNamed(name);

function settingNamed(name: string): Setting {
  const setting = SETTINGS.get(name);
  if (setting !== undefined) return setting;
  const shown = name.slice(0, 100);
  const guess = nearest(shown, SETTINGS.keys());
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
    const source = value === textOf(SHARE_DEFAULTS[field]) ? 'default' : 'broker';
    const inherited = { value, source } as const;
    const own = image.groupSettings.get(group)?.get(name);
    const effective = own === undefined ? inherited : ({ value: own, source: 'group' } as const);
    const type = typeOfKind(kind);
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
