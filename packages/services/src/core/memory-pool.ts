/**
 * A memory limit that many readers share, with back-pressure that grows as the pool fills:
 *
 *     filling ──> reads shrink ──> full: reads wait ──> memory is reclaimed from stalled readers
 */
import type { InjectableIoPorts } from '@relevo/base/ports';

/**
 * How long a reader waits for memory by default. This is below the timeouts of clients, and of
 * calls between brokers.
 */
const WAIT_MAX_MS = 5_000;
const REVIEW_MS = 250;
const READ_BYTES_MIN = 256 * 1024;
/** A few stalled consumers may keep their memory although others need it, but only for this long. */
const SPARED_MS = 60_000;

// The constants below are fractions of the pool's limit, `bytesMax`.
/**
 * Memory counts as tight once this fraction of the pool is in use. Each log read is then limited to
 * the minimum size, so that the remaining memory can serve many consumers.
 */
const TIGHT = 1 / 4;
/**
 * A memory reservation of up to this fraction of the pool counts as small. Some memory is set aside
 * for small reservations, so that large ones cannot starve them.
 */
const SMALL = 1 / 64;
const RESERVE = 1 / 8;
/**
 * The fraction of the pool that the earliest stalled consumers may keep although others need
 * memory. If all slow consumers lost their buffers, none of them might ever receive a whole
 * response.
 */
const SPARED = 1 / 4;
/**
 * The pool can exceed its limit, because it also counts buffers that already exist. Above this
 * multiple of the limit, it takes memory from stalled consumers at once, without a grace period.
 */
const CEILING = 3 / 2;

export interface MemoryPoolOptions {
  readonly bytesMax: number;
  /** How long a consumer may stop reading before the pool can take its memory back for other consumers. */
  readonly graceMs: number;
}

/** The memory that one reader has reserved in a pool. */
export interface MemoryReservation {
  readonly bytes: number;
  /** Sets the reserved size even if the pool has no room. For memory that is in use already. */
  set(bytes: number): void;
  /** Sets the reserved size if the pool has room, and returns whether it did. */
  trySet(bytes: number): boolean;
  /**
   * Gives up the reserved memory, and waits until `bytes` can be reserved. Resolves to false if
   * `release` is called first, or after `waitMs` (default: 5 s).
   */
  wait(bytes: number, waitMs?: number): Promise<boolean>;
  /**
   * Reports that this reservation's client has stopped reading. If others need the memory, the pool
   * calls `reclaim` once, and the owner must then drop its data and release the reservation.
   */
  stalled(reclaim: () => void): void;
  resumed(): void;
  /** Returns the memory to the pool, and ends any wait. The reservation can be used again. */
  release(): void;
}

interface Account {
  readonly rank: () => number;
  bytes: number;
  waiter: Waiter | undefined;
}

interface Waiter {
  readonly account: Account;
  readonly bytes: number;
  readonly deadlineMs: number;
  readonly done: (isGranted: boolean) => void;
}

export class MemoryPool {
  readonly bytesMax: number;
  readonly #graceMs: number;
  readonly #deps: Pick<InjectableIoPorts, 'clock' | 'timers'>;
  readonly #waiters: Waiter[] = [];
  /** The reservations of stalled readers, longest stalled first. */
  readonly #stalled = new Map<
    Account,
    { readonly sinceMs: number; readonly reclaim: () => void }
  >();
  /** The reservations whose owners were told to free their memory, but have not released it yet. */
  readonly #beingReclaimed = new Set<Account>();
  #bytes = 0;
  #smallBytes = 0;
  #reclaims = 0;
  #grants = 0;
  #isReviewDue = false;

  constructor(
    { bytesMax, graceMs }: MemoryPoolOptions,
    deps: Pick<InjectableIoPorts, 'clock' | 'timers'>,
  ) {
    this.bytesMax = bytesMax;
    this.#graceMs = graceMs;
    this.#deps = deps;
  }

  get bytes(): number {
    return this.#bytes;
  }

  get waiting(): number {
    return this.#waiters.length;
  }

  get reclaims(): number {
    return this.#reclaims;
  }

  get isTight(): boolean {
    return this.#bytes >= TIGHT * this.bytesMax;
  }

