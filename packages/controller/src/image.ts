/**
 * The cluster metadata after the log entry `index`. Images are immutable, so each is a consistent
 * view that can be kept. Two images share everything that did not change.
 */
import { NO_BROKER, logIndex, term } from '@relevo/base/ids';
import type { BrokerId, LogIndex, Term } from '@relevo/base/ids';
import type { BrokerImage } from './parts/brokers.ts';
import type { PartitionImage } from './parts/partitions.ts';
import type {
  SoftDeletedTopic,
  LiveTopic,
  LiveOrSoftDeletedTopic,
} from './metadata/topic-image.ts';
import { CLUSTER_METADATA_FIELDS } from './records.ts';
import type { MetadataState } from './records.ts';

export type { BrokerImage, SoftDeletedTopic, LiveTopic, PartitionImage, LiveOrSoftDeletedTopic };

/**
 * The immutable cluster metadata at one index of the metadata log. The files in `parts/` define the
 * inherited fields.
 */
export interface ClusterImage extends MetadataState {
  /** Index of the last applied log entry; 0 before the first. */
  readonly index: LogIndex;
  /** Raft term of the last applied log entry. */
  readonly term: Term;
}

/** The cluster metadata before any record of the metadata log has been applied. */
export const EMPTY_IMAGE = {
  index: logIndex(0),
  term: term(0),
  ...Object.fromEntries(
    Object.entries(CLUSTER_METADATA_FIELDS).map(([name, { empty }]) => [name, empty]),
  ),
} as ClusterImage;

/** Whether the partition has never had a leader. One that has lost its leader has a leader epoch above 0. */
export const hasNeverHadLeader = ({ leader, leaderEpoch }: PartitionImage): boolean =>
  leader === NO_BROKER && leaderEpoch === 0;

/** The replica that normally leads. */
export function preferredLeader(partition: PartitionImage): BrokerId {
  const [first] = partition.replicas;
  if (first === undefined) throw new RangeError('a partition has at least one replica');
  return first;
}

/** True if the broker can become leader and join in-sync sets. */
export function isBrokerEligibleToLead(image: ClusterImage, id: BrokerId): boolean {
  const broker = image.brokers.get(id);
  return broker !== undefined && !broker.fenced && !broker.shuttingDown;
}

export const isBrokerDegraded = ({ brokers }: ClusterImage, id: BrokerId): boolean =>
  brokers.get(id)?.degradation !== undefined;
