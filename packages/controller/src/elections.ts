/**
 * All decisions about who leads a partition are made here: for fencing, unfencing, shutdown,
 * in-sync set changes, hand-back, topic creation and settings. So no code path can skip the check
 * that the leader is alive and in sync (K6).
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
 * registered, not fenced, not shutting down, and this partition's log is not offline.
 *
 * An election from `elr` is clean. A replica enters `elr` when it leaves an in-sync set that falls
 * below min.insync.replicas. The leader advances its high watermark only while the in-sync set is
 * large enough and `elr` is empty, and it waits for the replica until it has seen it leave. So the
 * replica has fsynced every record that was acknowledged with acks=all. A replica that may have
 * lost records (another disk, a damaged log, a crash with flush.mode=os) leaves both sets at once.
 */
import { assert } from '@relevo/base/assert';
import { NO_BROKER } from '@relevo/base/ids';
import type { BrokerId, Uuid } from '@relevo/base/ids';
import { isMutated } from '@relevo/base/mutations';
import type { ClusterImage, PartitionImage } from './image.ts';
import { preferredLeader } from './image.ts';
import type { PartitionChangeRecord } from './parts/partitions.ts';
import { minInSync, topicSettings } from './topic-config.ts';
import type { TopicSettings } from './topic-config.ts';

export type BrokerCondition = 'eligible' | 'stopping' | 'gone';

/** The condition of each broker, as it will be after the current decision. */
export type Conditions = (broker: BrokerId) => BrokerCondition;

/** The conditions in the image, with `changed` applied. */
export function conditionsOf(
  image: ClusterImage,
  changed?: ReadonlyMap<BrokerId, BrokerCondition>,
): Conditions {
  return (id) => {
    const change = changed?.get(id);
    if (change !== undefined) return change;
    const broker = image.brokers.get(id);
    if (broker === undefined || broker.fenced) return 'gone';
    return broker.shuttingDown ? 'stopping' : 'eligible';
  };
}

export interface Candidacy {
  readonly replicas: readonly BrokerId[];
  /** The new in-sync set. */
  readonly isr: readonly BrokerId[];
  /** Default: empty. */
  readonly elr?: readonly BrokerId[];
  /** Replicas whose logs cannot be used. Default: none. */
  readonly offline?: readonly BrokerId[];
  /** The current leader, or `NO_BROKER`. */
  readonly leader: BrokerId;
  readonly conditions: Conditions;
  /** The topic's unclean.leader.election.enable. */
  readonly uncleanAllowed: boolean;
  /** Elect the preferred replica if possible. */
  readonly wantPreferred?: boolean;
}

export interface Elected {
  readonly leader: BrokerId;
  /** The leader becomes the only in-sync replica. */
  readonly alone: boolean;
  /** Acknowledged records may be lost. */
  readonly unclean: boolean;
}

export function electLeader(candidacy: Candidacy): Elected {
  const { replicas, isr, elr = [], offline = [], leader, conditions } = candidacy;
  const clean = (id: BrokerId): Elected => ({ leader: id, alone: false, unclean: false });
  const isFit = (id: BrokerId): boolean => conditions(id) === 'eligible' && !offline.includes(id);
  const may = (id: BrokerId): boolean => isr.includes(id) && isFit(id);
  const [preferred] = replicas;
  assert(preferred !== undefined, 'a partition has replicas');
  if ((candidacy.wantPreferred === true || isMutated('hand-back-at-once')) && may(preferred))
    return clean(preferred);
  if (leader !== NO_BROKER && may(leader)) return clean(leader);
  const first = replicas.find(may);
  if (first !== undefined) return clean(first);
  const lingers = (id: BrokerId): boolean =>
    isr.includes(id) && conditions(id) === 'stopping' && !offline.includes(id);
  if (leader !== NO_BROKER && lingers(leader)) return clean(leader);
  const lingering = replicas.find(lingers);
  if (lingering !== undefined) return clean(lingering);
  const whole = replicas.find(
    (id) => elr.includes(id) && (isFit(id) || isMutated('fenced-replica-elected')),
  );
  if (whole !== undefined) return { leader: whole, alone: true, unclean: false };
  const anyone = candidacy.uncleanAllowed ? replicas.find(isFit) : undefined;
  if (anyone === undefined) return clean(NO_BROKER);
  return { leader: anyone, alone: true, unclean: true };
}

