/** A topic inherits its defaults from each broker that holds it, and a broker can have values of its own. */
import type { BrokerId } from '@relevo/base/ids';
import type { ClusterImage, LiveTopic } from '@relevo/controller/image';
import { ALL_BROKERS } from '@relevo/controller/parts/broker-settings';
import { describeTopicSettings } from '@relevo/controller/settings/topic-config';
import type { DescribedSetting } from '@relevo/controller/settings/topic-config';
import { clusterDefaultsOf } from '@relevo/node/config/defaults';
import { resolveNodeSettings } from '@relevo/node/config/live-node-settings';
import type { NodeConfig } from '@relevo/node/config/node-config';

export interface SettingInEffect extends DescribedSetting {
  /** The topic's brokers whose default differs from `inherited`. */
  readonly brokers: readonly { readonly broker: number; readonly value: string }[];
}

/**
 * Returns a function that describes a topic's settings. A default is that of the topic's leaders if
 * they agree, and otherwise the cluster's. The files of all brokers are taken to be like `configured`.
 */
export function settingsInEffect(
  configured: NodeConfig,
  image: ClusterImage,
): (topic: LiveTopic) => SettingInEffect[] {
  const defaultsOn = (id: BrokerId): readonly DescribedSetting[] =>
    describeTopicSettings(
      new Map(),
      clusterDefaultsOf(resolveNodeSettings(configured, image, id).config).topic,
    );
  const cluster = defaultsOn(ALL_BROKERS);
  const own = new Map([...image.brokerSettings.keys()].map((id) => [id, defaultsOn(id)]));
  return ({ config, partitions }) => {
    const leaders = [...new Set(partitions.map(({ leader }) => leader))];
    const holders = [...new Set(partitions.flatMap(({ replicas }) => replicas))].toSorted(
      (a, b) => a - b,
    );
    return cluster.map((common, at) => {
      const on = (id: BrokerId): DescribedSetting => own.get(id)?.[at] ?? common;
      const [first = common, ...others] = leaders.map(on);
      const inherited = others.every(({ value }) => value === first.value) ? first : common;
      const brokers = holders
        .filter((id) => on(id).value !== inherited.value)
        .map((broker) => ({ broker, value: on(broker).value }));
      const value = config.get(common.name);
      if (value === undefined) return { ...inherited, brokers };
      return { ...inherited, value, source: 'topic', isDefault: false, brokers };
    });
  };
}
