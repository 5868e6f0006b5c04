import { ApiError } from '@relevo/base/errors';
import type { InjectableIoPorts } from '@relevo/base/ports';
import { FAILOVER_RETRY, backoffMs } from '@relevo/base/retry';
import type { RetryPolicy } from '@relevo/base/retry';
import { sleep } from '@relevo/base/sleep';

/**
 * Repeats `call` after retriable errors, as long as `shouldContinue` returns true. Fencing errors
 * are never retried, because they mean that a newer leader has replaced the caller.
 */
export async function retryWhile<Result>(
  { timers, random }: Pick<InjectableIoPorts, 'timers' | 'random'>,
  shouldContinue: (error: ApiError) => boolean,
  call: () => Promise<Result>,
  policy: RetryPolicy = FAILOVER_RETRY,
): Promise<Result> {
  for (let attempt = 0; ; attempt++) {
    try {
      return await call();
    } catch (error) {
      const mayWork = error instanceof ApiError && error.retriable && !isFencedEpochError(error);
      if (!mayWork || !shouldContinue(error)) throw error;
      await sleep(timers, backoffMs(policy, attempt, random));
      if (!shouldContinue(error)) throw error;
    }
  }
}

export const isFencedEpochError = (error: unknown): boolean =>
  error instanceof ApiError &&
  (error.code === 'FENCED_LEADER_EPOCH' || error.code === 'FENCED_STATE_EPOCH');
