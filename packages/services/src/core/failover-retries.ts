/** Retries calls inside the broker during a failover, on behalf of clients that do not retry by themselves. */
import { ERROR_CODE_TABLE } from '@relevo/base/errors';
import type { ApiError } from '@relevo/base/errors';
import type { InjectableIoPorts } from '@relevo/base/ports';
import { retryWhile } from '@relevo/node/coordinators/retries';

/** How long a call is retried. This is longer than any failover takes. */
const RETRY_TIMEOUT_MS = 10_000;

export type RetryDeps = Pick<InjectableIoPorts, 'clock' | 'timers' | 'random'>;

/** Retries `call` long enough to outlast a failover. NOT_FOUND and RESOURCE_EXHAUSTED errors are not retried. */
export function withFailoverRetries<Result>(
  deps: RetryDeps,
  call: () => Promise<Result>,
  signal?: AbortSignal,
): Promise<Result> {
  const endMs = deps.clock.monotonicMs() + RETRY_TIMEOUT_MS;
  const shouldContinue = ({ code }: ApiError): boolean =>
    !['NOT_FOUND', 'RESOURCE_EXHAUSTED'].includes(ERROR_CODE_TABLE[code].status) &&
    signal?.aborted !== true &&
    deps.clock.monotonicMs() < endMs;
  return retryWhile(deps, shouldContinue, call);
}
