/**
 * The client's view of the cluster, merged from the metadata of all brokers. Brokers lag by different
 * amounts, so a later message may contain older metadata. Two rules keep the view from going back: a
 * partition never returns to a lower leader epoch (or a lower partition epoch within it), and a full update
 * with an older version can only add topics.
 */
import { joinAsProseList } from '@relevo/base/list-text';
import { brokerId, leaderEpoch, partitionEpoch } from '@relevo/base/ids';
import type { BrokerId, LeaderEpoch, PartitionEpoch } from '@relevo/base/ids';
import type {
  BrokerMetadata,
  ClusterMetadata,
  MetadataUpdate,
  PartitionMetadata,
  TopicMetadata,
} from '@relevo/rpc/gen/client/metadata';
import type { CurrentLeader } from '@relevo/rpc/gen/common/errors';

export interface PartitionView {
  readonly topicId: string;
  readonly partition: number;
  /** The id of the leader, or -1 if there is none. */
  readonly leader: BrokerId;
  readonly leaderEpoch: LeaderEpoch;
  readonly partitionEpoch: PartitionEpoch;
  readonly replicas: readonly number[];
  readonly isr: readonly number[];
  /** Eligible leader replicas: not in sync, but with every acknowledged record. */
  readonly elr: readonly number[];
  /** Replicas whose log cannot be used. */
  readonly offline: readonly number[];
}

export interface TopicView {
  readonly name: string;
  readonly topicId: string;
  readonly partitionCount: number;
  readonly isCompacted: boolean;
  /** Indexed by partition number. An entry is undefined until that partition's metadata has arrived. */
  readonly partitions: readonly (PartitionView | undefined)[];
}

export interface KnownBroker {
  readonly id: BrokerId;
  readonly address: string;
  readonly rack: string;
  readonly fenced: boolean;
}

/** What an update changed, for listeners. */
export interface ClusterViewChange {
  /** New partitions, and partitions with a new leader or leader epoch. */
  readonly partitions: readonly PartitionView[];
  /** Partitions where only the ISR or the replicas changed. */
  readonly inSync: readonly PartitionView[];
  /** New topics, and topics with more partitions than before. */
  readonly topics: readonly TopicView[];
  readonly deleted: readonly TopicView[];
  readonly brokersChanged: boolean;
}

export const NO_CLUSTER_VIEW_CHANGE: ClusterViewChange = {
  partitions: [],
  inSync: [],
  topics: [],
  deleted: [],
  brokersChanged: false,
};

interface MutableTopic {
  readonly name: string;
  readonly topicId: string;
  partitionCount: number;
  isCompacted: boolean;
  readonly partitions: (PartitionView | undefined)[];
}

interface MutableChange {
  readonly partitions: PartitionView[];
  readonly inSync: PartitionView[];
  readonly topics: TopicView[];
  readonly deleted: TopicView[];
  brokersChanged: boolean;
}

/** The client's cached cluster metadata. A partition's leader epoch never decreases here (invariant C3). */
export class ClusterView {
  readonly #brokers = new Map<BrokerId, KnownBroker>();
  readonly #byName = new Map<string, MutableTopic>();
  readonly #byId = new Map<string, MutableTopic>();
  clusterId = '';
  controllerId: BrokerId = brokerId(-1);
  /** The highest metadata version received from any broker. */
  version = 0;

