/**
 * A broker's client for the active controller. A call is retried until its deadline, at other
 * controllers if necessary. By default an attempt takes at most a third of the session timeout, so
 * that the broker can leave a hanging controller before its session expires. All calls are
 * idempotent.
 */
import { ApiError, errorMessageOf } from '@relevo/base/errors';
import { RpcError } from '@relevo/base/ports';
import type { RpcChannel, Clock, Method, Random, Timers, Transport } from '@relevo/base/ports';
import { FAILOVER_RETRY, backoffMs } from '@relevo/base/retry';
import { sleep } from '@relevo/base/sleep';
import { ControllerService as methods } from '@relevo/rpc/gen/cluster/controller';
import type {
  AllocateProducerIdsRequest,
  AllocateProducerIdsResponse,
  AlterPartitionsRequest,
  AlterPartitionsResponse,
  ReportReplicasRequest,
  ReportReplicasResponse,
} from '@relevo/rpc/gen/cluster/controller';
import { timeoutPlusConnectLatency, type RoundTripTimeDeps } from '@relevo/base/connect-latency';
import { overloadAdjustedTimeoutMs } from '@relevo/base/overload-timeout-scaler';
import type { OverloadTimeoutScalerDeps } from '@relevo/base/overload-timeout-scaler';
import type { MetadataPublisher } from '../metadata/metadata-publisher.ts';
import { ControllerLocator } from './controller-locator.ts';

/**
 * The default deadline of a call to the controller. It is longer than any failover of the
 * controller.
 */
const DEADLINE_MS = 5000;
/** At most this many redirects to another controller are followed in a row without a pause. */
const HINTS_MAX = 3;

export interface ControllerClientDeps extends RoundTripTimeDeps, OverloadTimeoutScalerDeps {
  readonly clock: Clock;
  readonly timers: Timers;
  readonly random: Random;
  readonly transport: Transport;
  readonly publisher: MetadataPublisher;
}

export interface ControllerResponseWithRetryFlag<Response> {
  readonly response: Response;
  /** Whether an earlier attempt of this call got no answer, and so may have taken effect too, or may still do so. */
  readonly triedBefore: boolean;
}

export interface ControllerAttemptOptions {
  readonly deadlineMs: number;
  /** Timeout of one attempt. Default: a third of the broker's session timeout. */
  readonly tryMs?: number;
  /** The RPC method to name in error messages. Set it if the request is an envelope for a call of another method. */
  readonly path?: string;
  /** Called before each attempt with its number, from 0. On a retry, an earlier attempt may have taken effect. */
  readonly onTry?: (attempt: number) => void;
}

export interface ControllerClientOptions {
  /** host:port of every controller; at least one. */
  readonly controllers: () => readonly string[];
  /**
   * The broker's session timeout. By default, one attempt of a call takes at most a third of it.
   */
  readonly sessionTimeoutMs: number;
}

export class ControllerClient {
  readonly #deps: ControllerClientDeps;
  readonly #locator: ControllerLocator;
  readonly #tryMs: number;
  readonly #channels = new Map<string, RpcChannel>();
  readonly #unsubscribe: () => void;
  #closed = false;

