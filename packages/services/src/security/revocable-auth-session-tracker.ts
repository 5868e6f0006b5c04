/**
 * Tracks the open connections and streams (sessions) of authenticated clients, so that revoked
 * access really ends (invariant A1). A session is ended:
 *
 * - at once, if its password is deleted or changed, its token is logged out, or it loses a read
 *   permission that it has used;
 * - at the next periodic check, if its token has expired;
 * - if this node may have missed a revocation, because it could not confirm for
 *   `security.stale.metadata.max.ms` that its metadata is up to date. Successful heartbeats do not
 *   confirm that, because they use a different stream than the metadata.
 */
import { ApiError } from '@relevo/base/errors';
import type { ErrorCode } from '@relevo/base/errors';
import { unadjustedMachineClock, isWallClockSettled } from '@relevo/base/ports';
import type { InjectableIoPorts, Principal, TimerHandle } from '@relevo/base/ports';
import type { SecurityState, UserScramCredential } from '@relevo/controller/parts/security';
import type { MetadataFreshness } from '@relevo/node/lifecycle/metadata-freshness';
import type { AccessControl } from '../core/access.ts';
import type { PasswordVerifier } from './passwords.ts';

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
export interface AuthenticatedLogin {
  readonly principal: Principal;
  readonly credential?: UserScramCredential;
  /** When the login expires, in ms since 1970. */
  readonly expiresMs?: number;
  /** Identifies the login's token, if it has one. */
  readonly tokenId?: string;
  /** When this cluster has issued the token, if it has. Such a token expires by the cluster's time. */
  readonly issuedMs?: number;
}

export interface ConnectionAuthSession {
  /** The session's principal. Pass this very object with each request, as `AccessControl` uses it to find the session. */
  readonly principal: Principal;
  /** Updates the session after its user has re-authenticated. */
  renew(login: AuthenticatedLogin): void;
  close(): void;
}

export interface RevocableAuthSessionTrackerDeps extends Pick<
  InjectableIoPorts,
  'clock' | 'timers'
> {
  readonly isBroker: boolean;
  /** Whether the cluster refuses clients because it is waiting to be restored from a backup. Default: false. */
  readonly awaitsRestore?: () => boolean;
  readonly image: () => Pick<SecurityState, 'endedSessions'>;
  readonly access: AccessControl;
  readonly passwords: PasswordVerifier;
  readonly freshness: Pick<MetadataFreshness, 'isInformed' | 'isCurrent' | 'untilCurrent'>;
}

export class RevocableAuthSessionTracker {
  readonly #staleMs: number;
  readonly #startMs: number;
  readonly #deps: RevocableAuthSessionTrackerDeps;
  readonly #open = new Set<{
    login: AuthenticatedLogin;
    readonly end: (reason: ApiError) => void;
  }>();
  #timer: TimerHandle | undefined;
  /**
   * The last time, on the monotonic clock, at which this node's metadata was known to be up to
   * date. Undefined while neither authentication nor ACLs are in use.
   */
  #currentMs: number | undefined;
  #isAsking = false;

  constructor(staleMs: number, deps: RevocableAuthSessionTrackerDeps) {
    this.#staleMs = staleMs;
    this.#startMs = deps.clock.monotonicMs();
    this.#deps = deps;
  }

  /**
   * Registers an authenticated client's session. `end` is called once if, while the session is
   * open, its credentials or a permission that it has used become invalid. Throws if the login is
   * already invalid.
   */
  open(login: AuthenticatedLogin, end: (reason: ApiError) => void): ConnectionAuthSession {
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
    const renew = (next: AuthenticatedLogin): void => {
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
      ? 'this cluster waits for its restore (backup.restore.wait), so its topics and users are not back yet: try again after the restore'
      : 'this node is starting: try again shortly';
    throw new ApiError(code, message);
  }

  /** Throws if the login's password or token is no longer valid, or this node's metadata is too stale to tell. */
  check(login: AuthenticatedLogin): void {
    const refusal = this.#refusal(login);
    if (refusal !== undefined) throw refusal;
  }

  /**
   * The error for logins while this node's users and ACLs may be out of date, or else undefined.
   */
  get staleness(): ApiError | undefined {
    return this.#staleMetadataError(this.#staleMs);
  }

  /**
   * Returns LOGIN_UNAVAILABLE if this node's metadata is too stale to verify logins, or soon will
   * be. Checking this first keeps a login from failing halfway through its SASL exchange.
   */
  get comingStaleness(): ApiError | undefined {
    return this.#staleMetadataError((1 - LOGIN_PART) * this.#staleMs);
  }

  #staleMetadataError(ageMsMax: number): ApiError | undefined {
    const { freshness, clock } = this.#deps;
    const isRecent = clock.monotonicMs() - (this.#currentMs ?? Infinity) < ageMsMax;
    if (isRecent && freshness.isInformed) return undefined;
    const message =
      'this node has no contact with the controllers, so it cannot check logins and rights: use another one';
    return new ApiError('LOGIN_UNAVAILABLE', message);
  }

  /** Ends the sessions whose credentials have expired or were revoked, and schedules the next such check. */
  sweep(): void {
    const { clock, timers } = this.#deps;
    const nowMs = clock.monotonicMs();
    // Treat a broker's metadata as up to date at first, because a broker accepts logins only after
    // it has caught up with the metadata log. Other nodes must ask the controller first.
    this.#currentMs ??= this.#deps.isBroker ? nowMs : -Infinity;
    if (!this.#isAsking && nowMs - this.#currentMs >= RENEWAL_PART * this.#staleMs)
      void this.#confirmMetadataCurrent(nowMs);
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

  async #confirmMetadataCurrent(askedMs: number): Promise<void> {
    const { freshness } = this.#deps;
    this.#isAsking = true;
    const [{ status }] = await Promise.allSettled([freshness.untilCurrent()]);
    this.#isAsking = false;
    if (status === 'fulfilled') this.#currentMs = askedMs;
  }

  #refusal({
    principal,
    credential,
    expiresMs,
    tokenId,
    issuedMs,
  }: AuthenticatedLogin): ApiError | undefined {
    const { passwords, clock, access, image, freshness } = this.#deps;
    if (credential !== undefined && !passwords.isCurrent(credential)) {
      return new ApiError(
        'SASL_AUTHENTICATION_FAILED',
        'the user was deleted, or its password has changed',
      );
    }
    const judge =
      issuedMs !== undefined && isWallClockSettled(clock) ? clock : unadjustedMachineClock(clock);
    if (expiresMs !== undefined && judge.wallMs() >= expiresMs) {
      return new ApiError('SASL_AUTHENTICATION_FAILED', 'the token has expired: get a new one');
    }
    if (tokenId !== undefined && image().endedSessions.has(tokenId))
      return new ApiError('SASL_AUTHENTICATION_FAILED', 'the token was logged out: log in again');
    if (issuedMs !== undefined && !freshness.isInformed) {
      // A token from before this node's start may have been logged out meanwhile. If the controllers
      // stay away, the admin must log in again, which needs no metadata.
      const upMs = clock.monotonicMs() - this.#startMs;
      const why = 'this node has restarted without the controllers: log in again';
      if (issuedMs < clock.wallMs() - upMs)
        return upMs < this.#staleMs
          ? this.staleness
          : new ApiError('SASL_AUTHENTICATION_FAILED', why);
    }
    const needsMetadata =
      principal.kind === 'user' ? principal.isAdmin !== true : access.mode === 'enforce';
    return needsMetadata ? this.staleness : undefined;
  }
}
