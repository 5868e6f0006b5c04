/**
 * Decides whether an admin request is newer than another change of the same resource. An older
 * request is refused, so that it cannot undo that change (invariant K9). The request counts as
 * newer if this broker knew of the change when the request arrived, or just afterwards, as its
 * metadata lags.
 *
 * If the process was frozen, the request may have waited unread in a socket. So its arrival time is
 * taken to be the second-last tick of a periodic timer, which lies before any such freeze.
 */
import type { InjectableIoPorts, TimerHandle } from '@relevo/base/ports';
import type { ClusterImage } from '@relevo/controller/image';

const TICK_MS = 100;
/**
 * On each timer tick, the broker notes the sequence number of the cluster's latest admin change, so
 * that it can tell later when a change happened. It remembers this many ticks.
 */
const TICKS_KEPT = 1200;
/**
 * Two admin changes of the same resource count as concurrent if they are at most this far apart.
 * They may then be applied in either order.
 */
const CONCURRENT_MS = 400;
const FORWARDED_KEPT = 1000;

/** When and how a client's request arrived, and whether the client still waits for it. */
export interface RequestArrival {
  /** When the request was read from its connection, on the monotonic clock. */
  readonly atMs: number;
  /** Whether the client has cancelled the request, or closed the connection. */
  readonly isAbandoned: boolean;
  /**
   * Identifies the request's connection. Set only for connections whose requests are processed one
   * at a time, in the order in which the client sent them.
   */
  readonly pipeline?: symbol | undefined;
  /** The sequence number of the latest admin change that the client knew of, if it has sent that number. */
  readonly basis?: number;
}

export interface StaleAdminRequestGuardDeps extends Pick<InjectableIoPorts, 'clock' | 'timers'> {
  readonly image: () => ClusterImage;
}

export class StaleAdminRequestGuard {
  readonly #deps: StaleAdminRequestGuardDeps;
  readonly #ticks: { readonly atMs: number; readonly lastClaim: number }[] = [];
  /**
   * When this broker got the answer to each admin change that it forwarded, by the change's
   * sequence number.
   */
  readonly #forwarded = new Map<number, Pick<RequestArrival, 'atMs' | 'pipeline'>>();
  #timer: TimerHandle | undefined;

  constructor(deps: StaleAdminRequestGuardDeps) {
    this.#deps = deps;
  }

  start(): void {
    const { clock, timers, image } = this.#deps;
    this.#ticks.push({ atMs: clock.monotonicMs(), lastClaim: image().lastClaim });
    if (this.#ticks.length > TICKS_KEPT) this.#ticks.shift();
    this.#timer = timers.after(TICK_MS, () => this.start());
  }

  stop(): void {
    this.#timer?.cancel();
  }

  forwarded({ pipeline }: RequestArrival, sequence: number): void {
    this.#forwarded.set(sequence, { atMs: this.#deps.clock.monotonicMs(), pipeline });
    const [oldest = 0] = this.#forwarded.keys();
    if (this.#forwarded.size > FORWARDED_KEPT) this.#forwarded.delete(oldest);
  }

  mayFollow({ atMs, isAbandoned, pipeline, basis }: RequestArrival, sequence: number): boolean {
    if (basis !== undefined) return sequence <= basis;
    // Refuse a request that its client has given up on. The network may have delayed it for any
    // length of time, so it could be older than the conflicting change.
    if (isAbandoned) return false;
    // If this broker had itself completed the other change before it read this request, the request
    // is the newer of the two, so allow it.
    const forwarded = this.#forwarded.get(sequence);
    if ((forwarded?.atMs ?? Infinity) <= atMs) return true;
    // Allow a request that was queued behind the conflicting admin change on the same connection:
    // the client sent the two in this order.
    if (pipeline !== undefined && forwarded?.pipeline === pipeline) return true;
    const before = this.#ticks.findLastIndex((tick) => tick.atMs <= atMs);
    const earliestMs = (this.#ticks[before - 1] ?? this.#ticks[before])?.atMs ?? -Infinity;
    const known = this.#ticks.find(({ lastClaim }) => lastClaim >= sequence);
    return (known?.atMs ?? this.#deps.clock.monotonicMs()) < earliestMs + CONCURRENT_MS;
  }
}
