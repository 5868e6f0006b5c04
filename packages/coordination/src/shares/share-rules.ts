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
