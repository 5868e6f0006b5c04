/**
 * The leader's view of a partition, without I/O: what each replica has on stable storage, the
 * resulting high watermark, and the in-sync set changes to propose to the controller.
 *
 *     local append ─┐                                  ┌─> high watermark (waiting produces, fetches)
 *     local fsync ──┼─> synced end per replica ──> min ┤
 *     reports ──────┘                                  └─> proposals to the controller (grow, shrink)
 *
 * While a proposal is pending, the leader cannot know whether the controller has accepted it. So
 * the high watermark waits for the members of the current and the proposed set ("maximal" set), but
 * min.insync.replicas is checked against the current one. A proposal ends in one of these ways:
 *
 *     pending ──accepted──> committed (new partition epoch)
 *        │ ───refused────> dropped   (the controller has certainly not applied it)
 *        │ ───unknown────> pending, sent again unchanged (same partition epoch, so only one copy can win)
 *        └ ───image with a higher partition epoch──> the image replaces it
 *
 * The high watermark never decreases (invariants P3 and P6), and advances only while there are
 * enough in-sync replicas and no eligible leaders beside them (`elr`). A follower joins the in-sync
 * set only if it has reported a durable log end at or beyond both the high watermark and the start
 * of the epoch, and the current metadata shows its broker as not fenced (invariant P4).
 * A follower on a degraded broker is in the set only while the partition needs it.
 */
import { assert } from '@relevo/base/assert';
import type { BrokerEpoch, BrokerId, LeaderEpoch, Offset, PartitionEpoch } from '@relevo/base/ids';
import { meetsMinInSyncReplicasAndRacks } from '@relevo/base/in-sync';
import type { MinInSyncRacksRule } from '@relevo/base/in-sync';

/**
 * What the controller has decided about a partition. It is the same on every broker at a given
 * partition epoch.
 */
export interface PartitionState {
  readonly leaderEpoch: LeaderEpoch;
  readonly partitionEpoch: PartitionEpoch;
  readonly replicas: readonly BrokerId[];
  readonly isr: readonly BrokerId[];
  /**
   * Eligible leader replicas (KIP-966): they have left the ISR, but may be elected because they
   * have every committed record. To keep that true, the leader commits no new records while this
   * list is not empty.
   */
  readonly elr: readonly BrokerId[];
  /** Replicas whose logs cannot be used. */
  readonly offline: readonly BrokerId[];
  /** Set during a reassignment. `to` lists the replicas that remain at its end. */
  readonly move?: { readonly to: readonly BrokerId[] } | undefined;
}

/** A broker in one metadata image. */
export interface BrokerEpochAndHealth {
  readonly epoch: BrokerEpoch;
  /** Registered but not able to serve: fenced or shutting down. */
  readonly fenced: boolean;
  /** Whether the broker is marked as slow, so that it is kept out of the ISR where possible. Default: false. */
  readonly isDegraded?: boolean;
  /**
   * When this follower broker last made progress in starting its replicas: one of them subscribed
   * to the local broker, or synced its first record. Starting thousands of replicas takes long. So
   * while this time is recent, the broker's still empty replicas may stay in the ISR. Default:
   * never.
   */
  readonly tookUpMs?: number | undefined;
}

/** Looks up a broker. All answers come from the same metadata image. */
export type BrokerEpochAndHealthLookup = (broker: BrokerId) => BrokerEpochAndHealth | undefined;

export interface LeaderReplicaOptions {
  readonly localId: BrokerId;
  /** A follower that lags for this long leaves the in-sync set. Usually 5,000. */
  readonly replicaLagMs: number;
  /**
   * While this returns true, the high watermark does not advance. Call `LeaderReplica.onWatermarkUnfrozen`
   * when the hold ends. Default: never held.
   */
  readonly isHeld?: () => boolean;
}

