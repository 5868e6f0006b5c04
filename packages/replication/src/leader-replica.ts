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
import { isEnoughInSync } from '@relevo/base/in-sync';
import type { RackRule } from '@relevo/base/in-sync';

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
export interface BrokerView {
  readonly epoch: BrokerEpoch;
  /** Registered but not able to serve: fenced or shutting down. */
  readonly fenced: boolean;
  /** Whether the broker is marked as slow, so that it is kept out of the ISR where possible. Default: false. */
  readonly isDegraded?: boolean;
  /**
   * The last time at which one of the broker's replicas subscribed to this leader or synced its
   * first record. It shows that the broker is still starting replicas, which takes long if there
   * are many. Default: never.
   */
  readonly tookUpMs?: number | undefined;
}

/** Looks up a broker. All answers come from the same metadata image. */
export type BrokerViews = (broker: BrokerId) => BrokerView | undefined;

export interface LeaderReplicaOptions {
  readonly localId: BrokerId;
  /** A follower that lags for this long leaves the in-sync set. Usually 5,000. */
  readonly replicaLagMs: number;
  /**
   * While this returns true, the high watermark does not advance. Call `LeaderReplica.released`
   * when the hold ends. Default: never held.
   */
  readonly isHeld?: () => boolean;
}

export interface LeaderStart {
  readonly state: PartitionState;
  /** `min.insync.replicas`; limited to the number of replicas. */
  readonly minIsr: number;
  /** How many racks the in-sync replicas must span. Default: racks do not matter. */
  readonly racks?: RackRule;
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
 * What the leader has made of a follower's report of its durable log end.
 *
 * `stale`: from another leader epoch or an older broker epoch; ignored.
 * `beyondEnd`: the follower claims records that this leader never had; the caller should end the
 * stream.
 * `lostRecords`: an in-sync replica has lost committed records and must leave the in-sync set.
 * `held`: the high watermark did not change.
 * `advanced`: the high watermark advanced.
 */
export type ReportVerdict = 'stale' | 'beyondEnd' | 'lostRecords' | 'held' | 'advanced';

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
   * Tells the controller not to complete the reassignment yet. An in-sync replica that it would
   * remove has not reported to this leader, and may believe that it still leads. Records committed
   * without that replica would make the log end that it tells clients stale, which invariant P7
   * forbids.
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
  /** The controller refused this ISR change, but an earlier, unanswered attempt may still be applied. */
  | { readonly kind: 'doubtful' }
  /** The request got no answer, or had a stale partition epoch. A metadata update will show the actual ISR. */
  | { readonly kind: 'unknown' };

/** The `syncedEnd` of a follower that has not reported in this leader epoch yet. */
const NO_REPORT = -1;
/**
 * Pause after the controller has refused an ISR proposal, so that two nodes that disagree do not
 * keep each other busy.
 */
export const PROPOSAL_PAUSE_MS = 250;
/** How long a fenced or newly registered in-sync replica may take to report its position. */
export const RESTART_GRACE_MS = 1_000;

/**
 * An empty follower whose broker is still starting other replicas stays in the in-sync set for at
 * most this many times `replicaLagMs`.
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
  /** The follower has announced that it no longer copies, and has not reported since. */
  hasLeft: boolean;
  /** When the follower's broker was first seen as fenced; undefined if it is not fenced. */
  awaySinceMs: number | undefined;
  /**
   * The leader's log end at the time `markMs`. A lagging follower that reaches this offset counts
   * as caught up as of that time.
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
  /**
   * The brokers named in earlier ISR proposals that the controller may still apply at this
   * partition epoch.
   */
  readonly #doubtful = new Set<BrokerId>();
  #minIsr: number;
  #racks: RackRule | undefined;
  #logEnd: Offset;
  #syncedEnd: Offset;
  #highWatermark: Offset;
  #followers: Follower[] = [];
  #proposeNotBeforeMs = 0;
  #handOverNotBeforeMs = 0;

