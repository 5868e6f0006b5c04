/** What the settings of a group mean for its share partitions. */
export interface ShareRules {
  readonly lockDurationMs: number;
  readonly deliveryCountLimit: number;
  /** Records of one share partition that can be acquired at a time. */
  readonly locksMax: number;
  /** The delay after the first release. It doubles with each attempt. 0: none. */
  readonly backoffMs: number;
  readonly backoffMaxMs: number;
  readonly isOrderedByKey: boolean;
  readonly hasDeadLetters: boolean;
}

/** The delay after attempt number `deliveryCount` was released. */
export const backoffAfter = (deliveryCount: number, rules: ShareRules): number =>
  Math.min(
    Math.max(rules.backoffMs, rules.backoffMaxMs),
    rules.backoffMs * 2 ** Math.min(deliveryCount - 1, 40),
  );
