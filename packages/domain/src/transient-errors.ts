/**
 * Marks and detects transient ("passing") errors, such as a leader change. A mirror's errors travel
 * between clusters as plain text, without codes, so the mark is the advice to try again in the
 * text.
 */
import { ApiError, ERROR_CODE_TABLE, errorMessageOf } from '@relevo/base/errors';
import type { ErrorCode } from '@relevo/base/errors';
import type { InjectableIoPorts } from '@relevo/base/ports';
import { backoffMs } from '@relevo/base/retry';
import type { RetryPolicy } from '@relevo/base/retry';

const ADVICE = 'try again shortly';
/** The backoff for retrying after a transient error. It is long, because each attempt may query a whole cluster. */
const RETRY: RetryPolicy = { initialMs: 100, maxMs: 1_000 };

export const hasRetryAdvice = (text: string): boolean => text.includes(ADVICE);

/** Marks an error text as transient, by adding the advice to try again. */
export const appendRetryAdvice = (text: string): string =>
  hasRetryAdvice(text) ? text : `${text}; ${ADVICE}`;

/** Appends "try again shortly" to an error message if its code is retriable. */
export const withRetryAdvice = (code: ErrorCode, text: string): string =>
  ERROR_CODE_TABLE[code].retriable && code !== 'CORRUPT_MESSAGE' ? appendRetryAdvice(text) : text;

/** Returns an error's message, which is marked as transient if the error is retriable. */
export const errorMessageWithRetryAdvice = (error: unknown): string =>
  error instanceof ApiError ? withRetryAdvice(error.code, error.message) : errorMessageOf(error);

interface Patience<Result> {
  /** How long to keep retrying, counted from the first attempt. */
  readonly waitMs: number;
  readonly sleep: (delayMs: number) => Promise<void>;
  readonly problemsOf?: (result: Result) => readonly string[];
}

/** Retries `attempt` for up to `waitMs` while it throws or reports a transient error. Returns its last outcome. */
export async function retryWhileTransient<Result>(
  { clock, random }: Pick<InjectableIoPorts, 'clock' | 'random'>,
  { waitMs, sleep, problemsOf = () => [] }: Patience<Result>,
  attempt: () => Promise<Result>,
): Promise<Result> {
  const endMs = clock.monotonicMs() + waitMs;
  for (let round = 0; ; round++) {
    const outcome = attempt();
    const problems = await outcome.then(problemsOf, (error: unknown) => [
      errorMessageWithRetryAdvice(error),
    ]);
    const leftMs = endMs - clock.monotonicMs();
    if (leftMs <= 0 || !problems.some(hasRetryAdvice)) return outcome;
    await sleep(Math.min(backoffMs(RETRY, round, random), leftMs));
  }
}
