/** The partitions of a topic: replicas, leader and epochs. `topics.ts` holds them in the image. */
import { assert } from '@relevo/base/assert';
import {
  NO_BROKER,
  NO_LEADER_EPOCH,
  brokerId,
  leaderEpoch,
  partitionEpoch,
  uuid,
} from '@relevo/base/ids';
import type { BrokerId, LeaderEpoch, PartitionEpoch, Uuid } from '@relevo/base/ids';
import {
  normalizeReplicaAssignment,
  validateReplicaAssignment,
  replicaAssignmentFromRecordFields,
} from './assignment.ts';
import type { PartitionReplicaAssignment } from './assignment.ts';
import type { BrokersState } from './brokers.ts';
import { validateBrokerIdList } from './limits.ts';
import type { MetadataPartDraft, MetadataRecordDefinitions } from './part.ts';

const PARTITIONS_MAX = 1_000_000;
const EPOCH_MAX = 2 ** 31 - 1;
const NOBODY: readonly BrokerId[] = [];

export interface PartitionImage extends PartitionReplicaAssignment {
  /**
   * The in-sync replicas, in the order of `replicas`. Empty only if the last in-sync replica has
   * lost its data: its disk was replaced, or its log is damaged while an eligible leader replica
   * exists.
   */
  readonly isr: readonly BrokerId[];
  /**
   * The eligible leader replicas (KIP-966): replicas outside the ISR that have all records
   * acknowledged with acks=all, and so can safely be elected. A replica is added if it leaves the
   * ISR and fewer than min.insync.replicas remain. The high watermark then stands still until the
   * ISR is large enough again, which empties this list.
   */
  readonly elr: readonly BrokerId[];
  /**
   * Replicas that cannot lead, because their broker has reported a failing disk, a damaged log, or
   * a log that crash recovery has truncated. A truncated replica may still be in `isr` or `elr`.
   */
  readonly offline: readonly BrokerId[];
  /** A member of the in-sync set, or `NO_BROKER`. */
  readonly leader: BrokerId;
  readonly leaderEpoch: LeaderEpoch;
  readonly partitionEpoch: PartitionEpoch;
  /**
   * The leader epoch of the last unclean election, or `NO_LEADER_EPOCH`. A follower whose log dates
   * from before that election may have committed records that the leader lacks, and must drop them.
   */
  readonly uncleanEpoch: LeaderEpoch;
}

export type PartitionRecord =
  | PartitionCreationRecord
  | PartitionsCreationRecord
  | PartitionChangeRecord;

export interface PartitionCreationRecord extends PartitionReplicaAssignment {
  readonly kind: 'partitionCreation';
  readonly topicId: Uuid;
  /** The partition's number. Numbers start at 0, and have no gaps. */
  readonly partition: number;
  readonly isr: readonly BrokerId[];
  /** The eligible leader replicas (see `PartitionImage`); empty for a new partition. */
  readonly elr: readonly BrokerId[];
  readonly offline: readonly BrokerId[];
  /** The partition's leader, or `NO_BROKER` if none could be elected. */
  readonly leader: BrokerId;
  readonly leaderEpoch: LeaderEpoch;
  readonly partitionEpoch: PartitionEpoch;
  /** The leader epoch of the last unclean election; `NO_LEADER_EPOCH` if there was none. */
  readonly uncleanEpoch: LeaderEpoch;
}

/**
 * Many new partitions without leaders; their first elections follow in later log entries
 * (`first-elections.ts`). All replicas are in sync, because there are no records yet.
 */
export interface PartitionsCreationRecord {
  readonly kind: 'partitionsCreation';
  readonly topicId: Uuid;
  /** The index of the first new partition. The others are numbered consecutively. */
  readonly first: number;
  /**
   * The replicas of each partition, the preferred leader first. All partitions have the same number
   * of replicas.
   */
  readonly replicas: readonly (readonly BrokerId[])[];
  /** Whether a user has chosen the brokers, so that the balancer leaves the replicas there. */
  readonly placedByHand?: boolean | undefined;
}

/**
 * Changes a partition; undefined fields stay as they are. Each change increments the partition
 * epoch. If it sets a leader (or `NO_BROKER`), it also increments the leader epoch.
 */
