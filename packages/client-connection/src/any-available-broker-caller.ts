/**
 * Calls that any broker can answer. Brokers are tried one after another, with backoff between the rounds,
 * until one answers or the deadline passes. A broker that hangs costs only one attempt's timeout.
 */
import { DEFAULT_RETRY, backoffMs } from '@relevo/base/retry';
import { errorMessageOf } from '@relevo/base/errors';
import type { ErrorCode } from '@relevo/base/errors';
import { RpcError } from '@relevo/base/ports';
import type { Method } from '@relevo/base/ports';
import type { ClientPorts } from './client-ports.ts';
import type { BrokerConnectionPool } from './broker-connection-pool.ts';
import {
  RelevoError,
  abortedError,
  toRelevoError,
  closedError,
  isRetriable,
  mayHaveTakenEffect,
} from './errors.ts';
import { onAbort, sleepUnlessAborted } from './waiting.ts';

/** Timeout of one attempt, ms; then the next broker is tried. */
const ATTEMPT_MS = 2_000;
/** The attempt timeout doubles each time that all brokers have timed out, up to this factor. */
const GROWTH_MAX = 8;

export interface AnyAvailableBrokerCallOptions {
  /** Describes the call in errors: `creating topic "orders"`. */
  readonly what: string;
  readonly timeoutMs: number;
  /** The timeout of one attempt, after which the next broker is tried. Default: 2,000. */
  readonly attemptMs?: number;
  readonly signal?: AbortSignal | undefined;
  /**
   * The error that a retry gets if an earlier attempt succeeded, such as "unknown topic" for a
   * deletion. It is retried only briefly, even if its code is retriable.
   */
  readonly doneBefore?: ErrorCode;
  /** A broker address to use only if there is no other. */
  readonly avoid?: string | undefined;
}

export interface AnyAvailableBrokerAnswer<Response> {
  readonly response: Response;
  readonly address: string;
  /** An earlier attempt, whose answer was lost, may have taken effect. */
  readonly retriedBlindly: boolean;
}

/** Thrown when a call gives up. `retriedBlindly` means that an unanswered attempt may have taken effect. */
export class AnyBrokerCallFailure extends Error {
  readonly error: unknown;
  readonly retriedBlindly: boolean;

  constructor(error: unknown, retriedBlindly: boolean) {
    super(errorMessageOf(error), { cause: error });
    this.error = error;
    this.retriedBlindly = retriedBlindly;
  }
}

export class AnyAvailableBrokerCaller {
  readonly #ports: Pick<ClientPorts, 'clock' | 'timers' | 'random'>;
  readonly #connections: BrokerConnectionPool;
  readonly #addresses: () => readonly string[];
  #next = 0;
  #closedError: RelevoError | undefined;

  /** `addresses`: the brokers to try, at least one. */
  constructor(
    ports: Pick<ClientPorts, 'clock' | 'timers' | 'random'>,
    connections: BrokerConnectionPool,
    addresses: () => readonly string[],
  ) {
    this.#ports = ports;
    this.#connections = connections;
    this.#addresses = addresses;
    this.#next = Math.floor(ports.random.float() * 1024);
  }

  /** Makes all calls fail with `error` instead of starting another attempt. */
  close(error: RelevoError = closedError('the client')): void {
    this.#closedError = error;
  }

  /** Sends the request to one broker after another until one answers. Rejects with a RelevoError. */
  async call<Request, Response>(
    method: Method<Request, Response, 'unary'>,
    request: Request,
    options: AnyAvailableBrokerCallOptions,
  ): Promise<Response> {
    try {
      return (await this.attempt(method, request, options)).response;
    } catch (thrown) {
      if (!(thrown instanceof AnyBrokerCallFailure)) throw thrown;
      throw toRelevoError(options.what, thrown.error, thrown.retriedBlindly);
    }
  }

