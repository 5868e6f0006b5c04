/**
 * Starts, redirects and cancels partition reassignments ("moves"), for users and for the balancer.
 * `moves.ts` has the rules.
 */
import { ApiError } from '@relevo/base/errors';
import { brokerId, partitionName } from '@relevo/base/ids';
import { describeRackShortage, keepsMinRacks } from '@relevo/base/in-sync';
import { isTopicName } from '@relevo/base/topic-name';
import type {
  AlterReassignments,
  AlterReassignmentsAnswer,
  ClusterDefaults,
  ControllerDecision,
  ReassignmentOutcome,
  ReassignmentTarget,
} from '../commands.ts';
import {
  buildPartitionChangeRecord,
  brokerLeaderEligibilityLookupOf,
  moveNeedsLeaderApproval,
  electionRulesOf,
} from '../leaders/elections.ts';
import type { ElectionRules } from '../leaders/elections.ts';
import { hasNeverHadLeader } from '../image.ts';
import type { ClusterImage, PartitionImage, LiveOrSoftDeletedTopic } from '../image.ts';
import {
  assignmentAfterMove,
  assignmentMovingTo,
  replicationFactorOf,
  targetReplicasOf,
} from './moves.ts';
import type { PartitionReplicaAssignment } from '../parts/assignment.ts';
import type { PartitionChangeRecord } from '../parts/partitions.ts';
import { topicNamed } from '../refusals.ts';
import { ReplicaBudget } from '../topics/replica-limits.ts';
import { REPLICATION_FACTOR_MAX } from '../topics/topic-commands.ts';
import { softDeletedTopicLabel, topicLabelOf } from '../metadata/topic-image.ts';

/** Maximum number of partitions in one request. */
const TARGETS_MAX = 100_000;

/**
 * Starts, redirects or cancels reassignments. Each partition succeeds or fails by itself. Starting
 * the same reassignment again changes nothing.
 */
export function decideAlterReassignments(
  image: ClusterImage,
  command: AlterReassignments,
  defaults: ClusterDefaults,
): ControllerDecision<AlterReassignmentsAnswer> {
  checkRequest(command);
  const records: PartitionChangeRecord[] = [];
  const accepted = new Map<string, ReassignmentTarget>();
  const budget = new ReplicaBudget(image, defaults);
  const results = command.partitions.map((target): ReassignmentOutcome => {
    const { topic, partition } = target;
    try {
      const name = partitionName(topic, partition);
      const earlier = accepted.get(name);
      if (earlier !== undefined && earlier.replicas.join() !== target.replicas.join())
        throw new ApiError('INVALID_REQUEST', `${name} is listed with two different targets`);
      const record = earlier ? undefined : changeFor(image, target, command, defaults, budget);
      if (record !== undefined) records.push(record);
      accepted.set(name, target);
      return { topic, partition, error: 'NONE', message: '' };
    } catch (error) {
      if (!(error instanceof ApiError)) throw error;
      return { topic, partition, error: error.code, message: error.message };
    }
  });
  return { records, atomic: false, response: { results } };
}

function checkRequest({ partitions, limit }: AlterReassignments): void {
  if (partitions.length > TARGETS_MAX) {
    const message = `too many partitions in one request: ${partitions.length}, the limit is ${TARGETS_MAX}`;
    throw new ApiError('INVALID_REQUEST', message);
  }
  checkReassignmentThrottle(limit?.bytesPerSecond ?? 0);
}

export function checkReassignmentThrottle(bytes: number): void {
  if (Number.isSafeInteger(bytes) && bytes >= 0) return;
  const message = `${bytes} bytes per second is not a valid limit: use a positive number, or 0 for none`;
  throw new ApiError('INVALID_REQUEST', message);
}

function changeFor(
  image: ClusterImage,
  target: ReassignmentTarget,
  command: AlterReassignments,
  defaults: ClusterDefaults,
  budget: ReplicaBudget,
): PartitionChangeRecord | undefined {
  const { partition } = target;
  const topic = topicOf(image, target);
  const known = topic?.partitions[partition];
  if (topic === undefined || known === undefined) throw unknownPartition(image, target, command);
  const rules = electionRulesOf(image, topic.config, defaults.topic);
  const assignment =
    target.replicas.length === 0
      ? cancelled(image, known, target, rules)
      : started(image, known, target, command);
  const to = targetReplicasOf(assignment);
  const from = known.move?.from ?? known.replicas;
  if (!keepsMinRacks([...from, ...known.isr, ...known.elr], to, rules.racks)) {
    throw new ApiError(
      'INVALID_REPLICA_ASSIGNMENT',
      `${partitionName(topicLabelOf(topic), partition)} would span ${describeRackShortage(to, rules.racks)}: ` +
        'choose brokers in more racks, or lower that setting first',
    );
  }
  // Enforce `max.broker.partitions`, except for cancellations (no target replicas) and for requests
  // of the balancer (the only caller that sets `topicId`).
  if (target.topicId === undefined && target.replicas.length > 0)
    budget.take(topicLabelOf(topic), to, targetReplicasOf(known));
  if (hasNeverHadLeader(known)) {
    // A partition that never had a leader is empty, so its reassignment completes at once.
    const moved = assignmentAfterMove(assignment);
    return {
      kind: 'partitionChange',
      topicId: topic.id,
      partition,
      unclean: false,
      assignment: moved,
      isr: moved.replicas,
      elr: [],
      offline: [],
      leader: undefined,
    };
  }
  return buildPartitionChangeRecord({
    topicId: topic.id,
    partition,
    image: known,
    assignment,
    conditions: brokerLeaderEligibilityLookupOf(image),
    rules,
  });
}

