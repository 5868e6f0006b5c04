/**
 * Sends admin requests to any broker, which forwards them to the active controller. Failed requests
 * are retried at other brokers until the deadline. If a response was lost and the retry fails with
 * "already exists" (or "does not exist", for a deletion), the call counts as successful. Calls that
 * need an active controller wait up to 5 s for one, and otherwise fail without being sent.
 */
import { ERROR_CODE_TABLE } from '@relevo/base/errors';
import type { ErrorCode } from '@relevo/base/errors';
import { RpcError } from '@relevo/base/ports';
import type { Method } from '@relevo/base/ports';
import { AnyBrokerCallFailure } from '@relevo/client-connection/any-available-broker-caller';
import type { AnyAvailableBrokerAnswer } from '@relevo/client-connection/any-available-broker-caller';
import type { ClientPorts } from '@relevo/client-connection/client-ports';
import { RelevoError, toRelevoError } from '@relevo/client-connection/errors';
import type { ClientMetadataManager } from '@relevo/client-connection/client-metadata-manager';
import type { AdminCallOptions } from './admin-options.ts';
import type { GroupsAdminRpcCall } from './groups-admin.ts';
import { explainReadFailure } from './offset-lookup.ts';

interface Deps {
  readonly ports: ClientPorts;
  readonly metadata: ClientMetadataManager;
}

interface Within {
  readonly timeoutMs: number;
  readonly signal: AbortSignal | undefined;
}

export const ADMIN_CALL_TIMEOUT_MS = 30_000;
/** The timeout of one attempt. It is long, because creating thousands of partitions takes a while. */
const ATTEMPT_MS = 15_000;

export class AdminRpcCaller {
  readonly #deps: Deps;

  constructor(deps: Deps) {
    this.#deps = deps;
  }

  get ports(): Deps['ports'] {
    return this.#deps.ports;
  }

  /** Sends a call to any broker, without waiting for an active controller. */
  readonly anywhere: GroupsAdminRpcCall = (
    method,
    request,
    what,
    { timeoutMs = ADMIN_CALL_TIMEOUT_MS, signal },
  ) =>
    this.#deps.metadata.anyBroker.call(method, request, {
      what,
      timeoutMs,
      signal,
      attemptMs: ATTEMPT_MS,
    });

  /** Waits for an active controller. Returns the options, with `timeoutMs` reduced by the time spent waiting. */
  async controlled(
    what: string,
    { timeoutMs = ADMIN_CALL_TIMEOUT_MS, signal }: AdminCallOptions,
  ): Promise<Within> {
    const { metadata, ports } = this.#deps;
    const startMs = ports.clock.monotonicMs();
    await metadata.untilController(what, { timeoutMs, signal });
    const tookMs = ports.clock.monotonicMs() - startMs;
    return { timeoutMs: Math.max(1, timeoutMs - tookMs), signal };
  }

  async call<Request, Response>(
    method: Method<Request, Response, 'unary'>,
    request: NoInfer<Request>,
    what: string,
    options: AdminCallOptions,
    attemptMs: number = ATTEMPT_MS,
  ): Promise<Response> {
    const within = await this.controlled(what, options);
    const { anyBroker } = this.#deps.metadata;
    return anyBroker.call(method, request, { what, ...within, attemptMs });
  }

  /** Sends a read-only call. It changes nothing, so its errors never report an unknown outcome. */
  async read<Request, Response>(
    method: Method<Request, Response, 'unary'>,
    request: NoInfer<Request>,
    what: string,
    { timeoutMs = ADMIN_CALL_TIMEOUT_MS, signal }: Partial<Within>,
  ): Promise<Response> {
    const { metadata } = this.#deps;
    try {
      const options = { what, timeoutMs, attemptMs: ATTEMPT_MS, signal };
      return (await metadata.anyBroker.attempt(method, request, options)).response;
    } catch (thrown) {
      if (!(thrown instanceof AnyBrokerCallFailure)) throw thrown;
      const { error } = thrown;
      if (!(error instanceof RelevoError) || error.code !== 'TIMED_OUT')
        throw toRelevoError(what, error);
      const message = `${what}: no broker answered within ${timeoutMs} ms; last error: ${explainReadFailure(error.cause)}`;
      throw new RelevoError('TIMED_OUT', message, { cause: error.cause });
    }
  }

  /** Sends a change. Returns undefined if an earlier attempt, whose answer was lost, has already made it. */
  async change<Request, Response>(
    method: Method<Request, Response, 'unary'>,
    request: NoInfer<Request>,
    what: string,
    callOptions: AdminCallOptions,
    doneBefore: ErrorCode,
  ): Promise<Response | undefined> {
    const within = await this.controlled(what, callOptions);
    const { anyBroker } = this.#deps.metadata;
    try {
      const options = { what, ...within, attemptMs: ATTEMPT_MS, doneBefore };
      const answer: AnyAvailableBrokerAnswer<Response> = await anyBroker.attempt(
        method,
        request,
        options,
      );
      return answer.response;
    } catch (thrown) {
      if (!(thrown instanceof AnyBrokerCallFailure)) throw thrown;
      const { error, retriedBlindly } = thrown;
      if (retriedBlindly && error instanceof RpcError && error.code === doneBefore)
        return undefined;
      throw toRelevoError(what, error, retriedBlindly && !isDefinite(error));
    }
  }
}

/** Whether the call failed with a non-retriable error code from a broker, rather than with a network error. */
const isDefinite = (error: unknown): boolean =>
  error instanceof RpcError && error.code !== undefined && !ERROR_CODE_TABLE[error.code].retriable;
