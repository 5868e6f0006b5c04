/**
 * The settings of this broker, under Kafka's names where Kafka has them. Clients and tools read some of them, such as
 * `num.partitions` and `min.insync.replicas`.
 */
import { ApiError } from '@relevo/base/errors';
import type { AdvertisedListener } from '@relevo/controller/parts/brokers';
import { registeredKafkaAddresses } from '@relevo/node/config/kafka-config';
import { DEFAULT_LISTENER } from '@relevo/node/config/listener-addresses';
import { securityProtocolOf } from '@relevo/node/config/listener-security';
import type { NodeConfig } from '@relevo/node/config/node-config';
import { SECRET_SETTINGS } from '@relevo/node/config/security-config';
import { formatSettingValue } from '@relevo/node/config/setting-descriptions';
import type {
  DescribedBrokerSetting,
  SettingValueWithSource,
} from '@relevo/node/config/setting-descriptions';
import type {
  CurrentSettingValues,
  ResolvedSettingChange,
} from '@relevo/services/core/setting-changes';
import { BROKER_CONFIG_SOURCE, CONFIG_TYPE, kafkaConfigValue } from './config-entries.ts';
import type { ConfigEntry } from './config-entries.ts';

/** Kafka broker settings that have a fixed value in Relevo, each with an explanation. */
const ALWAYS: readonly (readonly [name: string, value: string | boolean, why: string])[] = [
  ['auto.leader.rebalance.enable', true, 'Preferred leaders lead again soon after they return.'],
  ['compression.type', 'producer', 'Batches keep the compression of their producers.'],
  ['controlled.shutdown.enable', true, 'A broker hands over its partitions before it stops.'],
  ['group.coordinator.rebalance.protocols', 'classic,consumer', 'The protocols of groups.'],
  ['log.cleaner.enable', true, 'Topics with `cleanup.policy=compact` are compacted.'],
  ['log.cleanup.policy', 'delete', 'The `cleanup.policy` of topics that do not set it.'],
];

const PROTOCOL_MAP = 'listener.security.protocol.map';

/** The name of Relevo's only logger. Its level is the setting `log.level`. */
const ROOT = 'root';
/** Maps Kafka's log levels that Relevo does not have to the nearest ones. */
const LEVELS: ReadonlyMap<string, string> = new Map([
  ['TRACE', 'debug'],
  ['FATAL', 'error'],
  ['OFF', 'silent'],
]);

/**
 * Parses the broker id in a config resource's name. Returns undefined for the empty name, which
 * stands for all brokers, and throws an ApiError for an invalid one.
 */
export function brokerIdOfConfigResource(name: string): number | undefined {
  if (name === '') return undefined;
  if (/^\d{1,10}$/.test(name)) return Number(name);
  throw new ApiError('INVALID_REQUEST', 'the name of a broker must be its id, or empty for all');
}

/** The DescribeConfigs entries of one broker. `config` has the values currently in effect. */
export function brokerConfigEntries(
  settings: readonly DescribedBrokerSetting[],
  config: NodeConfig,
): readonly ConfigEntry[] {
  const listeners = config['listener.kafka'];
  const underKafkasNames = [
    ['broker.id', config['node.id'], 'node.id'],
    ['log.dirs', config['log.dir'], 'log.dir'],
    ['log.retention.hours', hours(config['log.retention.ms']), 'log.retention.ms'],
    ['log.roll.hours', hours(config['log.roll.ms']), 'log.roll.ms'],
    ['remote.log.storage.system.enable', config['archive.store'] !== '', 'archive.store'],
    ['listeners', listeners.map(urlOf), 'listener.kafka'],
    ['advertised.listeners', advertisedBy(config), 'advertised.kafka'],
  ] as const;
  return [
    ...settings.map((one) =>
      one.name === PROTOCOL_MAP
        ? fixedEntry(one.name, { source: 'file', value: protocolMapOf(config) }, one.meaning)
        : entryOf(one),
    ),
    ...underKafkasNames.map(([name, value, key]) =>
      fixedEntry(name, { source: 'file', value: formatSettingValue(value) }, `See ${key}.`),
    ),
    ...ALWAYS.map(([name, value, why]) =>
      fixedEntry(name, { source: 'default', value: String(value) }, why),
    ),
  ].toSorted((a, b) => (a.name < b.name ? -1 : 1));
}

