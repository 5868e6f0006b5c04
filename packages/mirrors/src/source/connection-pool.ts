/**
 * A pool of connections to a mirror's source. Each call has exclusive use of one, which is
 * authenticated and checked to belong to the expected cluster.
 */
import { backoffMs, type RetryPolicy } from '@relevo/base/retry';
import { Semaphore } from '@relevo/base/semaphore';
import { MetadataApi } from '@relevo/kafka-protocol/gen/apis';
import type { ApiMessages } from '@relevo/kafka-protocol/gen/apis';
import { metadataRequest } from '@relevo/kafka-protocol/gen/metadata-request';
import type { MirrorSource } from '@relevo/rpc/gen/client/mirrors';
import { MirrorSourceTokenCache } from './mirror-source-token-cache.ts';
import {
  SourceConnection,
  SourceDisconnectedError,
  LoginThrottledError,
  OversizedResponseError,
} from './connection.ts';
import type { SourceCallOptions, MirrorSourceIoPorts } from './connection.ts';
import { logInToMirrorSource } from './login.ts';
import { checkHostTrustedWithAwsIdentity } from './msk-login.ts';
import { MirrorSourceError, UnsupportedApiError } from './source.ts';

const CONCURRENT_CALLS_MAX = 4;
/** Connections are replaced at this age, because stale DNS may have led one to the wrong broker unnoticed. */
const CONNECTION_AGE_MS_MAX = 300_000;
/** Amazon MSK counts logins per second, so an earlier retry would be refused too. */
const LOGIN_RETRY: RetryPolicy = { initialMs: 1250, maxMs: 2500 };
const LOGIN_RETRIES_MAX = 3;

type Work<Result> = (connection: SourceConnection) => Promise<Result>;

/**
 * The calls for one address and API. Each pair has its own queue, so that waiting or throttled
 * fetches delay nothing else.
 */
interface Queue {
  readonly slots: Semaphore;
  throttledUntilMs?: number;
  failure?: unknown;
}

export class SourceConnectionPool {
  readonly #settings: MirrorSource;
  readonly #deps: MirrorSourceIoPorts;
  readonly #tokens: MirrorSourceTokenCache;
  readonly #connections = new Map<SourceConnection, 'idle' | 'busy'>();
  readonly #queues = new Map<string, Queue>();
  readonly #sleepers = new Set<() => void>();
  #clusterId: string | undefined;
  #isClosed = false;

  constructor(settings: MirrorSource, deps: MirrorSourceIoPorts, clusterId: string | undefined) {
    this.#settings = settings;
    this.#deps = deps;
    this.#tokens = new MirrorSourceTokenCache(settings, deps);
    this.#clusterId = clusterId;
  }

  call<Request, Response>(
    address: string,
    api: ApiMessages<Request, Response>,
    request: (version: number) => Request,
    options: SourceCallOptions,
  ): Promise<Response> {
    const key = `${address} ${api.key}`;
    const queue = this.#queues.get(key) ?? { slots: new Semaphore(CONCURRENT_CALLS_MAX) };
    this.#queues.set(key, queue);
    const work: Work<Response> = (one) =>
      one
        .call(api, request, options)
        .finally(() => (queue.throttledUntilMs = one.throttledUntilMs));
    const before = queue.failure;
    return queue.slots.run(async () => {
      // If another call to the same address and API failed while this call was queued, fail with
      // the same error. Otherwise each queued call would wait for its own timeout in turn.
      if (queue.failure !== before) throw queue.failure;
      await this.#sleepUntil(queue.throttledUntilMs);
      return this.#run(address, work, this.#takeIdle(address)).catch((error: unknown) => {
        if (!(error instanceof OversizedResponseError)) queue.failure = error;
        throw error;
      });
    });
  }

  /** Makes further calls to an address use new connections, for which its name is resolved again. */
  reconnect(address: string | undefined): void {
    for (const connection of this.#connections.keys())
      if (connection.address === address) connection.expiresMs = -Infinity;
  }

  close(): void {
    this.#isClosed = true;
    for (const wake of this.#sleepers) wake();
    for (const connection of this.#connections.keys()) this.#drop(connection);
  }

  async #sleepUntil(timeMs = -Infinity): Promise<void> {
    const delayMs = timeMs - this.#deps.clock.monotonicMs();
    if (delayMs <= 0 || this.#isClosed) return;
    await new Promise<void>((resolve) => {
      const wake = (): void => {
        timer.cancel();
        this.#sleepers.delete(wake);
        resolve();
      };
      const timer = this.#deps.timers.after(delayMs, wake);
      this.#sleepers.add(wake);
    });
  }

  #takeIdle(address: string): SourceConnection | undefined {
    for (const [connection, state] of this.#connections) {
      if (state === 'busy' || connection.throttledUntilMs > this.#deps.clock.monotonicMs())
        continue;
      if (!connection.isUsable) this.#drop(connection);
      else if (connection.address === address) return connection;
    }
    return undefined;
  }

  async #run<Result>(
    address: string,
    work: Work<Result>,
    idle?: SourceConnection,
    retries = 0,
  ): Promise<Result> {
    if (this.#isClosed) throw new MirrorSourceError(`the source at ${address} is no longer in use`);
    const connection = idle ?? new SourceConnection(address, this.#deps);
    this.#connections.set(connection, 'busy');
    try {
      if (idle === undefined) await this.#open(connection);
      const result = await work(connection);
      this.#connections.set(connection, 'idle');
      return result;
    } catch (error) {
      if (idle !== undefined && error instanceof UnsupportedApiError)
        this.#connections.set(idle, 'idle');
      else this.#drop(connection);
      // Retry on a new connection: the broker may have closed the idle one while the request was on
      // its way.
      if (idle !== undefined && error instanceof SourceDisconnectedError)
        return this.#run(address, work, undefined, retries);
      if (!(error instanceof LoginThrottledError) || retries === LOGIN_RETRIES_MAX) throw error;
      const { clock, random } = this.#deps;
      await this.#sleepUntil(clock.monotonicMs() + backoffMs(LOGIN_RETRY, retries, random));
      return this.#run(address, work, this.#takeIdle(address), retries + 1);
    }
  }

  async #open(connection: SourceConnection): Promise<void> {
    const { isRedacted, tls, mechanism } = this.#settings;
    if (isRedacted) {
      const advice = 'give them again with --command-config; see "relevo mirror alter --help"';
      throw connection.error(
        `needs credentials, and the mirror was restored without them; ${advice}`,
      );
    }
    checkHostTrustedWithAwsIdentity(connection, this.#settings, this.#deps);
    await connection.open(tls);
    if (mechanism !== '')
      await logInToMirrorSource(connection, this.#settings, this.#tokens, this.#deps);
    const oldMs = this.#deps.clock.monotonicMs() + CONNECTION_AGE_MS_MAX;
    connection.expiresMs = Math.min(connection.expiresMs, oldMs);
    const options = mechanism ? {} : { advice: 'check whether it needs SASL (security.protocol)' };
    const answer = await connection.call(
      MetadataApi,
      () => metadataRequest({ topics: [] }),
      options,
    );
    const id = answer.clusterId ?? '';
    if (id !== (this.#clusterId ??= id))
      throw connection.error(
        `is in the cluster ${id}, not in ${this.#clusterId}; check the address`,
      );
  }

  #drop(connection: SourceConnection): void {
    this.#connections.delete(connection);
    connection.close();
  }
}
