/**
 * Enforces client quotas on one connection (KIP-219). A request is answered at once with a throttle
 * time, and the connection is muted for that long. A client that backs off by itself is therefore
 * not delayed twice.
 */
import type { TimerHandle, Timers } from '@relevo/base/ports';
import {
  CreatePartitionsApi,
  CreateTopicsApi,
  DeleteTopicsApi,
  FetchApi,
  ProduceApi,
  ShareFetchApi,
} from '@relevo/kafka-protocol/gen/apis';
import type { Caller } from '@relevo/services/core/caller';
import { capFetchToQuota, quotaPayloadBytes } from '@relevo/services/security/quotas';
import type { ClientQuotas } from '@relevo/services/security/quotas';

/**
 * The APIs under the `controller_mutation_rate` quota, each with the first version in which clients
 * know THROTTLING_QUOTA_EXCEEDED (KIP-599).
 */
const MUTATIONS: ReadonlyMap<number, number> = new Map([
  [CreateTopicsApi.key, 6],
  [DeleteTopicsApi.key, 5],
  [CreatePartitionsApi.key, 3],
]);

export interface ClientThrottleDeps {
  readonly timers: Timers;
  readonly quotas: ClientQuotas;
}

export class ClientThrottle {
  readonly #deps: ClientThrottleDeps;
  readonly #onUnmuted: () => void;
  /** The APIs that the connection has used. */
  readonly #used = new Set<number>();
  #muted: TimerHandle | undefined;

  constructor(deps: ClientThrottleDeps, onUnmuted: () => void) {
    this.#deps = deps;
    this.#onUnmuted = onUnmuted;
  }

  /**
   * Whether a request may start now. A new connection is delayed if the client's earlier
   * connections have exceeded its quota. Throws if the connection rate quota refuses the
   * connection.
   */
  allows(caller: Caller, apiKey: number): boolean {
    if (this.#muted === undefined && !this.#used.has(apiKey)) {
      const connectMs = this.#used.size === 0 ? this.#deps.quotas.connect(caller) : 0;
      this.#used.add(apiKey);
      const isRefusedInstead = MUTATIONS.has(apiKey) && caller.waitsForQuota !== true;
      this.#mute(Math.max(connectMs, isRefusedInstead ? 0 : this.#charge(caller, apiKey, 0)));
    }
    return this.#muted === undefined;
  }

  /**
   * Applies quotas before a request is handled. A Produce's bytes count against the client's quota,
   * and a fetch's `maxBytes` is lowered to fit the quota. Returns the possibly modified request.
   */
  started(caller: Caller, apiKey: number, request: unknown, bytes: number): unknown {
    if (apiKey === ProduceApi.key) this.#mute(this.#charge(caller, apiKey, bytes));
    const rate = this.#fetchRate(caller, apiKey);
    return rate === undefined ? request : capFetchToQuota(request, rate);
  }

  /** Counts a fetch response's bytes against the client's quota, and sets `throttleTimeMs` in throttled responses. */
  answered(caller: Caller, apiKey: number, response: unknown): unknown {
    const throttleTimeMs = this.#charge(
      caller,
      apiKey,
      this.#fetchRate(caller, apiKey) === undefined ? 0 : quotaPayloadBytes(response),
    );
    if (apiKey !== ProduceApi.key) this.#mute(throttleTimeMs);
    return throttleTimeMs === 0 || response === undefined
      ? response
      : Object.assign({}, response, { throttleTimeMs });
  }

  close(): void {
    this.#muted?.cancel();
  }

  #fetchRate(caller: Caller, apiKey: number): number | undefined {
    return isFetch(apiKey) ? this.#deps.quotas.rateOf(caller, 'consumer_byte_rate') : undefined;
  }

  #charge(caller: Caller, apiKey: number, bytes: number): number {
    const { quotas } = this.#deps;
    if (apiKey === ProduceApi.key) return quotas.charge(caller, 'producer_byte_rate', bytes);
    if (isFetch(apiKey)) return quotas.charge(caller, 'consumer_byte_rate', bytes);
    return MUTATIONS.has(apiKey) ? quotas.delayMs(caller, 'controller_mutation_rate') : 0;
  }

  #mute(delayMs: number): void {
    if (delayMs === 0) return;
    this.#muted?.cancel();
    this.#muted = this.#deps.timers.after(delayMs, () => {
      this.#muted = undefined;
      this.#onUnmuted();
    });
  }
}

/**
 * Whether this request version predates THROTTLING_QUOTA_EXCEEDED, so that a client over its quota
 * is delayed instead of refused. See `Caller.waitsForQuota`.
 */
export const predatesQuotaExceededError = (apiKey: number, version: number): boolean =>
  version < (MUTATIONS.get(apiKey) ?? 0);

const isFetch = (apiKey: number): boolean =>
  apiKey === FetchApi.key || apiKey === ShareFetchApi.key;
