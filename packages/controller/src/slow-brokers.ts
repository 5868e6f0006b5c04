/**
 * Judges from the heartbeats which broker should be degraded, and when it may return.
 *
 *   cause    │ the broker is degraded when
 *   ─────────┼──────────────────────────────────────────────────────────────────────────────
 *   disk     │ its syncs take several times as long as those of its peers, and as they used to
 *   link     │ the same holds for its round trips to the controller
 *   fencings │ its process returns from a second fencing in a row, with no other broker's between
 *
 * A broker that is slow because of its work is left alone, since the work would follow the
 * leadership. A degraded broker returns once it has been well for its probation, which doubles with
 * each relapse. Only the verdict is replicated, so a new controller starts the probation again.
 */
import type { BrokerId } from '@relevo/base/ids';
import type { ClusterLoad } from './cluster-load.ts';
import type { DegradeBroker } from './commands.ts';
import { degradedBrokers } from './degradation.ts';
import { isEligible } from './image.ts';
import type { ClusterImage } from './image.ts';
import { LatencyHistory, quantile } from './latency-history.ts';
import type { Degradation } from './parts/brokers.ts';
import type { MetadataDelta } from './replay.ts';

/** A latency is slow if it is above this, and `SLOW_FACTOR` times what it is compared with. */
const SLOW_MS_MIN = 25;
const SLOW_FACTOR = 4;
/** A sync or a round trip takes several turns of the event loop, so a busy one stretches both. */
const LOOP_DELAY_FACTOR = 10;
/** Writes explain slowness if they exceed twice those of the peers by this rate. */
const HEAVY_BYTES_PER_SECOND = 1024 * 1024;
/** A broker that has restarted opens its logs and catches up, and is not judged meanwhile. */
const RESTART_GRACE_MS = 30_000;
/** A fencing counts as a repeat if it comes this soon after the broker's last return. */
const REPEAT_WITHIN_MS = 60_000;
const PROBATION_MIN_MS = 10_000;
const PROBATION_MAX_MS = 3_600_000;
/** A broker is forgiven after this time without degradation, or when it has been away as long. */
const FORGIVEN_MS = 1_800_000;
/** A partition keeps two replicas in sync, so a smaller cluster could spare none. */
const BROKERS_MIN = 3;

const MEASURED = { disk: 'syncs', link: 'round trips to the controller' } as const;
type Measure = keyof typeof MEASURED;
const MEASURES: readonly Measure[] = ['disk', 'link'];

/** What a broker has measured; see `BrokerHeartbeat` in `controller.proto`. */
export interface Latencies {
  readonly diskSyncMs: number;
  readonly roundTripMs: number;
  readonly loopDelayMs: number;
}

export type Verdict = Pick<DegradeBroker, 'brokerId' | 'degradation'>;

export interface SlowBrokersOptions {
  /** The id of the controller's node. */
  readonly nodeId: BrokerId;
  /** The value of `cluster.round.trip.ms`. */
  readonly roundTripMs: number;
  readonly load: Pick<ClusterLoad, 'broker'>;
}

class Watched {
  readonly disk = new LatencyHistory();
  readonly link = new LatencyHistory();
  readonly loop = new LatencyHistory();
  judgedFromMs = -Infinity;
  wellSinceMs = -Infinity;
  servedAtMs = -Infinity;
  /** The broker's latest probation, and when it was last seen in it. */
  probation = { forMs: 0, atMs: -Infinity };

  startOver(nowMs: number): void {
    for (const history of [this.disk, this.link, this.loop]) history.clear();
    this.wellSinceMs = this.servedAtMs = nowMs;
  }
}

export class SlowBrokers {
  readonly #options: SlowBrokersOptions;
  readonly #watched = new Map<BrokerId, Watched>();
  /** The broker that was fenced last, how often in a row, and when it last left or returned. */
  #fencings: { readonly id: BrokerId; count: number; atMs: number } | undefined;

  constructor(options: SlowBrokersOptions) {
    this.#options = options;
  }

  /** Called when this node becomes the active controller. */
  takeOver(image: ClusterImage, nowMs: number): void {
    this.#fencings = undefined;
    for (const id of image.brokers.keys()) this.#of(id).startOver(nowMs);
  }

  heard(id: BrokerId, { diskSyncMs, roundTripMs, loopDelayMs }: Latencies, nowMs: number): void {
    this.#of(id).disk.add(Math.max(0, diskSyncMs), nowMs);
    this.#of(id).loop.add(loopDelayMs, nowMs);
    this.noteRoundTrip(id, roundTripMs, nowMs);
  }

