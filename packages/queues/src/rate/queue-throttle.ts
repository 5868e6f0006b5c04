/**
 * A partition leader's side of one queue's rate limit. Workers' requests for jobs wait here, while
 * the broker polls the share coordinator for permits. It asks only for jobs that are available and
 * that a worker waits for, uses the permits at once, and gives the rest back with the next poll.
 */
import { ApiError } from '@relevo/base/errors';
import type { InjectableIoPorts, TimerHandle } from '@relevo/base/ports';
import { rateLimitJobsPerMsOf } from '@relevo/controller/settings/group-config';
import type { ShareSettings } from '@relevo/controller/settings/group-config';
import {
  PERMIT_POLL_MIN_MS,
  permitBucketCapacity,
} from '@relevo/coordination/shares/permit-bucket';
import type {
  RateLimitPermitAnswer,
  RateLimitPermitPoll,
} from '@relevo/coordination/shares/permit-bucket';
import type { Acknowledgement } from '@relevo/coordination/shares/share-types';
import type { ShareAcquireRequest } from '@relevo/node/peers/calls/queues';
import {
  RATE_PERMIT_EXTENSION_MAX_MS,
  RATE_PERMIT_TTL_MS,
  RateLimitPermitGrant,
} from './permits.ts';

const RETRY_MS = 50;
/** A throttle without requests is dropped after this time. Until then, unused permits can be given back. */
const IDLE_MS = 60_000;
/** When permits have expired, the next ones get twice their extension plus this much. */
const EXTENSION_STEP_MS = 250;
/** One warning is logged for this many consecutive polls that fail. */
const FAILURES_PER_WARNING = 100;

export interface QueueThrottleDeps extends Pick<InjectableIoPorts, 'clock' | 'timers' | 'logger'> {
  readonly settingsOf: (group: string) => ShareSettings;
  readonly poll: (request: Omit<RateLimitPermitPoll, 'broker'>) => Promise<RateLimitPermitAnswer>;
}

interface ThrottledShare {
  /** When a worker last got jobs of this share partition under a rate limit. */
  permittedMs: number;
  countAvailable(member: string, maxRecords: number): number;
}

/** A worker's request for jobs that needs permits. */
interface Applicant {
  readonly request: ShareAcquireRequest;
  /** The share partitions that the request waits for; none once it is answered. */
  readonly shares: readonly ThrottledShare[];
  /** Called after each poll, also if no permits are left. */
  attempt(permits: RateLimitPermitGrant): void;
}

export class QueueThrottle {
  readonly #group: string;
  readonly #deps: QueueThrottleDeps;
  readonly #onIdle: () => void;
  readonly #waitingRequests = new Set<Applicant>();
  #newest = new RateLimitPermitGrant();
  /** How much longer than usual this broker asks its permits to last. */
  #extensionMs = 0;
  /** How long the last two polls took. The shorter one counts, so that a single stall is ignored. */
  #roundTripsMs: readonly [number, number] = [0, 0];
  /** Starts the next poll. Undefined while a poll is under way. */
  #timer: TimerHandle | undefined;
  #earliestPollMs = -Infinity;
  /** Whether the coordinator's view of this broker's demand is outdated. */
  #hasDemandChanged = false;
  #failures = 0;
  #isStopped = false;

  constructor(group: string, deps: QueueThrottleDeps, onIdle: () => void) {
    this.#group = group;
    this.#deps = deps;
    this.#onIdle = onIdle;
    this.#after(IDLE_MS, onIdle);
  }

