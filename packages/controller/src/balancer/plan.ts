/**
 * The planner: which replicas should move where. Its goals, the most important first; none undoes an
 * earlier one:
 *
 * 1. no replicas on brokers that are decommissioned or lost      `repairs.ts`
 * 2. the replicas of a partition on different racks              `repairs.ts`
 * 3. no disk that is filling up                                  `repairs.ts`
 * 4. the same number of replicas on each broker                  `balancing.ts`
 * 5. the same bytes                                              `balancing.ts`, `annealing.ts`
 * 6. the same number of preferred leaders                        `leaders.ts`
 *
 * Deleted topics that can still be restored move only for goal 1. They count towards full disks,
 * but not towards the balance, because they will soon be gone.
 *
 * Goals 2 to 5 repeat until none finds a move, so that planning again finds nothing left to do.
 */
import { defined } from '@relevo/base/assert';
import { NO_BROKER, partitionName } from '@relevo/base/ids';
import type { BrokerId, Uuid } from '@relevo/base/ids';
import type { BrokerLoad, ClusterLoad } from '../brokers/cluster-load.ts';
import { isBrokerEligibleToLead, hasNeverHadLeader } from '../image.ts';
import type { ClusterImage, PartitionImage } from '../image.ts';
import { addingReplicasOf, targetReplicasOf } from '../moves/moves.ts';
import type { ReplicaMove, ReassignmentReason } from '../parts/assignment.ts';
import { sortByLeaderRackRank, rackPolicyOf } from '../topics/racks.ts';
import { topicSettings } from '../settings/topic-config.ts';
import type { TopicSettings } from '../settings/topic-config.ts';
import { isSoftDeletedTopic, topicLabelOf } from '../metadata/topic-image.ts';
import { annealPlacement } from './annealing.ts';
import { balanceDiskUsage, balanceReplicaCounts } from './balancing.ts';
import type { BalanceTolerance } from './balancing.ts';
import {
  DISK_USAGE_THRESHOLDS,
  PlannedReplicaLayout,
  mayHostReplica,
  spareDiskBytesOf,
} from './layout.ts';
import type {
  BalancerBroker,
  BalancerPartition,
  BalancerReplica,
  PausableComputation,
} from './layout.ts';
import { balanceLeaders } from './leaders.ts';
import {
  planBrokerEvacuation,
  excessDiskBytesOf,
  planMovesOffFullDisks,
  spreadOverRacks,
} from './repairs.ts';

export interface BalancerTolerances {
  /** How far the brokers' numbers of replicas, and of preferred leaders, may differ. */
  readonly count: BalanceTolerance;
  readonly bytes: BalanceTolerance;
}

/**
 * How much the brokers' replica counts and disk usage may still differ after a rebalance. Disk
 * usage should differ by at most 10 %; aiming for 9 % leaves a margin for outdated size reports.
 */
export const BALANCE_GOAL_TOLERANCES: BalancerTolerances = {
  count: { share: 0, least: 1 },
  bytes: { share: 0.09, least: 8 * 2 ** 20 },
};

/**
 * Within these tolerances, the balancer starts no rebalance by itself: new topics and ordinary
 * growth cause no reassignments.
 */
export const REBALANCE_TRIGGER_TOLERANCES: BalancerTolerances = {
  count: { share: 0.2, least: 3 },
  bytes: { share: 0.3, least: 2 ** 30 },
};

const PASSES_MAX = 8;

export interface BalancingPlanRequest {
  readonly image: ClusterImage;
  readonly load: ClusterLoad;
  /** The defaults for topic settings. If absent, Relevo's built-in defaults apply. */
  readonly topicDefaults?: TopicSettings;
  readonly decommissioning: ReadonlySet<BrokerId>;
  readonly lost: ReadonlySet<BrokerId>;
  /**
   * Whether all replicas on the brokers in `lost` are reassigned to other brokers. If false, a lost
   * broker is replaced only where a running reassignment of the balancer is adding a replica to it.
   */
  readonly rebuilds: boolean;
  /**
   * How much the brokers' replica counts and disk usage may differ after the plan. If undefined,
   * the plan does not rebalance, and only moves replicas off decommissioned or lost brokers.
   */
  readonly tolerances: BalancerTolerances | undefined;
}

