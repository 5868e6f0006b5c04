/**
 * Whether a replica may lack acknowledged records, and what it may do meanwhile. No I/O: events go
 * in, effects are returned, and time is an argument. The state has two independent parts, with one
 * table each. "Peers" are the other members of the ISR and ELR. "The mark" is a note on disk that
 * the log was truncated.
 *
 *     completeness  event                                      next        effect
 *     unverified    opened: recovery has truncated the log     truncated
 *                   leads the first epoch, or accepts a loss   verified
 *                   leads                                      verifying
 *                   has caught up with a verified leader       verified
 *     verifying     all peers have subscribed, or have left    verified    tell the followers
 *                   a record of its own epoch is committed     verified
 *                   a peer subscribes with more records        behind      resign, truncate
 *                   a follower subscribes, both ended cleanly  verifying   end the wait early
 *                   another follower subscribes with more      verifying   refuse it, wait longer
 *                   stops leading                              unverified
 *     behind,       has caught up with a verified leader       restored
 *      truncated
 *     behind,       reconciled: see `#step`                    unverified  clear the mark
 *      truncated
 *     restored      reconciled: see `#step`                    verified    clear the mark
 *
 *     condition     event                                      next        effect
 *     usable        damage beyond repair: see `neededRole`         needed      tell the operator
 *     usable,       the log has failed, or is given up         offline     leave the role, report
 *      needed
 *
 * Other events change nothing, except that to lead while truncated, behind or restored is a bug.
 * `verified` and `offline` are final: a log that is opened again gets a new object.
 * The controller's side is in its `partition-commands.ts`.
 */
import { assert } from '@relevo/base/assert';
import type { RoundTripTimeDeps } from '@relevo/base/connect-latency';
import { NO_BROKER } from '@relevo/base/ids';
import type { BrokerId, Offset } from '@relevo/base/ids';
import { meetsMinInSyncReplicasAndRacks } from '@relevo/base/in-sync';
import type { MinInSyncRacksRule } from '@relevo/base/in-sync';
import { isLogAhead } from './divergence.ts';
import type { ReportedLogPosition } from './divergence.ts';
import type { FollowerCatchUpStatus } from './follower-replica.ts';
import type { LeaderReplica, PartitionState } from './leader-replica.ts';

/**
 * What is known about whether a replica has all acknowledged records. Its "peers" are the other
 * members of the in-sync set and the eligible leaders (`elr`).
 */
type Completeness =
  /**
   * The log has not been compared with other replicas yet. Every log begins in this state, because
   * a disk can lose the last batches of a log, or be replaced by an older copy, without a trace.
   * The replica may follow, and it may be elected.
   */
  | { readonly kind: 'unverified' }
  /**
   * The replica has become leader, and checks whether it has lost records: it waits for the other
   * members of the ISR and ELR to connect, and compares their logs with its own. During the wait,
   * it avoids anything that could make a loss permanent. It does not append, lets only ELR members
   * join the ISR, and truncates no longer log. It waits for an ISR member until that member leaves
   * the ISR, and for ELR members until a timeout.
   */
  | Verifying
  /** The log is known to have lost no acknowledged records, so the replica may lead and serve as usual. */
  | { readonly kind: 'verified' }
  /**
   * Crash recovery has cut invalid data off the end of the log. That was probably an unsynced
   * write, but a faulty disk may also have lost acknowledged records. So the replica may follow,
   * but may not lead while another member of the ISR or ELR may have more records. This state is
   * saved on disk, and survives restarts.
   */
  | ({ readonly kind: 'truncated' } & Ineligible)
  /**
   * The replica has resigned as leader, because the broker `longer` has more records. It may
   * follow, but not lead. Until `untilMs`, that holds even if no other replica is available to
   * lead, so that the broker with more records has time to take over.
   */
  | ({ readonly kind: 'behind'; readonly longer: BrokerId; readonly untilMs: number } & Ineligible)
  /**
   * The replica may have lost records, but has since caught up with a leader that has all
   * acknowledged records. It may lead again once its log is no longer marked as truncated on disk.
   */
  | ({ readonly kind: 'restored' } & Ineligible);