  /** Makes a request wait for permits. Returns false if there are no jobs for it anyway. */
  enter(applicant: Applicant): boolean {
    if (this.#waitingRequests.has(applicant)) return true;
    if (sharesWithJobs(applicant).length === 0) return false;
    this.#waitingRequests.add(applicant);
    this.#pollSoon();
    return true;
  }

  acknowledged(share: ThrottledShare, acknowledgements: readonly Acknowledgement[]): void {
    for (const jobs of acknowledgements)
      if (jobs.type === 'giveBack') this.#newest.giveBack(share, jobs);
    if (this.#newest.unused > 0) this.#pollSoon();
  }

  /** Adapts the life of the next permits to how long these have taken. Call it when their jobs are sent, or are too late. */
  settled({ polledMs, expiresMs, extensionMs }: RateLimitPermitGrant): void {
    const { clock, logger } = this.#deps;
    const tookMs = Math.ceil(clock.monotonicMs() - polledMs);
    if (clock.monotonicMs() > expiresMs) {
      const longerMs = Math.max(this.#extensionMs, 2 * extensionMs + EXTENSION_STEP_MS);
      this.#extensionMs = Math.min(RATE_PERMIT_EXTENSION_MAX_MS, longerMs);
      const event = 'a queue runs below its rate limit, because its permits or writes are slow';
      if (extensionMs > 0) logger.warn(event, { group: this.#group, tookMs });
    } else
      this.#extensionMs = tookMs > RATE_PERMIT_TTL_MS ? Math.min(this.#extensionMs, tookMs) : 0;
    if (this.#newest.unused > 0) this.#pollSoon();
  }

  stop(): void {
    this.#isStopped = true;
    this.#timer?.cancel();
  }

  #pollSoon(): void {
    if (this.#hasDemandChanged) return;
    this.#hasDemandChanged = true;
    if (this.#timer === undefined) return;
    this.#after(this.#earliestPollMs - this.#deps.clock.monotonicMs(), () => void this.#poll());
  }

  async #poll(): Promise<void> {
    const { clock, poll } = this.#deps;
    this.#timer = undefined;
    this.#hasDemandChanged = false;
    const line = this.#sortWaiting();
    this.#newest.returned += this.#newest.unused;
    this.#newest.unused = 0;
    const polledMs = clock.monotonicMs();
    const request = {
      group: this.#group,
      wanted: this.#countDemandByPriority(line),
      unused: this.#newest.returned,
      unusedId: this.#newest.id,
      extensionMs: this.#extensionMs,
      roundTripMs: Math.min(...this.#roundTripsMs),
    };
    const { id, count, waitMs } = await poll(request).then(this.#answered, this.#failed);
    this.#roundTripsMs = [this.#roundTripsMs[1], Math.ceil(clock.monotonicMs() - polledMs)];
    const permits = new RateLimitPermitGrant(id, count, polledMs, request.extensionMs);
    if (count > 0) this.#newest = permits;
    // A request that has arrived during the poll may use its permits, but is not turned away by it.
    for (const each of count > 0 ? this.#sortWaiting() : [])
      if (permits.unused > 0) each.attempt(permits);
    for (const each of line) each.attempt(permits);
    const pauseMs = Math.min(waitMs, PERMIT_POLL_MIN_MS);
    this.#earliestPollMs = clock.monotonicMs() + pauseMs;
    if (this.#hasDemandChanged) this.#after(pauseMs, () => void this.#poll());
    else if (line.length === 0) this.#after(IDLE_MS, this.#onIdle);
    else this.#after(count > 0 ? PERMIT_POLL_MIN_MS : waitMs, () => void this.#poll());
  }

  /** Drops the requests without jobs, and sorts the others: by priority, then by whose partitions have waited longest. */
  #sortWaiting(): Applicant[] {
    const places = [...this.#waitingRequests].flatMap((applicant) => {
      const sinceMs = Math.min(...sharesWithJobs(applicant).map((share) => share.permittedMs));
      if (sinceMs < Infinity) return { applicant, sinceMs, rank: applicant.request.rank ?? 0 };
      this.#waitingRequests.delete(applicant);
      applicant.attempt(new RateLimitPermitGrant());
      return [];
    });
    places.sort((a, b) => a.rank - b.rank || a.sinceMs - b.sinceMs);
    return places.map(({ applicant }) => applicant);
  }

  /** Counts the jobs that could be sent now, for each priority. A job that several workers wait for counts once. */
  #countDemandByPriority(line: readonly Applicant[]): number[] {
    const wanted: number[] = [];
    const counted = new Map<ThrottledShare, number>();
    // One more than the bucket holds, so that the coordinator can tell that jobs remain.
    let left =
      Math.floor(permitBucketCapacity(rateLimitJobsPerMsOf(this.#deps.settingsOf(this.#group)))) +
      1;
    for (const { request, shares } of line) {
      const { member, maxRecords, rank = 0 } = request;
      const most = Math.min(left, Math.max(1, maxRecords));
      let jobs = 0;
      for (const share of shares) {
        if (jobs === most) break;
        const before = counted.get(share) ?? 0;
        const after = Math.max(before, share.countAvailable(member, before + most - jobs));
        counted.set(share, after);
        jobs += after - before;
      }
      wanted[rank] = (wanted[rank] ?? 0) + jobs;
      left -= jobs;
    }
    return Array.from(wanted, (_, rank) => wanted[rank] ?? 0);
  }

  readonly #answered = (answer: RateLimitPermitAnswer): RateLimitPermitAnswer => {
    this.#failures = 0;
    return answer;
  };

  readonly #failed = (error: unknown): RateLimitPermitAnswer => {
    if (!(error instanceof ApiError)) throw error;
    const level = ++this.#failures % FAILURES_PER_WARNING === 0 ? 'warn' : 'debug';
    const fields = { group: this.#group, why: error.message };
    this.#deps.logger[level]('a queue with a rate limit gets no permits, still trying', fields);
    return { id: '', count: 0, waitMs: RETRY_MS };
  };

  #after(delayMs: number, action: () => void): void {
    this.#timer?.cancel();
    if (!this.#isStopped) this.#timer = this.#deps.timers.after(Math.max(0, delayMs), action);
  }
}

const sharesWithJobs = ({ shares, request }: Applicant): ThrottledShare[] =>
  shares.filter((share) => share.countAvailable(request.member, 1) > 0);