  /** Notes a round trip between this node and another, whichever of them is the active controller. */
  noteRoundTrip(id: BrokerId, roundTripMs: number, nowMs: number): void {
    if (id !== this.#options.nodeId) this.#of(id).link.add(roundTripMs, nowMs);
  }

  /** While the controller's own process stalls, fencings are not held against the brokers. */
  observe(delta: MetadataDelta, nowMs: number, isStalling: boolean): void {
    for (const { id } of delta.removedBrokers) this.#watched.delete(id);
    for (const { before, after } of delta.brokers) {
      const { id } = after;
      const last = this.#fencings?.id === id ? this.#fencings : undefined;
      this.#of(id).startOver(nowMs);
      if (before === undefined) continue;
      if (before.epoch !== after.epoch) {
        this.#of(id).judgedFromMs = nowMs + RESTART_GRACE_MS;
        this.#fencings = undefined;
      } else if (after.fenced && !before.fenced) {
        const earlier = last !== undefined && nowMs - last.atMs < REPEAT_WITHIN_MS ? last.count : 0;
        this.#fencings = isStalling ? undefined : { id, count: earlier + 1, atMs: nowMs };
      } else if (last !== undefined) {
        last.atMs = nowMs;
        // The probation has paid for the fencings so far, but the next one is a relapse.
        if (before.degradation && !after.degradation) last.count = 1;
      }
    }
  }

  /** Returns the degradation that should begin or end now, if any. Call it several times a second. */
  judge(image: ClusterImage, nowMs: number): Verdict | undefined {
    const degraded = degradedBrokers(image);
    for (const { id, degradation } of degraded) {
      if (degradation && this.#mayReturn(image, id, degradation, nowMs))
        return { brokerId: id, degradation: undefined };
    }
    const candidates = soundBrokers(image);
    const mayDegrade = degraded.length === 0 && candidates.length >= BROKERS_MIN;
    if (!mayDegrade) return undefined;
    for (const brokerId of candidates) {
      const found = this.#flapping(brokerId, nowMs) ?? this.#slowness(image, brokerId, nowMs);
      if (found === undefined) continue;
      const { forMs, atMs } = this.#of(brokerId).probation;
      const isRelapse = nowMs - atMs < FORGIVEN_MS;
      const probationMs = isRelapse ? Math.min(2 * forMs, PROBATION_MAX_MS) : PROBATION_MIN_MS;
      return { brokerId, degradation: { ...found, probationMs } };
    }
    return undefined;
  }

  /**
   * Whether the round trips of all other brokers have become slow. The cause is then this node's
   * link or the whole network, and only another controller can tell which.
   */
  suspectsOwnLink(image: ClusterImage): boolean {
    const { nodeId } = this.#options;
    const others = soundBrokers(image).filter((id) => id !== nodeId);
    const isSlow = (id: BrokerId): boolean =>
      this.#of(id).link.sustainedMs > this.#ownLimitMs(id, 'link', this.#usualMs(id, 'link'));
    return others.length > 1 && others.every(isSlow) && !this.#writesMost(image, nodeId);
  }

  #flapping(id: BrokerId, nowMs: number): Omit<Degradation, 'probationMs'> | undefined {
    const last = this.#fencings;
    if (last?.id !== id || last.count < 2 || nowMs - last.atMs > PROBATION_MIN_MS) return undefined;
    const reason = `it was fenced ${last.count} times in a row without a restart`;
    return { cause: 'fencings', reason, usualMs: 0 };
  }

  #slowness(
    image: ClusterImage,
    id: BrokerId,
    nowMs: number,
  ): Omit<Degradation, 'probationMs'> | undefined {
    const watched = this.#of(id);
    if (nowMs < watched.judgedFromMs) return undefined;
    for (const cause of MEASURES) {
      const { sustainedMs, medianMs } = watched[cause];
      const usualMs = this.#usualMs(id, cause);
      if (sustainedMs <= this.#ownLimitMs(id, cause, usualMs)) continue;
      const peers = this.#peers(image, id, cause, usualMs);
      if (!peers.areKnown || sustainedMs <= peers.limitMs) continue;
      if (this.#writesMost(image, id)) {
        // Adding up the writes visits all partitions, so wait for a new window before the next time.
        watched[cause].clear();
        continue;
      }
      const reason = `its ${MEASURED[cause]} took ${medianMs} ms, against ${peers.medianMs} ms on its peers and ${Math.round(watched[cause].usualMs ?? 0)} ms before`;
      return { cause, reason, usualMs };
    }
    return undefined;
  }

  #mayReturn(image: ClusterImage, id: BrokerId, degradation: Degradation, nowMs: number): boolean {
    if (degradation.cause === 'operator') return false;
    const watched = this.#of(id);
    watched.probation = { forMs: degradation.probationMs, atMs: nowMs };
    // A broker that is gone for good must not keep the others from being degraded.
    if (!isEligible(image, id)) return nowMs - watched.servedAtMs >= FORGIVEN_MS;
    const isSlow = MEASURES.some((measure) => {
      const usualMs =
        measure === degradation.cause ? degradation.usualMs : this.#usualMs(id, measure);
      const { limitMs } = this.#peers(image, id, measure, usualMs);
      const { medianMs = 0 } = watched[measure];
      return medianMs > Math.max(limitMs, this.#ownLimitMs(id, measure, usualMs));
    });
    if (isSlow) watched.wellSinceMs = nowMs;
    return nowMs - watched.wellSinceMs >= degradation.probationMs;
  }

  /** A disk's past excuses only so much, because a new controller may never have seen it well. */
  #usualMs(id: BrokerId, measure: Measure): number {
    const usualMs = Math.ceil(this.#of(id)[measure].usualMs ?? 0);
    return measure === 'disk' ? Math.min(usualMs, SLOW_MS_MIN) : usualMs;
  }

  /** The highest latency that a broker's past, its distance or a busy event loop can explain. */
  #ownLimitMs(id: BrokerId, measure: Measure, usualMs: number): number {
    const { nodeId, roundTripMs } = this.#options;
    const busyMs = (one: BrokerId): number =>
      LOOP_DELAY_FACTOR * (this.#of(one).loop.medianMs ?? 0);
    const explainedMs = busyMs(id) + (measure === 'link' ? busyMs(nodeId) + 2 * roundTripMs : 0);
    return Math.max(SLOW_MS_MIN, SLOW_FACTOR * usualMs, explainedMs);
  }

  /** The latency of a broker's peers, and the highest one of its own that they can explain. */
  #peers(
    image: ClusterImage,
    id: BrokerId,
    measure: Measure,
    usualMs: number,
  ): { readonly areKnown: boolean; readonly medianMs: number; readonly limitMs: number } {
    const peers = soundBrokers(image)
      .filter((one) => one !== id && (measure === 'disk' || one !== this.#options.nodeId))
      .map((one) => this.#of(one)[measure]);
    const recent = peers.flatMap((peer) => peer.medianMs ?? []);
    const usual = peers.flatMap((peer) => peer.usualMs ?? []);
    const medianMs = quantile(recent, 0.5);
    // A broker that was always the slower one stays so under a load that slows all.
    const usualRatio = usualMs / Math.max(1, quantile(usual, 0.5));
    const factor = Math.max(SLOW_FACTOR, 2 * usualRatio);
    return { areKnown: recent.length > peers.length / 2, medianMs, limitMs: factor * medianMs };
  }

  #writesMost(image: ClusterImage, id: BrokerId): boolean {
    const rates = new Map<BrokerId, number>();
    for (const topic of image.storedTopics.values()) {
      topic.partitions.forEach(({ replicas }, partition) => {
        for (const one of replicas) {
          const replica = this.#options.load.broker(one)?.replica(topic.id, partition);
          rates.set(one, (rates.get(one) ?? 0) + (replica?.writeBytesPerSecond ?? 0));
        }
      });
    }
    const others = soundBrokers(image).flatMap((one) => (one === id ? [] : (rates.get(one) ?? 0)));
    return (rates.get(id) ?? 0) > 2 * quantile(others, 0.5) + HEAVY_BYTES_PER_SECOND;
  }

  #of(id: BrokerId): Watched {
    const watched = this.#watched.get(id) ?? new Watched();
    this.#watched.set(id, watched);
    return watched;
  }
}

/** The brokers that serve and are not degraded. */
const soundBrokers = (image: ClusterImage): BrokerId[] =>
  [...image.brokers.values()].flatMap(({ id, degradation }) =>
    isEligible(image, id) && degradation === undefined ? id : [],
  );
