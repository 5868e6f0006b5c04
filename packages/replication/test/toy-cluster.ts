/**
 * Three replicas of one partition: the production classes with simple models of the log
 * (`toy-log.ts`), the controller, the streams and the disk. `check` throws if an invariant is violated after any step.
 */
import { assert, defined } from '@relevo/base/assert';
import type { BrokerEpoch, BrokerId, LeaderEpoch, Offset, PartitionEpoch } from '@relevo/base/ids';
import { compareWithLeaderLog } from '#compiled/divergence';
import type { ReportedLogPosition } from '#compiled/divergence';
import { FollowerReplica } from '#compiled/follower-replica';
import type { FollowerEffect, LeaderReplicationUpdate } from '#compiled/follower-replica';
import { LeaderReplica } from '#compiled/leader-replica';
import type { BrokerEpochAndHealth, IsrProposal, PartitionState } from '#compiled/leader-replica';
import { ProducePurgatory } from '#compiled/purgatory';
import { ToyLog, holds } from './toy-log.ts';
import type { Entry } from './toy-log.ts';

export const REPLICAS: readonly BrokerId[] = [1, 2, 3] as BrokerId[];
export const MIN_ISR = 2;
const LAG_MS = 50;

type Mutable<Type> = { -readonly [Key in keyof Type]: Type[Key] };

interface Image extends PartitionState {
  readonly leader: number;
  readonly brokers: ReadonlyMap<BrokerId, BrokerEpochAndHealth>;
}

type ToLeader =
  | { readonly kind: 'subscribe'; readonly epoch: LeaderEpoch; readonly at: ReportedLogPosition }
  | { readonly kind: 'ack'; readonly epoch: LeaderEpoch; readonly end: Offset };
type ToFollower = LeaderReplicationUpdate & {
  readonly base: number;
  readonly entries: readonly Entry[];
};

interface Link {
  /** Broker epoch of the follower when it connected. */
  readonly brokerEpoch: BrokerEpoch;
  readonly toLeader: ToLeader[];
  readonly toFollower: ToFollower[];
  /** End of what the leader has pushed; -1 without a subscription. */
  sent: number;
  subscribedEpoch: number;
}

export class ToyBroker {
  readonly id: BrokerId;
  log = new ToyLog();
  /** Its damaged logs, each with the leader epoch in which the new copy began. */
  readonly discarded: { readonly log: ToyLog; readonly replacedIn: LeaderEpoch }[] = [];
  alive = true;
  /** Its log cannot be used. */
  damaged = false;
  epoch: BrokerEpoch;
  image: Image;
  leader: LeaderReplica | undefined;
  follower: FollowerReplica | undefined;
  readonly waiting = new ProducePurgatory<{ offset: number; entry: Entry }>();
  link: Link | undefined;
  highWatermark = 0;
  checkpoint = 0;

  constructor(id: BrokerId, image: Image) {
    this.id = id;
    this.epoch = defined(image.brokers.get(id), 'broker').epoch;
    this.image = image;
  }
}

export class ToyCluster {
  nowMs = 0;
  readonly brokers: ToyBroker[];
  readonly images: Image[];
  /** Proposals in flight to the controller. */
  readonly requests: { from: ToyBroker; epoch: BrokerEpoch; proposal: IsrProposal }[] = [];
  readonly acked: { offset: number; entry: Entry; epoch: LeaderEpoch }[] = [];
  readonly counts = { acked: 0, elections: 0, truncations: 0, compacted: 0, shrinks: 0, grows: 0 };
  #nextValue = 1;
  #nextBrokerEpoch = 10;
  readonly #written = new Map<string, number>();

  constructor() {
    const first: Image = {
      leader: 1,
      leaderEpoch: 0 as LeaderEpoch,
      partitionEpoch: 0 as PartitionEpoch,
      replicas: REPLICAS,
      isr: REPLICAS,
      elr: [],
      offline: [],
      brokers: new Map(
        REPLICAS.map((id) => [id, { epoch: id as number as BrokerEpoch, fenced: false }]),
      ),
    };
    this.images = [first];
    this.brokers = REPLICAS.map((id) => new ToyBroker(id, first));
    for (const broker of this.brokers) this.#become(broker);
  }

  broker(id: number): ToyBroker {
    return defined(this.brokers[id - 1], `broker ${id}`);
  }
  get truth(): Image {
    return defined(this.images.at(-1), 'image');
  }

