/**
 * All decisions about who leads a partition are made here: for fencing, unfencing, shutdown,
 * in-sync set changes, reassignments, preferred leader elections, topic creation and settings. So
 * no code path can skip the check of invariant K6: a new leader is alive and in sync.
 *
 *   in-sync set             │ current leader    │ new leader
 *   ────────────────────────┼───────────────────┼────────────────────────────────────────────────────────
 *   any                     │ eligible, in sync │ no change; but the preferred one if it is requested and can lead
 *   has eligible members    │ other             │ the first eligible one in assignment order
 *   has no eligible members │ stopping, in sync │ no change: a stopping broker serves until it exits
 *   has no eligible members │ other             │ a stopping in-sync member; else the first eligible one from `elr`;
 *                           │                   │ else, if unclean elections are allowed, the first eligible replica;
 *                           │                   │ else none
 *
 * A leader from `elr` or from an unclean election becomes the only in-sync replica. Eligible means:
 * registered, not fenced, not shutting down, and this partition's log is not offline. A degraded
 * member counts as eligible only if all eligible members are degraded.
 *
 * An election from `elr` is clean. A replica enters `elr` when it leaves an in-sync set that falls
 * below min.insync.replicas or min.insync.racks. The leader advances its high watermark only while
 * the in-sync set is large enough and `elr` is empty. Until the leader learns that a replica has
 * left the in-sync set, the high watermark still waits for that replica. So a replica in `elr` has
 * fsynced every record that was acknowledged with acks=all. A replica that may have lost records
 * (another disk, a damaged log, a crash with flush.mode=os) leaves both sets at once.
 */
import { assert } from '@relevo/base/assert';
import { NO_BROKER } from '@relevo/base/ids';
import type { BrokerId, Uuid } from '@relevo/base/ids';
import { meetsMinInSyncReplicasAndRacks, keepsMinRacks } from '@relevo/base/in-sync';
import type { ClusterImage, PartitionImage } from '../image.ts';
import { isBrokerDegraded, preferredLeader } from '../image.ts';
import {
  assignmentAfterMove,
  canCompleteReassignment,
  minInSyncOf,
  removingReplicasOf,
  targetReplicasOf,
} from '../moves/moves.ts';
import { normalizeReplicaAssignment } from '../parts/assignment.ts';
import type { PartitionReplicaAssignment } from '../parts/assignment.ts';
import type { PartitionChangeRecord } from '../parts/partitions.ts';
import {
  leadershipHandBackTarget,
  replicasByPreferredRack,
  rackPolicyOf,
} from '../topics/racks.ts';
import type { RackPolicy } from '../topics/racks.ts';
import { topicSettings } from '../settings/topic-config.ts';
import type { TopicSettings } from '../settings/topic-config.ts';

export type BrokerLeaderEligibility = 'eligible' | 'stopping' | 'gone';

/** Tells whether a broker will be eligible to lead, stopping or gone once the current command is committed. */
export type BrokerLeaderEligibilityLookup = (broker: BrokerId) => BrokerLeaderEligibility;

/** Returns a lookup of whether a broker is eligible to lead, stopping or gone. `changed` overrides `image`. */
export function brokerLeaderEligibilityLookupOf(
  image: ClusterImage,
  changed?: ReadonlyMap<BrokerId, BrokerLeaderEligibility>,
): BrokerLeaderEligibilityLookup {
  return (id) => {
    const change = changed?.get(id);
    if (change !== undefined) return change;
    const broker = image.brokers.get(id);
    if (broker === undefined || broker.fenced) return 'gone';
    return broker.shuttingDown ? 'stopping' : 'eligible';
  };
}