export interface LeaderReplicaInitialState {
  readonly state: PartitionState;
  /** `min.insync.replicas`; limited to the number of replicas. */
  readonly minIsr: number;
  /** How many racks the in-sync replicas must span. Default: racks do not matter. */
  readonly racks?: MinInSyncRacksRule;
  /** End of the log when this leader epoch began. */
  readonly epochStartOffset: Offset;
  readonly syncedEndOffset: Offset;
  /** The last high watermark that this broker knew for the partition. */
  readonly highWatermark: Offset;
}

export interface FollowerReport {
  readonly brokerId: BrokerId;
  /** The follower's broker epoch, from the stream on which the report arrived. */
  readonly brokerEpoch: BrokerEpoch;
  readonly leaderEpoch: LeaderEpoch;
  readonly syncedEndOffset: Offset;
}

/**
 * The result of handling a follower's report of its synced log end offset.
 *
 *     stale         ignored, because it has another leader epoch or an older broker epoch
 *     beyondEnd     the offset is beyond the leader's log end; the caller should end the stream
 *     lostRecords   the follower has lost committed records, and must leave the ISR
 *     held          accepted, and the high watermark is unchanged
 *     advanced      accepted, and the high watermark has advanced
 */
export type FollowerReportVerdict = 'stale' | 'beyondEnd' | 'lostRecords' | 'held' | 'advanced';

export interface IsrMember {
  readonly brokerId: BrokerId;
  readonly brokerEpoch: BrokerEpoch;
}

export interface IsrProposal {
  readonly leaderEpoch: LeaderEpoch;
  /** The partition epoch on which the proposal is based. */
  readonly partitionEpoch: PartitionEpoch;
  readonly isr: readonly IsrMember[];
  readonly joining: readonly BrokerId[];
  readonly leaving: readonly BrokerId[];
  /**
   * Tells the controller not to complete the reassignment yet. A replica that would be removed has
   * not contacted this leader, and may believe that it is still the leader. If records were
   * committed without that replica, it would give clients an outdated end offset (invariant P7).
   */
  readonly keepsMove?: boolean;
}

export type IsrOutcome =
  | {
      readonly kind: 'accepted';
      readonly partitionEpoch: PartitionEpoch;
      readonly isr: readonly BrokerId[];
      readonly elr: readonly BrokerId[];
    }
  /** The controller has not applied the proposal, and will not. */
  | { readonly kind: 'refused' }
  /** The controller refused a retry of this ISR change, but may still apply the first, unanswered request. */
  | { readonly kind: 'doubtful' }
  /** The request got no answer, or had a stale partition epoch. A metadata update will show the actual ISR. */
  | { readonly kind: 'unknown' };

/** The `syncedEnd` of a follower that has not reported in this leader epoch yet. */
const NO_REPORT = -1;
/**
 * Pause after the controller has refused an ISR proposal, so that two nodes that disagree do not
 * keep each other busy.
 */
export const ISR_PROPOSAL_PAUSE_MS = 250;
/** How long a follower whose broker was fenced or has restarted may take to catch up before it leaves the ISR. */
export const FOLLOWER_RESTART_GRACE_MS = 1_000;

/**
 * A broker may take long to start all its replicas. Meanwhile, a follower on it that has no records
 * yet may stay in the ISR for up to this many times the usual lag limit.
 */
const TAKING_UP_LAGS_MAX = 12;

/** A follower on a slow broker is dropped from the ISR only if at least this many replicas remain in it. */
const COPIES_MIN = 2;

