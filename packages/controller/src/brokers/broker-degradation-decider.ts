/**
 * Decides when to mark a slow broker as degraded, which moves its leaderships away, and when to
 * stop.
 *
 *   cause    │ the broker is degraded when
 *   ─────────┼──────────────────────────────────────────────────────────────────────────────
 *   disk     │ its syncs take several times as long as those of its peers, and as they used to
 *   link     │ the same holds for its round trips to the controller
 *   fencings │ its process returns from a second fencing in a row, with no other broker's between
 *
 * A broker that is slow because of heavy traffic is not marked: the traffic would just move to the
 * new leaders. The mark is cleared once the broker has stayed healthy for a waiting period, which
 * doubles with each relapse. A new controller restarts that period.
 */
import type { BrokerId } from '@relevo/base/ids';
import type { ClusterLoad } from './cluster-load.ts';
import type { DegradeBroker } from '../commands.ts';
import { degradedBrokers } from './degradation.ts';
import { isBrokerEligibleToLead } from '../image.ts';
import type { ClusterImage } from '../image.ts';
import { LatencyHistory, quantile } from './latency-history.ts';
import type { BrokerDegradationDetails } from '../parts/brokers.ts';
import type { MetadataDelta } from '../replay.ts';

/**
 * A broker's disk or network never counts as slow unless its latency is above this. The latency
 * must also exceed `SLOW_FACTOR` times the broker's own baseline, and `SLOW_FACTOR` times the other
 * brokers' median.
 */
const SLOW_MS_MIN = 25;
const SLOW_FACTOR = 4;
/** A busy process inflates latency measurements, so latency up to this multiple of event-loop delay is ignored. */
const LOOP_DELAY_FACTOR = 10;
/**
 * A slow broker is not treated as faulty if heavy traffic explains its latency: if its write rate
 * exceeds 2 × (the other brokers' median rate) + this value.
 */
const HEAVY_BYTES_PER_SECOND = 1024 * 1024;
/** How long a broker's latencies are ignored after its restart, while it opens its logs and catches up. */
const RESTART_GRACE_MS = 30_000;
/** A broker counts as flapping if it is fenced again within this time of becoming available. */
const REPEAT_WITHIN_MS = 60_000;
const PROBATION_MIN_MS = 10_000;
const PROBATION_MAX_MS = 3_600_000;
/**
 * A broker that is degraded again within this time must stay healthy twice as long to recover. A
 * degraded broker that is offline for this long stops counting as degraded.
 */
const FORGIVEN_MS = 1_800_000;
/** A slow broker is taken out of the ISRs only if at least this many brokers are serving, so that two remain. */
const BROKERS_MIN = 3;

const MEASURED = { disk: 'syncs', link: 'round trips to the controller' } as const;
type Measure = keyof typeof MEASURED;
const MEASURES: readonly Measure[] = ['disk', 'link'];

/** What a broker has measured; see `BrokerHeartbeat` in `controller.proto`. */
export interface BrokerLatencies {
  readonly diskSyncMs: number;
  readonly roundTripMs: number;
  readonly loopDelayMs: number;
}

export type DegradationVerdict = Pick<DegradeBroker, 'brokerId' | 'degradation'>;

export interface BrokerDegradationDeciderOptions {
  readonly nodeId: BrokerId;
  readonly roundTripMs: number;
  readonly load: Pick<ClusterLoad, 'broker'>;
}

class WatchedBroker {
  readonly disk = new LatencyHistory();
  readonly link = new LatencyHistory();
  readonly loop = new LatencyHistory();
  judgedFromMs = -Infinity;
  wellSinceMs = -Infinity;
  servedAtMs = -Infinity;
  /** When the broker was last seen marked as slow (`atMs`), and how long it then had to stay healthy (`forMs`). */
  probation = { forMs: 0, atMs: -Infinity };

