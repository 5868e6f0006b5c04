/**
 * Back-pressure that pauses high-volume producers first, so that the others keep a low latency.
 *
 * A connection is *heavy* if it recently had many unacknowledged bytes. Heavy connections are
 * paused while the broker's total of such bytes exceeds an adaptive limit (`AdaptiveProduceInFlightLimit`). If the
 * total reaches the memory limit, all connections are paused until it has halved.
 */
import type { Clock, InjectableIoPorts, TimerHandle, Timers } from '@relevo/base/ports';
import type { EventLoopUsageTracker } from '@relevo/base/event-loop-usage-tracker';
import { AdaptiveProduceInFlightLimit } from './adaptive-produce-in-flight-limit.ts';

/** The estimated memory that an unacknowledged batch takes in addition to its own bytes. */
const OVERHEAD_BYTES = 256;
/** A producer with more bytes in flight than this, or than its fair share, counts as heavy and is paused first. */
export const LIGHT_PRODUCER_BYTES_MAX: number = 64 * 1024;
/** How long a producer still counts as heavy (first to be paused) after it last had many bytes in flight. */
const HEAVY_MS = 1_000;
/** High-volume producers may fill at most this fraction of the memory for produce requests. The rest is for others. */
const WINDOW_SHARE_MAX = 0.75;

/**
 * Returns how full a buffer of `bytesMax` may get by accepting a write of `writeBytes`. Small
 * writes may overfill it by an eighth, so that large writes cannot crowd them out.
 */
export const produceBufferFillLimit = (writeBytes: number, bytesMax: number): number =>
  writeBytes <= LIGHT_PRODUCER_BYTES_MAX ? bytesMax + bytesMax / 8 : bytesMax;

/** A producer's connection or stream. */
export interface PausableProducer {
  /** Stops reading from the producer's connection. Called when the broker has too many bytes in flight. */
  hold(): void;
  release(): void;
}

/** A set of writes, such as all large HTTP uploads, that back-pressure treats as one high-volume producer. */
export interface BackpressureWriteGroup {
  readonly isHeld: boolean;
  /** Counts the bytes of a write as in flight. Pass the negated size when the write has finished. */
  add(bytes: number): void;
}

interface Sender {
  readonly outlet: PausableProducer;
  bytes: number;
  heavyUntilMs: number;
  isHeld: boolean;
}

export class ProducerBackpressure {
  readonly #bytesMax: number;
  readonly #clock: Clock;
  readonly #timers: Timers;
  readonly #usage: EventLoopUsageTracker | undefined;
  readonly #window: AdaptiveProduceInFlightLimit;
  readonly #senders = new Map<PausableProducer, Sender>();
  /** The high-volume producers, which are paused first. The least recently active comes first. */
  readonly #heavy = new Set<Sender>();
  #bytes = 0;
  /** The total of unacknowledged produce bytes from all the producers that this gate can pause. */
  #windowBytes = 0;
  #activeSenders = 0;
  #paused: 'nobody' | 'heavy' | 'all' = 'nobody';
  #pausedMs = 0;
  #opening: TimerHandle | undefined;

  constructor(
    bytesMax: number,
    { clock, timers }: Pick<InjectableIoPorts, 'clock' | 'timers'>,
    usage?: EventLoopUsageTracker,
  ) {
    this.#bytesMax = bytesMax;
    this.#clock = clock;
    this.#timers = timers;
    this.#usage = usage;
    this.#window = new AdaptiveProduceInFlightLimit(WINDOW_SHARE_MAX * bytesMax);
  }

  get bytes(): number {
    return this.#bytes;
  }

  attach(outlet: PausableProducer): () => void {
    const sender = { outlet, bytes: 0, heavyUntilMs: -Infinity, isHeld: false };
    this.#senders.set(outlet, sender);
    this.#applyPause(sender);
    return () => {
      this.#senders.delete(outlet);
      this.#heavy.delete(sender);
    };
  }

