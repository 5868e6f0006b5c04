/** Settings as clients of the Kafka protocol see them. */
import type { DescribedGroupSetting } from '@relevo/controller/settings/group-config';
import type { DescribedSetting, SettingSource } from '@relevo/controller/settings/topic-config';
import { describeConfigsSynonym } from '@relevo/kafka-protocol/gen/describe-configs-response';
import type { DescribeConfigsResourceResult } from '@relevo/kafka-protocol/gen/describe-configs-response';
import type { DynamicBrokerSettingScope } from '@relevo/node/config/setting-types';
import type { LiveNodeSettings } from '@relevo/node/config/live-node-settings';
import { JAVA_LONG_MAX } from '@relevo/node/config/setting-checks';
import type { SettingValueWithSource } from '@relevo/node/config/setting-descriptions';
import { topicSettingDescriptionOf } from '@relevo/controller/settings/topic-config';
import { shareGroupSettingDefinitions } from '@relevo/node/config/share-group-config';

export type ConfigEntry = DescribeConfigsResourceResult;

/** Kafka's numbers for the types of config resources. */
export const CONFIG_RESOURCE_TYPE: Readonly<
  Record<'topic' | 'broker' | 'brokerLogger' | 'clientMetrics' | 'group', number>
> = { topic: 2, broker: 4, brokerLogger: 8, clientMetrics: 16, group: 32 };

/** Kafka's `ConfigSource` numbers for where the value of a topic or group setting comes from. */
export const CONFIG_SOURCE: Readonly<Record<SettingSource | 'group', number>> = {
  topic: 1,
  broker: 4,
  default: 5,
  group: 8,
};

/** Kafka's `ConfigSource` numbers for where the value of a broker setting comes from. */
export const BROKER_CONFIG_SOURCE: Readonly<
  Record<SettingValueWithSource['source'] | 'logger', number>
> = {
  broker: 2,
  cluster: 3,
  file: 4,
  default: 5,
  logger: 6,
};

export const CONFIG_TYPE: Readonly<Record<DescribedSetting['type'] | 'password', number>> = {
  boolean: 1,
  text: 2,
  int: 3,
  long: 5,
  double: 6,
  list: 7,
  password: 9,
};

/** The broker setting that gives each topic setting its default. Most unlisted ones just add the prefix `log.`. */
const BROKER_NAMES: Readonly<Record<string, string>> = {
  'delete.retention.ms': 'log.cleaner.delete.retention.ms',
  'file.delete.delay.ms': 'log.segment.delete.delay.ms',
  'flush.messages': 'log.flush.interval.messages',
  'flush.ms': 'log.flush.interval.ms',
  'max.compaction.lag.ms': 'log.cleaner.max.compaction.lag.ms',
  'min.cleanable.dirty.ratio': 'log.cleaner.min.cleanable.ratio',
  'min.compaction.lag.ms': 'log.cleaner.min.compaction.lag.ms',
  'segment.index.bytes': 'log.index.size.max.bytes',
  'segment.jitter.ms': 'log.roll.jitter.ms',
  'segment.ms': 'log.roll.ms',
  'max.message.bytes': 'message.max.bytes',
};
/** Matches the settings that have the same name for topics and for brokers. */
const SAME_NAME =
  /^(compression|flush\.mode|group|max\.decompressed|min\.insync|unclean|remote\.(?!copy)|leader|follower)/;

const brokerNameOf = (name: string): string =>
  BROKER_NAMES[name] ?? (SAME_NAME.test(name) ? name : `log.${name}`);

/** Relevo's value for "no limit". Kafka clients are shown Kafka's largest number instead. */
const NO_LIMIT = String(Number.MAX_SAFE_INTEGER);
export const kafkaConfigValue = (value: string): string =>
  value === NO_LIMIT ? JAVA_LONG_MAX : value;

/**
 * Formats a number from 0 to 1 as Java does: 1.0, 0.5, 1.0E-4. Tools compare the text with the one
 * they expect.
 */
function fractionText(value: string): string {
  const number = Number(value);
  const text = number > 0 && number < 0.001 ? number.toExponential().toUpperCase() : String(number);
  return text.replace(/^\d(?!\.)/, '$&.0');
}

export function topicConfigEntry(
  setting: DescribedSetting,
  ofBroker: LiveNodeSettings,
): ConfigEntry {
  const { name, note } = setting;
  const documentation =
    note === '' ? (topicSettingDescriptionOf(name) ?? null) : `It has no effect. ${note}`;
  const brokerName = brokerNameOf(name);
  return { ...entryOf(setting, brokerName, ofBroker.sourceOf(brokerName)), documentation };
}

export function groupConfigEntry(setting: DescribedGroupSetting): ConfigEntry {
  const brokerName = `group.${setting.name}`;
  return entryOf(setting, brokerName in shareGroupSettingDefinitions ? brokerName : setting.name);
}

function entryOf(
  setting: DescribedSetting | DescribedGroupSetting,
  defaultName: string,
  storedFor?: DynamicBrokerSettingScope,
): ConfigEntry {
  const { name, source, inherited, type, isDefault } = setting;
  const value = type === 'double' ? fractionText(setting.value) : kafkaConfigValue(setting.value);
  const below = describeConfigsSynonym({
    name: defaultName,
    value: kafkaConfigValue(inherited.value),
    source:
      storedFor === undefined ? CONFIG_SOURCE[inherited.source] : BROKER_CONFIG_SOURCE[storedFor],
  });
  const own = describeConfigsSynonym({ name, value, source: CONFIG_SOURCE[source] });
  return {
    name,
    value,
    readOnly: false,
    configSource: isDefault ? below.source : own.source,
    isSensitive: false,
    synonyms: isDefault ? [below] : [own, below],
    configType: CONFIG_TYPE[type],
    documentation: null,
  };
}