interface Verifying {
  readonly kind: 'verifying';
  readonly leader: LeaderReplicaFollowersView;
  /** This replica's log end offset and last record epoch at the time when it became leader. */
  readonly end: ReportedLogPosition;
  readonly sinceMs: number;
  untilMs: number;
  told: ElrLogComparisonWaitEvent | undefined;
}

interface Ineligible {
  /**
   * The broker of the previous leader, if that leader has resigned because its log is shorter than
   * this replica's.
   */
  shorter: BrokerId | undefined;
}

type Condition =
  /**
   * The log is intact, or is being repaired. The two share a state because a repair does not
   * restrict what the replica may do.
   */
  | { readonly kind: 'usable' }
  /**
   * The log is damaged beyond repair, but stays in use because no other replica can take its place.
   * That is safe: damaged records are never served, and keeping this replica changes nothing in the
   * other replicas' logs. It goes offline as soon as the partition can do without it.
   */
  | { readonly kind: 'needed' }
  /**
   * The log has failed or is damaged, and the controller is told. Nothing is served or appended
   * (invariants L3 and L4: no append follows a failed write, and damage is never truncated away).
   */
  | ({ readonly kind: 'offline' } & ReplicaFailure);

export interface ReplicaFailure {
  readonly reason: string;
  /**
   * `damage`: durable bytes are damaged or missing. `disk`: the log could not be opened, read or
   * written. In both cases, copying the log anew from the leader helps. `other`: the log is intact,
   * and may be the partition's last complete copy, so it is never replaced.
   */
  readonly cause: 'damage' | 'disk' | 'other';
}

export type LeaderReplicaFollowersView = Pick<
  LeaderReplica,
  'leaderEpoch' | 'isr' | 'peers' | 'hasHeardAll' | 'hasHeardInSync'
>;

/** The partition's current cluster metadata, and how far this replica has caught up with its leader. */
export interface PartitionMetadataAndCatchUp {
  readonly placement: Pick<PartitionState, 'replicas' | 'isr' | 'elr' | 'offline'> & {
    readonly leader: BrokerId;
  };
  readonly minIsr: number;
  readonly racks?: MinInSyncRacksRule;
  /** `unclean.leader.election.enable`. */
  readonly uncleanAllowed: boolean;
  /** Whether the broker is neither fenced nor shutting down. */
  readonly isLive: (broker: BrokerId) => boolean;
  /** How far this replica has caught up with the partition's current leader. */
  readonly progress: FollowerCatchUpStatus;
  readonly nowMs: number;
}

export interface FollowerLogEnd extends ReportedLogPosition {
  /**
   * Whether the follower's log, when it was opened, ended at the offset recorded by its last clean
   * shutdown (`ReplicaCompletenessStateMachine.hadCleanEnd`). Default: false.
   */
  readonly hadCleanEnd?: boolean;
}

export type FollowerAdmissionDecision =
  /**
   * Proceed as usual: compare the leader epochs of the follower's and the leader's logs, and let
   * the follower truncate if they diverge.
   */
  | { readonly kind: 'compare' }
  /**
   * Refuse the follower for now, because following would truncate its longer log. It is in neither
   * the ISR nor the ELR, but may still have acknowledged records that this leader has lost.
   */
  | { readonly kind: 'refuse' }
  /**
   * The follower has records that this leader lacks. Resign, tell the controller, and truncate to
   * `truncateTo`, where the log ended when this replica became leader. The later records are
   * uncommitted, and their newer epoch would make this log look more up to date than the
   * follower's.
   */
  | { readonly kind: 'resign'; readonly truncateTo: Offset };

/**
 * What a replica reports about itself to the controller. `mayLack` says that it may lack
 * acknowledged records. If `offline` is set too, the replica stays in the ISR or ELR. With
 * `mayLack` alone, the controller removes it from these sets, unless all their other members are
 * offline.
 */
export interface ReplicaCompletenessReport {
  readonly offline: boolean;
  readonly mayLack: boolean;
}

