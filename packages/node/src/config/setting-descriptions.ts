/** The settings of a node as text, with where their values come from. */
import type { BrokerId } from '@relevo/base/ids';
import { defaultBalancerMode } from '@relevo/controller/parts/balancer';
import type { BalancerState } from '@relevo/controller/parts/balancer';
import { ALL_BROKERS } from '@relevo/controller/parts/broker-settings';
import type { BrokerSettingsState } from '@relevo/controller/parts/broker-settings';
import type { AdvertisedListener, BrokersState } from '@relevo/controller/parts/brokers';
import { sortedByKey } from '@relevo/controller/parts/part';
import type { ClusterIdAndFeaturesState } from '@relevo/controller/parts/cluster';
import { topicRestorePeriodMs } from '@relevo/controller/topics/purge-policy';
import { internalReplicationFactor } from './defaults.ts';
import { DYNAMIC_SETTINGS } from './dynamic-settings.ts';
import { DEFAULT_LISTENER } from './listener-addresses.ts';
import { aclModeOf } from './listener-security.ts';
import { CONFIG_KEYS, SETTING_DEFINITIONS, resolveConfig } from './node-config.ts';
import type { NodeConfig, Voter } from './node-config.ts';
import { resolveNodeSettings } from './live-node-settings.ts';
import { REDACTED_VALUE, SECRET_SETTINGS } from './security-config.ts';
import type { DynamicBrokerSettingScope } from './setting-types.ts';

export interface SettingValueWithSource {
  /**
   * Where the value comes from. `file` means that the node was started with a value other than the
   * default.
   */
  readonly source: DynamicBrokerSettingScope | 'file' | 'default';
  /** The value as text; empty if the setting is not set. */
  readonly value: string;
}

/**
 * A broker setting as it is described to clients. `BrokerSettingEntry` in admin.proto documents the
 * fields.
 */
export interface DescribedBrokerSetting extends SettingValueWithSource {
  readonly name: string;
  readonly scope: DynamicBrokerSettingScope | 'restart';
  readonly meaning: string;
  readonly sources: readonly SettingValueWithSource[];
  readonly brokers: readonly { readonly broker: number; readonly value: string }[];
  readonly note: string;
}

/**
 * Placeholders for the settings without a default. A configuration with only these yields the
 * defaults of all other settings.
 */
const REQUIRED = {
  'cluster.id': 'any',
  'node.id': 0,
  'log.dir': 'any',
  'controller.quorum.voters': '0@any:1',
};

/**
 * Describes all settings, sorted by name. `id` is the node that was started with `configured`, or
 * `ALL_BROKERS` for the cluster-wide values.
 */
export function describeSettings(
  configured: NodeConfig,
  image: BrokerSettingsState & BalancerState & BrokersState & ClusterIdAndFeaturesState,
  id: BrokerId,
): readonly DescribedBrokerSetting[] {
  const { config: current, stored, ignored } = resolveNodeSettings(configured, image, id);
  const replicas = internalReplicationFactor({ configured, current }, image.brokers.size);
  const mode = defaultBalancerMode(image.balancer);
  const undoMs = topicRestorePeriodMs(image, undefined);
  const inFile = textsOf({
    ...configured,
    'balancer.mode': configured['balancer.mode'] ?? mode,
    'deleted.topic.retention.ms': configured['deleted.topic.retention.ms'] ?? undoMs,
    'acl.mode': aclModeOf(configured),
    'offsets.topic.replication.factor': configured['offsets.topic.replication.factor'] ?? replicas,
    'transaction.state.log.replication.factor':
      configured['transaction.state.log.replication.factor'] ?? replicas,
  });
  const defaults = textsOf({
    ...resolveConfig({ file: REQUIRED }),
    'balancer.mode': mode,
    'deleted.topic.retention.ms': undoMs,
    'acl.mode': 'off',
    'offsets.topic.replication.factor': replicas,
    'transaction.state.log.replication.factor': replicas,
  });
  const others = sortedByKey(image.brokerSettings).filter(([owner]) => owner !== ALL_BROKERS);
  return CONFIG_KEYS.toSorted().map((name) => {
    const file = { source: 'file', value: inFile.get(name) ?? '' } as const;
    const byDefault = { source: 'default', value: defaults.get(name) ?? '' } as const;
    const atStart = file.value === byDefault.value ? [byDefault] : [file, byDefault];
    const sources = [...(stored.get(name) ?? []), ...(name in REQUIRED ? [file] : atStart)];
    return {
      name,
      ...(sources[0] ?? file),
      scope: DYNAMIC_SETTINGS.get(name) ?? 'restart',
      meaning: SETTING_DEFINITIONS[name]?.text ?? '',
      sources,
      brokers: (id === ALL_BROKERS ? others : []).flatMap(([broker, values]) => {
        const value = values.get(name);
        return value === undefined ? [] : [{ broker, value }];
      }),
      note: ignored.get(name) ?? '',
    };
  });
}

const textsOf = (config: NodeConfig): ReadonlyMap<string, string> =>
  new Map(
    Object.entries(config).map(([name, value]: [string, Value]) => [
      name,
      SECRET_SETTINGS.has(name) && value !== '' ? REDACTED_VALUE : formatSettingValue(value),
    ]),
  );

type Item = string | AdvertisedListener | Voter;
type Value = number | boolean | Item | readonly Item[] | undefined;

/** Formats a setting's value as it is written in a configuration file. */
export function formatSettingValue(value: Value): string {
  if (value === undefined) return '';
  if (typeof value !== 'object') return String(value);
  if ('listener' in value) {
    const { listener, address } = value;
    return listener === DEFAULT_LISTENER ? address : `${listener}://${address}`;
  }
  if ('id' in value) return `${value.id}@${value.address}`;
  return value.map(formatSettingValue).join(',');
}
