/**
 * Serves one request of a share group member for records. It waits for records, locks them in order
 * of the partitions' priority, reads them, and answers.
 */
import type { TimerHandle } from '@relevo/base/ports';
import type { LockedRecords } from '@relevo/coordination/shares/share-partition';
import type {
  ShareAcquireOutcome,
  ShareAcquireRefusal,
  ShareAcquireRequest,
  AcquiredRecords,
} from '@relevo/node/peers/calls/queues';
import type { PartitionAddress, Refusal } from '@relevo/replicas/partition-io';
import { countOffsetsInRanges } from '../rate/permits.ts';
import type { RateLimitPermitGrant } from '../rate/permits.ts';
import { NO_ACQUIRED_SHARE_BATCHES } from './running-share-partition.ts';
import type {
  AcquiredShareBatches,
  RunningSharePartition,
  AcquireWaiter,
} from './running-share-partition.ts';
import type { SharePartitionDeps } from './share-deps.ts';

/**
 * How long a request waits for a share partition that is still loading or reading its log, before
 * it turns to partitions of lower priority or answers without records.
 */
const LOAD_WAIT_MS = 1_000;
const WAIT_MAX_MS = 5 * 60_000;

export interface ShareAcquireSource {
  readonly at: PartitionAddress;
  readonly share: RunningSharePartition;
}

interface Granted extends ShareAcquireSource {
  readonly grant: LockedRecords;
}

export interface PrioritizedAcquireSources {
  readonly levels: readonly ShareAcquireSource[][];
  readonly refusals: ShareAcquireRefusal[];
}

export class PendingAcquire implements AcquireWaiter {
  readonly request: ShareAcquireRequest;
  isDeferred = false;
  readonly #sources: PrioritizedAcquireSources;
  readonly #deps: SharePartitionDeps;
  readonly #done: (outcome: ShareAcquireOutcome) => void;
  #waitsForLoads = true;
  #isOverdue: boolean;
  #isWaiting = true;
  readonly #timers: TimerHandle[] = [];
  #hasLoadTimer = false;
  /** Whether the queue's rate limit was consulted for this request. Until then, even an overdue request waits. */
  #hasPolled = false;

  constructor(
    request: ShareAcquireRequest,
    sources: PrioritizedAcquireSources,
    deps: SharePartitionDeps,
    done: (outcome: ShareAcquireOutcome) => void,
  ) {
    this.request = request;
    this.#sources = sources;
    this.#deps = deps;
    this.#done = done;
    this.#isOverdue = !(request.maxWaitMs > 0) || sources.refusals.length > 0;
  }