/** The DescribeConfigs entries for the cluster: only what was set for all brokers, as in Kafka. */
export const clusterConfigEntries = (
  settings: readonly DescribedBrokerSetting[],
): readonly ConfigEntry[] =>
  settings
    .filter(({ source }) => source === 'cluster')
    .map((setting) => entryOf({ ...setting, sources: setting.sources.slice(0, 1) }));

/** Presents the setting `log.level`, passed as `level`, as Kafka's root logger. */
export const loggerConfigEntry = (level: DescribedBrokerSetting): ConfigEntry => ({
  ...entryOf({ ...level, name: ROOT, value: level.value.toUpperCase(), sources: [] }),
  configSource: BROKER_CONFIG_SOURCE.logger,
});

/** Translates a change to Kafka's BROKER_LOGGER config resource into a change of Relevo's `log.level` setting. */
export const logLevelChange =
  (changeOf: (present: CurrentSettingValues) => ResolvedSettingChange) =>
  (present: CurrentSettingValues): ResolvedSettingChange => {
    const levels = present.filter(({ name }) => name === 'log.level');
    const { set, unset } = changeOf(levels.map((level) => ({ ...level, name: ROOT })));
    if ([...set.keys()].some((name) => name !== ROOT)) {
      throw new ApiError('INVALID_CONFIG', `Relevo has only one logger: set the level of ${ROOT}`);
    }
    return {
      set: new Map([...set.values()].map((level) => ['log.level', LEVELS.get(level) ?? level])),
      unset: unset.map(() => 'log.level'),
    };
  };

function entryOf(setting: Omit<DescribedBrokerSetting, 'brokers' | 'note'>): ConfigEntry {
  const { name, value, source, scope, sources, meaning } = setting;
  const isSensitive = SECRET_SETTINGS.has(name);
  return {
    name,
    value: isSensitive ? null : orNull(value),
    readOnly: scope === 'restart',
    configSource: BROKER_CONFIG_SOURCE[source],
    isSensitive,
    synonyms: sources.map((one) => ({
      name,
      value: isSensitive ? null : orNull(one.value),
      source: BROKER_CONFIG_SOURCE[one.source],
    })),
    configType: isSensitive ? CONFIG_TYPE.password : typeOf(value),
    documentation: meaning,
  };
}

const fixedEntry = (name: string, value: SettingValueWithSource, meaning: string): ConfigEntry =>
  entryOf({ name, ...value, sources: [value], scope: 'restart', meaning });

/** Formats a setting's value for Kafka clients, which expect null for "not set". */
const orNull = (value: string): string | null => (value === '' ? null : kafkaConfigValue(value));

/** Converts milliseconds to whole hours. -1, which means no limit, stays as it is. */
const hours = (ms: number): number => (ms < 0 ? ms : Math.floor(ms / 3_600_000));

const advertisedBy = (config: NodeConfig): readonly string[] =>
  registeredKafkaAddresses(config).map(({ address }, index) =>
    urlOf({ listener: config['listener.kafka'][index]?.listener ?? DEFAULT_LISTENER, address }),
  );

/**
 * The value of `listener.security.protocol.map` for Kafka clients: the protocol in effect for each
 * name in `listeners`, followed by the configured entries for other names.
 */
function protocolMapOf(config: NodeConfig): string {
  const inEffect = config['listener.kafka'].map(
    (one) => `${kafkaNameOf(one)}:${securityProtocolOf(config, one.listener) ?? 'PLAINTEXT'}`,
  );
  const names = new Set(inEffect.map(mappedName));
  return formatSettingValue([
    ...inEffect,
    ...config[PROTOCOL_MAP].filter((one) => !names.has(mappedName(one))),
  ]);
}

/** The listener's name in a `NAME:PROTOCOL` entry, in upper case. */
const mappedName = (entry: string): string => entry.replace(/ *:.*/, '').toUpperCase();

/** A listener's name as shown to Kafka clients. The unnamed default listener is PLAINTEXT. */
const kafkaNameOf = ({ listener }: AdvertisedListener): string =>
  listener === DEFAULT_LISTENER ? 'PLAINTEXT' : listener;
const urlOf = (listener: AdvertisedListener): string =>
  `${kafkaNameOf(listener)}://${listener.address}`;

function typeOf(value: string): number {
  if (value === 'true' || value === 'false') return CONFIG_TYPE.boolean;
  if (/^-?\d+$/.test(value))
    return Math.abs(Number(value)) < 2 ** 31 ? CONFIG_TYPE.int : CONFIG_TYPE.long;
  return value.includes(',') ? CONFIG_TYPE.list : CONFIG_TYPE.text;
}