  passTime(ms: number): void {
    this.nowMs += ms;
    for (const { follower, alive } of this.brokers) if (alive) follower?.onDeadline(this.nowMs);
  }

  append(id: number): void {
    const broker = this.broker(id);
    const { leader } = broker;
    if (!broker.alive || leader === undefined || !leader.hasEnoughInSync) return;
    const entry = { epoch: leader.leaderEpoch, value: this.#nextValue++ };
    broker.log.entries.push(entry);
    leader.appended(broker.log.logEndOffset, this.nowMs);
    const offset = broker.log.entries.length - 1;
    broker.waiting.add(broker.log.logEndOffset, Infinity, { offset, entry });
  }

  sync(id: number): void {
    const broker = this.broker(id);
    if (!broker.alive) return;
    broker.log.sync();
    const { follower, leader } = broker;
    if (leader?.synced(broker.log.logEndOffset) === true) this.#watermark(broker);
    if (follower?.phase === 'preparing') this.#prepared(broker, follower);
    else if (follower?.phase === 'following') {
      follower.synced(broker.log.logEndOffset);
      broker.link?.toLeader.push({
        kind: 'ack',
        epoch: follower.leaderEpoch,
        end: broker.log.logEndOffset,
      });
    }
  }

  /** The follower connects to the leader. */
  connect(id: number): void {
    const broker = this.broker(id);
    if (!broker.alive || broker.follower === undefined || broker.link !== undefined) return;
    broker.link = {
      brokerEpoch: broker.epoch,
      toLeader: [],
      toFollower: [],
      sent: -1,
      subscribedEpoch: -1,
    };
    broker.follower.attach();
  }

  disconnect(id: number): void {
    const broker = this.broker(id);
    broker.link = undefined;
    broker.follower?.detach(0);
  }

  /** The leader handles the next message from follower `id`. */
  deliverToLeader(id: number): void {
    const from = this.broker(id);
    const message = from.link?.toLeader.shift();
    if (message === undefined || from.link === undefined || from.image.leader < 0) return;
    const broker = this.broker(from.image.leader);
    const { leader } = broker;
    if (!broker.alive || leader === undefined || leader.leaderEpoch !== message.epoch) {
      from.link.toFollower.push(refusal(message.epoch));
      return;
    }
    if (message.kind === 'subscribe') {
      const verdict = compareWithLeaderLog(broker.log, message.at);
      assert(verdict.kind !== 'outOfRange', 'the toy log is never out of range');
      if (verdict.kind === 'diverging') {
        from.link.toFollower.push({ ...said(leader), diverging: verdict.from });
        return;
      }
      from.link.sent = message.at.endOffset;
      from.link.subscribedEpoch = message.epoch;
      from.link.toFollower.push(said(leader));
    }
    const verdict = leader.report(
      {
        brokerId: from.id,
        brokerEpoch: from.link.brokerEpoch,
        leaderEpoch: message.epoch,
        syncedEndOffset: message.kind === 'subscribe' ? message.at.endOffset : message.end,
      },
      this.nowMs,
    );
    assert(verdict !== 'beyondEnd', 'no follower reports more than the leader has');
    if (verdict === 'advanced') this.#watermark(broker);
  }

  /** The leader pushes new entries to follower `id`. */
  push(id: number): void {
    const { link, image } = this.broker(id);
    if (link === undefined || link.sent < 0 || image.leader < 0) return;
    const broker = this.broker(image.leader);
    const { leader } = broker;
    if (!broker.alive || leader === undefined) return;
    if (leader.leaderEpoch !== link.subscribedEpoch) return;
    const entries = broker.log.entries.slice(link.sent);
    link.toFollower.push({
      ...said(leader),
      hasBatches: entries.length > 0,
      base: link.sent,
      entries,
    });
    link.sent = broker.log.entries.length;
  }

  deliverToFollower(id: number): void {
    const broker = this.broker(id);
    const { follower, log, link } = broker;
    const message = link?.toFollower.shift();
    if (message === undefined || follower === undefined || !broker.alive) return;
    const effect = follower.receive(message, log, this.nowMs);
    if (effect.kind === 'append') {
      assert(message.base === log.entries.length, 'a push starts at the log end');
      log.entries.push(...message.entries);
    } else this.#perform(broker, follower, effect);
    broker.highWatermark = follower.highWatermark;
  }

  applyImage(id: number): void {
    const broker = this.broker(id);
    if (!broker.alive) return;
    const next = this.images[this.images.indexOf(broker.image) + 1];
    if (next === undefined) return;
    const old = broker.image;
    broker.image = next;
    for (const [member, { epoch }] of next.brokers) {
      if (old.brokers.get(member)?.epoch === epoch) continue;
      broker.leader?.onFollowerRestarted(member, epoch, this.nowMs);
    }
    if (next.leaderEpoch !== old.leaderEpoch) this.#become(broker);
    else if (broker.leader?.applyState(next, MIN_ISR, this.nowMs) === true) this.#watermark(broker);
  }

  propose(id: number): void {
    const broker = this.broker(id);
    if (!broker.alive) return;
    const { brokers } = broker.image;
    const proposal =
      broker.leader?.pendingProposal ??
      broker.leader?.proposeIsr((each) => brokers.get(each), this.nowMs);
    if (proposal !== undefined) this.requests.push({ from: broker, epoch: broker.epoch, proposal });
  }

  /** The controller handles a proposal. Its answer arrives at once or never. */
  decide(which: number, answerArrives: boolean): void {
    const [request] = this.requests.splice(which % Math.max(1, this.requests.length), 1);
    if (request === undefined) return;
    const { from, proposal } = request;
    const { truth } = this;
    const stale =
      truth.leaderEpoch !== proposal.leaderEpoch ||
      truth.partitionEpoch !== proposal.partitionEpoch ||
      truth.brokers.get(from.id)?.epoch !== request.epoch;
    const unfit = proposal.isr.some(({ brokerId, brokerEpoch }) => {
      const view = truth.brokers.get(brokerId);
      if (view?.epoch !== brokerEpoch) return true;
      const joins = !truth.isr.includes(brokerId);
      return joins && (view.fenced || truth.offline.includes(brokerId));
    });
    if (!stale && !unfit) {
      this.counts.shrinks += proposal.leaving.length;
      this.counts.grows += proposal.joining.length;
      this.#publish({ isr: proposal.isr.map(({ brokerId }) => brokerId) });
    }
    const { leader } = from;
    if (!answerArrives || !from.alive || leader?.leaderEpoch !== proposal.leaderEpoch) return;
    const moved = leader.onIsrOutcome(
      proposal,
      stale
        ? { kind: 'unknown' }
        : unfit
          ? { kind: 'refused' }
          : {
              kind: 'accepted',
              isr: this.truth.isr,
              elr: this.truth.elr,
              partitionEpoch: this.truth.partitionEpoch,
            },
      this.nowMs,
    );
    if (moved) this.#watermark(from);
  }

  /**
   * Ends the broker's session: it leaves the in-sync set unless it is the last, and cannot lead.
   */
  fence(id: number): void {
    const { truth } = this;
    const view = defined(truth.brokers.get(id as BrokerId), 'broker');
    if (view.fenced && (truth.isr.length === 1 || !truth.isr.includes(id as BrokerId))) return;
    const brokers = new Map(truth.brokers).set(id as BrokerId, { ...view, fenced: true });
    const others = truth.isr.filter((each) => each !== id);
    this.#publish({ brokers, isr: others.length === 0 ? truth.isr : others });
  }

  unfence(id: number): void {
    const { truth } = this;
    const view = defined(truth.brokers.get(id as BrokerId), 'broker');
    if (!view.fenced || !this.broker(id).alive || view.epoch !== this.broker(id).epoch) return;
    const brokers = new Map(truth.brokers).set(id as BrokerId, { ...view, fenced: false });
    this.#publish({ brokers });
  }

  /** Elects another leader without need, for example the preferred one. */
  moveLeader(id: number): void {
    const view = this.truth.brokers.get(id as BrokerId);
    const { truth } = this;
    const may = truth.isr.includes(id as BrokerId) && !truth.offline.includes(id as BrokerId);
    if (view?.fenced !== false || !may || truth.leader === id) return;
    this.#publish({ leader: id });
  }

  crash(id: number, kept: boolean): void {
    const broker = this.broker(id);
    if (!broker.alive) return;
    broker.alive = false;
    broker.leader = undefined;
    broker.follower = undefined;
    broker.link = undefined;
    broker.waiting.drain(() => {});
    broker.log.crash(kept);
    broker.highWatermark = broker.checkpoint;
    for (const other of this.brokers) {
      if (other.image.leader === id) this.disconnect(other.id);
    }
  }

  /** Damages the replica's log, if another replica has an intact copy. */
  damage(id: number): void {
    const broker = this.broker(id);
    const { isr, elr } = this.truth;
    const others = [...isr, ...elr].filter((each) => each !== id);
    if (!others.some((each) => !this.broker(each).damaged)) return;
    broker.damaged = true;
    broker.leader = undefined;
    broker.follower?.stop();
    broker.follower = undefined;
    broker.waiting.drain(() => {});
    for (const other of this.brokers) {
      if (other.id === id || other.image.leader === id) this.disconnect(other.id);
    }
  }

  /** The broker reports the damage. Later it copies the log again from a leader. */
  report(id: number): void {
    const broker = this.broker(id);
    if (!broker.alive || !broker.damaged) return;
    const { isr, elr, offline } = this.truth;
    const self = broker.id;
    if (!offline.includes(self)) {
      const others = isr.filter((each) => each !== self);
      const isLast = others.length === 0 && elr.every((each) => each === self);
      this.#publish({ offline: [...offline, self], isr: isLast ? isr : others }, self);
      return;
    }
    // The broker only knows its own image.
    const { image } = broker;
    const isOut = !image.isr.includes(self) && !image.elr.includes(self);
    if (image.leader < 0 || !image.offline.includes(self) || !isOut) return;
    broker.damaged = false;
    broker.highWatermark = 0;
    broker.checkpoint = 0;
    // As the controller does, start a new epoch, so that the leader forgets the end of the old log.
    const leaderEpoch = (this.truth.leaderEpoch + 1) as LeaderEpoch;
    broker.discarded.push({ log: broker.log, replacedIn: leaderEpoch });
    broker.log = new ToyLog();
    this.#publish({ offline: offline.filter((each) => each !== self), leaderEpoch });
    this.#become(broker);
  }

  /**
   * The broker registers again, fenced until a heartbeat. It stays in the in-sync set, because it
   * still has its records. It knows only the image at its start.
   */
  restart(id: number): void {
    const broker = this.broker(id);
    if (broker.alive) return;
    broker.alive = true;
    broker.epoch = this.#nextBrokerEpoch++ as BrokerEpoch;
    const view = { epoch: broker.epoch, fenced: true };
    // Fenced first, so that a restarted leader gets a new leader epoch.
    const brokers = new Map(this.truth.brokers).set(broker.id, view);
    this.#publish({ brokers, offline: this.truth.offline.filter((each) => each !== id) });
    broker.image = this.truth;
    this.#become(broker);
  }

  /** Each replica compacts its own log, below the high watermark that it knows. */
  compact(id: number, divisor: number): void {
    const { alive, damaged, log, highWatermark } = this.broker(id);
    if (!alive || damaged) return;
    log.compact(Math.min(highWatermark, log.syncedEnd), (offset) => offset % divisor === 0);
    this.counts.compacted += 1;
  }

  checkpointWatermark(id: number): void {
    const broker = this.broker(id);
    if (broker.alive) broker.checkpoint = Math.min(broker.highWatermark, broker.log.syncedEnd);
  }

  check(): void {
    for (const broker of this.brokers) {
      for (const [offset, { epoch, value }] of broker.log.records()) {
        const key = `${epoch}@${offset}`;
        const known = this.#written.get(key);
        assert(known === undefined || known === value, 'P2: one record per epoch and offset', {
          key,
        });
        this.#written.set(key, value);
      }
      const { leader } = broker;
      if (leader === undefined) continue;
      for (const member of [...this.truth.isr, ...this.truth.elr]) {
        const { log, damaged } = this.broker(member);
        if (damaged) continue;
        for (const [offset, mine] of broker.log.records()) {
          if (offset >= leader.highWatermark) break;
          assert(holds(log, offset, mine), 'P1: possible leaders agree below the HW', {
            leader: broker.id,
            member,
            offset,
            mine: mine.value,
            theirs: log.entries[offset]?.value,
          });
        }
      }
    }
  }

  /** Publishes an image with the change. Replaces the leader if it is not live and in sync. */
  #publish(change: Partial<Image>, lost?: BrokerId): void {
    const { truth } = this;
    const next: Mutable<Image> = {
      ...truth,
      ...change,
      partitionEpoch: (truth.partitionEpoch + 1) as PartitionEpoch,
    };
    const fit = (id: BrokerId): boolean =>
      next.brokers.get(id)?.fenced === false && !next.offline.includes(id);
    const sure = [...truth.isr, ...truth.elr].filter((id) => id !== lost);
    if (!next.isr.some((id) => id === next.leader && fit(id))) {
      const inSync = next.isr.find(fit);
      const beside = next.isr.length < MIN_ISR ? sure.find(fit) : undefined;
      next.leader = inSync ?? beside ?? -1;
      if (inSync === undefined && beside !== undefined) next.isr = [beside];
    }
    next.elr = next.isr.length < MIN_ISR ? sure.filter((id) => !next.isr.includes(id)) : [];
    if (next.leader !== truth.leader) {
      this.counts.elections += 1;
      next.leaderEpoch = (truth.leaderEpoch + 1) as LeaderEpoch;
    }
    this.images.push(next);
  }

