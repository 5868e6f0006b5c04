/**
 * Topic settings: Kafka's names, and every value that Kafka accepts. Values set on a topic are
 * stored as text. A missing setting uses the default, which each node's configuration can change
 * (`ClusterDefaults.topic`).
 */
import { ApiError } from '@relevo/base/errors';
import { closestSpelling } from '@relevo/base/closest-spelling';
import { parseStoredSetting, settingTextToStore, settingTypeOfKind } from './setting-kinds.ts';
import type { SettingKind, ReportedSettingDataType } from './setting-kinds.ts';
import { indexSettingsByName, settingDefaultsOf } from './setting-definitions.ts';
import type { SettingDefinition, SettingValuesOf } from './setting-definitions.ts';
import { SETTINGS_WITHOUT_EFFECT } from './settings-without-effect.ts';
import { TOPIC_SETTING_DEFINITIONS } from './topic-setting-table.ts';

/** The parsed settings of a topic. */
export type TopicSettings = SettingValuesOf<typeof TOPIC_SETTING_DEFINITIONS>;

export const TOPIC_DEFAULTS: TopicSettings = settingDefaultsOf(TOPIC_SETTING_DEFINITIONS);

const SETTINGS = indexSettingsByName<keyof TopicSettings, SettingDefinition>(
  TOPIC_SETTING_DEFINITIONS,
);

/** Returns what a topic setting means; undefined if it is unknown or has no effect. */
export const topicSettingDescriptionOf = (name: string): string | undefined =>
  SETTINGS.get(name)?.text;

/** The names of the topic settings that have an effect in Relevo. */
export const TOPIC_SETTING_NAMES: readonly string[] = [...SETTINGS.keys()];

export const CLEANUP_POLICY_SETTING_NAME = 'cleanup.policy';

/** The topic keeps the latest record of each key. */
export const isCompacted = (settings: Pick<TopicSettings, 'cleanupPolicy'>): boolean =>
  settings.cleanupPolicy.includes('compact');

/** Whether `retention.ms` and `retention.bytes` apply to the topic. */
export const hasRetention = (settings: Pick<TopicSettings, 'cleanupPolicy'>): boolean =>
  settings.cleanupPolicy.includes('delete');

const kindOf = (name: string): SettingKind | undefined =>
  SETTINGS.get(name)?.kind ?? SETTINGS_WITHOUT_EFFECT.get(name)?.kind;

/** Returns the text to store. Throws INVALID_CONFIG for an unknown setting or an invalid value. */
export function checkTopicSetting(name: string, value: string): string {
  const kind = kindOf(name);
  if (kind === undefined) throw unknownSetting(name);
  return settingTextToStore(name, kind, value);
}

export function checkTopicSettingName(name: string): void {
  if (kindOf(name) === undefined) throw unknownSetting(name);
}

function unknownSetting(name: string): ApiError {
  const guess = closestSpelling(name, [...SETTINGS.keys(), ...SETTINGS_WITHOUT_EFFECT.keys()]);
  const hint =
    guess === undefined
      ? `the settings are ${TOPIC_SETTING_NAMES.join(', ')}`
      : `did you mean ${guess}?`;
  return new ApiError('INVALID_CONFIG', `unknown topic setting "${name}": ${hint}`);
}

/** Returns a topic's effective settings: `defaults`, overridden by the values that are set on it (`config`). */
export function topicSettings(
  config: ReadonlyMap<string, string>,
  defaults: TopicSettings = TOPIC_DEFAULTS,
): TopicSettings {
  if (config.size === 0) return defaults;
  const settings: Record<string, unknown> = { ...defaults };
  for (const [name, value] of config) {
    const setting = SETTINGS.get(name);
    // Ignore unknown settings and values: a controller of a newer version may have stored them.
    const known = setting && parseStoredSetting(setting.kind, value);
    if (setting !== undefined && known !== undefined) settings[setting.field] = known;
  }
  // `parseStoredSetting` has returned a value of the right type for each field.
  return settings as unknown as TopicSettings;
}

/** Where a topic setting's value comes from: the topic, the broker's configuration, or the built-in default. */
export type SettingSource = 'topic' | 'broker' | 'default';

export interface DescribedSetting {
  readonly name: string;
  readonly value: string;
  /** Whether the value is inherited, and not set on the topic itself. */
  readonly isDefault: boolean;
  readonly source: SettingSource;
  /** The value that applies if the topic sets none, and where it comes from. */
  readonly inherited: { readonly value: string; readonly source: 'broker' | 'default' };
  readonly type: ReportedSettingDataType;
  /** Explains why the setting has no effect in Relevo. Empty for settings that do have an effect. */
  readonly note: string;
}

/** All settings with their values as text, those without an effect last. */
export function describeTopicSettings(
  config: ReadonlyMap<string, string>,
  defaults: TopicSettings = TOPIC_DEFAULTS,
): readonly DescribedSetting[] {
  const described = (
    name: string,
    kind: SettingKind,
    inherited: DescribedSetting['inherited'],
    note: string,
  ): DescribedSetting => {
    const own = config.get(name);
    const { value, source } =
      own === undefined ? inherited : ({ value: own, source: 'topic' } as const);
    const type = settingTypeOfKind(kind);
    return { name, value, isDefault: own === undefined, source, inherited, type, note };
  };
  return [
    ...[...SETTINGS].map(([name, { field, kind }]) => {
      const source = defaults[field] === TOPIC_DEFAULTS[field] ? 'default' : 'broker';
      return described(name, kind, { value: String(defaults[field]), source }, '');
    }),
    ...[...SETTINGS_WITHOUT_EFFECT].map(([name, { kind, byDefault, why }]) =>
      described(name, kind, { value: byDefault, source: 'default' }, why),
    ),
  ];
}

/** Whether the topic setting is a comma-separated list. */
export const isListSetting = (name: string): boolean => kindOf(name)?.type === 'list';

/**
 * Number of in-sync replicas that acks=all needs: min.insync.replicas, but at most the replication
 * factor, as in Kafka. So the default of 2 does not make topics with a single replica read-only.
 */
export const effectiveMinInSyncReplicas = (
  settings: TopicSettings,
  replicationFactor: number,
): number => Math.min(settings.minInsyncReplicas, replicationFactor);