export interface PlannedMove {
  readonly topicId: Uuid;
  readonly topic: string;
  readonly partition: number;
  /**
   * The partition's replicas before the planned reassignment. If a reassignment is running already,
   * these are its target replicas.
   */
  readonly from: readonly BrokerId[];
  readonly to: readonly BrokerId[];
  readonly reason: ReassignmentReason;
  /** The bytes to copy, summed over the new replicas. */
  readonly bytes: number;
}

/**
 * A reason why the balancer cannot reassign all replicas away from a broker. With the kind `racks`,
 * it could, but the partitions would then span fewer racks.
 */
export interface EvacuationObstacle {
  readonly brokerId: BrokerId;
  readonly kind: 'leader' | 'brokers' | 'minRacks' | 'room' | 'racks';
  /** A message for the operator that names one affected partition, and says what to do. */
  readonly text: string;
}

export interface BalancingPlan {
  /**
   * The planned partition reassignments. Urgent ones come before those that only improve the
   * balance.
   */
  readonly moves: readonly PlannedMove[];
  /** The reasons why the plan cannot move all replicas off the decommissioned or lost brokers. */
  readonly obstacles: readonly EvacuationObstacle[];
  /** Messages for the operator about what the plan does not fix: full disks, and manually assigned partitions. */
  readonly notes: readonly string[];
}

export function* planBalancing(request: BalancingPlanRequest): PausableComputation<BalancingPlan> {
  const { layout, leaving } = yield* layoutOf(request);
  const obstacles = yield* emptyBrokers(layout, leaving, request);
  // Even out the brokers' replica counts. At this point, only replicas that must leave a
  // decommissioned or lost broker anyway may be moved.
  yield* balanceReplicaCounts(layout, BALANCE_GOAL_TOLERANCES.count);
  const { tolerances } = request;
  for (const { isFixed, replicas } of tolerances === undefined ? [] : layout.partitions) {
    for (const replica of isFixed ? [] : replicas) {
      if (isBrokerEligibleToLead(request.image, replica.broker.id)) layout.release(replica);
    }
    yield layout.steps(1);
  }
  const { count, bytes } = tolerances ?? BALANCE_GOAL_TOLERANCES;
  for (let pass = 0, moves = -1; pass < PASSES_MAX && layout.moves > moves; pass++) {
    moves = layout.moves;
    yield* spreadOverRacks(layout);
    yield* planMovesOffFullDisks(layout);
    yield* balanceReplicaCounts(layout, count);
    const { copies } = layout;
    yield* balanceDiskUsage(layout, bytes);
    if (pass === 0 && tolerances !== undefined) yield* annealPlacement(layout, bytes, copies);
  }
  const isFree = ({ reason }: BalancerPartition): boolean =>
    tolerances !== undefined || reason !== undefined;
  yield* balanceLeaders(layout, count, (partition) => !partition.isFixed && isFree(partition));
  return { moves: yield* movesOf(layout), obstacles, notes: notesOn(layout) };
}

/**
 * Rounds a broker's log size and free space, to hide changes that are too small to call for a
 * rebalance. The balancer skips planning while these values and the metadata stay the same.
 */
export const roundedBrokerDiskLoadOf = (load: BrokerLoad | undefined): readonly number[] =>
  load === undefined
    ? []
    : [
        Math.floor((16 * load.logBytes) / REBALANCE_TRIGGER_TOLERANCES.bytes.least),
        Math.floor((100 * spareDiskBytesOf(load, DISK_USAGE_THRESHOLDS.filling)) / load.diskBytes),
      ];

export const isBalancerMove = ({ reason }: ReplicaMove): boolean =>
  reason !== 'user' && reason !== 'replication-factor' && reason !== 'cancel';

/**
 * Whether this reassignment takes a replica off a decommissioned or lost broker. Such reassignments
 * run before those that only even out the load.
 */