interface Follower {
  readonly brokerId: BrokerId;
  brokerEpoch: BrokerEpoch;
  /** The follower's durable log end; NO_REPORT until its first report in this leader epoch. */
  syncedEnd: number;
  /** The last time at which the follower had everything that the leader had. */
  lastCaughtUpMs: number;
  /** Whether the follower has told the leader that it stopped replicating. Its next progress report resets this. */
  hasLeft: boolean;
  /** When the follower's broker was first seen as fenced; undefined if it is not fenced. */
  awaySinceMs: number | undefined;
  /**
   * A sample of the leader's log end offset, taken at `markMs`. If the follower reaches an offset
   * that was sampled two seconds ago, it is at most two seconds behind.
   */
  markOffset: number;
  markMs: number;
  /**
   * Whether the high watermark waits for this follower: it is in the committed or pending in-sync
   * set, or in an earlier proposal that may still be applied.
   */
  holdsBack: boolean;
  inSync: boolean;
}

export class LeaderReplica {
  readonly leaderEpoch: LeaderEpoch;
  readonly epochStartOffset: Offset;
  readonly #options: LeaderReplicaOptions;
  #partitionEpoch: PartitionEpoch;
  #replicas: readonly BrokerId[];
  #isr: readonly BrokerId[];
  #elr: readonly BrokerId[];
  #offline: readonly BrokerId[];
  #move: PartitionState['move'];
  #pending: IsrProposal | undefined;
  /** The members of ISRs that this leader proposed without getting an answer. The controller may still apply them. */
  readonly #unconfirmedIsrMembers = new Set<BrokerId>();
  #minIsr: number;
  #racks: MinInSyncRacksRule | undefined;
  #logEnd: Offset;
  #syncedEnd: Offset;
  #highWatermark: Offset;
  #followers: Follower[] = [];
  #proposeNotBeforeMs = 0;
  #handOverNotBeforeMs = 0;

  constructor(options: LeaderReplicaOptions, start: LeaderReplicaInitialState, nowMs: number) {
    assert(start.highWatermark <= start.epochStartOffset, 'the high watermark is within the log', {
      ...start,
    });
    assert(start.syncedEndOffset <= start.epochStartOffset, 'the synced end is within the log');
    this.#options = options;
    this.leaderEpoch = start.state.leaderEpoch;
    this.epochStartOffset = start.epochStartOffset;
    this.#partitionEpoch = start.state.partitionEpoch;
    this.#replicas = start.state.replicas;
    this.#isr = start.state.isr;
    this.#elr = start.state.elr;
    this.#offline = start.state.offline;
    this.#move = start.state.move;
    this.#minIsr = start.minIsr;
    this.#racks = start.racks;
    this.#logEnd = start.epochStartOffset;
    this.#syncedEnd = start.syncedEndOffset;
    this.#highWatermark = start.highWatermark;
    this.#assertIsr();
    this.#alignFollowers(nowMs);
    this.#advanceHighWatermark();
  }