  #become(broker: ToyBroker): void {
    const { image, log } = broker;
    this.disconnect(broker.id);
    broker.follower?.stop();
    broker.follower = undefined;
    broker.leader = undefined;
    broker.waiting.drain(() => {});
    if (broker.damaged) return;
    const highWatermark = broker.highWatermark as Offset;
    if (image.leader !== broker.id) {
      broker.follower = new FollowerReplica({
        leaderEpoch: image.leaderEpoch,
        highWatermark,
        syncedEndOffset: log.syncedEnd as Offset,
        committedMayBeLost: false,
      });
      return;
    }
    for (const { offset, entry, epoch } of this.acked) {
      // An outdated election cannot acknowledge anything, so its leader may have less.
      if (epoch > image.leaderEpoch || image.leaderEpoch < this.truth.leaderEpoch) continue;
      assert(holds(log, offset, entry), 'P6: later leaders have all acknowledged records', {
        leader: broker.id,
        epoch: image.leaderEpoch,
        offset,
      });
    }
    broker.leader = new LeaderReplica(
      { localId: broker.id, replicaLagMs: LAG_MS },
      {
        state: image,
        minIsr: MIN_ISR,
        epochStartOffset: log.logEndOffset,
        syncedEndOffset: log.syncedEnd as Offset,
        highWatermark,
      },
      this.nowMs,
    );
    this.#watermark(broker);
  }

  #watermark(broker: ToyBroker): void {
    const leader = defined(broker.leader, 'leader');
    broker.highWatermark = leader.highWatermark;
    broker.waiting.takeUpTo(leader.highWatermark, ({ offset, entry }) => {
      const hasSynced = (log: ToyLog): boolean =>
        log.syncedEnd > offset && holds(log, offset, entry);
      // A copy can be lost while the report about it is on its way. Only a leader of an epoch
      // before its replacement may still count it.
      const holders = this.brokers.filter(
        ({ log, discarded }) =>
          hasSynced(log) ||
          discarded.some((old) => leader.leaderEpoch < old.replacedIn && hasSynced(old.log)),
      );
      assert(holders.length >= MIN_ISR, 'P6: acknowledged records are synced', {
        offset,
      });
      this.acked.push({ offset, entry, epoch: leader.leaderEpoch });
      this.counts.acked += 1;
    });
  }

  #perform(broker: ToyBroker, follower: FollowerReplica, effect: FollowerEffect): void {
    if (effect.kind === 'truncate') {
      this.counts.truncations += 1;
      broker.log.truncate(effect.to);
      follower.truncated(broker.log.logEndOffset);
    }
    assert(effect.kind !== 'restart', 'the toy log is never out of range');
    assert(effect.kind !== 'leaderLacks', 'P5: leaders have committed records', {
      ...effect,
    });
  }

  #prepared(broker: ToyBroker, follower: FollowerReplica): void {
    const { lastEpoch, endOffset } = broker.log;
    const effect = follower.onPrepared({ lastEpoch, endOffset }, this.nowMs);
    assert(effect.kind === 'subscribe' && broker.link !== undefined, 'subscribes', { ...effect });
    broker.link.sent = -1;
    broker.link.toLeader.push({
      kind: 'subscribe',
      epoch: follower.leaderEpoch,
      at: effect.position,
    });
  }
}

const said = (leader: LeaderReplica): ToFollower => ({
  leaderEpoch: leader.leaderEpoch,
  error: 'NONE',
  highWatermark: leader.highWatermark,
  localLogStartOffset: 0 as Offset,
  diverging: undefined,
  hasBatches: false,
  base: 0,
  entries: [],
});

const refusal = (leaderEpoch: LeaderEpoch): ToFollower => ({
  leaderEpoch,
  error: 'NOT_LEADER_OR_FOLLOWER',
  highWatermark: 0 as Offset,
  localLogStartOffset: 0 as Offset,
  diverging: undefined,
  hasBatches: false,
  base: 0,
  entries: [],
});