const topicsByLabel = new WeakMap<ClusterImage, ReadonlyMap<string, LiveOrSoftDeletedTopic>>();

/**
 * Finds a reassignment's topic by id, by name, or by a deleted topic's label: `orders (deleted, id
 * …)`. The label keeps working after the topic is restored, so that users can still cancel its
 * reassignments.
 */
function topicOf(
  image: ClusterImage,
  { topic, topicId }: ReassignmentTarget,
): LiveOrSoftDeletedTopic | undefined {
  if (topicId !== undefined) return image.storedTopics.get(topicId);
  if (isTopicName(topic)) return image.topicsByName.get(topic);
  const byLabel =
    topicsByLabel.get(image) ??
    new Map(
      [...image.storedTopics.values()].map((stored) => [softDeletedTopicLabel(stored), stored]),
    );
  topicsByLabel.set(image, byLabel);
  return byLabel.get(topic);
}

/**
 * The error for an unknown topic or partition. It suggests a similar name only if the request has a
 * single partition, because that search is too slow for many.
 */
function unknownPartition(
  image: ClusterImage,
  { topic, partition }: ReassignmentTarget,
  { partitions }: AlterReassignments,
): ApiError {
  const known = partitions.length === 1 ? topicNamed(image, topic) : image.topicsByName.get(topic);
  return new ApiError(
    'UNKNOWN_TOPIC_OR_PARTITION',
    known === undefined
      ? `topic "${topic}" does not exist: list the existing topics with "relevo topic list"`
      : `"${topic}" has no partition ${partition}, only 0 to ${known.partitions.length - 1}`,
  );
}

function started(
  image: ClusterImage,
  known: PartitionImage,
  { topic, partition, replicas, reason }: ReassignmentTarget,
  { limit, keepReplicationFactor }: AlterReassignments,
): PartitionReplicaAssignment {
  const name = partitionName(topic, partition);
  const refuse = (why: string): ApiError =>
    new ApiError('INVALID_REPLICA_ASSIGNMENT', `${name} cannot move: ${why}`);
  if (replicas.length > REPLICATION_FACTOR_MAX)
    throw refuse(`a partition has at most ${REPLICATION_FACTOR_MAX} replicas`);
  const to = replicas.map((id) => {
    const broker = id >= 0 ? image.brokers.get(brokerId(id)) : undefined;
    if (broker !== undefined) return broker.id;
    throw refuse(`broker ${id} does not exist; "relevo cluster status" lists the brokers`);
  });
  const leaving = to.find((id) => image.decommissioning.has(id) && !known.replicas.includes(id));
  if (leaving !== undefined)
    throw refuse(`broker ${leaving} is being decommissioned; choose another one, or cancel that`);
  const twice = to.find((id, at) => to.indexOf(id) !== at);
  if (twice !== undefined) throw refuse(`broker ${twice} is listed twice`);
  const factor = replicationFactorOf(known);
  if (keepReplicationFactor === true && to.length !== factor) {
    throw new ApiError(
      'INVALID_REPLICATION_FACTOR',
      `${name} would have ${to.length} replicas instead of ${factor}, but the request forbids a change of the replication factor`,
    );
  }
  const { bytesPerSecond = 0, id = '' } = limit ?? {};
  return assignmentMovingTo(known, {
    to,
    reason,
    bytesPerSecond,
    limitId: bytesPerSecond > 0 ? id : '',
  });
}

/**
 * Returns a partition's replicas after its reassignment is cancelled. That removes the added
 * replicas, so it throws unless enough of the original replicas have all acknowledged records.
 */
function cancelled(
  image: ClusterImage,
  known: PartitionImage,
  target: ReassignmentTarget,
  rules: ElectionRules,
): PartitionReplicaAssignment {
  const { move, isr, elr, offline, placedByHand } = known;
  const name = partitionName(target.topic, target.partition);
  if (move === undefined)
    throw new ApiError('NO_REASSIGNMENT_IN_PROGRESS', `${name} is not moving`);
  const before = { replicas: move.from, placedByHand };
  const sure = [...isr, ...elr];
  if (sure.every((id) => move.from.includes(id))) return before;
  const complete = sure.filter((id) => !offline.includes(id));
  const kept = complete.filter((id) => move.from.includes(id));
  const serves = kept.some((id) => isr.includes(id) && image.brokers.get(id)?.fenced === false);
  const isEnough = kept.length >= Math.min(rules.minIsr(known), complete.length);
  if (serves && isEnough && keepsMinRacks(complete, kept, rules.racks)) {
    const circumstances = {
      image: known,
      conditions: brokerLeaderEligibilityLookupOf(image),
      rules,
    };
    return isr.some((id) => !move.from.includes(id) && moveNeedsLeaderApproval(id, circumstances))
      ? assignmentMovingTo(known, {
          to: move.from,
          reason: 'cancel',
          bytesPerSecond: 0,
          limitId: '',
        })
      : before;
  }
  throw new ApiError(
    'INVALID_REPLICA_ASSIGNMENT',
    `the move of ${name} cannot be cancelled: too few of its old replicas are live and in sync, so records could ` +
      `be lost; start their brokers, or move it back to ${move.from.join(', ')}, which waits until they have caught up`,
  );
}