/**
 * An event to log while a new leader waits to compare its log with those of the eligible leader
 * replicas. `extended`: it waits longer, because a follower has more records. `over`: it has
 * stopped waiting, although some of those replicas are still unreachable.
 */
export type ElrLogComparisonWaitEvent = 'extended' | 'over';
/** Whether the partition still needs a damaged replica as its leader, as a follower, or not at all. */
export type RoleStillNeededOfDamagedReplica = 'leads' | 'follows' | 'none';

type Step = 'eligible' | 'ineligible' | 'leaves' | 'waits';

/**
 * How long a new leader waits for the eligible leader replicas to connect, to check that none has a
 * longer log. The wait is limited because they may never come back.
 */
const PEER_WAIT_MS = 10_000;
/**
 * A new leader waits for the eligible leader replicas, to check that none has a longer log. If both
 * the leader and a follower were shut down cleanly, data loss is unlikely, and it waits only this
 * long. That is enough for brokers that are started together.
 */
const CLEAN_WAIT_MS = 1_000;
/**
 * How long a replica that has resigned waits for the replica with the longer log to become leader.
 */
const TAKE_OVER_MS = 10_000;
/**
 * A leader that has resigned because it lacks records waits for the replica that has them to take
 * over. The wait is extended by this many network round trips, because other replicas that lack the
 * records may be elected first. Each takes about six round trips to resign.
 */
const TAKE_OVER_ROUND_TRIPS = 21;

const UNVERIFIED: Completeness = { kind: 'unverified' };
const VERIFIED: Completeness = { kind: 'verified' };
const USABLE: Condition = { kind: 'usable' };
const COMPARE: FollowerAdmissionDecision = { kind: 'compare' };

const STEPS_OF_FOLLOWER: Readonly<Record<FollowerCatchUpStatus, Step>> = {
  // This follower may lack records, but so may the leader, which has not answered yet. So the
  // follower stays in the ISR or ELR for now.
  unanswered: 'waits',
  lacking: 'leaves',
  // The follower lacks only uncommitted records. It stays in the ISR or ELR while it catches up, so
  // that it could take over if the leader lost its disk.
  copying: 'waits',
  caughtUp: 'eligible',
};

export class ReplicaCompletenessStateMachine {
  readonly #localId: BrokerId;
  readonly #takeOverMs: number;
  #completeness: Completeness = UNVERIFIED;
  #condition: Condition = USABLE;
  #hadCleanEnd = false;

  constructor(localId: BrokerId, { roundTripMs = 0 }: RoundTripTimeDeps = {}) {
    this.#localId = localId;
    this.#takeOverMs = TAKE_OVER_MS + TAKE_OVER_ROUND_TRIPS * roundTripMs;
  }

  // ------------------------------------------------------------------------------------ answers

  get completeness(): Completeness['kind'] {
    return this.#completeness.kind;
  }
  get condition(): Condition['kind'] {
    return this.#condition.kind;
  }
  /** Why the replica is offline; undefined if it is not. */
  get failure(): ReplicaFailure | undefined {
    return this.#condition.kind === 'offline' ? this.#condition : undefined;
  }
  get mayLead(): boolean {
    return this.#condition.kind !== 'offline' && !isIneligible(this.#completeness);
  }
  /** Whether this replica's log is known to have lost no acknowledged records. */
  get isVerified(): boolean {
    return this.#completeness.kind === 'verified';
  }

  /**
   * Whether the log, when it was opened, ended at the offset recorded by the last clean shutdown,
   * and has not been found to lack records since.
   */
  get hadCleanEnd(): boolean {
    return this.#hadCleanEnd;
  }
  /**
   * Whether to record this log's end offset in the clean-shutdown file, as evidence that it has
   * lost no records. The log must be undamaged. It must also have been verified against other
   * replicas, or have had, at start-up, the end offset that the previous shutdown recorded.
   */
  get endsCleanly(): boolean {
    return this.#condition.kind === 'usable' && (this.isVerified || this.#hadCleanEnd);
  }