/** Topic settings that matter for elections. */
export interface ElectionRules {
  /** unclean.leader.election.enable. */
  readonly uncleanAllowed: boolean;
  /** The number of in-sync replicas that acks=all needs, for this many replicas. */
  minIsr(replicas: number): number;
}

export function rulesOf(
  config: ReadonlyMap<string, string>,
  defaults: TopicSettings,
): ElectionRules {
  const settings = topicSettings(config, defaults);
  return {
    uncleanAllowed: settings.uncleanLeaderElectionEnable,
    minIsr: (replicas) => minInSync(settings, replicas),
  };
}

export interface PartitionChange {
  readonly topicId: Uuid;
  readonly partition: number;
  readonly image: PartitionImage;
  /** Default: unchanged. */
  readonly isr?: readonly BrokerId[];
  /** Default: unchanged. */
  readonly offline?: readonly BrokerId[];
  /** Replicas that may have lost records; they stay only if `isr` has them. Default: none. */
  readonly lost?: readonly BrokerId[];
  readonly conditions: Conditions;
  readonly rules: ElectionRules;
  readonly wantPreferred?: boolean;
}

/**
 * The record that sets the wanted in-sync set and elects a leader if needed; undefined if nothing
 * changes.
 */
export function changePartition(change: PartitionChange): PartitionChangeRecord | undefined {
  const { image, conditions, rules, lost = [], wantPreferred = false } = change;
  const { replicas } = image;
  const wanted = inAssignmentOrder(replicas, change.isr ?? image.isr);
  const offline = inAssignmentOrder(replicas, change.offline ?? image.offline);
  const minIsr = rules.minIsr(replicas.length);
  const sure = [...image.isr, ...image.elr].filter((id) => !lost.includes(id));
  const { leader, alone, unclean } = electLeader({
    replicas,
    isr: wanted,
    elr: wanted.length < minIsr ? sure : [],
    offline,
    leader: image.leader,
    conditions,
    uncleanAllowed: rules.uncleanAllowed,
    wantPreferred,
  });
  const isr = alone ? [leader] : wanted;
  const keepsElr = isr.length < minIsr && !unclean && !isMutated('no-eligible-leaders');
  const elr = keepsElr ? inAssignmentOrder(replicas, sure).filter((id) => !isr.includes(id)) : [];
  const isrChanged = !sameMembers(isr, image.isr);
  const elrChanged = !sameMembers(elr, image.elr);
  const offlineChanged = !sameMembers(offline, image.offline);
  const leaderChanged = leader !== image.leader || unclean;
  if (!isrChanged && !elrChanged && !offlineChanged && !leaderChanged) return undefined;
  return {
    kind: 'partitionChange',
    topicId: change.topicId,
    partition: change.partition,
    leader: leaderChanged ? leader : undefined,
    isr: isrChanged ? isr : undefined,
    elr: elrChanged ? elr : undefined,
    offline: offlineChanged ? offline : undefined,
    unclean,
  };
}

export const isLedByPreferred = (partition: PartitionImage): boolean =>
  partition.leader === preferredLeader(partition);

/** In-sync sets are stored in assignment order, so that equal sets are equal lists. */
export const inAssignmentOrder = (
  replicas: readonly BrokerId[],
  members: readonly BrokerId[],
): readonly BrokerId[] => replicas.filter((replica) => members.includes(replica));

const sameMembers = (a: readonly BrokerId[], b: readonly BrokerId[]): boolean =>
  a.length === b.length && a.every((member, index) => member === b[index]);
