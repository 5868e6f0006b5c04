/**
 * Exponential backoff with jitter, and its shared policies. Each wait is twice as long as the last
 * one, and varies by up to 20% in either direction.
 */
import type { Random } from './ports.ts';

export interface RetryPolicy {
  /** Wait before the first retry, in ms. */
  readonly initialMs: number;
  readonly maxMs: number;
  /** The part of each wait, 0 to 1, that may be left out at random. Default: waits vary by 20% in either direction. */
  readonly jitter?: number | undefined;
}

/** The backoff for retries without a more specific policy. It is slow, as a refusing broker may be overloaded. */
export const DEFAULT_RETRY: RetryPolicy = { initialMs: 20, maxMs: 1000 };

/** The backoff for reopening a client's stream to a broker. It is short, because records are waiting. */
export const CLIENT_STREAM_RETRY: RetryPolicy = { initialMs: 20, maxMs: 250 };

/** The backoff for reopening long-lived streams between nodes, such as those for metadata and Raft. */
export const NODE_STREAM_RETRY: RetryPolicy = { initialMs: 20, maxMs: 500 };

/** The backoff for calls to leaders, controllers and coordinators. It is short, as failovers take milliseconds. */
export const FAILOVER_RETRY: RetryPolicy = { initialMs: 10, maxMs: 250 };

/** The backoff for the first contact between voters, which often start together and need a moment to listen. */
export const VOTER_INTRODUCTION_RETRY: RetryPolicy = { initialMs: 30, maxMs: 500 };

/**
 * How often, and after which waits, an application's failed handler is called again. The waits add up to
 * 69 to 92 minutes, so they outlast an outage of an hour. Work resumes at most `maxMs` after an outage.
 */
export const HANDLER_RETRY = {
  attempts: 30,
  initialMs: 100,
  maxMs: 300_000,
  jitter: 0.25,
} as const;

const FACTOR = 2;
const JITTER = 0.2;

/** Wait before retry number `attempt` (from 0), in ms. */
export function backoffMs(
  policy: RetryPolicy,
  attempt: number,
  random: Pick<Random, 'float'>,
): number {
  const plain = Math.min(policy.maxMs, policy.initialMs * FACTOR ** Math.min(attempt, 30));
  if (policy.jitter !== undefined) return plain * (1 - policy.jitter * random.float());
  return plain * (1 + JITTER * (random.float() * 2 - 1));
}