  constructor(options: LeaderReplicaOptions, start: LeaderStart, nowMs: number) {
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
    this.#advance();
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
  get racks(): RackRule | undefined {
    return this.#racks;
  }
  /** Whether these replicas alone could acknowledge records. */
  areEnough(ids: readonly BrokerId[]): boolean {
    return isEnoughInSync(ids, Math.max(1, this.minIsr), this.#racks);
  }
  /**
   * Whether enough replicas are in sync to commit records. If not, refuse acks=all before the
   * append (NOT_ENOUGH_REPLICAS).
   */
  get hasEnoughInSync(): boolean {
    return this.areEnough(this.#isr) && this.#elr.length === 0;
  }
  /** Whether the ISR would still be large enough for acks=all writes without this leader. */
  get isDispensable(): boolean {
    return this.areEnough(this.#isr.filter((id) => id !== this.#options.localId));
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
   * Whether an unanswered ISR proposal may have completed a reassignment that removes this broker
   * from the partition. If so, a new leader may already be committing records, even while this
   * broker's lease is still valid.
   */
  get #mayBeRemoved(): boolean {
    const isOpen = this.#pending !== undefined || this.#doubtful.size > 0;
    return isOpen && this.#move?.to.includes(this.#options.localId) === false;
  }

  /** The other replicas that should have all acknowledged records: in sync, or eligible leaders. */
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
    return this.#advance();
  }

  /**
   * A follower reports the end of its durable log. Before the first report on a stream, the caller
   * must have compared epochs (see divergence.ts): only then does the same offset mean the same
   * records.
   */
  report(report: FollowerReport, nowMs: number): ReportVerdict {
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
    return this.#advance() ? 'advanced' : 'held';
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
   * before no longer counts. To stay in the ISR, it must catch up within `RESTART_GRACE_MS` instead
   * of the usual lag time.
   */
  restarted(brokerId: BrokerId, brokerEpoch: BrokerEpoch, nowMs: number): void {
    const follower = this.#followers.find((each) => each.brokerId === brokerId);
    if (follower === undefined || brokerEpoch <= follower.brokerEpoch) return;
    follower.brokerEpoch = brokerEpoch;
    follower.syncedEnd = NO_REPORT;
    const graceMs = Math.min(RESTART_GRACE_MS, this.#options.replicaLagMs);
    const givenMs = nowMs + graceMs - this.#options.replicaLagMs;
    follower.lastCaughtUpMs = Math.min(follower.lastCaughtUpMs, givenMs);
    follower.markMs = follower.lastCaughtUpMs;
  }

  /**
   * Returns the ISR change to propose to the controller, or undefined if none is needed or one is
   * pending. The proposal is pending until `isrOutcome` or `applyState` ends it. If `admits` is
   * `peers`, only eligible leader replicas may join. With `awaitsHandOver`, even an unchanged ISR
   * is proposed, because a reassignment needs a proposal from this leader to complete.
   */
  proposeIsr(
    brokers: BrokerViews,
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
    this.#spareDegraded(brokers, joining, leaving);
    // If the outcome of an earlier ISR proposal is unknown, propose even an unchanged ISR. That
    // increments the partition epoch, so the earlier proposal can no longer be applied.
    const settles = this.#doubtful.size > 0;
    const handsOver =
      awaitsHandOver && nowMs >= this.#handOverNotBeforeMs && !this.#keepsMove(this.#isr);
    if (joining.length === 0 && leaving.length === 0 && !settles && !handsOver) return undefined;
    if (handsOver) this.#handOverNotBeforeMs = nowMs + PROPOSAL_PAUSE_MS;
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
      ...(this.#keepsMove(members) && { keepsMove: true }),
    };
    this.#markMembers();
    return this.#pending;
  }

  /**
   * Keeps followers on degraded brokers out of the ISR if enough other replicas are in sync, by
   * editing `joining` and `leaving`. Targets of a reassignment are exempt, because it waits for
   * them to join.
   */
  #spareDegraded(brokers: BrokerViews, joining: BrokerId[], leaving: BrokerId[]): void {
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
      const canSpare = others.length >= COPIES_MIN && this.areEnough(others);
      if (!canSpare) continue;
      if (!inSync) joining.splice(joining.indexOf(brokerId), 1);
      // Shrink the ISR only once all its members have reported in this epoch. A silent one may be
      // the old leader, and would serve a stale log end if records were committed without it
      // (invariant P7).
      else if (this.hasHeardInSync) leaving.push(brokerId);
    }
  }

  #keepsMove(members: readonly BrokerId[]): boolean {
    return this.#followers.some(
      ({ brokerId, syncedEnd }) =>
        this.#move?.to.includes(brokerId) === false &&
        members.includes(brokerId) &&
        syncedEnd === NO_REPORT,
    );
  }

  /** Handles the outcome of a proposal. Returns true if the high watermark advanced. */
  isrOutcome(proposal: IsrProposal, outcome: IsrOutcome, nowMs: number): boolean {
    if (outcome.kind === 'accepted') {
      return this.#commit(outcome, nowMs);
    }
    // A late answer must not end a newer proposal.
    if (outcome.kind === 'unknown' || this.#pending !== proposal) return false;
    if (outcome.kind === 'doubtful') {
      for (const { brokerId } of proposal.isr) this.#doubtful.add(brokerId);
    }
    this.#pending = undefined;
    this.#proposeNotBeforeMs = nowMs + PROPOSAL_PAUSE_MS;
    this.#markMembers();
    return this.#advance();
  }

  /**
   * Applies a new image of the same leader epoch or new settings. Returns true if the high
   * watermark advanced.
   */
  applyState(state: PartitionState, minIsr: number, nowMs: number, racks?: RackRule): boolean {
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
    return this.#commit(state, nowMs) || this.#advance();
  }

  /**
   * Recomputes the high watermark after the `isHeld` option has stopped freezing it. Returns true
   * if the high watermark advanced.
   */
  released(): boolean {
    return this.#advance();
  }

  /** When `proposeIsr` may have something to propose; Infinity if nothing is expected. */
  nextDeadlineMs(): number {
    let next = this.#doubtful.size > 0 || this.isMoving ? this.#proposeNotBeforeMs : Infinity;
    for (const follower of this.#followers) {
      if (!follower.inSync || follower.syncedEnd >= this.#logEnd) continue;
      next = Math.min(next, follower.lastCaughtUpMs + this.#options.replicaLagMs);
    }
    return next;
  }

  /** Whether all records are committed, and nothing changes until the next append or message. */
  get isAtRest(): boolean {
    const isCommitted = this.hasEnoughInSync && this.#highWatermark === this.#logEnd;
    return isCommitted && this.#pending === undefined && this.nextDeadlineMs() === Infinity;
  }

  /** The replicas known to have everything below `offset` on stable storage. */
  syncedOn(offset: Offset): BrokerId[] {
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

  #commit(
    { partitionEpoch, isr, elr }: Pick<PartitionState, 'partitionEpoch' | 'isr' | 'elr'>,
    nowMs: number,
  ): boolean {
    if (partitionEpoch <= this.#partitionEpoch) return false;
    this.#partitionEpoch = partitionEpoch;
    this.#isr = isr;
    this.#elr = elr;
    this.#pending = undefined;
    this.#doubtful.clear();
    this.#assertIsr();
    for (const follower of this.#followers) {
      const joins = !follower.inSync && isr.includes(follower.brokerId);
      // Reset the lag timer of a follower that joins the ISR, unless it has stopped replicating
      // meanwhile.
      if (joins && !follower.hasLeft) follower.lastCaughtUpMs = nowMs;
    }
    this.#markMembers();
    return this.#advance();
  }

  /**
   * Advances the high watermark to the lowest synced offset among the members of the ISR and of any
   * proposed ISR that may still take effect. Does nothing while too few replicas are in sync.
   */
  #advance(): boolean {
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
  #isLagging(follower: Follower, brokers: BrokerViews, nowMs: number): boolean {
    if (follower.syncedEnd >= this.#logEnd) return false;
    const { replicaLagMs } = this.#options;
    const behindMs = nowMs - follower.lastCaughtUpMs;
    // A fenced broker can still be in the ISR after an outage of all brokers. It may never return,
    // so it gets only a short grace period.
    const isAway = brokers(follower.brokerId)?.fenced === true;
    follower.awaySinceMs = isAway ? (follower.awaySinceMs ?? nowMs) : undefined;
    const awayMs = nowMs - (follower.awaySinceMs ?? Infinity);
    if (awayMs >= Math.min(RESTART_GRACE_MS, replicaLagMs)) return true;
    if (behindMs < replicaLagMs) return false;
    const hasNothing = follower.syncedEnd <= 0 && !follower.hasLeft;
    if (!hasNothing || behindMs >= TAKING_UP_LAGS_MAX * replicaLagMs) return true;
    return nowMs - (brokers(follower.brokerId)?.tookUpMs ?? -Infinity) >= replicaLagMs;
  }

  /**
   * Whether a follower may join the ISR. It must have synced up to the high watermark and the start
   * of this leader epoch, must not be offline, and its broker must be unfenced with the broker
   * epoch under which it has reported.
   */
  #mayJoin(follower: Follower, brokers: BrokerViews): boolean {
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
        this.#doubtful.has(follower.brokerId) ||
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