  /**
   * Groups writes such as HTTP uploads into one producer for back-pressure. `onRelease` is called
   * when a pause ends.
   */
  pool(onRelease: () => void): BackpressureWriteGroup {
    const outlet = { hold: (): void => undefined, release: onRelease };
    const sender = { outlet, bytes: 0, heavyUntilMs: Infinity, isHeld: false };
    this.#senders.set(outlet, sender);
    this.#heavy.add(sender);
    return {
      get isHeld() {
        return sender.isHeld;
      },
      add: (bytes) => {
        if (bytes === 0) return;
        this.#count(sender, bytes);
        if (bytes > 0 && this.#heavy.delete(sender)) this.#heavy.add(sender);
        this.#updatePausedProducers(this.#clock.monotonicMs());
        this.#applyPause(sender);
      },
    };
  }

  /** Counts a batch as in flight. Call the returned function once, when the batch is answered. */
  take(batchBytes: number, from?: PausableProducer): (isReplicated?: boolean) => void {
    const bytes = batchBytes + OVERHEAD_BYTES;
    const sender = from && this.#senders.get(from);
    const fromMs = this.#clock.monotonicMs();
    const aheadBytes = this.#windowBytes;
    this.#count(sender, bytes);
    if (sender !== undefined) this.#classifyProducer(sender, fromMs);
    this.#updatePausedProducers(fromMs);
    return (isReplicated = false) => {
      const nowMs = this.#clock.monotonicMs();
      if (isReplicated && sender !== undefined && !this.#heavy.has(sender))
        this.#window.observe({ fromMs, nowMs, aheadBytes });
      this.#count(sender, -bytes);
      this.#updatePausedProducers(nowMs);
      if (sender !== undefined) this.#applyPause(sender);
    };
  }

  #count(sender: Sender | undefined, bytes: number): void {
    this.#bytes += bytes;
    if (sender === undefined) return;
    if (sender.bytes === 0) this.#activeSenders++;
    sender.bytes += bytes;
    if (sender.bytes === 0) this.#activeSenders--;
    this.#windowBytes += bytes;
  }

  /** Decides whether a producer has so many bytes in flight that it is among the first to be paused. */
  #classifyProducer(sender: Sender, nowMs: number): void {
    const shareBytes = this.#window.bytesAt(nowMs) / this.#activeSenders;
    if (sender.bytes > Math.min(LIGHT_PRODUCER_BYTES_MAX, shareBytes))
      sender.heavyUntilMs = nowMs + HEAVY_MS;
    this.#heavy.delete(sender);
    if (nowMs < sender.heavyUntilMs) this.#heavy.add(sender);
    this.#applyPause(sender);
  }

  #updatePausedProducers(nowMs: number): void {
    const before = this.#paused;
    if (this.#bytes > this.#bytesMax / (before === 'all' ? 2 : 1)) this.#paused = 'all';
    else this.#paused = this.#windowBytes > this.#window.bytesAt(nowMs) ? 'heavy' : 'nobody';
    this.#recheckAtWindowReset(nowMs);
    if (this.#paused === before) return;
    if (before === 'nobody') {
      this.#pausedMs = nowMs;
      this.#usage?.waitBegan();
    } else if (this.#paused === 'nobody') this.#usage?.waitEnded(nowMs - this.#pausedMs);
    const concernsAll = before === 'all' || this.#paused === 'all';
    // Pause or resume each producer. A resumed producer may synchronously send enough to reach the
    // limit on in-flight bytes again, and the remaining producers then stay paused.
    for (const sender of [...(concernsAll ? this.#senders.values() : this.#heavy)])
      this.#applyPause(sender);
  }

  /**
   * Sets a timer to recheck the paused producers when the limit on in-flight bytes resets to its
   * maximum. Normally each completed write triggers that check, but all writes may be stuck on one
   * partition.
   */
  #recheckAtWindowReset(nowMs: number): void {
    const leftMs = this.#window.resetsAtMs - nowMs;
    if (this.#paused === 'heavy' && leftMs > 0) {
      this.#opening ??= this.#timers.after(Math.ceil(leftMs), () => {
        this.#opening = undefined;
        this.#updatePausedProducers(this.#clock.monotonicMs());
      });
    } else {
      this.#opening?.cancel();
      this.#opening = undefined;
    }
  }

  #applyPause(sender: Sender): void {
    const { outlet } = sender;
    // Always pause a producer whose unacknowledged batches alone take over half of the memory
    // limit.
    const isHeld =
      sender.bytes > this.#bytesMax / 2 ||
      this.#paused === 'all' ||
      (this.#paused === 'heavy' && this.#heavy.has(sender));
    if (isHeld === sender.isHeld || !this.#senders.has(outlet)) return;
    sender.isHeld = isHeld;
    if (isHeld) return outlet.hold();
    // Move the resumed producer to the end of the map, so that others are resumed first next time.
    this.#senders.delete(outlet);
    this.#senders.set(outlet, sender);
    outlet.release();
  }
}
