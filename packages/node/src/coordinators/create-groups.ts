import type { ExpiryClock } from '@relevo/base/expiry-clock';
import { brokerId, uuidFromBytes } from '@relevo/base/ids';
import type { InjectableIoPorts } from '@relevo/base/ports';
import type { StateMemoryBudgets } from '@relevo/base/state-budgets';
import { shareSettingsOf } from '@relevo/controller/settings/group-config';
import type { ShareSettings } from '@relevo/controller/settings/group-config';
import type { ClusterImage } from '@relevo/controller/image';
import type { TopicSettings } from '@relevo/controller/settings/topic-config';
import { GroupCoordinatorShard } from '@relevo/coordination/groups/group-coordinator-shard';
import type { TopicDescribeAuthorizer } from '@relevo/coordination/groups/topic-visibility';
import type { CompressionCodecs } from '@relevo/record/compression';
import type { NodeComponent } from '../component.ts';
import { groupSettingsOf } from '../config/group-config.ts';
import type { NodeConfig } from '../config/node-config.ts';
import type { LiveNodeSettings } from '../config/live-node-settings.ts';
import { shareGroupDefaultsOf } from '../config/share-group-config.ts';
import type { BrokerLifecycle } from '../lifecycle/broker-lifecycle.ts';
import type { MetadataFreshness } from '../lifecycle/metadata-freshness.ts';
import type { PartitionIo } from '@relevo/replicas/partition-io';
import type { InternalTopics } from './internal-topics.ts';
import type { InterBrokerCalls } from '../peers/inter-broker-calls.ts';
import { MinCommittedOffsetSender } from './min-offset-sender.ts';
import { GroupCoordinators } from './group-coordinators.ts';
import { ConsumableTopicCatalog } from './image-catalog.ts';

export interface CreateGroupCoordinatorsDeps extends InjectableIoPorts {
  readonly expiry: ExpiryClock;
  readonly stateBudgets: StateMemoryBudgets;
  readonly codecs: Pick<CompressionCodecs, 'decompress'>;
  readonly image: () => ClusterImage;
  readonly partitions: PartitionIo;
  readonly internalTopics: InternalTopics;
  readonly brokerCalls: InterBrokerCalls;
  readonly lifecycle: Pick<BrokerLifecycle, 'brokerEpoch'> | undefined;
  readonly freshness: Pick<MetadataFreshness, 'isCurrent' | 'untilCurrent'>;
  readonly settings: LiveNodeSettings;
  readonly topicDefaults: TopicSettings;
}

export function createGroupCoordinators(
  config: NodeConfig,
  deps: CreateGroupCoordinatorsDeps & { readonly mayDescribe: TopicDescribeAuthorizer },
): { readonly groups: GroupCoordinators; readonly component: NodeComponent } {
  const { image, random, mayDescribe } = deps;
  const topics = new ConsumableTopicCatalog(image);
  const isExpiryPaused = (wallMs: number): boolean =>
    wallMs < (image().archive?.pausedUntilMs ?? 0);
  const settings = deps.settings.view((current) => ({
    ...groupSettingsOf(current),
    isExpiryPaused,
  }));
  const newMemberId = (): string => uuidFromBytes(random.bytes(16));
  const shareDefaults = shareGroupDefaultsOf(config);
  const shareTimes = (group: string): ShareSettings =>
    shareSettingsOf(image(), group, shareDefaults);
  const groups = new GroupCoordinators(
    {
      ...deps,
      newShard: () =>
        new GroupCoordinatorShard(settings, { topics, newMemberId, shareTimes, mayDescribe }),
      committed: (offsets) => minOffsets.committed(offsets),
    },
    {
      brokerId: brokerId(config['node.id']),
      partitions: config['offsets.topic.num.partitions'],
      replicationFactor: config['offsets.topic.replication.factor'],
      segmentBytes: config['offsets.topic.segment.bytes'],
    },
  );
  const minOffsets = new MinCommittedOffsetSender({
    ...deps,
    localId: brokerId(config['node.id']),
    brokerEpoch: () => deps.lifecycle?.brokerEpoch,
    lowestOffsets: (of) => groups.lowestOffsets(of),
  });
  const component: NodeComponent = {
    name: 'coordinators of groups',
    start: () => minOffsets.start(),
    imageChanged: (delta) => groups.imageChanged(delta),
    stop: () => {
      minOffsets.close();
      groups.stop();
    },
  };
  return { groups, component };
}
