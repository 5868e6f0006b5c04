/**
 * The connections and streams that a login keeps open. A session is ended when
 *
 *     its password is deleted or changed     with the change of the metadata
 *     a right that it has read with is lost  the same, so waiting fetches and locks of jobs end too
 *     its token expires                      at the next sweep
 *     this node may have missed a change     after `security.stale.metadata.max.ms` without the controllers
 */
import { ApiError } from '@relevo/base/errors';
import type { Ports, Principal, TimerHandle } from '@relevo/base/ports';
import type { Credential } from '@relevo/controller/parts/security';
import type { Standing } from '../../lifecycle/standing.ts';
import type { Access } from '../access.ts';
import type { Passwords } from './passwords.ts';

const SWEEP_MS = 250;

/** A principal, and what its proof depends on. */
export interface Login {
  readonly principal: Principal;
  readonly credential?: Credential;
  /** Since 1970. */
  readonly expiresMs?: number;
}

export interface Session {
  /** For the callers of this session. `Access` knows the session by this object. */
  readonly principal: Principal;
  /** Continues with a new login of the same user. */
  renew(login: Login): void;
  close(): void;
}

export interface SessionsDeps extends Pick<Ports, 'clock' | 'timers'> {
  readonly access: Access;
  readonly passwords: Passwords;
  readonly standing: Pick<Standing, 'isInformed' | 'cutOff'>;
}

export class Sessions {
  readonly #staleMs: number;
  readonly #deps: SessionsDeps;
  readonly #open = new Set<{ login: Login; readonly end: (reason: ApiError) => void }>();
  #timer: TimerHandle | undefined;
  /** When this node was last seen to be in contact with the controllers. */
  #currentMs: number;

  constructor(staleMs: number, deps: SessionsDeps) {
    this.#staleMs = staleMs;
    this.#deps = deps;
    this.#currentMs = deps.clock.monotonicMs();
  }

  /** Throws if the login no longer holds. `end` is called at most once, and not after `close`. */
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

  /** Throws if the login no longer holds. */
  check(login: Login): void {
    const refusal = this.#refusal(login);
    if (refusal !== undefined) throw refusal;
  }

  /** Why users and rules may be out of date here; undefined: they can be used. */
  get staleness(): ApiError | undefined {
    const { standing, clock } = this.#deps;
    const isRecent =
      standing.cutOff === undefined || clock.monotonicMs() - this.#currentMs < this.#staleMs;
    if (standing.isInformed && isRecent) return undefined;
    const message =
      'this node has no contact with the controllers, so it cannot check logins and rights: use another one';
    return new ApiError('LOGIN_UNAVAILABLE', message);
  }

  /** Ends the sessions whose login no longer holds: now, and regularly until `stop`. */
  sweep(): void {
    const { standing, clock, timers } = this.#deps;
    if (standing.cutOff === undefined) this.#currentMs = clock.monotonicMs();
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
