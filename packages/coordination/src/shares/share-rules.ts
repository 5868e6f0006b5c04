/** The delivery rules of a share group, such as its lock duration, delivery limit and retry backoff. */
export interface ShareDeliveryRules {
  readonly lockDurationMs: number;
  readonly deliveryCountLimit: number;
  /** Records of one share partition that can be acquired at a time. */
  readonly locksMax: number;
  /** The delay before a failed job's first retry, or 0 for none. It doubles with each further attempt. */
  readonly backoffMs: number;
  readonly backoffMaxMs: number;
  /** The part of each retry delay, 0 to 1, that may be left out at random. Default: 0. */
  readonly backoffJitter?: number;
  readonly isOrderedByKey: boolean;
  readonly hasDeadLetters: boolean;
}

/** Returns the retry delay, in ms, for a job that has failed its attempt number `deliveryCount`. */
export const jobRetryBackoffMs = (deliveryCount: number, rules: ShareDeliveryRules): number =>
  Math.min(
    Math.max(rules.backoffMs, rules.backoffMaxMs),
    rules.backoffMs * 2 ** Math.min(deliveryCount - 1, 40),
  );

/** A job whose workers have died or hung comes again at once, until it has had this many attempts. */
const QUICK_ATTEMPTS = 5;
const ABANDONED_PAUSE_MIN_MS = 10_000;

/**
 * Returns the delay, in ms, for a job that its worker has abandoned in attempt number `deliveryCount`.
 * The job may be killing its workers, so they get time for other jobs. Its last two attempts have no delay,
 * because only a job that has just been abandoned is kept apart from others (`job-choice.ts`).
 */
export function abandonedJobPauseMs(deliveryCount: number, rules: ShareDeliveryRules): number {
  const { backoffMs, backoffMaxMs, deliveryCountLimit } = rules;
  if (backoffMs === 0 || deliveryCount < QUICK_ATTEMPTS || deliveryCount >= deliveryCountLimit - 2)
    return 0;
  const leastMs = Math.min(ABANDONED_PAUSE_MIN_MS, backoffMaxMs);
  return Math.max(leastMs, jobRetryBackoffMs(deliveryCount, rules));
}