  startOver(nowMs: number): void {
    for (const history of [this.disk, this.link, this.loop]) history.clear();
    this.wellSinceMs = this.servedAtMs = nowMs;
  }
}

export class BrokerDegradationDecider {
  readonly #options: BrokerDegradationDeciderOptions;
  readonly #watched = new Map<BrokerId, WatchedBroker>();
  /** The most recently fenced broker, how often in a row it was fenced, and the time of its last state change. */
  #fencings: { readonly id: BrokerId; count: number; atMs: number } | undefined;

  constructor(options: BrokerDegradationDeciderOptions) {
    this.#options = options;
  }

  /** Called when this node becomes the active controller. */
  onBecomeActive(image: ClusterImage, nowMs: number): void {
    this.#fencings = undefined;
    for (const id of image.brokers.keys()) this.#of(id).startOver(nowMs);
  }

  onLatencies(
    id: BrokerId,
    { diskSyncMs, roundTripMs, loopDelayMs }: BrokerLatencies,
    nowMs: number,
  ): void {
    this.#of(id).disk.add(Math.max(0, diskSyncMs), nowMs);
    this.#of(id).loop.add(loopDelayMs, nowMs);
    this.noteRoundTrip(id, roundTripMs, nowMs);
  }

  /** Records a network round-trip time that was measured between this node and broker `id`. */
  noteRoundTrip(id: BrokerId, roundTripMs: number, nowMs: number): void {
    if (id !== this.#options.nodeId) this.#of(id).link.add(roundTripMs, nowMs);
  }

  /** Tracks broker restarts and fencings. Fencings are not counted while the controller itself is stalling. */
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
        // A broker is normally marked as degraded after two fencings in a row. This broker has only
        // just recovered, so start counting at 1: a single further fencing marks it again.
        if (before.degradation && !after.degradation) last.count = 1;
      }
    }
  }

  /** Returns a broker to mark as degraded (slow), or to unmark, if there is one. Call it several times a second. */
  nextVerdict(image: ClusterImage, nowMs: number): DegradationVerdict | undefined {
    const degraded = degradedBrokers(image);
    for (const { id, degradation } of degraded) {
      if (degradation && this.#mayClearDegraded(image, id, degradation, nowMs))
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
   * Whether this controller measures slow round trips to all other brokers. That suggests a fault
   * in its own network link, although the whole network may be slow instead.
   */
  suspectsOwnLink(image: ClusterImage): boolean {
    const { nodeId } = this.#options;
    const others = soundBrokers(image).filter((id) => id !== nodeId);
    const isSlow = (id: BrokerId): boolean =>
      this.#of(id).link.sustainedMs > this.#ownLimitMs(id, 'link', this.#baselineMs(id, 'link'));
    return others.length > 1 && others.every(isSlow) && !this.#writesMost(image, nodeId);
  }

  #flapping(
    id: BrokerId,
    nowMs: number,
  ): Omit<BrokerDegradationDetails, 'probationMs'> | undefined {
    const last = this.#fencings;
    if (last?.id !== id || last.count < 2 || nowMs - last.atMs > PROBATION_MIN_MS) return undefined;
    const reason = `it was fenced ${last.count} times in a row without a restart`;
    return { cause: 'fencings', reason, usualMs: 0 };
  }

  #slowness(
    image: ClusterImage,
    id: BrokerId,
    nowMs: number,
  ): Omit<BrokerDegradationDetails, 'probationMs'> | undefined {
    const watched = this.#of(id);
    if (nowMs < watched.judgedFromMs) return undefined;
    for (const cause of MEASURES) {
      const { sustainedMs, medianMs } = watched[cause];
      const usualMs = this.#baselineMs(id, cause);
      if (sustainedMs <= this.#ownLimitMs(id, cause, usualMs)) continue;
      const peers = this.#peerLatencyAndLimit(image, id, cause, usualMs);
      if (!peers.areKnown || sustainedMs <= peers.limitMs) continue;
      if (this.#writesMost(image, id)) {
        // Heavy traffic explains this broker's latency. Discard its latency samples, so that the
        // costly comparison of write rates is not repeated until there are new samples.
        watched[cause].clear();
        continue;
      }
      const reason = `its ${MEASURED[cause]} took ${medianMs} ms, against ${peers.medianMs} ms on its peers and ${Math.round(watched[cause].baselineMs ?? 0)} ms before`;
      return { cause, reason, usualMs };
    }
    return undefined;
  }

  #mayClearDegraded(
    image: ClusterImage,
    id: BrokerId,
    degradation: BrokerDegradationDetails,
    nowMs: number,
  ): boolean {
    if (degradation.cause === 'operator') return false;
    const watched = this.#of(id);
    watched.probation = { forMs: degradation.probationMs, atMs: nowMs };
    // Only one broker can be marked as degraded at a time. Unmark a broker that has been offline
    // for a long time, so that another slow broker can be marked.
    if (!isBrokerEligibleToLead(image, id)) return nowMs - watched.servedAtMs >= FORGIVEN_MS;
    const isSlow = MEASURES.some((measure) => {
      const usualMs =
        measure === degradation.cause ? degradation.usualMs : this.#baselineMs(id, measure);
      const { limitMs } = this.#peerLatencyAndLimit(image, id, measure, usualMs);
      const { medianMs = 0 } = watched[measure];
      return medianMs > Math.max(limitMs, this.#ownLimitMs(id, measure, usualMs));
    });
    if (isSlow) watched.wellSinceMs = nowMs;
    return nowMs - watched.wellSinceMs >= degradation.probationMs;
  }

  /** Returns the broker's baseline latency. The disk baseline is capped, to detect disks that were always slow. */
  #baselineMs(id: BrokerId, measure: Measure): number {
    const usualMs = Math.ceil(this.#of(id)[measure].baselineMs ?? 0);
    return measure === 'disk' ? Math.min(usualMs, SLOW_MS_MIN) : usualMs;
  }

  /**
   * Returns the latency above which a broker counts as slow: a multiple of its baseline, `usualMs`.
   * The limit is higher if event-loop delay or the configured network round-trip time is high.
   */
  #ownLimitMs(id: BrokerId, measure: Measure, usualMs: number): number {
    const { nodeId, roundTripMs } = this.#options;
    const busyMs = (one: BrokerId): number =>
      LOOP_DELAY_FACTOR * (this.#of(one).loop.medianMs ?? 0);
    const explainedMs = busyMs(id) + (measure === 'link' ? busyMs(nodeId) + 2 * roundTripMs : 0);
    return Math.max(SLOW_MS_MIN, SLOW_FACTOR * usualMs, explainedMs);
  }

  /** Returns the other brokers' median latency, and the limit above which broker `id` is slow by comparison. */
  #peerLatencyAndLimit(
    image: ClusterImage,
    id: BrokerId,
    measure: Measure,
    usualMs: number,
  ): { readonly areKnown: boolean; readonly medianMs: number; readonly limitMs: number } {
    const peers = soundBrokers(image)
      .filter((one) => one !== id && (measure === 'disk' || one !== this.#options.nodeId))
      .map((one) => this.#of(one)[measure]);
    const recent = peers.flatMap((peer) => peer.medianMs ?? []);
    const usual = peers.flatMap((peer) => peer.baselineMs ?? []);
    const medianMs = quantile(recent, 0.5);
    // Allow more latency to a broker that is normally slower than the others, because it will also
    // be proportionally slower when all of them are under load.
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

  #of(id: BrokerId): WatchedBroker {
    return this.#watched.getOrInsertComputed(id, () => new WatchedBroker());
  }
}

/** The brokers that serve and are not degraded. */
const soundBrokers = (image: ClusterImage): BrokerId[] =>
  [...image.brokers.values()].flatMap(({ id, degradation }) =>
    isBrokerEligibleToLead(image, id) && degradation === undefined ? id : [],
  );
