/**
 * The authentication state machine of one Kafka connection. ApiVersions is allowed at any time, and
 * any other request out of turn closes the connection.
 *
 *     new ──SaslHandshake──> exchanging ──SaslAuthenticate …──> open
 *     new ──another request, if a certificate or nothing is enough──> open
 *     open ──SaslHandshake, as the same user and in the same way (KIP-368)──> exchanging
 *
 * After version 0 of SaslHandshake, the messages of the exchange come without Kafka's headers.
 */
import { Buffer } from 'node:buffer';
import { ApiError } from '@relevo/base/errors';
import { ANONYMOUS_PRINCIPAL, unadjustedMachineClock } from '@relevo/base/ports';
import type { Clock, Principal } from '@relevo/base/ports';
import {
  ApiVersionsApi,
  SaslAuthenticateApi,
  SaslHandshakeApi,
} from '@relevo/kafka-protocol/gen/apis';
import { userNameOfPrincipal } from '@relevo/services/core/caller';
import type { Caller } from '@relevo/services/core/caller';
import { authenticationError } from '@relevo/services/security/authenticator';
import type { UnauthenticatedClient } from '@relevo/services/security/authenticator';
import { beginSasl } from '@relevo/services/security/sasl';
import type { SaslDeps, SaslStep } from '@relevo/services/security/sasl';
import type {
  AuthenticatedLogin,
  ConnectionAuthSession,
  RevocableAuthSessionTracker,
} from '@relevo/services/security/revocable-auth-session-tracker';

export const LOGIN_APIS: ReadonlySet<number> = new Set([
  ApiVersionsApi.key,
  SaslHandshakeApi.key,
  SaslAuthenticateApi.key,
]);

export interface KafkaConnectionAuthenticatorOptions extends Omit<UnauthenticatedClient, 'caller'> {
  /** How soon a client must authenticate again (`connections.max.reauth.ms`). 0 means never. */
  readonly lifetimeMs: number;
  /** Called when the client's login, or a permission that it uses, is revoked. It must close the connection. */
  readonly onRevoked: (reason: ApiError) => void;
}

export interface KafkaConnectionAuthenticatorDeps extends SaslDeps {
  readonly clock: Clock;
  readonly sessions: RevocableAuthSessionTracker;
  readonly workarounds: { count(workaround: 'repeated_nonce'): void };
}

export class KafkaConnectionAuthenticator {
  readonly #options: KafkaConnectionAuthenticatorOptions;
  readonly #deps: KafkaConnectionAuthenticatorDeps;
  #session: ConnectionAuthSession | undefined;
  #mechanism: string | undefined;
  /**
   * The SASL exchange in progress. `step` handles the next message; it is undefined while a message
   * is being checked, or after one was refused.
   */
  #exchange: { step: SaslStep | undefined; readonly isRaw: boolean } | undefined;
  #expiresMs = Infinity;
  #isClosed = false;

  constructor(
    options: KafkaConnectionAuthenticatorOptions,
    deps: KafkaConnectionAuthenticatorDeps,
  ) {
    this.#options = options;
    this.#deps = deps;
  }

  get principal(): Principal {
    return this.#session?.principal ?? ANONYMOUS_PRINCIPAL;
  }

  /** Whether the listener requires authentication and the client has not provided it yet. */
  get isUnauthenticated(): boolean {
    const { security, tls } = this.#options;
    const hasCertificate = security.login === 'certificate' && tls?.subject !== undefined;
    return this.#session === undefined && !security.isLoginOptional && !hasCertificate;
  }

  get expectsRawMessage(): boolean {
    return this.#exchange?.isRaw === true;
  }

  /**
   * Checks that the connection is authenticated, before each request that is not part of a login.
   * Returns the caller with its principal, or throws.
   */
  admit(caller: Caller): Caller {
    const { logins, sessions, clock } = this.#deps;
    if (this.#exchange !== undefined)
      throw new ApiError('ILLEGAL_SASL_STATE', 'a request came before the login was complete');
    if (this.#expiresMs < Infinity && unadjustedMachineClock(clock).wallMs() > this.#expiresMs) {
      throw authenticationError(
        'the client has not logged in again within connections.max.reauth.ms',
      );
    }
    if (this.#session !== undefined) return caller;
    this.#session = sessions.open(
      logins.implicit({ ...this.#options, caller }),
      this.#options.onRevoked,
    );
    return { ...caller, principal: this.#session.principal };
  }

  mechanisms(caller: Caller): readonly string[] {
    return this.#deps.logins.mechanisms({ ...this.#options, caller });
  }

  handshake(caller: Caller, mechanism: string, isRaw: boolean): void {
    const step = beginSasl(this.#deps, { ...this.#options, caller }, mechanism);
    if (
      this.#exchange !== undefined ||
      (this.#session !== undefined && (isRaw || mechanism !== this.#mechanism))
    ) {
      throw new ApiError(
        'ILLEGAL_SASL_STATE',
        'a connection can only log in again with the mechanism that it began with',
      );
    }
    this.#mechanism = mechanism;
    this.#exchange = { step, isRaw };
  }

  /** Handles one SASL message. A `sessionLifetimeMs` of 0 means that the login does not expire. */
  async authenticate(
    message: Uint8Array,
  ): Promise<{ readonly authBytes: Uint8Array; readonly sessionLifetimeMs: number }> {
    const exchange = this.#exchange;
    const step = exchange?.step;
    if (exchange === undefined || step === undefined)
      throw new ApiError('ILLEGAL_SASL_STATE', 'no login is under way: begin with SaslHandshake');
    exchange.step = undefined;
    const answer = await step(Buffer.from(message).toString());
    if (answer.hasRepeatedNonce === true) this.#deps.workarounds.count('repeated_nonce');
    const authBytes = Buffer.from(answer.reply);
    if ('login' in answer) return { authBytes, sessionLifetimeMs: this.#open(answer.login) };
    exchange.step = answer.next;
    return { authBytes, sessionLifetimeMs: 0 };
  }

  /** Call this when a client sends a malformed request. If it has not logged in yet, this audits a failed login. */
  onMalformedRequest(caller: Caller, why: string): void {
    if (this.isUnauthenticated)
      this.#deps.logins.refused(
        { ...this.#options, caller },
        this.#mechanism ?? 'none',
        authenticationError(why),
      );
  }

  close(): void {
    this.#isClosed = true;
    this.#session?.close();
  }

  /** Opens or renews the session after a login. Returns its lifetime in ms, or 0 for no limit. */
  #open(login: AuthenticatedLogin): number {
    const { sessions, clock } = this.#deps;
    if (this.#isClosed) return 0;
    if (this.#session === undefined) this.#session = sessions.open(login, this.#options.onRevoked);
    else if (userNameOfPrincipal(login.principal) === userNameOfPrincipal(this.principal))
      this.#session.renew(login);
    else throw authenticationError('a connection can only log in again as the same user');
    this.#exchange = undefined;
    const nowMs = unadjustedMachineClock(clock).wallMs();
    this.#expiresMs = Math.min(
      nowMs + (this.#options.lifetimeMs || Infinity),
      login.expiresMs ?? Infinity,
    );
    return this.#expiresMs === Infinity
      ? 0
      : Math.min(Math.max(1, Math.floor(this.#expiresMs - nowMs)), 2 ** 31 - 1);
  }
}