export interface PartitionChangeRecord {
  readonly kind: 'partitionChange';
  readonly topicId: Uuid;
  readonly partition: number;
  readonly leader: BrokerId | undefined;
  readonly isr: readonly BrokerId[] | undefined;
  readonly elr: readonly BrokerId[] | undefined;
  readonly offline: readonly BrokerId[] | undefined;
  /**
   * Replaces the partition's replicas, its running reassignment, and its `placedByHand` flag. Needs
   * metadata.version 8.
   */
  readonly assignment?: PartitionReplicaAssignment | undefined;
  /** How much the leader epoch grows if `leader` is set. Default: 1. */
  readonly epochStep?: number | undefined;
  /**
   * The new leader was not in sync, or crashed with unsynced records: acknowledged records may be
   * lost.
   */
  readonly unclean: boolean;
}

/** The partitions of a topic that is being changed. */
export interface EditedPartitions {
  readonly name: string;
  readonly partitions: PartitionImage[];
  /** Numbers of the changed and new partitions. */
  readonly touched: Set<number>;
}

type Leadership = Omit<PartitionImage, keyof PartitionReplicaAssignment>;

interface PartitionsDraft extends MetadataPartDraft<BrokersState> {
  readonly topics: { edit(id: Uuid): EditedPartitions };
}

export const PARTITION_METADATA_RECORDS: MetadataRecordDefinitions<
  PartitionRecord,
  PartitionsDraft
> = {
  partitionCreation: {
    parse: (fields) => ({
      kind: 'partitionCreation',
      topicId: uuid(fields.topicId),
      partition: fields.partition,
      ...replicaAssignmentFromRecordFields(fields),
      isr: fields.isr.map(brokerId),
      elr: fields.elr.map(brokerId),
      offline: fields.offline.map(brokerId),
      leader: brokerId(fields.leader),
      leaderEpoch: leaderEpoch(fields.leaderEpoch),
      partitionEpoch: partitionEpoch(fields.partitionEpoch),
      uncleanEpoch: leaderEpoch(fields.uncleanEpoch),
    }),
    validate: (record) =>
      validatePartition(record.partition) ??
      validateReplicaAssignment(record) ??
      validateBrokerIdList(record.isr, 0) ??
      validateBrokerIdList(record.elr, 0) ??
      validateBrokerIdList(record.offline, 0) ??
      (record.leaderEpoch < 0 || record.partitionEpoch < 0 ? 'an epoch is negative' : undefined),
    replay(record, { state, topics }) {
      const { topicId, partition } = record;
      const topic = topics.edit(topicId);
      assert(partition === topic.partitions.length, 'partitions are numbered without gaps', {
        topic: topic.name,
        partition,
        count: topic.partitions.length,
      });
      setPartition(state, topic, partition, record, record);
    },
  },

  partitionsCreation: {
    parse: ({ topicId, first, replicas, placedByHand }) => ({
      kind: 'partitionsCreation',
      topicId: uuid(topicId),
      first,
      replicas: replicas.map((ids) => ids.map(brokerId)),
      ...(placedByHand === true && { placedByHand }),
    }),
    validate: (record) =>
      validatePartition(record.first) ??
      validatePartition(record.first + record.replicas.length) ??
      record.replicas.map((replicas) => validateBrokerIdList(replicas, 1)).find(Boolean),
    replay({ topicId, first, replicas: assignment, placedByHand }, { state, topics }) {
      const topic = topics.edit(topicId);
      assert(first === topic.partitions.length, 'partitions are numbered without gaps', {
        topic: topic.name,
        first,
        count: topic.partitions.length,
      });
      for (const replicas of assignment) {
        const partition = topic.partitions.length;
        setPartition(state, topic, partition, newLeaderlessPartition(replicas), {
          replicas,
          placedByHand,
        });
      }
    },
  },

  partitionChange: {
    parse: ({ topicId, partition, leader, isr, elr, offline, unclean, epochStep, assignment }) => ({
      kind: 'partitionChange',
      topicId: uuid(topicId),
      partition,
      leader: leader === undefined ? undefined : brokerId(leader),
      isr: isr?.map(brokerId),
      elr: elr?.map(brokerId),
      offline: offline?.map(brokerId),
      unclean,
      ...(epochStep !== undefined && { epochStep }),
      ...(assignment !== undefined && {
        assignment: replicaAssignmentFromRecordFields(assignment),
      }),
    }),
    validate: (record) =>
      validatePartition(record.partition) ??
      ((record.epochStep ?? 1) < 1 ? 'a leader epoch that does not grow' : undefined) ??
      (record.assignment && validateReplicaAssignment(record.assignment)) ??
      validateBrokerIdList(record.isr ?? [], 0) ??
      validateBrokerIdList(record.elr ?? [], 0) ??
      validateBrokerIdList(record.offline ?? [], 0),
    replay(record, { state, topics }) {
      const { partition, leader } = record;
      const topic = topics.edit(record.topicId);
      const before = topic.partitions[partition];
      assert(before !== undefined, 'a changed partition exists', { topic: topic.name, partition });
      const step = leader === undefined ? 0 : (record.epochStep ?? 1);
      const leaderEpoch = (before.leaderEpoch + step) as LeaderEpoch;
      const after: Leadership = {
        isr: record.isr ?? before.isr,
        elr: record.elr ?? before.elr,
        offline: record.offline ?? before.offline,
        leader: leader ?? before.leader,
        leaderEpoch,
        partitionEpoch: (before.partitionEpoch + 1) as PartitionEpoch,
        uncleanEpoch: record.unclean ? leaderEpoch : before.uncleanEpoch,
      };
      assert(
        !record.unclean || (leader !== undefined && after.isr.length === 1),
        'an unclean change sets the leader and leaves one in-sync replica',
        { topic: topic.name, partition },
      );
      assert(
        leaderEpoch <= EPOCH_MAX && after.partitionEpoch <= EPOCH_MAX,
        'epochs fit into 32 bits',
        { topic: topic.name, partition },
      );
      setPartition(state, topic, partition, after, record.assignment ?? before);
    },
  },
};

