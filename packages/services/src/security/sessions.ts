/**
 * Tracks the open connections and streams (sessions) of authenticated clients. The table shows why
 * a session is ended, and when:
 *
 *     its password is deleted or changed     with the change of the metadata
 *     a right that it has read with is lost  the same, so waiting fetches and locks of jobs end too
 *     its token expires                      at the next sweep
 *     this node may have missed a change     after `security.stale.metadata.max.ms` without proof that it is current
 *
 * A valid broker lease does not prove that the metadata is current, because heartbeats and metadata
 * come on different streams. All this upholds invariant A1: what was revoked gives no more access.
 */
import { ApiError } from '@relevo/base/errors';
import type { ErrorCode } from '@relevo/base/errors';
import type { Ports, Principal, TimerHandle } from '@relevo/base/ports';
import type { Credential } from '@relevo/controller/parts/security';
import type { MetadataFreshness } from '@relevo/node/lifecycle/metadata-freshness';
import type { Access } from '../core/access.ts';
import type { Passwords } from './passwords.ts';

const SWEEP_MS = 250;
/**
 * A node checks again that its metadata is current after this fraction of
 * `security.stale.metadata.max.ms`.
 */
const RENEWAL_PART = 0.1;
/** The time allowed for one login exchange, as a fraction of `security.stale.metadata.max.ms`. */
const LOGIN_PART = 0.1;

/**
 * An authenticated principal, with the credential and the expiry time that its login depends on.
 */
export interface Login {
  readonly principal: Principal;
  readonly credential?: Credential;
  /** When the login expires, in ms since 1970. */
  readonly expiresMs?: number;
}

export interface Session {
  /**
   * The principal for all requests of this session. `Access` recognizes the session by the identity
   * of this object.
   */
  readonly principal: Principal;
  /** Continues with a new login of the same user. */
  renew(login: Login): void;
  close(): void;
}

export interface SessionsDeps extends Pick<Ports, 'clock' | 'timers'> {
  readonly isBroker: boolean;
  /** Whether `backup.restore.wait` keeps clients away now. Default: never. */
  readonly awaitsRestore?: () => boolean;
  readonly access: Access;
  readonly passwords: Passwords;
  readonly freshness: Pick<MetadataFreshness, 'isInformed' | 'isCurrent' | 'untilCurrent'>;
}

export class Sessions {
  readonly #staleMs: number;
  readonly #deps: SessionsDeps;
  readonly #open = new Set<{ login: Login; readonly end: (reason: ApiError) => void }>();
  #timer: TimerHandle | undefined;
  /**
   * This node has all metadata changes from before this time. It is undefined until the first
   * `sweep`, when logins or ACLs come into use.
   */
  #currentMs: number | undefined;
  #isAsking = false;

  constructor(staleMs: number, deps: SessionsDeps) {
    this.#staleMs = staleMs;
    this.#deps = deps;
  }

  /**
   * Opens a session, and calls `end` when it loses its login or a right: at most once, and not
   * after `close`. Throws if the login is already invalid.
   */
  open(login: Login, end: (reason: ApiError) => void): Session {
    this.check(login);
    const { access } = this.#deps;
    const principal = { ...login.principal };
    const close = (): void => {
      this.#open.delete(open);
      unwatch();
    };
    const open = {
      login,
      end: (reason: ApiError): void => {
        close();
        end(reason);
      },
    };
    const unwatch = access.watch(principal, open.end);
    this.#open.add(open);
    const renew = (next: Login): void => {
      open.login = next;
      access.review(Object.assign(principal, next.principal));
    };
    return { principal, renew, close };
  }

  /**
   * Throws a retriable error while the cluster waits to be restored from a backup. Call it before a
   * login: the users are not restored yet, and clients give up after an authentication error.
   */
  checkServesClients(code: ErrorCode = 'LEADER_NOT_AVAILABLE'): void {
    if (this.#deps.awaitsRestore?.() !== true) return;
    const message = this.#deps.freshness.isInformed
      ? 'this cluster waits for its restore (backup.restore.wait), so its topics and users are not back yet: try again after "relevo backup restore"'
      : 'this node is starting: try again shortly';
    throw new ApiError(code, message);
  }

  /** Throws if the login no longer holds. */
  check(login: Login): void {
    const refusal = this.#refusal(login);
    if (refusal !== undefined) throw refusal;
  }

  /**
   * The error for logins while this node's users and ACLs may be out of date, or else undefined.
   */
  get staleness(): ApiError | undefined {
    return this.#stalenessAfter(this.#staleMs);
  }

  /** The error for a new login if this node's metadata may count as stale before the login completes, or undefined. */
  get comingStaleness(): ApiError | undefined {
    return this.#stalenessAfter((1 - LOGIN_PART) * this.#staleMs);
  }

  #stalenessAfter(ageMsMax: number): ApiError | undefined {
    const { freshness, clock } = this.#deps;
    const isRecent = clock.monotonicMs() - (this.#currentMs ?? Infinity) < ageMsMax;
    if (isRecent && freshness.isInformed) return undefined;
    const message =
      'this node has no contact with the controllers, so it cannot check logins and rights: use another one';
    return new ApiError('LOGIN_UNAVAILABLE', message);
  }

  /** Ends the sessions whose login no longer holds: now, and regularly until `stop`. */
  sweep(): void {
    const { clock, timers } = this.#deps;
    const nowMs = clock.monotonicMs();
    // A broker's metadata starts as current, because `isInformed` is true only once it has applied
    // its own registration. Other nodes must ask the controller first.
    this.#currentMs ??= this.#deps.isBroker ? nowMs : -Infinity;
    if (!this.#isAsking && nowMs - this.#currentMs >= RENEWAL_PART * this.#staleMs)
      void this.#renew(nowMs);
    for (const { login, end } of this.#open) {
      const refusal = this.#refusal(login);
      if (refusal !== undefined) end(refusal);
    }
    this.#timer?.cancel();
    this.#timer = timers.after(SWEEP_MS, () => this.sweep());
  }

  stop(): void {
    this.#timer?.cancel();
  }

  async #renew(askedMs: number): Promise<void> {
    const { freshness } = this.#deps;
    this.#isAsking = true;
    const [{ status }] = await Promise.allSettled([freshness.untilCurrent()]);
    this.#isAsking = false;
    if (status === 'fulfilled') this.#currentMs = askedMs;
  }

  #refusal({ principal, credential, expiresMs }: Login): ApiError | undefined {
    const { passwords, clock, access } = this.#deps;
    if (credential !== undefined && !passwords.isCurrent(credential)) {
      return new ApiError(
        'SASL_AUTHENTICATION_FAILED',
        'the user was deleted, or its password has changed',
      );
    }
    if (expiresMs !== undefined && clock.wallMs() >= expiresMs) {
      return new ApiError('SASL_AUTHENTICATION_FAILED', 'the token has expired: get a new one');
    }
    const needsMetadata =
      principal.kind === 'user' ? principal.isAdmin !== true : access.mode === 'enforce';
    return needsMetadata ? this.staleness : undefined;
  }
}