  /** Like `call`, but its result, or its AnyBrokerCallFailure, also says whether an earlier attempt may have taken effect. */
  async attempt<Request, Response>(
    method: Method<Request, Response, 'unary'>,
    request: Request,
    options: AnyAvailableBrokerCallOptions,
  ): Promise<AnyAvailableBrokerAnswer<Response>> {
    const { clock, timers, random } = this.#ports;
    const startMs = clock.monotonicMs();
    const deadline = startMs + options.timeoutMs;
    let retriedBlindly = false;
    /** The error to report on giving up: the last one, ignoring an attempt that the overall deadline cut short. */
    let reason: unknown;
    let timeouts = 0;
    for (let attempt = 0; ; attempt++) {
      if (options.signal?.aborted === true) throw abortedError(options.what);
      if (this.#closedError) throw new AnyBrokerCallFailure(this.#closedError, retriedBlindly);
      const { preferred } = this.#connections;
      const isPreferred = attempt === 0 && preferred !== undefined && preferred !== options.avoid;
      const address = isPreferred ? preferred : this.pick(options.avoid);
      const sentMs = clock.monotonicMs();
      const left = deadline - sentMs;
      // If every broker has timed out, they or the network may be slow, so allow more time.
      const lateRounds = Math.floor(timeouts / Math.max(1, this.#addresses().length));
      const growth = Math.min(2 ** lateRounds, GROWTH_MAX);
      const attemptMs = this.#connections.allowing((options.attemptMs ?? ATTEMPT_MS) * growth);
      try {
        const deadlineMs = Math.max(1, Math.min(left, attemptMs));
        const channel = this.#connections.channel(address);
        const response = await unlessAborted(
          channel.call(method, request, { deadlineMs }),
          options,
        );
        this.#connections.answers++;
        this.#connections.noteRoundTripTime(clock.monotonicMs() - sentMs);
        return { response, address, retriedBlindly };
      } catch (error) {
        if (error instanceof RelevoError && error.code === 'ABORTED') throw error;
        if (isTimeout(error)) timeouts++;
        const round = Math.floor(attempt / Math.max(1, this.#addresses().length));
        const waitMs = attempt === 0 ? 0 : backoffMs(DEFAULT_RETRY, round, random);
        const now = clock.monotonicMs();
        const isFinal =
          saysUnknown(error, options.doneBefore) && now - startMs >= UNKNOWN_RETRY_TIMEOUT_MS;
        if (isFinal || !isRetriable(error)) throw new AnyBrokerCallFailure(error, retriedBlindly);
        retriedBlindly ||= mayHaveTakenEffect(error);
        if (left >= attemptMs || reason === undefined || !isTimeout(error)) reason = error;
        if (now + waitMs >= deadline) throw this.#finalFailure(options, reason, retriedBlindly);
        await sleepUnlessAborted(timers, waitMs, options.signal);
      }
    }
  }

  #finalFailure(
    options: AnyAvailableBrokerCallOptions,
    error: unknown,
    retriedBlindly: boolean,
  ): AnyBrokerCallFailure {
    const own = error instanceof RpcError && error.code !== undefined;
    const last = own ? error : timedOut(options, error, retriedBlindly);
    return new AnyBrokerCallFailure(last, retriedBlindly);
  }

  /** Returns the address of the next broker in turn. It is one of `avoid` only if there is no other. */
  pick(...avoid: readonly (string | undefined)[]): string {
    const addresses = this.#addresses();
    const others = addresses.filter((address) => !avoid.includes(address));
    const choice = others.length > 0 ? others : addresses;
    const address = choice[this.#next++ % choice.length];
    if (address === undefined) throw new RelevoError('NO_BROKER', 'no broker address is known');
    return address;
  }
}

/** Waits for `call`, but rejects as soon as the signal is aborted, because one request can take minutes. */
function unlessAborted<Response>(
  call: Promise<Response>,
  { what, signal }: AnyAvailableBrokerCallOptions,
): Promise<Response> {
  if (signal === undefined) return call;
  return new Promise((resolve, reject) => {
    const abort = (): void =>
      reject(abortedError(what, { cause: signal.reason, outcomeUnknown: true }));
    call.finally(onAbort(signal, abort)).then(resolve, reject);
  });
}

/**
 * How long errors such as "unknown topic" are retried, because a broker may not have heard of a new
 * topic yet. It is short, so that a mistyped name fails quickly.
 */
const UNKNOWN_RETRY_TIMEOUT_MS = 500;

const UNKNOWN_CODES: readonly ErrorCode[] = [
  'UNKNOWN_TOPIC_OR_PARTITION',
  'UNKNOWN_TOPIC_ID',
  'BROKER_ID_NOT_REGISTERED',
];

const saysUnknown = (error: unknown, doneBefore: ErrorCode | undefined): boolean =>
  error instanceof RpcError &&
  error.code !== undefined &&
  (UNKNOWN_CODES.includes(error.code) || error.code === doneBefore);

const isTimeout = (error: unknown): boolean =>
  error instanceof RpcError && error.status === 'DEADLINE_EXCEEDED';

const timedOut = (
  options: AnyAvailableBrokerCallOptions,
  error: unknown,
  outcomeUnknown: boolean,
): RelevoError =>
  new RelevoError(
    'TIMED_OUT',
    `${options.what}: no broker answered within ${options.timeoutMs} ms; last error: ` +
      errorMessageOf(error) +
      (outcomeUnknown ? '; the operation may have taken effect' : ''),
    { cause: error, outcomeUnknown },
  );