export interface LeaderElectionInput {
  readonly replicas: readonly BrokerId[];
  /**
   * The replicas that the partition had before its running reassignment. An unclean election
   * prefers them, because the added replicas may be empty.
   */
  readonly oldReplicas?: readonly BrokerId[];
  /** The new in-sync set. */
  readonly isr: readonly BrokerId[];
  /** The eligible leader replicas (KIP-966). Default: none. */
  readonly elr?: readonly BrokerId[];
  /** Replicas whose logs cannot be used. Default: none. */
  readonly offline?: readonly BrokerId[];
  /** The current leader, or `NO_BROKER`. */
  readonly leader: BrokerId;
  readonly conditions: BrokerLeaderEligibilityLookup;
  /** Whether a broker is marked as too slow, so that it is elected only as a last resort. Default: none is. */
  readonly isDegraded?: (id: BrokerId) => boolean;
  /** The topic's unclean.leader.election.enable. */
  readonly uncleanAllowed: boolean;
  /** Elect the preferred replica if possible. */
  readonly wantPreferred?: boolean;
  /**
   * The topic's `leader.preferred.racks`. In a preferred leader election, a replica can also take
   * over if its rack is listed before the current leader's rack. Default: no preference.
   */
  readonly racks?: RackPolicy;
}

export interface LeaderElectionResult {
  readonly leader: BrokerId;
  /** Whether the elected leader becomes the only member of the ISR. */
  readonly alone: boolean;
  /** Whether the election is unclean, so that acknowledged records may be lost. */
  readonly unclean: boolean;
}

export function electLeader(candidacy: LeaderElectionInput): LeaderElectionResult {
  const { replicas, isr, elr = [], offline = [], leader, conditions } = candidacy;
  const clean = (id: BrokerId): LeaderElectionResult => ({
    leader: id,
    alone: false,
    unclean: false,
  });
  const isFit = (id: BrokerId): boolean => conditions(id) === 'eligible' && !offline.includes(id);
  const can = (id: BrokerId): boolean => isr.includes(id) && isFit(id);
  const should = (id: BrokerId): boolean => can(id) && candidacy.isDegraded?.(id) !== true;
  const may = isr.some(should) ? should : can;
  assert(replicas.length > 0, 'a partition has replicas');
  if (candidacy.wantPreferred === true) {
    const preferred = leadershipHandBackTarget(candidacy, may, candidacy.racks);
    if (preferred !== undefined) return clean(preferred);
  }
  if (leader !== NO_BROKER && may(leader)) return clean(leader);
  const first = replicas.find(may);
  if (first !== undefined) return clean(first);
  const lingers = (id: BrokerId): boolean =>
    isr.includes(id) && conditions(id) === 'stopping' && !offline.includes(id);
  if (leader !== NO_BROKER && lingers(leader)) return clean(leader);
  const lingering = replicas.find(lingers);
  if (lingering !== undefined) return clean(lingering);
  const whole = replicas.find((id) => elr.includes(id) && isFit(id));
  if (whole !== undefined) return { leader: whole, alone: true, unclean: false };
  const { uncleanAllowed, oldReplicas = [] } = candidacy;
  const anyone = uncleanAllowed ? (oldReplicas.find(isFit) ?? replicas.find(isFit)) : undefined;
  if (anyone === undefined) return clean(NO_BROKER);
  return { leader: anyone, alone: true, unclean: true };
}

/** Settings that matter for elections. */
export interface ElectionRules {
  /** The topic's unclean.leader.election.enable. */
  readonly uncleanAllowed: boolean;
  /** The number of in-sync replicas that acks=all needs. */
  minIsr(partition: PartitionReplicaAssignment): number;
  readonly racks: RackPolicy;
  readonly isDegraded: (id: BrokerId) => boolean;
}

export function electionRulesOf(
  image: ClusterImage,
  config: ReadonlyMap<string, string>,
  defaults: TopicSettings,
): ElectionRules {
  const settings = topicSettings(config, defaults);
  return {
    uncleanAllowed: settings.uncleanLeaderElectionEnable,
    minIsr: (partition) => minInSyncOf(settings, partition),
    racks: rackPolicyOf(image, settings),
    isDegraded: (id) => isBrokerDegraded(image, id),
  };
}