  start(): void {
    for (const { share } of this.#sources.levels.flat()) share.addWaiter(this);
    this.attempt();
    if (!this.#isWaiting || this.#isOverdue) return;
    this.#after(Math.min(this.request.maxWaitMs, WAIT_MAX_MS), () => (this.#isOverdue = true));
  }

  get shares(): RunningSharePartition[] {
    return this.#isWaiting ? this.#sources.levels.flat().map(({ share }) => share) : [];
  }

  /** Tries to serve the request. A queue with a rate limit locks records only if `permits` are given. */
  attempt(permits?: RateLimitPermitGrant): void {
    if (!this.#isWaiting) return;
    const throttle = this.#deps.rateLimits.throttleOf(this.request.group);
    const granted = this.#lock(throttle && (permits?.unused ?? 0));
    if (permits !== undefined) this.#hasPolled = true;
    else if (throttle?.enter(this) && !this.#hasPolled) this.isDeferred = this.#waitsForLoads;
    if (granted.length > 0) {
      this.#stopWaiting();
      void this.#deliver(granted, throttle && permits);
    } else if (this.#isOverdue && !this.isDeferred) this.cancel();
    else if (this.isDeferred && !this.#hasLoadTimer) {
      this.#hasLoadTimer = true;
      this.#after(LOAD_WAIT_MS, () => (this.#waitsForLoads = false));
    }
  }

  abort(share: RunningSharePartition, refusal: Refusal | undefined): void {
    const source = this.#sources.levels.flat().find((each) => each.share === share);
    if (this.#isWaiting && source !== undefined) this.#refuse(source.at, refusal);
    this.cancel();
  }

  /** Ends the wait, and answers without records. Does nothing once records are locked. */
  cancel(): void {
    if (!this.#isWaiting) return;
    this.#stopWaiting();
    this.#answer([]);
  }

  #lock(permitted = Infinity): Granted[] {
    const { member, canClaim } = this.request;
    const isStrict = this.request.isStrict || permitted < Infinity;
    const { levels } = this.#sources;
    const granted: Granted[] = [];
    let maxRecords = Math.min(permitted, Math.max(1, this.request.maxRecords));
    this.isDeferred = false;
    for (const level of levels) {
      level.sort((a, b) => a.share.turn - b.share.turn);
      const before = granted.length;
      for (const { at, share } of level) {
        const grant = share.acquire({ member, maxRecords, isStrict }, canClaim);
        if (grant === undefined) continue;
        // Partitions of equal priority take turns. Only the first one that has records moves to the
        // back of the line. The others keep their place, because their records may not fit into
        // this response.
        if (granted.length === before) {
          share.turn = (level.at(-1)?.share.turn ?? 0) + 1;
        }
        granted.push({ at, share, grant });
        maxRecords -= countOffsetsInRanges(grant.ranges);
        if (maxRecords <= 0) return granted;
      }
      const holdsUp = this.#waitsForLoads && (this.#isOverdue || level !== levels.at(-1));
      this.isDeferred = holdsUp && level.some(({ share }) => share.isPreparing);
      if (this.isDeferred) break;
    }
    return granted;
  }

  async #deliver(
    granted: readonly Granted[],
    permits: RateLimitPermitGrant | undefined,
  ): Promise<void> {
    for (const { share, grant } of granted) permits?.use(share, grant.ranges);
    // Some records may be delivered only after the share coordinator has stored their state. Wait
    // for that before reading them from the log, so that they occupy no memory during the wait.
    const failures = await Promise.all(
      granted.map(async ({ share, grant }) => (grant.needsWrite ? share.stored() : undefined)),
    );
    const found: AcquiredShareBatches[] = [];
    await this.#deps.reads.run(async () => {
      let bytes = 0;
      for (const [index, { share, grant }] of granted.entries()) {
        const room = Math.min(this.request.maxBytes, this.#deps.readBytes()) - bytes;
        const isWanted = failures[index] === undefined && (room > 0 || bytes === 0);
        const records = isWanted
          ? await share.recordsOf(grant, room, bytes === 0)
          : NO_ACQUIRED_SHARE_BATCHES;
        found.push(records);
        bytes += records.plainBytes;
      }
    });
    const isLate = permits !== undefined && this.#deps.clock.monotonicMs() > permits.expiresMs;
    const acquired = granted.flatMap(({ at, share, grant }, index): AcquiredRecords[] => {
      const { batches, plainBytes, endOffset, refusal } = found[index] ?? NO_ACQUIRED_SHARE_BATCHES;
      const ranges = share.deliver(grant, isLate ? 0 : endOffset);
      permits?.settle(share, grant.ranges, ranges);
      this.#refuse(at, refusal);
      return ranges.length === 0
        ? []
        : [{ kind: 'acquired', at, batches, plainBytes, ranges, leaderEpoch: share.leaderEpoch }];
    });
    if (permits) this.#deps.rateLimits.throttleOf(this.request.group)?.settled(permits);
    this.#answer(acquired);
  }

  #after(delayMs: number, change: () => void): void {
    const timer = this.#deps.timers.after(delayMs, () => {
      change();
      this.attempt();
    });
    this.#timers.push(timer);
  }

  #refuse(at: PartitionAddress, refusal: Refusal | undefined): void {
    if (refusal !== undefined) this.#sources.refusals.push({ ...refusal, kind: 'refused', at });
  }

  #stopWaiting(): void {
    this.#isWaiting = false;
    for (const timer of this.#timers) timer.cancel();
    for (const { share } of this.#sources.levels.flat()) share.waiters.delete(this);
  }

  #answer(acquired: readonly AcquiredRecords[]): void {
    const lockDurationMs = this.#deps.settingsOf(this.request.group).recordLockDurationMs;
    this.#done({ partitions: [...acquired, ...this.#sources.refusals], lockDurationMs });
  }
}