export const isEvacuationMove = ({ reason }: Pick<ReplicaMove, 'reason'>): boolean =>
  reason === 'decommission' || reason === 'lost-broker';

/** Whether a reassignment of the partition can proceed: there is a leader to copy from, or nothing to copy. */
export const canReassignmentProceed = (partition: PartitionImage): boolean =>
  partition.leader !== NO_BROKER || hasNeverHadLeader(partition);

function* layoutOf(request: BalancingPlanRequest): PausableComputation<{
  layout: PlannedReplicaLayout;
  leaving: ReadonlyMap<BalancerBroker, readonly BalancerReplica[]>;
}> {
  const { image, load, decommissioning, lost, rebuilds } = request;
  const brokers = new Map<BrokerId, BalancerBroker>();
  for (const { id, rack } of [...image.brokers.values()].sort((a, b) => a.id - b.id)) {
    brokers.set(id, {
      id,
      rack: rack === '' ? `broker ${id}` : `rack ${rack}`,
      disk: load.broker(id),
      arrivals: 0,
      arrivingBytes: 0,
      replicas: 0,
      bytes: 0,
      hiddenBytes: 0,
      topics: new Map(),
      movable: [],
    });
  }
  const brokerOf = (id: BrokerId): BalancerBroker =>
    defined(brokers.get(id), 'a replica has a broker');
  const layout = new PlannedReplicaLayout(
    [...brokers.values()].filter(
      ({ id }) => isBrokerEligibleToLead(image, id) && !decommissioning.has(id),
    ),
  );
  const leaving = new Map<BalancerBroker, BalancerReplica[]>(
    [...decommissioning, ...lost].map((id) => [brokerOf(id), []]),
  );
  for (const topic of image.storedTopics.values()) {
    const racks = rackPolicyOf(image, topicSettings(topic.config, request.topicDefaults));
    for (const [number, state] of topic.partitions.entries()) {
      const { move, placedByHand = false } = state;
      const bytes = load.partition(topic.id, number)?.bytes ?? 0;
      const [from, current] = [move?.from ?? state.replicas, targetReplicasOf(state)];
      const isHidden = isSoftDeletedTopic(topic);
      if (isHidden && move === undefined && !current.some((id) => leaving.has(brokerOf(id)))) {
        for (const id of current) brokerOf(id).hiddenBytes += bytes;
        yield 1;
        continue;
      }
      const isFixed =
        isHidden || placedByHand || move !== undefined || !canReassignmentProceed(state);
      const partition = { topic, racks, number, bytes, from, current, isFixed };
      for (const replica of layout.add(partition, current.map(brokerOf)).replicas) {
        const { id } = replica.broker;
        const isOwnTarget =
          move !== undefined && isBalancerMove(move) && addingReplicasOf(state).includes(id);
        if (rebuilds || isOwnTarget || decommissioning.has(id)) {
          leaving.get(replica.broker)?.push(replica);
        }
      }
      yield layout.steps();
    }
  }
  return { layout, leaving };
}