  brokers(): readonly KnownBroker[] {
    return [...this.#brokers.values()];
  }

  topics(): readonly TopicView[] {
    return [...this.#byName.values()];
  }

  topic(name: string): TopicView | undefined {
    return this.#byName.get(name);
  }

  topicById(topicId: string): TopicView | undefined {
    return this.#byId.get(topicId);
  }

  partition(topicId: string, partition: number): PartitionView | undefined {
    return this.#byId.get(topicId)?.partitions[partition];
  }

  /** The address of a broker; undefined if unknown. */
  addressOf(id: BrokerId): string | undefined {
    return this.#brokers.get(id)?.address;
  }

  apply(update: MetadataUpdate): ClusterViewChange {
    const change: MutableChange = {
      partitions: [],
      inSync: [],
      topics: [],
      deleted: [],
      brokersChanged: false,
    };
    const isCurrent = update.version >= this.version;
    if (isCurrent) {
      this.version = update.version;
      if (update.clusterId !== '') this.clusterId = update.clusterId;
      if (update.full || update.controllerId >= 0)
        this.controllerId = brokerId(update.controllerId);
    }
    if (update.brokers.length > 0 && (isCurrent || this.#brokers.size === 0)) {
      this.#replaceBrokers(update.brokers, change);
    }
    for (const topic of update.topics) this.#mergeTopic(topic, isCurrent, change);
    if (isCurrent && update.full) {
      const told = new Set(update.topics.map(({ topicId }) => topicId));
      for (const topic of [...this.#byId.values()]) {
        if (!told.has(topic.topicId)) this.#delete(topic, change);
      }
    }
    if (isCurrent) {
      for (const topicId of update.deletedTopicIds) {
        const topic = this.#byId.get(topicId);
        if (topic !== undefined) this.#delete(topic, change);
      }
    }
    return change;
  }

  /** Applies an answer to GetMetadata. `full`: all topics were requested. */
  applyMetadata(metadata: ClusterMetadata, full: boolean): ClusterViewChange {
    // Ignore metadata from another cluster.
    if (this.clusterId !== '' && ![this.clusterId, ''].includes(metadata.clusterId))
      return NO_CLUSTER_VIEW_CHANGE;
    const known = metadata.topics.filter(({ error, topicId }) => error === 0 && topicId !== '');
    return this.apply({ ...metadata, full, topics: known, deletedTopicIds: [] });
  }

  /** Stores the partition leader that a broker named in an error response, if its epoch is newer than ours. */
  applyHint(topicId: string, partition: number, hint: CurrentLeader): ClusterViewChange {
    const topic = this.#byId.get(topicId);
    const known = topic?.partitions[partition];
    if (topic === undefined || known === undefined) return NO_CLUSTER_VIEW_CHANGE;
    if (hint.leaderEpoch <= known.leaderEpoch) return NO_CLUSTER_VIEW_CHANGE;
    const leader = brokerId(hint.brokerId);
    const brokersChanged = leader >= 0 && hint.address !== '' && !this.#brokers.has(leader);
    if (brokersChanged) {
      this.#brokers.set(leader, { id: leader, address: hint.address, rack: '', fenced: false });
    }
    const told = { ...known, leader, leaderEpoch: leaderEpoch(hint.leaderEpoch) };
    topic.partitions[partition] = told;
    return { ...NO_CLUSTER_VIEW_CHANGE, partitions: [told], brokersChanged };
  }

  #replaceBrokers(brokers: readonly BrokerMetadata[], change: MutableChange): void {
    const before = new Map(this.#brokers);
    this.#brokers.clear();
    for (const { id, address, rack, fenced } of brokers) {
      const view = { id: brokerId(id), address, rack, fenced };
      this.#brokers.set(view.id, view);
      const old = before.get(view.id);
      if (old?.address !== address || old.fenced !== fenced) change.brokersChanged = true;
    }
    if (before.size !== this.#brokers.size) change.brokersChanged = true;
  }

  #mergeTopic(told: TopicMetadata, isCurrent: boolean, change: MutableChange): void {
    const namesake = this.#byName.get(told.name);
    if (namesake !== undefined && namesake.topicId !== told.topicId) {
      // Same name, new id: the topic was deleted and created again, unless this metadata is older.
      if (!isCurrent) return;
      this.#delete(namesake, change);
    }
    let topic = this.#byId.get(told.topicId);
    if (topic !== undefined && topic.name !== told.name) {
      // Same id, new name: the topic was deleted and restored.
      if (!isCurrent) return;
      this.#delete(topic, change);
      topic = undefined;
    }
    if (topic === undefined) {
      const { name, topicId, compacted: isCompacted } = told;
      topic = { name, topicId, isCompacted, partitionCount: 0, partitions: [] };
      this.#byName.set(topic.name, topic);
      this.#byId.set(topic.topicId, topic);
    }
    if (isCurrent) topic.isCompacted = told.compacted;
    for (const partition of told.partitions) mergePartition(topic, partition, change);
    const count = Math.max(told.partitionCount, topic.partitions.length);
    if (count > topic.partitionCount) {
      topic.partitionCount = count;
      change.topics.push(topic);
    }
  }

  #delete(topic: MutableTopic, change: MutableChange): void {
    this.#byId.delete(topic.topicId);
    if (this.#byName.get(topic.name) === topic) this.#byName.delete(topic.name);
    change.deleted.push(topic);
  }
}

/** Why a partition has no leader: which brokers could lead it, and why they do not. */
export function explainNoLeader({ isr, elr, offline }: PartitionView): string {
  const whole = [...isr, ...elr];
  const away = whole.filter((id) => !offline.includes(id));
  if (away.length > 0) return `no leader until broker ${joinAsProseList(away, 'or')} is back`;
  if (whole.length === 0) return 'no leader, and no replica is known to have all records';
  return `no leader, because the replica on broker ${joinAsProseList(whole, 'and')} is offline`;
}

function mergePartition(topic: MutableTopic, told: PartitionMetadata, change: MutableChange): void {
  const known = topic.partitions[told.partition];
  if (known !== undefined) {
    if (told.leaderEpoch < known.leaderEpoch) return;
    const isSameEpoch = told.leaderEpoch === known.leaderEpoch;
    if (isSameEpoch && told.partitionEpoch < known.partitionEpoch) return;
  }
  const view: PartitionView = {
    topicId: topic.topicId,
    partition: told.partition,
    leader: brokerId(told.leader),
    leaderEpoch: leaderEpoch(told.leaderEpoch),
    partitionEpoch: partitionEpoch(told.partitionEpoch),
    replicas: told.replicas,
    isr: told.isr,
    elr: told.elr,
    offline: told.offline,
  };
  while (topic.partitions.length <= told.partition) topic.partitions.push(undefined);
  topic.partitions[told.partition] = view;
  if (known?.leader !== view.leader || known.leaderEpoch !== view.leaderEpoch) {
    change.partitions.push(view);
  } else if (known.partitionEpoch !== view.partitionEpoch) {
    change.inSync.push(view);
  }
}
