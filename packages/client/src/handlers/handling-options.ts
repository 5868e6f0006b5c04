/** The options of `run` that groups, queues and processors share, and their checks. */
import {
  DAY_MS,
  checkOptionNames,
  checkedInteger,
  checkedNumber,
} from '@relevo/client-connection/options';
import type { OptionNames } from '@relevo/client-connection/options';

/** The second argument of a handler. */
export interface HandlerContext {
  /**
   * Aborted when the handler times out, or its records may have moved to another instance. From
   * then on, the records are not marked as processed, even if the handler succeeds.
   */
  readonly signal: AbortSignal;
  /** 1 for the first call with these records, 2 for the second, … */
  readonly attempt: number;
}

/** The defaults outlast an outage of an hour. Each one holds by itself, so `{ attempts: 3 }` gives up within 0.3 s. */
export interface RetryOptions {
  /** How many times a record is tried before it counts as failed, 1 to 1,000,000 (in a queue, 1,000). Default: 30. */
  readonly attempts?: number;
  /** Wait before the second attempt, in ms. Each further wait is twice as long. Default: 100. */
  readonly initialMs?: number;
  /** Longest wait between two attempts, in ms. Default: 5 minutes. */
  readonly maxMs?: number;
  /** Each wait is shortened at random by up to this part of it, 0 to 1, so that retries do not all come at once. Default: 0.25. */
  readonly jitter?: number;
}

export type HandlerOrdering = 'partition' | 'key' | 'none';

export interface HandlingOptions {
  /** How many handlers run at the same time, 1 to 10,000. Default: 1; in a processor, 64. */
  readonly concurrency?: number;
  /**
   * Which records are handled in order: those of one `partition`, those with the same `key`
   * (records without a key are unordered), or `none`. Queues do not support `partition`. Default:
   * partition; in a queue, none.
   */
  readonly by?: HandlerOrdering;
  /** What happens when a handler throws or rejects, except with an `UnrecoverableError`. Other partitions or keys continue meanwhile. */
  readonly retry?: RetryOptions;
  /**
   * Where records go that have failed for good or cannot be deserialized. It must exist. Without it, a queue skips such a record;
   * a group or a processor is closed without committing it, and `run` rejects.
   */
  readonly deadLetterTopic?: string;
  /**
   * An attempt that takes longer fails with TIMED_OUT, and its `signal` is aborted. A handler that ignores the signal runs on
   * beside later ones. 1 ms to 1 day. Default: no limit, and a warning after 30 s.
   */
  readonly timeoutMs?: number;
}

export const HANDLING_OPTION_NAMES: OptionNames<HandlingOptions> = {
  concurrency: true,
  by: true,
  retry: true,
  deadLetterTopic: true,
  timeoutMs: true,
};
const RETRY_NAMES: OptionNames<RetryOptions> = {
  attempts: true,
  initialMs: true,
  maxMs: true,
  jitter: true,
};

/** Checks the options whose limits are the same for all kinds of readers. Throws INVALID_ARGUMENT. */
export function checkHandlingOptions({
  concurrency,
  retry = {},
  timeoutMs,
}: HandlingOptions): void {
  checkOptionNames('retry policy', retry, RETRY_NAMES);
  if (retry.jitter !== undefined) checkedNumber('retry.jitter', retry.jitter, 0, 1);
  if (concurrency !== undefined) checkedInteger('concurrency', concurrency, 1, 10_000);
  if (timeoutMs !== undefined) checkedInteger('timeoutMs', timeoutMs, 1, DAY_MS);
}