export interface PartitionChange {
  readonly topicId: Uuid;
  readonly partition: number;
  readonly image: PartitionImage;
  /** The partition's new replicas, and its running reassignment, if any. Default: unchanged. */
  readonly assignment?: PartitionReplicaAssignment;
  /** The partition's new ISR, as the caller requests it. Default: unchanged. */
  readonly isr?: readonly BrokerId[];
  /** The new list of replicas whose logs cannot be used. Default: unchanged. */
  readonly offline?: readonly BrokerId[];
  /** Replicas that may have lost records, and so must not be eligible leader replicas (ELR). Default: none. */
  readonly lost?: readonly BrokerId[];
  readonly conditions: BrokerLeaderEligibilityLookup;
  readonly rules: ElectionRules;
  /**
   * True if the partition's leader has proposed this change, and confirms that no replica about to
   * be removed still believes itself to be the leader. A reassignment may then complete. Default:
   * false.
   */
  readonly isHandOver?: boolean;
  readonly wantPreferred?: boolean;
  /** True if a follower has begun a new, empty copy of the log. Default: false. */
  readonly hasNewCopy?: boolean;
}

/**
 * Builds the metadata record that sets a partition's wanted in-sync set, completes a finished
 * reassignment, and elects a leader if needed. Returns undefined if nothing changes.
 */
export function buildPartitionChangeRecord(
  change: PartitionChange,
): PartitionChangeRecord | undefined {
  const { image, conditions, rules, lost = [], wantPreferred = false } = change;
  const sure = [...image.isr, ...image.elr].filter((id) => !lost.includes(id));
  const { racks } = rules;
  const elect = (
    among: PartitionReplicaAssignment,
    members: readonly BrokerId[],
    leader: BrokerId,
  ): Election => {
    const { replicas } = among;
    const wanted = inAssignmentOrder(replicas, members);
    const offline = inAssignmentOrder(replicas, change.offline ?? image.offline);
    const elected = electLeader({
      replicas,
      oldReplicas: among.move?.from ?? replicas,
      isr: wanted,
      elr: meetsMinInSyncReplicasAndRacks(wanted, rules.minIsr(among), racks) ? [] : sure,
      offline,
      leader,
      conditions,
      isDegraded: rules.isDegraded,
      uncleanAllowed: rules.uncleanAllowed,
      wantPreferred,
      racks: rules.racks,
    });
    const isr = elected.alone ? [elected.leader] : wanted;
    return { assignment: among, isr, offline, leader: elected.leader, unclean: elected.unclean };
  };
  const given = change.assignment ?? image;
  const ordered = replicasByPreferredRack(given, rules.racks);
  const first = elect(ordered, change.isr ?? image.isr, image.leader);
  const waits = (id: BrokerId): boolean =>
    first.isr.includes(id) && moveNeedsLeaderApproval(id, change);
  const isMoved =
    endsMove(first, sure, change) &&
    (change.isHandOver === true || !removingReplicasOf(first.assignment).some(waits));
  const { assignment, isr, offline, leader } = isMoved
    ? elect(assignmentAfterMove(first.assignment), first.isr, first.leader)
    : first;
  const { replicas } = assignment;
  const { unclean } = first;
  const keepsElr =
    !meetsMinInSyncReplicasAndRacks(isr, rules.minIsr(assignment), racks) && !unclean;
  const elr = keepsElr ? inAssignmentOrder(replicas, sure).filter((id) => !isr.includes(id)) : [];
  const isrChanged = !sameMembers(isr, image.isr);
  const elrChanged = !sameMembers(elr, image.elr);
  const offlineChanged = !sameMembers(offline, image.offline);
  const isReassigned = assignment !== image && !sameAssignment(assignment, image);
  // When a replica gives up its log, a new leader epoch makes the leader forget how far that log
  // had reached. By that offset, the empty replica could otherwise join the ISR (invariant P4).
  const removes = isReassigned && image.replicas.some((id) => !replicas.includes(id));
  const isNewEpoch = leader !== image.leader || unclean || removes || change.hasNewCopy === true;
  if (!isrChanged && !elrChanged && !offlineChanged && !isNewEpoch && !isReassigned)
    return undefined;
  return {
    kind: 'partitionChange',
    topicId: change.topicId,
    partition: change.partition,
    leader: isNewEpoch ? leader : undefined,
    isr: isrChanged ? isr : undefined,
    elr: elrChanged ? elr : undefined,
    offline: offlineChanged ? offline : undefined,
    unclean,
    ...(isReassigned && { assignment: normalizeReplicaAssignment(assignment) }),
  };
}