  get highWatermark(): Offset {
    return this.#highWatermark;
  }
  get logEndOffset(): Offset {
    return this.#logEnd;
  }
  get syncedEndOffset(): Offset {
    return this.#syncedEnd;
  }
  get partitionEpoch(): PartitionEpoch {
    return this.#partitionEpoch;
  }
  /** The in-sync set committed by the controller. */
  get isr(): readonly BrokerId[] {
    return this.#isr;
  }
  get replicas(): readonly BrokerId[] {
    return this.#replicas;
  }
  get isMoving(): boolean {
    return this.#move !== undefined;
  }
  /** The pending proposal. Send it again after an unknown outcome. */
  get pendingProposal(): IsrProposal | undefined {
    return this.#pending;
  }
  /** Number of in-sync replicas that an acknowledgement needs. */
  get minIsr(): number {
    return Math.min(this.#minIsr, this.#replicas.length);
  }
  get racks(): MinInSyncRacksRule | undefined {
    return this.#racks;
  }
  /** Whether an ISR of just these replicas would satisfy `min.insync.replicas` and `min.insync.racks`. */
  satisfiesMinIsr(ids: readonly BrokerId[]): boolean {
    return meetsMinInSyncReplicasAndRacks(ids, Math.max(1, this.minIsr), this.#racks);
  }
  /**
   * Whether enough replicas are in sync to commit records. If not, refuse acks=all before the
   * append (NOT_ENOUGH_REPLICAS).
   */
  get hasEnoughInSync(): boolean {
    return this.satisfiesMinIsr(this.#isr) && this.#elr.length === 0;
  }
  /** Whether the ISR would still be large enough for acks=all writes without this leader. */
  get isDispensable(): boolean {
    return this.satisfiesMinIsr(this.#isr.filter((id) => id !== this.#options.localId));
  }
  /**
   * Whether this leader is sure that no record beyond its high watermark is committed. A new
   * leader, for example, is not sure at first. While false, requests for the latest offset get
   * OFFSET_NOT_AVAILABLE.
   */
  get knowsLatest(): boolean {
    return this.#highWatermark >= this.epochStartOffset && !this.#mayBeRemoved;
  }

  /**
   * Whether this broker may have lost the partition without knowing it. An ISR proposal can
   * complete a reassignment that removes this broker. Until the controller answers, another leader
   * may therefore already be committing records.
   */
  get #mayBeRemoved(): boolean {
    const isOpen = this.#pending !== undefined || this.#unconfirmedIsrMembers.size > 0;
    return isOpen && this.#move?.to.includes(this.#options.localId) === false;
  }

  /** The members of the ISR and the eligible leader replicas (ELR), except this leader. */
  get peers(): readonly BrokerId[] {
    return [...this.#isr, ...this.#elr].filter((id) => id !== this.#options.localId);
  }

  /**
   * The other replicas that could win a clean election: members of the ISR and ELR, and of any
   * proposed ISR, which the controller may have accepted without this leader knowing.
   */
  get successors(): readonly BrokerId[] {
    return this.#followers
      .filter(({ brokerId, holdsBack }) => holdsBack || this.#elr.includes(brokerId))
      .map(({ brokerId }) => brokerId);
  }

  /**
   * Whether every other in-sync replica and eligible leader replica has reported its log end in
   * this leader epoch.
   */
  get hasHeardAll(): boolean {
    return this.peers.every((id) => this.followerEnd(id) !== undefined);
  }

  /** Whether every follower in the ISR has reported its log end offset in this leader epoch. */
  get hasHeardInSync(): boolean {
    return this.#followers.every(({ inSync, syncedEnd }) => !inSync || syncedEnd !== NO_REPORT);
  }

  /**
   * Whether another ISR or ELR member may still have uncommitted records of an earlier leader that
   * this log lacks. If that replica were elected, those records would reappear.
   */
  get mayLackRecords(): boolean {
    const hasCommitted = this.#highWatermark > this.epochStartOffset;
    return this.leaderEpoch > 0 && !hasCommitted && !this.hasHeardAll;
  }

  /** The leader has appended records to the page cache. */
  appended(endOffset: Offset, nowMs: number): void {
    assert(endOffset > this.#logEnd, 'an append increases the log end', {
      endOffset,
      logEnd: this.#logEnd,
    });
    const before = this.#logEnd;
    this.#logEnd = endOffset;
    for (const follower of this.#followers) {
      if (follower.syncedEnd < before) continue;
      follower.lastCaughtUpMs = nowMs;
      follower.markOffset = endOffset;
      follower.markMs = nowMs;
    }
  }

  /**
   * The leader's log is on stable storage up to `endOffset`. Returns true if the high watermark
   * advanced.
   */
  synced(endOffset: Offset): boolean {
    assert(endOffset <= this.#logEnd, 'the synced end is not beyond the log end', { endOffset });
    if (endOffset <= this.#syncedEnd) return false;
    this.#syncedEnd = endOffset;
    return this.#advanceHighWatermark();
  }

  /**
   * A follower reports the end of its durable log. Before the first report on a stream, the caller
   * must have compared epochs (see divergence.ts): only then does the same offset mean the same
   * records.
   */
  report(report: FollowerReport, nowMs: number): FollowerReportVerdict {
    if (report.leaderEpoch !== this.leaderEpoch) return 'stale';
    const follower = this.#followers.find(({ brokerId }) => brokerId === report.brokerId);
    if (follower === undefined || report.brokerEpoch < follower.brokerEpoch) return 'stale';
    if (report.syncedEndOffset > this.#logEnd) return 'beyondEnd';
    follower.brokerEpoch = report.brokerEpoch;
    follower.hasLeft = false;
    follower.syncedEnd = report.syncedEndOffset;
    if (follower.inSync && report.syncedEndOffset < this.#highWatermark) {
      follower.lastCaughtUpMs = -Infinity;
      follower.markOffset = this.#logEnd;
      follower.markMs = nowMs;
      return 'lostRecords';
    }
    if (report.syncedEndOffset >= this.#logEnd) {
      follower.lastCaughtUpMs = nowMs;
    } else if (report.syncedEndOffset >= follower.markOffset) {
      follower.lastCaughtUpMs = Math.max(follower.lastCaughtUpMs, follower.markMs);
      follower.markOffset = this.#logEnd;
      follower.markMs = nowMs;
    }
    return this.#advanceHighWatermark() ? 'advanced' : 'held';
  }

  /**
   * The follower has announced that it no longer copies, for example because its log failed. It
   * counts as lagging at once, without the usual lag time.
   */
  followerLeft(brokerId: BrokerId): void {
    const follower = this.#followers.find((each) => each.brokerId === brokerId);
    if (follower === undefined) return;
    follower.hasLeft = true;
    follower.syncedEnd = NO_REPORT;
    follower.lastCaughtUpMs = -Infinity;
    follower.markMs = -Infinity;
  }

  /**
   * Call it when a follower's broker has registered again. The log end that the follower reported
   * before no longer counts. To stay in the ISR, it must catch up within `FOLLOWER_RESTART_GRACE_MS` instead
   * of the usual lag time.
   */
  onFollowerRestarted(brokerId: BrokerId, brokerEpoch: BrokerEpoch, nowMs: number): void {
    const follower = this.#followers.find((each) => each.brokerId === brokerId);
    if (follower === undefined || brokerEpoch <= follower.brokerEpoch) return;
    follower.brokerEpoch = brokerEpoch;
    follower.syncedEnd = NO_REPORT;
    const graceMs = Math.min(FOLLOWER_RESTART_GRACE_MS, this.#options.replicaLagMs);
    const givenMs = nowMs + graceMs - this.#options.replicaLagMs;
    follower.lastCaughtUpMs = Math.min(follower.lastCaughtUpMs, givenMs);
    follower.markMs = follower.lastCaughtUpMs;
  }

  /**
   * Returns the ISR change to propose to the controller, or undefined if none is needed or an
   * earlier one is still pending. If `admits` is `peers`, only eligible leader replicas may join.
   * Set `awaitsHandOver` if a reassignment needs a proposal from this leader to complete. Then even
   * an unchanged ISR is proposed.
   */
  proposeIsr(
    brokers: BrokerEpochAndHealthLookup,
    nowMs: number,
    admits: 'any' | 'peers' = 'any',
    awaitsHandOver = false,
  ): IsrProposal | undefined {
    if (this.#pending !== undefined || nowMs < this.#proposeNotBeforeMs) return undefined;
    const joining: BrokerId[] = [];
    const leaving: BrokerId[] = [];
    for (const follower of this.#followers) {
      if (follower.inSync) {
        if (this.#isLagging(follower, brokers, nowMs)) leaving.push(follower.brokerId);
      } else if (this.#mayJoin(follower, brokers)) {
        if (admits === 'any' || this.#elr.includes(follower.brokerId))
          joining.push(follower.brokerId);
      }
    }
    this.#excludeDegradedFollowers(brokers, joining, leaving);
    // If the outcome of an earlier ISR proposal is unknown, propose even an unchanged ISR. That
    // increments the partition epoch, so the earlier proposal can no longer be applied.
    const settles = this.#unconfirmedIsrMembers.size > 0;
    const handsOver =
      awaitsHandOver &&
      nowMs >= this.#handOverNotBeforeMs &&
      !this.#awaitsOutgoingReplicaReport(this.#isr);
    if (joining.length === 0 && leaving.length === 0 && !settles && !handsOver) return undefined;
    if (handsOver) this.#handOverNotBeforeMs = nowMs + ISR_PROPOSAL_PAUSE_MS;
    const members = this.#isr.filter((id) => !leaving.includes(id)).concat(joining);
    const isr: IsrMember[] = [];
    for (const brokerId of members) {
      const view = brokers(brokerId);
      // This broker is missing from the metadata image. Propose nothing: the next image will remove
      // it from the ISR.
      if (view === undefined) return undefined;
      isr.push({ brokerId, brokerEpoch: view.epoch });
    }
    this.#pending = {
      leaderEpoch: this.leaderEpoch,
      partitionEpoch: this.#partitionEpoch,
      isr,
      joining,
      leaving,
      ...(this.#awaitsOutgoingReplicaReport(members) && { keepsMove: true }),
    };
    this.#markMembers();
    return this.#pending;
  }

  /**
   * Edits a planned ISR change (`joining`, `leaving`) to keep followers on slow brokers out of the
   * ISR, if enough other replicas are in sync. The target replicas of a reassignment are exempt,
   * because the reassignment cannot finish until they are in the ISR.
   */
  #excludeDegradedFollowers(
    brokers: BrokerEpochAndHealthLookup,
    joining: BrokerId[],
    leaving: BrokerId[],
  ): void {
    for (const { brokerId, inSync } of this.#followers) {
      const isMember = inSync ? !leaving.includes(brokerId) : joining.includes(brokerId);
      if (!isMember || brokers(brokerId)?.isDegraded !== true) continue;
      if (this.#move?.to.includes(brokerId) === true) continue;
      const others = this.#isr.filter(
        (id) =>
          id !== brokerId &&
          !leaving.includes(id) &&
          !this.#offline.includes(id) &&
          brokers(id)?.fenced === false,
      );
      const canSpare = others.length >= COPIES_MIN && this.satisfiesMinIsr(others);
      if (!canSpare) continue;
      if (!inSync) joining.splice(joining.indexOf(brokerId), 1);
      // Remove the follower only once all ISR members have contacted this leader. One that has not
      // may believe that it is still the leader. If records were committed without it, it would
      // give clients an outdated end offset (invariant P7).
      else if (this.hasHeardInSync) leaving.push(brokerId);
    }
  }

  #awaitsOutgoingReplicaReport(members: readonly BrokerId[]): boolean {
    return this.#followers.some(
      ({ brokerId, syncedEnd }) =>
        this.#move?.to.includes(brokerId) === false &&
        members.includes(brokerId) &&
        syncedEnd === NO_REPORT,
    );
  }

  /** Handles the outcome of a proposal. Returns true if the high watermark advanced. */
  onIsrOutcome(proposal: IsrProposal, outcome: IsrOutcome, nowMs: number): boolean {
    if (outcome.kind === 'accepted') {
      return this.#applyCommittedIsr(outcome, nowMs);
    }
    // Keep waiting if the outcome is unknown, or if this is a late answer to an earlier ISR
    // proposal.
    if (outcome.kind === 'unknown' || this.#pending !== proposal) return false;
    if (outcome.kind === 'doubtful') {
      for (const { brokerId } of proposal.isr) this.#unconfirmedIsrMembers.add(brokerId);
    }
    this.#pending = undefined;
    this.#proposeNotBeforeMs = nowMs + ISR_PROPOSAL_PAUSE_MS;
    this.#markMembers();
    return this.#advanceHighWatermark();
  }

  /** Applies changed metadata or settings within this leader epoch. Returns true if the high watermark advanced. */
  applyState(
    state: PartitionState,
    minIsr: number,
    nowMs: number,
    racks?: MinInSyncRacksRule,
  ): boolean {
    assert(state.leaderEpoch === this.leaderEpoch, 'a new leader epoch needs a new LeaderReplica', {
      is: this.leaderEpoch,
      image: state.leaderEpoch,
    });
    this.#minIsr = minIsr;
    this.#racks = racks;
    if (state.partitionEpoch > this.#partitionEpoch) {
      this.#replicas = state.replicas;
      this.#alignFollowers(nowMs);
    }
    if (state.partitionEpoch >= this.#partitionEpoch) {
      this.#offline = state.offline;
      this.#move = state.move;
    }
    return this.#applyCommittedIsr(state, nowMs) || this.#advanceHighWatermark();
  }

  /** Call it when the high watermark is no longer frozen by `options.isHeld`. Returns true if it then advances. */
  onWatermarkUnfrozen(): boolean {
    return this.#advanceHighWatermark();
  }

  /** The time at which the ISR must next be checked, for example for a lagging follower; Infinity for never. */
  nextDeadlineMs(): number {
    let next =
      this.#unconfirmedIsrMembers.size > 0 || this.isMoving ? this.#proposeNotBeforeMs : Infinity;
    for (const follower of this.#followers) {
      if (!follower.inSync || follower.syncedEnd >= this.#logEnd) continue;
      next = Math.min(next, follower.lastCaughtUpMs + this.#options.replicaLagMs);
    }
    return next;
  }

  /** Whether the partition is idle: all records are committed, and no ISR change is pending or expected. */
  get isIdle(): boolean {
    const isCommitted = this.hasEnoughInSync && this.#highWatermark === this.#logEnd;
    return isCommitted && this.#pending === undefined && this.nextDeadlineMs() === Infinity;
  }

  /** The replicas known to have everything below `offset` on stable storage. */
  replicasSyncedTo(offset: Offset): BrokerId[] {
    const on: BrokerId[] = this.#syncedEnd >= offset ? [this.#options.localId] : [];
    for (const follower of this.#followers) {
      if (follower.syncedEnd >= offset) on.push(follower.brokerId);
    }
    return on;
  }

  /** The durable log end of a follower; undefined before its first report. */
  followerEnd(brokerId: BrokerId): Offset | undefined {
    const follower = this.#followers.find((each) => each.brokerId === brokerId);
    if (follower === undefined || follower.syncedEnd === NO_REPORT) return undefined;
    return follower.syncedEnd as Offset;
  }

  #applyCommittedIsr(
    { partitionEpoch, isr, elr }: Pick<PartitionState, 'partitionEpoch' | 'isr' | 'elr'>,
    nowMs: number,
  ): boolean {
    if (partitionEpoch <= this.#partitionEpoch) return false;
    this.#partitionEpoch = partitionEpoch;
    this.#isr = isr;
    this.#elr = elr;
    this.#pending = undefined;
    this.#unconfirmedIsrMembers.clear();
    this.#assertIsr();
    for (const follower of this.#followers) {
      const joins = !follower.inSync && isr.includes(follower.brokerId);
      // Reset the lag timer of a follower that joins the ISR, unless it has stopped replicating
      // meanwhile.
      if (joins && !follower.hasLeft) follower.lastCaughtUpMs = nowMs;
    }
    this.#markMembers();
    return this.#advanceHighWatermark();
  }

  /**
   * Advances the high watermark to the lowest synced offset among the members of the ISR and of any
   * proposed ISR that may still take effect. Does nothing while too few replicas are in sync.
   */
  #advanceHighWatermark(): boolean {
    if (!this.hasEnoughInSync) return false;
    let lowest: number = this.#syncedEnd;
    for (const follower of this.#followers) {
      if (follower.holdsBack && follower.syncedEnd < lowest) lowest = follower.syncedEnd;
    }
    if (lowest <= this.#highWatermark || this.#options.isHeld?.() === true) return false;
    assert(
      lowest <= this.#syncedEnd && lowest <= this.#logEnd,
      'the high watermark is within the log',
    );
    // Safe cast: the minimum of checked offsets.
    this.#highWatermark = lowest as Offset;
    return true;
  }

  /**
   * Whether an in-sync follower has lagged for so long that it must leave the ISR. A follower
   * without any records gets more time while its broker is still starting other replicas. The extra
   * time is limited, because the broker may be unable to start this particular replica.
   */
  #isLagging(follower: Follower, brokers: BrokerEpochAndHealthLookup, nowMs: number): boolean {
    if (follower.syncedEnd >= this.#logEnd) return false;
    const { replicaLagMs } = this.#options;
    const behindMs = nowMs - follower.lastCaughtUpMs;
    // A fenced broker can still be in the ISR after an outage of all brokers. It may never return,
    // so it gets only a short grace period.
    const isAway = brokers(follower.brokerId)?.fenced === true;
    follower.awaySinceMs = isAway ? (follower.awaySinceMs ?? nowMs) : undefined;
    const awayMs = nowMs - (follower.awaySinceMs ?? Infinity);
    if (awayMs >= Math.min(FOLLOWER_RESTART_GRACE_MS, replicaLagMs)) return true;
    if (behindMs < replicaLagMs) return false;
    const hasNothing = follower.syncedEnd <= 0 && !follower.hasLeft;
    if (!hasNothing || behindMs >= TAKING_UP_LAGS_MAX * replicaLagMs) return true;
    return nowMs - (brokers(follower.brokerId)?.tookUpMs ?? -Infinity) >= replicaLagMs;
  }

  /**
   * Whether a follower may join the ISR. It must have synced up to both the high watermark and the
   * start of this leader epoch, and must not be offline. Its broker must not be fenced, and must
   * not have registered again since the follower's last report.
   */
  #mayJoin(follower: Follower, brokers: BrokerEpochAndHealthLookup): boolean {
    if (follower.syncedEnd < Math.max(this.#highWatermark, this.epochStartOffset)) return false;
    if (this.#offline.includes(follower.brokerId)) return false;
    const view = brokers(follower.brokerId);
    return view !== undefined && !view.fenced && view.epoch === follower.brokerEpoch;
  }

  #alignFollowers(nowMs: number): void {
    this.#followers = this.#replicas
      .filter((id) => id !== this.#options.localId)
      .map(
        (id) => this.#followers.find(({ brokerId }) => brokerId === id) ?? newFollower(id, nowMs),
      );
    this.#markMembers();
  }

  #markMembers(): void {
    for (const follower of this.#followers) {
      follower.inSync = this.#isr.includes(follower.brokerId);
      follower.holdsBack =
        follower.inSync ||
        this.#unconfirmedIsrMembers.has(follower.brokerId) ||
        (this.#pending?.isr.some(({ brokerId }) => brokerId === follower.brokerId) ?? false);
    }
  }

  #assertIsr(): void {
    const facts = { isr: this.#isr, replicas: this.#replicas, leader: this.#options.localId };
    assert(this.#isr.includes(this.#options.localId), 'the leader is in its in-sync set', facts);
    assert(
      this.#isr.every((id) => this.#replicas.includes(id)),
      'in-sync replicas are replicas',
      facts,
    );
  }
}

const newFollower = (brokerId: BrokerId, nowMs: number): Follower => ({
  brokerId,
  brokerEpoch: -1 as BrokerEpoch,
  syncedEnd: NO_REPORT,
  lastCaughtUpMs: nowMs,
  hasLeft: false,
  awaySinceMs: undefined,
  markOffset: 0,
  markMs: nowMs,
  holdsBack: false,
  inSync: false,
});