  /**
   * Whether this leader may append. It may not while it waits to compare logs with other replicas:
   * records of the new epoch would make its log, and its followers' logs, look the most recent even
   * if they lack acknowledged records.
   */
  mayAppend(nowMs: number): boolean {
    return !this.#waitsForPeers(nowMs);
  }

  /**
   * Which followers may join the ISR. While a new leader is checking whether it has lost records,
   * only eligible leader replicas may (`peers`). If others filled the ISR, the ELR would be
   * cleared, and a replica that still has the lost records could no longer be elected.
   */
  whoMayJoinIsr(nowMs: number): 'any' | 'peers' {
    return this.#waitsForPeers(nowMs) ? 'peers' : 'any';
  }

  /**
   * Returns what the controller must be told about this replica, or undefined if there is nothing
   * to tell now.
   */
  report(situation: PartitionMetadataAndCatchUp): ReplicaCompletenessReport | undefined {
    const offline = this.#condition.kind === 'offline';
    const step = offline ? 'eligible' : this.#step(situation);
    if (step === 'waits') return undefined;
    if (step !== 'eligible') return { offline: step === 'ineligible', mayLack: true };
    const { isr, elr, leader, offline: reported } = situation.placement;
    // A replica can be listed as offline and still be in the ISR or ELR, if it was only barred from
    // leading. If its log then fails, report it again, so that the controller removes it from the
    // ISR and ELR. Only then can the log be copied anew from the leader.
    const mustLeave = offline && leader !== NO_BROKER && [...isr, ...elr].includes(this.#localId);
    const isKnown = reported.includes(this.#localId) === offline && !mustLeave;
    return isKnown ? undefined : { offline, mayLack: false };
  }

  /**
   * Returns the role in which the replica must stay in use although its log cannot be repaired, or
   * `none` if it can go offline. Below, a "peer" is another member of the ISR or ELR, and "enough"
   * refers to `min.insync.replicas` and `min.insync.racks`.
   *
   *     not in the in-sync set                    none
   *     leads, a live peer has all records        none
   *     leads, no peer has                        leads: reads of damaged records fail
   *     follows, enough others are in sync        none
   *     follows, the others can never be enough   none: it would wait for ever
   *     follows, too few others are in sync       follows: new records are intact here
   */
  neededRole({
    placement,
    minIsr,
    racks,
    isLive,
  }: PartitionMetadataAndCatchUp): RoleStillNeededOfDamagedReplica {
    const localId = this.#localId;
    const { isr, elr, offline, leader, replicas } = placement;
    if (!isr.includes(localId) || offline.includes(localId)) return 'none';
    const isFit = (id: BrokerId): boolean => id !== localId && isLive(id) && !offline.includes(id);
    const others = isr.filter(isFit);
    if (leader === localId) return others.length === 0 && !elr.some(isFit) ? 'leads' : 'none';
    if (meetsMinInSyncReplicasAndRacks(others, minIsr, racks)) return 'none';
    const possible = replicas.filter((id) => id !== localId);
    return meetsMinInSyncReplicasAndRacks(possible, minIsr, racks) ? 'follows' : 'none';
  }

  // ------------------------------------------------------------------------- events in any role

  /**
   * Call this when the log has been opened. `isTruncated` says that recovery has truncated the log,
   * at this start or an earlier one, so that it may lack records. `hasCleanEnd` says that the log
   * ends at the offset that the broker recorded at its last shutdown.
   */
  opened(isTruncated: boolean, hasCleanEnd = false): void {
    assert(this.#completeness === UNVERIFIED, 'a log is opened before it is used');
    this.#hadCleanEnd = hasCleanEnd && !isTruncated;
    if (!isTruncated) return;
    this.#completeness = { kind: 'truncated', shorter: undefined };
  }

  /**
   * Checks against the metadata whether a replica that was barred from leading, because it may lack
   * records, may lead again. If so, returns true, and the caller must clear the mark on disk that
   * says that the log was truncated.
   */
  reconciled(situation: PartitionMetadataAndCatchUp): boolean {
    const state = this.#completeness;
    if (!isIneligible(state) || this.#step(situation) !== 'eligible') return false;
    this.#completeness = state.kind === 'restored' ? VERIFIED : UNVERIFIED;
    return true;
  }

  /** Records that the damaged replica stays online, since no other can replace it. Returns true the first time. */
  keptInUse(): boolean {
    if (this.#condition.kind !== 'usable') return false;
    this.#condition = { kind: 'needed' };
    return true;
  }

  /**
   * Takes the replica offline. Returns true only for the first failure: later ones are its
   * consequences.
   */
  failed(failure: ReplicaFailure): boolean {
    if (this.#condition.kind === 'offline') return false;
    this.#condition = { kind: 'offline', ...failure };
    return true;
  }

  // --------------------------------------------------------------------------- events as leader

  /**
   * Call it when the replica becomes leader. `end` has its log end offset and last epoch.
   * `acceptsLoss` is true if an operator has accepted that the log may lack records.
   */
  beganToLead(
    leader: LeaderReplicaFollowersView,
    end: ReportedLogPosition,
    acceptsLoss: boolean,
    nowMs: number,
  ): void {
    const { kind } = this.#completeness;
    if (kind === 'verified') return;
    assert(kind === 'unverified', 'only an eligible replica begins to lead', { kind });
    const untilMs = nowMs + PEER_WAIT_MS;
    // The leader of epoch 0 need not compare its log with the other replicas for missing records,
    // because the partition had no records before that epoch.
    this.#completeness =
      acceptsLoss || leader.leaderEpoch === 0
        ? VERIFIED
        : { kind: 'verifying', leader, end, sinceMs: nowMs, untilMs, told: undefined };
  }

  stoppedLeading(): void {
    if (this.#completeness.kind === 'verifying') this.#completeness = UNVERIFIED;
  }

  /** Decides what this leader does when a follower asks to copy from `position` on. */
  followerSubscribes(
    follower: BrokerId,
    position: FollowerLogEnd,
    uncleanAllowed: boolean,
    nowMs: number,
  ): FollowerAdmissionDecision {
    const state = this.#completeness;
    if (state.kind !== 'verifying') return COMPARE;
    const areBothClean = this.#hadCleanEnd && position.hadCleanEnd === true;
    if (areBothClean) state.untilMs = Math.min(state.untilMs, state.sinceMs + CLEAN_WAIT_MS);
    if (!isLogAhead(position, state.end)) return COMPARE;
    const { leader, end } = state;
    if (!leader.peers.includes(follower)) {
      if (!this.#waitsForPeers(nowMs)) return COMPARE;
      // The follower's log is longer, so this new leader may have lost acknowledged records. Wait
      // longer for the eligible leader replicas, which may have them, unless both logs were shut
      // down cleanly or unclean elections are allowed.
      if (!uncleanAllowed && !areBothClean) state.untilMs = nowMs + PEER_WAIT_MS;
      return { kind: 'refuse' };
    }
    // Only this leader writes records of the current epoch. A follower that claims to be ahead in
    // this epoch or a later one must have a corrupt log, so do not resign in its favour.
    if (position.lastEpoch >= leader.leaderEpoch) return COMPARE;
    const untilMs = nowMs + this.#takeOverMs;
    this.#hadCleanEnd = false;
    this.#completeness = { kind: 'behind', longer: follower, untilMs, shorter: undefined };
    return { kind: 'resign', truncateTo: end.endOffset };
  }

  /**
   * Call it when a follower has subscribed, or the ISR or ELR has changed. Returns true if this new
   * leader has now compared its log with those of all ISR and ELR members, and so knows that it has
   * lost no acknowledged records.
   */
  peersChanged(): boolean {
    const state = this.#completeness;
    if (state.kind !== 'verifying' || !state.leader.hasHeardAll) return false;
    this.#completeness = VERIFIED;
    return true;
  }

  /**
   * Call it when a record of this leader's own epoch is committed. All electable replicas then have
   * a copy of the leader's log, so the leader stops checking whether they have records that it
   * lost.
   */
  committed(): void {
    const { kind } = this.#completeness;
    if (kind === 'verifying' || kind === 'unverified') this.#completeness = VERIFIED;
  }

  /**
   * A new leader waits to compare its log with those of the eligible leader replicas. Returns
   * whether that wait was extended or has timed out. Each change is returned only once, to be
   * logged.
   */
  takeWaitEvent(nowMs: number): ElrLogComparisonWaitEvent | undefined {
    const state = this.#completeness;
    if (state.kind !== 'verifying' || !state.leader.hasHeardInSync) return undefined;
    const news = nowMs < state.untilMs ? 'extended' : 'over';
    if (nowMs < state.sinceMs + PEER_WAIT_MS || news === state.told) return undefined;
    state.told = news;
    return news;
  }

  // ------------------------------------------------------------------------- events as follower

  /**
   * Call this when the leader has accepted this follower's subscription, or the follower has copied
   * more. `isVerified` says that it has caught up with a leader that is known to have all
   * acknowledged records. Catching up with any other leader proves nothing, because both may lack
   * records.
   */
  onSubscriptionAccepted(isVerified: boolean): void {
    const state = this.#completeness;
    const { kind } = state;
    if (kind === 'verified') return;
    assert(kind !== 'verifying', 'a leader does not follow');
    const isProven = isVerified || kind === 'restored';
    if (kind === 'unverified') this.#completeness = isProven ? VERIFIED : UNVERIFIED;
    else if (state.kind === 'behind' && !isProven) state.shorter = undefined;
    else this.#completeness = { kind: isProven ? 'restored' : 'truncated', shorter: undefined };
  }

  /** Call it when the broker `leader` has resigned as leader because this replica has more records. */
  leaderIsBehind(leader: BrokerId): void {
    if (isIneligible(this.#completeness)) this.#completeness.shorter = leader;
  }

  // ---------------------------------------------------------------------------------- decisions

  #waitsForPeers(nowMs: number): boolean {
    const state = this.#completeness;
    return state.kind === 'verifying' && (!state.leader.hasHeardInSync || nowMs < state.untilMs);
  }

  /**
   * Decides whether a replica that may have lost acknowledged records may lead again. Its peers, the
   * other members of the ISR and ELR, may have those records, and would truncate them if they
   * followed this replica. The first matching row applies:
   *
   *     it is not in the ISR or ELR, or has no peers   may lead, if elected
   *     a peer has more records, but another leads     waits for that peer, even when caught up
   *     another replica leads                          depends on its progress: STEPS_OF_FOLLOWER
   *     a peer is known to have more records           the last two rows decide
   *     a peer is known to have fewer records          may lead
   *     all peers are offline, as after a power cut    reports itself online, and leads if elected
   *     unclean elections are allowed                  leaves the ISR and ELR
   *     otherwise                                      reports itself offline, but stays in the ISR or ELR
   */
  #step({ placement, progress, uncleanAllowed, nowMs }: PartitionMetadataAndCatchUp): Step {
    const state = this.#completeness;
    if (!isIneligible(state)) return 'eligible';
    const localId = this.#localId;
    const { isr, elr, offline, leader } = placement;
    const members = [...isr, ...elr];
    const peers = members.filter((id) => id !== localId);
    if (peers.length === members.length || peers.length === 0) return 'eligible';
    const isBehind =
      state.kind === 'behind' && nowMs < state.untilMs && peers.includes(state.longer);
    if (leader !== localId && leader !== NO_BROKER) {
      if (isBehind && leader !== state.longer && progress === 'caughtUp') return 'waits';
      return STEPS_OF_FOLLOWER[progress];
    }
    const isReported = offline.includes(localId);
    if (!isBehind && peers.some((id) => id === state.shorter)) return 'eligible';
    if (!isBehind && peers.every((id) => offline.includes(id))) {
      if (isReported) return 'leaves';
      return leader === localId ? 'eligible' : 'waits';
    }
    if (uncleanAllowed) return 'leaves';
    return isReported ? 'waits' : 'ineligible';
  }
}

const isIneligible = (state: Completeness): state is Extract<Completeness, Ineligible> =>
  state.kind === 'truncated' || state.kind === 'behind' || state.kind === 'restored';