  constructor(deps: ControllerClientDeps, options: ControllerClientOptions) {
    const { publisher } = deps;
    this.#deps = deps;
    this.#tryMs = options.sessionTimeoutMs / 3;
    this.#locator = new ControllerLocator({
      addresses: options.controllers,
      known: () => publisher.controller(),
    });
    this.#unsubscribe = publisher.onController(() => this.#locator.moved());
  }

  /** Returns a shared channel to the presumed active controller. Report the outcome with `failed` or `succeeded`. */
  channel(): RpcChannel {
    const address = this.#locator.address();
    return this.#channels.getOrInsertComputed(address, () => this.#deps.transport.dial(address));
  }

  /**
   * Records that a call on `channel` has failed. Returns true if the error names another
   * controller, which may be asked at once.
   */
  failed(channel: RpcChannel, error: unknown): boolean {
    return this.#locator.failed(channel.address, error);
  }

  worked(channel: RpcChannel): void {
    this.#locator.succeeded(channel.address);
  }

  /**
   * Calls the presumed active controller once. Rejects with an RpcError, or with
   * TryAnotherController.
   */
  async tryOnce<Request, Response>(
    method: Method<Request, Response, 'unary'>,
    request: Request,
    deadlineMs: number = overloadAdjustedTimeoutMs(this.#deps, this.#tryMs),
  ): Promise<Response> {
    const channel = this.channel();
    try {
      const response = await channel.call(method, request, { deadlineMs });
      this.worked(channel);
      return response;
    } catch (error) {
      if (mayTryElsewhere(error))
        throw new TryAnotherController(error, this.failed(channel, error));
      throw error;
    }
  }

  /**
   * Calls the active controller with retries. Unlike `attempt`, it does not tell whether an earlier
   * attempt may have been carried out.
   */
  async call<Request, Response>(
    method: Method<Request, Response, 'unary'>,
    request: Request,
    options: { readonly deadlineMs: number },
  ): Promise<Response> {
    return (await this.attempt(method, request, options)).response;
  }

  /**
   * Calls the active controller, with retries until `deadlineMs` from now. Rejects with an
   * ApiError: the refusal of the controller, or REQUEST_TIMED_OUT if no controller answered; then
   * it is unknown whether the call was carried out.
   */
  async attempt<Request, Response>(
    method: Method<Request, Response, 'unary'>,
    request: Request,
    options: ControllerAttemptOptions,
  ): Promise<ControllerResponseWithRetryFlag<Response>> {
    const { clock, timers, random } = this.#deps;
    // Add the configured network latency (`cluster.round.trip.ms`) only to a timeout that the
    // caller has given. The default timeout is derived from the session timeout, which already
    // includes it.
    const tryMs =
      options.tryMs === undefined
        ? overloadAdjustedTimeoutMs(this.#deps, this.#tryMs)
        : timeoutPlusConnectLatency(this.#deps, options.tryMs);
    const deadlineMs = timeoutPlusConnectLatency(this.#deps, options.deadlineMs);
    const endMs = clock.monotonicMs() + deadlineMs;
    let last = '';
    let hints = 0;
    for (let attempt = 0; !this.#closed; attempt++) {
      const leftMs = endMs - clock.monotonicMs();
      if (leftMs <= 0) break;
      try {
        options.onTry?.(attempt);
        const response = await this.tryOnce(method, request, Math.min(leftMs, tryMs));
        return { response, triedBefore: attempt > 0 };
      } catch (error) {
        if (!(error instanceof TryAnotherController)) throw refusalOf(error);
        last = errorMessageOf(error.cause);
        if (error.atOnce && hints++ < HINTS_MAX) continue;
      }
      hints = 0;
      const waitMs = backoffMs(FAILOVER_RETRY, attempt, random);
      await sleep(timers, waitMs);
    }
    const { path = method.path } = options;
    const name = path.slice(path.lastIndexOf('/') + 1);
    if (this.#closed) throw new ApiError('SHUTTING_DOWN', `${name}: this broker is stopping`);
    throw new ApiError(
      'REQUEST_TIMED_OUT',
      `no controller answered ${name} within ${deadlineMs} ms (${last}): ` +
        'check that a majority of the controllers is running',
    );
  }

  /** Asks the controller to change the ISRs of partitions. Each partition gets its own result. */
  alterPartitions(
    request: AlterPartitionsRequest,
    options: { readonly deadlineMs: number } = this.#defaultDeadline(),
  ): Promise<ControllerResponseWithRetryFlag<AlterPartitionsResponse>> {
    return this.attempt(methods.alterPartitions, request, options);
  }

  /** Reports which replicas of this broker are offline, and which are usable again. */
  reportReplicas(
    request: ReportReplicasRequest,
    options: { readonly deadlineMs: number } = this.#defaultDeadline(),
  ): Promise<ReportReplicasResponse> {
    return this.call(methods.reportReplicas, request, options);
  }

  /** Allocates a block of producer ids that nobody else gets. */
  allocateProducerIds(
    request: AllocateProducerIdsRequest,
    options: { readonly deadlineMs: number } = this.#defaultDeadline(),
  ): Promise<AllocateProducerIdsResponse> {
    return this.call(methods.allocateProducerIds, request, options);
  }

  /**
   * Returns a deadline with room for two attempts, even if overload has lengthened their timeouts.
   */
  #defaultDeadline(): { readonly deadlineMs: number } {
    return {
      deadlineMs:
        DEADLINE_MS + 2 * (overloadAdjustedTimeoutMs(this.#deps, this.#tryMs) - this.#tryMs),
    };
  }

  close(): void {
    this.#closed = true;
    this.#unsubscribe();
    for (const channel of this.#channels.values()) channel.close();
    this.#channels.clear();
  }
}

/** The called controller was unreachable or not active, so the same request may succeed at another controller. */
export class TryAnotherController extends Error {
  override readonly name = 'TryAnotherController';
  /** Whether the next attempt needs no backoff, because the error has redirected to another controller. */
  readonly atOnce: boolean;

  constructor(cause: unknown, atOnce: boolean) {
    super(errorMessageOf(cause), { cause });
    this.atOnce = atOnce;
  }
}

function mayTryElsewhere(error: unknown): boolean {
  if (!(error instanceof RpcError)) return false;
  // The controller that was asked has a different cluster secret, which its operator must fix. Try
  // the other controllers, whose secret may match this node's.
  if (error.code === 'CLUSTER_AUTHORIZATION_FAILED') return true;
  if (error.code !== undefined) return error.code === 'NOT_CONTROLLER';
  // UNIMPLEMENTED is retried too: in a rolling upgrade, the controller may not be upgraded yet.
  return (
    error.status === 'UNAVAILABLE' ||
    error.status === 'CANCELLED' ||
    error.status === 'DEADLINE_EXCEEDED' ||
    error.status === 'UNIMPLEMENTED'
  );
}

/**
 * Converts the error of a call that the controller has refused to an error with the controller's
 * original code.
 */
function refusalOf(error: unknown): unknown {
  if (!(error instanceof RpcError) || error.code === undefined) return error;
  return new ApiError(error.code, error.message);
}
