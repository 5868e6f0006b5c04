/**
 * The settings of this broker, under Kafka's names where Kafka has them. Clients and tools read some of them, such as
 * `num.partitions` and `min.insync.replicas`.
 */
import type { ListenerAddress } from '@relevo/controller/parts/brokers';
import { BROKER_SETTING_MEANINGS } from '../../config/setting-meanings.ts';
import { registeredKafkaAddresses } from '../../config/kafka-config.ts';
import { DEFAULT_LISTENER } from '../../config/listener-addresses.ts';
import { CONFIG_KEYS, resolveConfig } from '../../config/node-config.ts';
import type { NodeConfig, Voter } from '../../config/node-config.ts';
import { SOURCE, TYPE, kafkaText } from './config-entries.ts';
import type { ConfigEntry } from './config-entries.ts';

/** What Kafka lets users configure, and Relevo does always in this way. */
const ALWAYS: readonly (readonly [name: string, value: string | boolean, why: string])[] = [
  ['auto.leader.rebalance.enable', true, 'Preferred leaders lead again soon after they return.'],
  ['compression.type', 'producer', 'Batches keep the compression of their producers.'],
  ['controlled.shutdown.enable', true, 'A broker hands over its partitions before it stops.'],
  ['delete.topic.enable', true, 'Topics can be deleted.'],
  ['group.coordinator.rebalance.protocols', 'classic,consumer', 'The protocols of groups.'],
  ['log.cleaner.enable', true, 'Topics with `cleanup.policy=compact` are compacted.'],
  ['log.cleanup.policy', 'delete', 'The `cleanup.policy` of topics that do not set it.'],
];

/** These have no defaults, or must fit to each other. */
const REQUIRED = [
  'cluster.id',
  'node.id',
  'process.roles',
  'log.dir',
  'controller.quorum.voters',
] as const;

export function brokerSettings(config: NodeConfig): readonly ConfigEntry[] {
  const defaults = defaultsFor(config);
  const own = CONFIG_KEYS.map((name) => {
    const value = textOf(valueOf(config, name));
    const isDefault = value === textOf(valueOf(defaults, name));
    return entryOf({ name, value, isDefault, documentation: BROKER_SETTING_MEANINGS[name] });
  });
  const listeners = config['listener.kafka'];
  const underKafkasNames = [
    ['broker.id', config['node.id'], 'node.id'],
    ['log.dirs', config['log.dir'], 'log.dir'],
    ['log.retention.hours', hours(config['log.retention.ms']), 'log.retention.ms'],
    ['log.roll.hours', hours(config['log.roll.ms']), 'log.roll.ms'],
    ['listeners', listeners.map(urlOf), 'listener.kafka'],
    ['advertised.listeners', advertisedBy(config), 'advertised.kafka'],
    [
      'listener.security.protocol.map',
      listeners.map((one) => `${kafkaNameOf(one)}:PLAINTEXT`),
      'listener.kafka',
    ],
  ] as const;
  return [
    ...own,
    ...underKafkasNames.map(([name, value, key]) =>
      entryOf({ name, value: textOf(value), isDefault: false, documentation: `See ${key}.` }),
    ),
    ...ALWAYS.map(([name, value, documentation]) =>
      entryOf({ name, value: String(value), isDefault: true, documentation }),
    ),
  ].toSorted((a, b) => (a.name < b.name ? -1 : 1));
}

function entryOf(setting: {
  readonly name: string;
  readonly value: string;
  readonly isDefault: boolean;
  readonly documentation: string | undefined;
}): ConfigEntry {
  const { name, isDefault, documentation = null } = setting;
  // Kafka's clients take null for "not set".
  const value = setting.value === '' ? null : kafkaText(setting.value);
  const configSource = isDefault ? SOURCE.default : SOURCE.broker;
  return {
    name,
    value,
    readOnly: true,
    configSource,
    isSensitive: false,
    synonyms: [{ name, value, source: configSource }],
    configType: typeOf(setting.value),
    documentation,
  };
}

/** The configuration of a node that sets only what is required. */
const defaultsFor = (config: NodeConfig): NodeConfig =>
  resolveConfig({ file: Object.fromEntries(REQUIRED.map((key) => [key, textOf(config[key])])) });

const valueOf = (config: NodeConfig, name: string): Value =>
  new Map<string, Value>(Object.entries(config)).get(name);

type Item = string | ListenerAddress | Voter;
type Value = number | boolean | Item | readonly Item[] | undefined;

/** As it is written in a configuration file. */
function textOf(value: Value): string {
  if (value === undefined) return '';
  if (typeof value !== 'object') return String(value);
  if ('listener' in value) {
    const { listener, address } = value;
    return listener === DEFAULT_LISTENER ? address : `${listener}://${address}`;
  }
  if ('id' in value) return `${value.id}@${value.address}`;
  return value.map(textOf).join(',');
}

/** -1 means no limit. */
const hours = (ms: number): number => (ms < 0 ? ms : Math.floor(ms / 3_600_000));

const advertisedBy = (config: NodeConfig): readonly string[] =>
  registeredKafkaAddresses(config).map(({ address }, index) =>
    urlOf({ listener: config['listener.kafka'][index]?.listener ?? DEFAULT_LISTENER, address }),
  );

/** Kafka's name of a listener without a name. */
const kafkaNameOf = ({ listener }: ListenerAddress): string =>
  listener === DEFAULT_LISTENER ? 'PLAINTEXT' : listener;
const urlOf = (listener: ListenerAddress): string =>
  `${kafkaNameOf(listener)}://${listener.address}`;

function typeOf(value: string): number {
  if (value === 'true' || value === 'false') return TYPE.boolean;
  if (/^-?\d+$/.test(value)) return Math.abs(Number(value)) < 2 ** 31 ? TYPE.int : TYPE.long;
  return value.includes(',') ? TYPE.list : TYPE.text;
}
