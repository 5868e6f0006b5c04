import type { BrokerId } from '@relevo/base/ids';
import { NO_BROKER } from '@relevo/base/ids';
import { describeDegradation } from '@relevo/controller/brokers/degradation';
import type { ClusterImage } from '@relevo/controller/image';
import { preferredLeader } from '@relevo/controller/image';
import type { TopicSettings } from '@relevo/controller/settings/topic-config';
import { partitionHealthCounts } from './cluster-totals.ts';
import { whyNoLeader } from '@relevo/controller/leaders/no-leader';

/** At most this many partitions with a problem are listed. */
const AILING_MAX = 20;

export interface VoterDescription {
  readonly id: number;
  readonly directoryId: string;
  readonly address: string;
  /** The last log index that is known to be durable on this voter. */
  readonly matchIndex: number;
  /** How long ago the leader last heard from this node; -1 if unknown. */
  readonly silentForMs: number;
}

export interface BrokerDescription {
  readonly id: number;
  readonly address: string;
  readonly rack: string;
  readonly brokerEpoch: number;
  readonly fenced: boolean;
  readonly shuttingDown: boolean;
  /** Why the broker is degraded, and what ends that; empty if it is not. */
  readonly degradation: string;
  readonly leaders: number;
  readonly preferredLeaders: number;
  readonly replicas: number;
  readonly inSync: number;
  /** The last index of the metadata log that the broker has reported as applied; 0 if none yet. */
  readonly metadataIndex: number;
}

/** A partition without a leader, or with an offline replica. */
export interface UnhealthyPartition {
  readonly topic: string;
  readonly partition: number;
  /** The broker that leads the partition; -1 if there is none. */
  readonly leader: number;
  readonly offline: readonly number[];
  /** Why the partition has no leader, and what to do; empty if it has one. */
  readonly why: string;
}

/** A feature and its level; see `controller/src/cluster/features.ts`. */
export interface FeatureDescription {
  readonly name: string;
  /** The level that the cluster uses. */
  readonly level: number;
  /** The highest level that the active controller supports. */
  readonly supported: number;
  /**
   * Why the cluster does not use the highest supported level yet; empty if it does, or is about to.
   */
  readonly waitingFor: string;
}

export interface ClusterDescription {
  readonly clusterId: string;
  readonly controllerId: number;
  readonly controllerTerm: number;
  readonly committedIndex: number;
  readonly voters: readonly VoterDescription[];
  /** The controllers that replicate the metadata log, but are not voters. */
  readonly observers: readonly VoterDescription[];
  /** The ids of decommissioned quorum voters that no other node has replaced yet. */
  readonly vacantVotes: readonly number[];
  readonly brokers: readonly BrokerDescription[];
  readonly topics: number;
  readonly partitions: number;
  /** Partitions that have a replica out of sync. */
  readonly underReplicated: number;
  /** Partitions without a leader. */
  readonly offline: number;
  /** Partitions with fewer in-sync replicas than min.insync.replicas. */
  readonly underMinIsr: number;
  /** Partitions whose leader is not the preferred replica. */
  readonly notPreferred: number;
  /** Offline replicas of all partitions: their logs cannot be used. */
  readonly offlineReplicas: number;
  /**
   * Up to 20 partitions that have no leader or an offline replica, those without a leader first.
   */
  readonly ailing: readonly UnhealthyPartition[];
  readonly features: readonly FeatureDescription[];
}

/** The state of the quorum, as the active controller sees it. */
export interface QuorumView {
  readonly controllerId: number;
  readonly term: number;
  readonly committedIndex: number;
  readonly voters: readonly VoterDescription[];
  readonly observers: readonly VoterDescription[];
  readonly vacantVotes?: readonly number[] | undefined;
}

interface Counts {
  leaders: number;
  preferred: number;
  replicas: number;
  inSync: number;
}

export function describeCluster(
  image: ClusterImage,
  quorum: QuorumView,
  options: {
    readonly clusterId: string;
    readonly topicDefaults: TopicSettings;
    readonly features: readonly FeatureDescription[];
    readonly metadataIndex: (broker: BrokerId) => number;
  },
): ClusterDescription {
  const counts = new Map<BrokerId, Counts>();
  const countsOf = (id: BrokerId): Counts => {
    const known = counts.get(id) ?? { leaders: 0, preferred: 0, replicas: 0, inSync: 0 };
    counts.set(id, known);
    return known;
  };
  for (const topic of image.topicsById.values()) {
    for (const partition of topic.partitions) {
      const { replicas, isr, leader } = partition;
      if (leader !== NO_BROKER) countsOf(leader).leaders++;
      countsOf(preferredLeader(partition)).preferred++;
      for (const replica of replicas) countsOf(replica).replicas++;
      for (const member of isr) countsOf(member).inSync++;
    }
  }
  return {
    clusterId: options.clusterId,
    controllerId: quorum.controllerId,
    controllerTerm: quorum.term,
    committedIndex: quorum.committedIndex,
    voters: quorum.voters,
    observers: quorum.observers,
    vacantVotes: quorum.vacantVotes ?? [],
    topics: image.topicsById.size,
    ...partitionHealthCounts(image, options.topicDefaults),
    ailing: ailing(image),
    features: options.features,
    brokers: [...image.brokers.values()].map((broker) => {
      const { leaders, preferred, replicas, inSync } = countsOf(broker.id);
      return {
        id: broker.id,
        address: broker.clientAddress,
        rack: broker.rack,
        brokerEpoch: broker.epoch,
        fenced: broker.fenced,
        shuttingDown: broker.shuttingDown,
        degradation: describeDegradation(broker),
        leaders,
        preferredLeaders: preferred,
        replicas,
        inSync,
        metadataIndex: options.metadataIndex(broker.id),
      };
    }),
  };
}

/** Lists a limited number of unhealthy partitions: first leaderless ones, then those with an offline replica. */
function ailing(image: ClusterImage): UnhealthyPartition[] {
  const leaderless: UnhealthyPartition[] = [];
  const others: UnhealthyPartition[] = [];
  for (const { name, partitions } of image.topicsById.values()) {
    for (const [number, known] of partitions.entries()) {
      const { leader, offline } = known;
      const isLed = leader !== NO_BROKER;
      if (isLed && offline.length === 0) continue;
      const list = isLed ? others : leaderless;
      if (list.length === AILING_MAX) continue;
      const why = isLed ? '' : whyNoLeader(known);
      list.push({ topic: name, partition: number, leader, offline, why });
    }
  }
  return [...leaderless, ...others].slice(0, AILING_MAX);
}
