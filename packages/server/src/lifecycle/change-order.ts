/**
 * Decides whether a client's change may follow another change of the same subject (K9). It may if
 * this broker knew of that one when the request arrived, or a moment later: its metadata always
 * lags a little.
 *
 * A request may have lain unread in a socket while the process was frozen. So it counts as having
 * arrived two ticks of a timer before it was read, however long these took.
 */
import type { Ports, TimerHandle } from '@relevo/base/ports';
import type { ClusterImage } from '@relevo/controller/image';

const TICK_MS = 100;
/** A request that is older than these ticks follows no other change. */
const TICKS_KEPT = 1200;
/** Changes that are this close count as concurrent. It includes the two ticks. */
const CONCURRENT_MS = 400;
const FORWARDED_KEPT = 1000;

/** What a door knows of a request at present. */
export interface Arrival {
  /** When it was read, on the monotonic clock. */
  readonly atMs: number;
  /** The client has cancelled it, or closed the connection. */
  readonly isAbandoned: boolean;
  /** Stands for the connection, if that carries out its requests one by one in the client's order. */
  readonly pipeline?: symbol | undefined;
}

export interface ChangeOrderDeps extends Pick<Ports, 'clock' | 'timers'> {
  readonly image: () => ClusterImage;
}

export class ChangeOrder {
  readonly #deps: ChangeOrderDeps;
  readonly #ticks: { readonly atMs: number; readonly lastClaim: number }[] = [];
  /** By sequence number: when this broker got the answer to a change that it had forwarded. */
  readonly #forwarded = new Map<number, Pick<Arrival, 'atMs' | 'pipeline'>>();
  #timer: TimerHandle | undefined;

  constructor(deps: ChangeOrderDeps) {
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

  forwarded({ pipeline }: Arrival, sequence: number): void {
    this.#forwarded.set(sequence, { atMs: this.#deps.clock.monotonicMs(), pipeline });
    const [oldest = 0] = this.#forwarded.keys();
    if (this.#forwarded.size > FORWARDED_KEPT) this.#forwarded.delete(oldest);
  }

  mayFollow({ atMs, isAbandoned, pipeline }: Arrival, sequence: number): boolean {
    // The network may have delayed it for any time.
    if (isAbandoned) return false;
    // A client that changes one thing again and again must also succeed on a broker that stalls.
    const forwarded = this.#forwarded.get(sequence);
    if ((forwarded?.atMs ?? Infinity) <= atMs) return true;
    // The request has waited for that change, which its client sent first.
    if (pipeline !== undefined && forwarded?.pipeline === pipeline) return true;
    const before = this.#ticks.findLastIndex((tick) => tick.atMs <= atMs);
    const earliestMs = (this.#ticks[before - 1] ?? this.#ticks[before])?.atMs ?? -Infinity;
    const known = this.#ticks.find(({ lastClaim }) => lastClaim >= sequence);
    return (known?.atMs ?? this.#deps.clock.monotonicMs()) < earliestMs + CONCURRENT_MS;
  }
}