  /** How many bytes a fetch should read from the logs at a time. The fuller the pool is, the fewer. */
  get readBytes(): number {
    return Math.max(READ_BYTES_MIN, Math.floor((TIGHT * this.bytesMax - this.#bytes) / 8));
  }

  /**
   * Creates an empty memory reservation for a consumer. `rank` returns how many records the
   * consumer has received. If several consumers wait for memory, those with higher counts are
   * favoured.
   */
  reservation(rank: () => number = () => 0): MemoryReservation {
    const account: Account & MemoryReservation = {
      bytes: 0,
      waiter: undefined,
      rank,
      set: (bytes) => this.#set(account, bytes),
      trySet: (bytes) => this.#trySet(account, bytes),
      wait: (bytes, waitMs = WAIT_MAX_MS) => this.#wait(account, bytes, waitMs),
      stalled: (reclaim) => this.#markStalled(account, reclaim),
      resumed: () => void this.#stalled.delete(account),
      release: () => this.#release(account),
    };
    return account;
  }

  #count(account: Account, bytes: number): void {
    if (this.#isSmall(account.bytes)) this.#smallBytes -= account.bytes;
    if (this.#isSmall(bytes)) this.#smallBytes += bytes;
    this.#bytes += bytes - account.bytes;
    account.bytes = bytes;
  }

  #isSmall(bytes: number): boolean {
    return bytes <= SMALL * this.bytesMax;
  }

  /**
   * How many bytes others must free before this reservation can grow to `bytes`; 0 or less if there
   * is room. `bytes` is capped at half the pool, so that even a batch larger than the pool can be
   * read.
   */
  #shortfall(account: Account, bytes: number): number {
    if (this.#isSmall(bytes) && this.#smallBytes + bytes <= RESERVE * this.bytesMax) return 0;
    return this.#bytes - account.bytes + Math.min(bytes, this.bytesMax / 2) - this.bytesMax;
  }

  #set(account: Account, bytes: number): void {
    this.#count(account, bytes);
    this.#reclaim(this.#bytes - CEILING * this.bytesMax, 0);
    this.#grant();
  }

  #trySet(account: Account, bytes: number): boolean {
    if (bytes > account.bytes) {
      if (this.#waiters.length > 0 && !this.#isSmall(bytes)) return false;
      if (this.#graceMs === 0) this.#reclaim(this.#shortfall(account, bytes), 0);
      if (this.#shortfall(account, bytes) > 0) return false;
    }
    this.#set(account, bytes);
    return true;
  }

  async #wait(account: Account, bytes: number, waitMs: number): Promise<boolean> {
    this.#release(account);
    if (this.#trySet(account, bytes)) return true;
    const deadlineMs = this.#deps.clock.monotonicMs() + waitMs;
    return new Promise((done) => {
      account.waiter = { account, bytes, deadlineMs, done };
      this.#waiters.push(account.waiter);
      this.#scheduleWaiterCheck();
    });
  }

  #markStalled(account: Account, reclaim: () => void): void {
    if (account.bytes === 0 || this.#stalled.has(account) || this.#beingReclaimed.has(account))
      return;
    this.#stalled.set(account, { sinceMs: this.#deps.clock.monotonicMs(), reclaim });
    if (this.#graceMs === 0 && this.#waiters.length > 0)
      this.#deps.timers.soon(() => this.#reclaimAndServeWaiters());
  }

  #release(account: Account): void {
    if (account.waiter !== undefined) this.#endWait(account.waiter, false);
    this.#stalled.delete(account);
    this.#beingReclaimed.delete(account);
    this.#count(account, 0);
    this.#grant();
  }

  /**
   * Chooses which waiting consumer gets memory next: alternately the one that has waited longest,
   * and the one that has received the most records (the newest in a tie). With a plain queue, a
   * fast consumer would wait behind all slow ones on each of its many reads.
   */
  #nextWaiter(): Waiter | undefined {
    if (this.#grants % 2 === 0 || this.#waiters.length === 0) return this.#waiters[0];
    return this.#waiters.reduce((best, each) =>
      each.account.rank() >= best.account.rank() ? each : best,
    );
  }

  #grant(): void {
    for (let next; (next = this.#nextWaiter()); this.#grants++) {
      if (this.#shortfall(next.account, next.bytes) > 0) return;
      this.#count(next.account, next.bytes);
      this.#endWait(next, true);
    }
  }

  #endWait(waiter: Waiter, isGranted: boolean): void {
    this.#waiters.splice(this.#waiters.indexOf(waiter), 1);
    waiter.account.waiter = undefined;
    waiter.done(isGranted);
  }

  #scheduleWaiterCheck(): void {
    if (this.#isReviewDue) return;
    this.#isReviewDue = true;
    this.#deps.timers.after(REVIEW_MS, () => {
      this.#isReviewDue = false;
      this.#reclaimAndServeWaiters();
    });
  }

  #reclaimAndServeWaiters(): void {
    const nowMs = this.#deps.clock.monotonicMs();
    const wanted = this.#waiters.reduce((sum, { bytes }) => sum + bytes, 0);
    if (wanted > 0) this.#reclaim(this.#bytes + wanted - this.bytesMax, this.#graceMs);
    for (const late of this.#waiters.filter(({ deadlineMs }) => deadlineMs <= nowMs))
      this.#endWait(late, false);
    this.#grant();
    if (this.#waiters.length > 0) this.#scheduleWaiterCheck();
  }

  #reclaim(bytes: number, graceMs: number): void {
    if (bytes <= 0) return;
    const nowMs = this.#deps.clock.monotonicMs();
    let left = [...this.#beingReclaimed].reduce((rest, account) => rest - account.bytes, bytes);
    let spared = graceMs > 0 ? SPARED * this.bytesMax : 0;
    for (const [account, { sinceMs, reclaim }] of this.#stalled) {
      if (left <= 0 || nowMs - sinceMs < graceMs) return;
      if (account.bytes <= spared && nowMs - sinceMs < SPARED_MS) {
        spared -= account.bytes;
        continue;
      }
      left -= account.bytes;
      this.#stalled.delete(account);
      this.#beingReclaimed.add(account);
      this.#reclaims++;
      reclaim();
    }
  }
}