/** The snapshot records for a topic's partitions. Fields are copied one by one, as an object spread is slower. */
export const partitionSnapshotRecordsOf = (
  topicId: Uuid,
  partitions: readonly PartitionImage[],
): PartitionRecord[] =>
  partitions.map((image, partition) => ({
    kind: 'partitionCreation',
    topicId,
    partition,
    replicas: image.replicas,
    isr: image.isr,
    elr: image.elr,
    offline: image.offline,
    leader: image.leader,
    leaderEpoch: image.leaderEpoch,
    partitionEpoch: image.partitionEpoch,
    uncleanEpoch: image.uncleanEpoch,
    ...((image.move !== undefined || image.placedByHand === true) &&
      normalizeReplicaAssignment(image)),
  }));

/** A partition that has not had a leader yet. It has no records, so every replica is in sync. */
export const newLeaderlessPartition = (replicas: readonly BrokerId[]): PartitionImage => ({
  replicas,
  isr: replicas,
  elr: [],
  offline: [],
  leader: NO_BROKER,
  leaderEpoch: 0 as LeaderEpoch,
  partitionEpoch: 0 as PartitionEpoch,
  uncleanEpoch: NO_LEADER_EPOCH,
});

/**
 * Stores a partition's new state in the draft. Asserts that the leader is in the in-sync set,
 * registered and not fenced, and that the in-sync set is a subset of the replicas.
 */
function setPartition(
  { brokers }: BrokersState,
  topic: EditedPartitions,
  partition: number,
  after: Leadership,
  assignment: PartitionReplicaAssignment,
): void {
  const { leader, isr, elr, offline } = after;
  const { replicas, move, placedByHand } = assignment;
  const holds =
    replicas.length > 0 &&
    isr.every((member) => replicas.includes(member)) &&
    elr.every((member) => replicas.includes(member) && !isr.includes(member)) &&
    !offline.includes(leader) &&
    (leader === NO_BROKER || (isr.includes(leader) && brokers.get(leader)?.fenced === false)) &&
    after.leaderEpoch > NO_LEADER_EPOCH;
  assert(holds, 'the leader is live and in sync, and in-sync replicas are replicas', {
    topic: topic.name,
    partition,
    leader,
    isr,
    elr,
    offline,
    replicas,
  });
  // If all replicas are in sync, `isr` and `replicas` share one array. That halves the metadata's
  // memory.
  const isWhole = isr.length === replicas.length && isr.every((id, at) => id === replicas[at]);
  const image: PartitionImage = {
    replicas,
    isr: isWhole ? replicas : isr,
    elr: elr.length === 0 ? NOBODY : elr,
    offline: offline.length === 0 ? NOBODY : offline,
    leader,
    leaderEpoch: after.leaderEpoch,
    partitionEpoch: after.partitionEpoch,
    uncleanEpoch: after.uncleanEpoch,
  };
  topic.partitions[partition] =
    move || placedByHand ? Object.assign(image, normalizeReplicaAssignment(assignment)) : image;
  topic.touched.add(partition);
}

const validatePartition = (partition: number): string | undefined =>
  Number.isInteger(partition) && partition >= 0 && partition < PARTITIONS_MAX
    ? undefined
    : `${partition} is not a valid partition number`;
