/** Calls the coordinator of a transactional id or a group, and repeats the call through failovers. */
import { RpcError } from '@relevo/base/ports';
import type { Method } from '@relevo/base/ports';
import { FAILOVER_RETRY, backoffMs } from '@relevo/base/retry';
import {
  RelevoError,
  toRelevoError,
  closedError,
  isRetriable,
} from '@relevo/client-connection/errors';
import { onAbort } from '@relevo/client-connection/waiting';
import type { CoordinatorLinkDeps } from '../group/coordinator-link.ts';
import { findCoordinatorInMetadata } from '../group/coordinator.ts';

export interface CoordinatorCall<Request, Response> {
  /** Names the operation in error messages, such as `committing offsets of group "billing"`. */
  readonly what: string;
  /** The internal topic for group or transaction state. The leader of `key`'s partition is the coordinator. */
  readonly topic: string;
  /** The transactional id, or the group. */
  readonly key: string;
  /** The method to call. It must be safe to retry. */
  readonly method: Method<Request, Response, 'unary'>;
  readonly request: NoInfer<Request>;
  /** Sent to any broker instead of `request` while the coordinators' internal topic is not in the metadata. */
  readonly requestForAnyBroker?: NoInfer<Request>;
  /** Throws if the response is a refusal. */
  readonly check?: (response: Response) => void;
  readonly timeoutMs: number;
  /** Ends the call with CLOSED. */
  readonly signal: AbortSignal;
}

const ATTEMPT_MS = 10_000;

/**
 * Calls a coordinator, with retries. Rejects with a non-retriable error, TIMED_OUT or CLOSED. After
 * any retry, the error has `outcomeUnknown`, because the earlier attempt may have taken effect.
 */
export async function callCoordinator<Request, Response>(
  deps: CoordinatorLinkDeps,
  call: CoordinatorCall<Request, Response>,
): Promise<Response> {
  const { metadata, ports } = deps;
  const { what, timeoutMs, signal } = call;
  const endMs = ports.clock.monotonicMs() + timeoutMs;
  const leftMs = (): number => endMs - ports.clock.monotonicMs();
  for (let attempt = 0; !signal.aborted; attempt++) {
    try {
      const response = await callOnce(deps, call, Math.max(1, Math.min(ATTEMPT_MS, leftMs())));
      deps.connections.answers++;
      call.check?.(response);
      return response;
    } catch (error) {
      if (error instanceof RelevoError && error.code === 'ABORTED') break;
      const cause = toRelevoError(what, error);
      if (!cause.retriable && !isRetriable(error)) {
        const outcomeUnknown =
          attempt > 0 || cause.outcomeUnknown || cause.code === 'UNKNOWN_SERVER_ERROR';
        throw new RelevoError(cause.code, cause.message, { cause: error, outcomeUnknown });
      }
      const waitMs = backoffMs(FAILOVER_RETRY, attempt, ports.random);
      if (waitMs >= leftMs()) {
        const advice = cause.code === 'DISK_FULL' ? '' : '; check that the brokers are running';
        const message = `${cause.message}; gave up after ${timeoutMs} ms${advice}`;
        throw new RelevoError('TIMED_OUT', message, { cause, outcomeUnknown: true });
      }
      if (cause.code !== 'CONCURRENT_TRANSACTIONS') metadata.refresh();
      await metadata.nextChange(waitMs);
    }
  }
  throw closedError('the producer', true);
}

/** Makes one attempt. It fails as soon as there is a new coordinator, because the old one may hang. */
async function callOnce<Request, Response>(
  { metadata, connections }: CoordinatorLinkDeps,
  call: CoordinatorCall<Request, Response>,
  deadlineMs: number,
): Promise<Response> {
  const { what, topic, key, method, request, requestForAnyBroker = request, signal } = call;
  metadata.checkNotFailed();
  if (metadata.view.topic(topic) === undefined) {
    // Ask any broker: it creates the internal topic, and forwards the call to the coordinator.
    return metadata.anyBroker.call(method, requestForAnyBroker, {
      what,
      timeoutMs: deadlineMs,
      attemptMs: deadlineMs,
      signal,
    });
  }
  const current = (): string | undefined =>
    findCoordinatorInMetadata(metadata.view, key, topic)?.address;
  const address = current();
  if (address === undefined)
    throw new RpcError('UNAVAILABLE', 'there is no coordinator at the moment');
  const ended = Promise.withResolvers<never>();
  const stopWatching = metadata.onChange(() => {
    if (current() !== address)
      ended.reject(new RpcError('CANCELLED', 'the coordinator has changed'));
  });
  const stopListening = onAbort(signal, () => ended.reject(closedError('the producer', true)));
  try {
    return await Promise.race([
      connections.channel(address).call(method, request, { deadlineMs }),
      ended.promise,
    ]);
  } finally {
    stopWatching();
    stopListening();
  }
}