type Circumstances = Pick<PartitionChange, 'image' | 'conditions' | 'rules'>;

/**
 * Whether a reassignment needs the leader's approval to remove broker `id` from the ISR. It does if
 * that broker may still believe that it leads: once outside the ISR, it would miss new records, and
 * report outdated end offsets to clients (invariant P7).
 */
export const moveNeedsLeaderApproval = (
  id: BrokerId,
  { image, conditions }: Circumstances,
): boolean => conditions(id) !== 'gone' && (id === image.leader || image.leaderEpoch > 0);

/**
 * Whether the partition's reassignment is ready to complete, and only waits for the partition's
 * leader to propose the completion.
 */
export function moveAwaitsLeaderApproval(circumstances: Circumstances): boolean {
  const { image } = circumstances;
  const election = { ...image, assignment: image, unclean: false };
  return endsMove(election, image.elr, circumstances);
}

interface Election extends Pick<PartitionImage, 'isr' | 'offline' | 'leader'> {
  readonly assignment: PartitionReplicaAssignment;
  readonly unclean: boolean;
}

function endsMove(
  { assignment, isr, offline, unclean }: Election,
  sure: readonly BrokerId[],
  { conditions, rules }: Circumstances,
): boolean {
  if (assignment.move === undefined) return false;
  const complete = assignment.replicas.filter(
    (id) => (isr.includes(id) || (sure.includes(id) && !unclean)) && !offline.includes(id),
  );
  const staying = complete.filter((id) => targetReplicasOf(assignment).includes(id));
  if (!keepsMinRacks(complete, staying, rules.racks)) return false;
  const serving = complete.filter((id) => isr.includes(id) && conditions(id) === 'eligible');
  return canCompleteReassignment(
    assignment,
    { complete, serving },
    rules.minIsr(assignmentAfterMove(assignment)),
  );
}

/**
 * Whether two replica assignments of a partition are equal. `move.from`, the replicas before a
 * reassignment, is not compared, because it changes only when a reassignment starts or ends.
 */
const sameAssignment = (a: PartitionReplicaAssignment, b: PartitionReplicaAssignment): boolean =>
  sameMembers(a.replicas, b.replicas) &&
  a.placedByHand === b.placedByHand &&
  a.move?.to.length === b.move?.to.length &&
  a.move?.reason === b.move?.reason &&
  a.move?.limitId === b.move?.limitId &&
  a.move?.bytesPerSecond === b.move?.bytesPerSecond;

export const isLedByPreferred = (partition: PartitionImage): boolean =>
  partition.leader === preferredLeader(partition);

/** In-sync sets are stored in assignment order, so that equal sets are equal lists. */
export const inAssignmentOrder = (
  replicas: readonly BrokerId[],
  members: readonly BrokerId[],
): readonly BrokerId[] => replicas.filter((replica) => members.includes(replica));

const sameMembers = (a: readonly BrokerId[], b: readonly BrokerId[]): boolean =>
  a.length === b.length && a.every((member, index) => member === b[index]);
