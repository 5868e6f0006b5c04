/**
 * Enforces clients' rate quotas on this broker, with the generic cell rate algorithm: each client
 * is throttled until a timestamp that its usage pushes forward. For example, 2 MB at a quota of 1
 * MB/s adds 2 s. Each protocol handler decides how it makes a client wait.
 */
import { ApiError } from '@relevo/base/errors';
import type { Counter, InjectableIoPorts } from '@relevo/base/ports';
import type { StateMemoryBudgets } from '@relevo/base/state-budgets';
import { quotaKey } from '@relevo/controller/parts/security';
import type { Quota, QuotaName, SecurityState } from '@relevo/controller/parts/security';
import { userNameOfPrincipal } from '../core/caller.ts';
import type { Caller } from '../core/caller.ts';

/** An idle client may save up this many ms of its quota for a burst. Controller mutations get 11 s, as in Kafka. */
const BURST_MS = 1000;
const MUTATION_BURST_MS = 11_000;
const DELAY_MAX_MS = 300_000;
/** A connection that `connection_creation_rate` would delay for longer than this is refused, as in Kafka. */
const CONNECTION_DELAY_MAX_MS = 1000;
/**
 * Limit for the clients whose use of a quota is tracked. Above it, the least recently active is
 * forgotten.
 */
const ACCOUNTS_MAX = 100_000;
/** The estimated heap memory for tracking one client's quota usage, excluding the map key. */
const ACCOUNT_BYTES = 150;
/** Client ids that agree in this many leading characters share one default quota. */
const CLIENT_ID_MAX = 256;

export interface ClientQuotasDeps extends Pick<InjectableIoPorts, 'clock' | 'metrics'> {
  readonly stateBudgets: StateMemoryBudgets;
  readonly image: () => SecurityState;
}

export class ClientQuotas {
  readonly #deps: ClientQuotasDeps;
  readonly #paidUntilMs = new Map<string, number>();
  readonly #throttled: Counter;

  constructor(deps: ClientQuotasDeps) {
    this.#deps = deps;
    this.#throttled = deps.metrics.counter(
      'relevo_quota_throttled_total',
      'Requests and connections after which a client had to wait for its quota.',
    );
  }

  /** Returns the caller's quota per second, or undefined if there is no limit. */
  rateOf(caller: Caller, name: QuotaName): number | undefined {
    const quota = this.#find(caller, name);
    return quota && Number(quota.rate);
  }

  /**
   * Counts `amount` against the caller's quota, and returns how many ms the caller must wait now.
   */
  charge(caller: Caller, name: QuotaName, amount: number): number {
    const quota = this.#find(caller, name);
    if (quota === undefined) return 0;
    const { user, clientId, ip, rate } = quota;
    // Build the key under which usage is tracked. Under a default quota (an empty name), each user,
    // client id or IP gets its own key. The key includes the rate, so changing a quota resets
    // usage.
    const key =
      rate +
      quotaKey({
        name,
        user: user === '' ? userNameOfPrincipal(caller.principal) : user,
        clientId: clientId === '' ? caller.clientId.slice(0, CLIENT_ID_MAX) : clientId,
        ip: ip === '' ? caller.host : ip,
      });
    const nowMs = this.#deps.clock.monotonicMs();
    const idleMs = nowMs - (name === 'controller_mutation_rate' ? MUTATION_BURST_MS : BURST_MS);
    const fromMs = Math.max(this.#paidUntilMs.get(key) ?? idleMs, idleMs);
    const untilMs = Math.min(fromMs + (1000 * amount) / Number(rate), nowMs + DELAY_MAX_MS);
    if (!this.#paidUntilMs.delete(key)) this.#makeRoomFor(key);
    this.#paidUntilMs.set(key, untilMs);
    if (amount > 0 && untilMs > nowMs) this.#throttled.add(1);
    return Math.max(0, Math.round(untilMs - nowMs));
  }

  #makeRoomFor(key: string): void {
    const budgets = this.#deps.stateBudgets;
    budgets.add('quota_accounts', ACCOUNT_BYTES + key.length);
    for (const oldest of this.#paidUntilMs.keys()) {
      if (this.#paidUntilMs.size < ACCOUNTS_MAX && budgets.hasRoom('quota_accounts', 0)) return;
      this.#paidUntilMs.delete(oldest);
      budgets.add('quota_accounts', -ACCOUNT_BYTES - oldest.length);
    }
  }

  /** Returns the client's remaining throttle time. Throws THROTTLING_QUOTA_EXCEEDED if it is above `maxMs`. */
  delayMs(caller: Caller, name: QuotaName, maxMs: number = Infinity): number {
    const delayMs = this.charge(caller, name, 0);
    if (delayMs <= maxMs) return delayMs;
    const message = `the quota ${name} of ${this.rateOf(caller, name)} per second is used up: try again in ${delayMs} ms`;
    throw new ApiError('THROTTLING_QUOTA_EXCEEDED', message);
  }

  /** Counts a new connection against its rate quota, and returns the throttle time. Throws if that is too long. */
  connect(caller: Caller): number {
    this.delayMs(caller, 'connection_creation_rate', CONNECTION_DELAY_MAX_MS);
    return this.charge(caller, 'connection_creation_rate', 1);
  }

  /**
   * Finds the quota that applies, with Kafka's precedence: user quotas win over client id quotas,
   * and a quota for a specific user or client id wins over the default one.
   */
  #find(caller: Caller, name: QuotaName): Quota | undefined {
    const { quotas } = this.#deps.image();
    if (quotas.size === 0) return undefined;
    const at = (user?: string, clientId?: string, ip?: string): Quota | undefined =>
      quotas.get(quotaKey({ name, user, clientId, ip }));
    for (const user of [userNameOfPrincipal(caller.principal), '', undefined]) {
      const quota = at(user, caller.clientId) ?? at(user, '') ?? at(user);
      if (quota !== undefined) return quota;
    }
    return at(undefined, undefined, caller.host) ?? at(undefined, undefined, '');
  }
}

/** Sums the sizes of all byte arrays, such as batches, keys and values, in a request or response object. */
export function quotaPayloadBytes(message: unknown): number {
  if (message instanceof Uint8Array) return message.length;
  if (typeof message !== 'object' || message === null) return 0;
  let bytes = 0;
  for (const field of Object.values(message)) bytes += quotaPayloadBytes(field);
  return bytes;
}

/** Caps a fetch's `maxBytes` at what the quota allows per second, so that the client is only briefly throttled. */
export function capFetchToQuota(request: unknown, bytesPerSecond: number): unknown {
  if (typeof request !== 'object' || request === null || !('maxBytes' in request)) return request;
  const isWithin = Number(request.maxBytes) > 0 && Number(request.maxBytes) <= bytesPerSecond;
  return isWithin
    ? request
    : { ...request, maxBytes: Math.ceil(Math.min(bytesPerSecond, 2 ** 24)) };
}