function* emptyBrokers(
  layout: PlannedReplicaLayout,
  leaving: ReadonlyMap<BalancerBroker, readonly BalancerReplica[]>,
  { image, decommissioning }: BalancingPlanRequest,
): PausableComputation<EvacuationObstacle[]> {
  const obstacles: EvacuationObstacle[] = [];
  const stateOf = ({ topic, number }: BalancerPartition): PartitionImage =>
    defined(topic.partitions[number], 'the partition exists');
  for (const [{ id: brokerId, rack }, replicas] of leaving) {
    const note = (
      kind: EvacuationObstacle['kind'],
      hit: BalancerReplica[],
      why: (first: BalancerPartition) => string,
    ): void => {
      const first = hit[0]?.partition;
      if (first === undefined) return;
      const others = hit.length > 1 ? ` (and ${hit.length - 1} more)` : '';
      const { deletion } = first.topic;
      const purge = deletion
        ? `; or erase the deleted topic with "relevo topic purge ${deletion.name}"`
        : '';
      const text = `${partitionName(topicLabelOf(first.topic), first.number)}${others} ${why(first)}${purge}`;
      obstacles.push({ brokerId, kind, text });
    };
    const led = replicas.filter(({ partition }) => canReassignmentProceed(stateOf(partition)));
    const leaderless = replicas.filter(
      ({ partition }) => !canReassignmentProceed(stateOf(partition)),
    );
    const reason = decommissioning.has(brokerId) ? 'decommission' : 'lost-broker';
    const left = yield* planBrokerEvacuation(layout, led, reason);
    const hasSpare = ({ partition }: BalancerReplica): boolean =>
      layout.serving.some((one) => !partition.replicas.some(({ broker }) => broker === one));
    const hasHost = (replica: BalancerReplica): boolean =>
      layout.serving.some((one) => mayHostReplica(replica, one));
    const hasLostRack = (replica: BalancerReplica): boolean =>
      layout.neighbours(replica, replica.broker.rack) > layout.neighbours(replica, rack);
    note('leader', leaderless, (first) => {
      const { isr, elr, replicas: copies } = stateOf(first);
      const away = [...isr, ...elr].filter((id) => !isBrokerEligibleToLead(image, id));
      const move = copies.some((id) => isBrokerEligibleToLead(image, id))
        ? ''
        : ', and move the partition to a live broker';
      const cure = away.length > 0 ? `start broker ${away.join(' or ')}` : 'restore a replica';
      return (
        `has no live copy with all records: ${cure}, delete the topic, or accept a loss of records: ` +
        `set unclean.leader.election.enable on the topic${move}`
      );
    });
    note(
      'brokers',
      left.filter((replica) => !hasSpare(replica)),
      ({ current }) =>
        `has replication factor ${current.length}, and no other live broker is left to take the replica: ` +
        'add a broker, or lower the factor with "relevo topic alter"',
    );
    note(
      'minRacks',
      left.filter((replica) => hasSpare(replica) && !hasHost(replica)),
      ({ racks }) =>
        `would span fewer racks than min.insync.racks (${racks.minRacks}): add a broker on another rack, or lower that setting`,
    );
    note(
      'room',
      left.filter(hasHost),
      ({ bytes }) =>
        `needs ${Math.ceil(bytes / 2 ** 20)} MiB, and no other broker has room for it below ` +
        `${DISK_USAGE_THRESHOLDS.max * 100} % of its disk: add a broker, or free disk space`,
    );
    note(
      'racks',
      led.filter(hasLostRack),
      () => `would be on fewer racks: add a broker on another rack`,
    );
    yield layout.steps(replicas.length);
  }
  return obstacles;
}

function* movesOf(layout: PlannedReplicaLayout): PausableComputation<PlannedMove[]> {
  const urgent: PlannedMove[] = [];
  const others: PlannedMove[] = [];
  for (const partition of layout.partitions) {
    const { topic, racks, number, bytes, from, current, replicas, reason } = partition;
    yield 1;
    if (reason === undefined) continue;
    const to = sortByLeaderRackRank(
      replicas.map(({ broker }) => broker.id),
      racks,
    );
    if (to[0] === current[0] && to.every((id) => current.includes(id))) continue;
    (reason === 'balance' ? others : urgent).push({
      topicId: topic.id,
      topic: topicLabelOf(topic),
      partition: number,
      from: current,
      to,
      reason,
      bytes: bytes * to.filter((id) => !from.includes(id)).length,
    });
  }
  return [...urgent, ...others];
}

function notesOn({ serving, partitions }: PlannedReplicaLayout): string[] {
  const notes = serving
    .filter((broker) => excessDiskBytesOf(broker, DISK_USAGE_THRESHOLDS.filling) > 0)
    .map(
      ({ id }) =>
        `the disk of broker ${id} stays above ${DISK_USAGE_THRESHOLDS.filling * 100} %: add a broker, or free disk space`,
    );
  let byHand = 0;
  for (const { topic, number } of partitions) if (topic.partitions[number]?.placedByHand) byHand++;
  if (byHand > 0) notes.push(`partitions that were placed by hand stay where they are: ${byHand}`);
  return notes;
}
