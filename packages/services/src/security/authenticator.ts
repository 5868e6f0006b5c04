/**
 * Authenticates clients of every protocol, and audits each attempt. To slow down password guessing,
 * a failed login is answered only after a delay. Other attempts for that user from the same address
 * wait for that delay too, so sending guesses in parallel does not help.
 */
import { Buffer } from 'node:buffer';
import { ApiError } from '@relevo/base/errors';
import { ANONYMOUS_PRINCIPAL } from '@relevo/base/ports';
import type {
  Counter,
  InjectableIoPorts,
  TlsPeer,
  TokenClaims,
  TokenVerifier,
} from '@relevo/base/ports';
import type { ScramMechanism } from '@relevo/base/scram';
import { sleep } from '@relevo/base/sleep';
import type { UserScramCredential } from '@relevo/controller/parts/security';
import { saslMechanismsOf } from '@relevo/node/config/listener-security';
import type { ListenerSecurity } from '@relevo/node/config/listener-security';
import { parsePrincipalMappingRules } from '@relevo/node/config/principal-rules';
import type { PrincipalMapper } from '@relevo/node/config/principal-rules';
import type { SaslMechanismName, SecurityConfig } from '@relevo/node/config/security-config';
import type { Caller } from '../core/caller.ts';
import type { AuditLog } from './audit.ts';
import { ADMIN_USER } from './passwords.ts';
import type { PasswordVerifier } from './passwords.ts';
import type {
  AuthenticatedLogin,
  RevocableAuthSessionTracker,
} from './revocable-auth-session-tracker.ts';

/** The size limit for a message from a client that has not logged in yet. */
export const LOGIN_BYTES_MAX: number = 64 * 1024;
/** The time that a new client has to complete its login. */
export const LOGIN_TIMEOUT_MS = 30_000;
/**
 * Each failed login delays further attempts by the same user from the same address. An attempt that
 * has already waited through this many such delays is refused.
 */
const WAITS_MAX = 50;
const TICKET_PREFIX = 'relevo.';
const TICKET_MS = 12 * 3_600_000;

/** A client that is not authenticated yet. */
export interface UnauthenticatedClient {
  readonly caller: Caller;
  readonly security: ListenerSecurity;
  readonly tls: TlsPeer | undefined;
}

export interface AuthenticatorDeps extends Pick<
  InjectableIoPorts,
  'clock' | 'timers' | 'metrics' | 'cryptography'
> {
  readonly clusterSecrets: readonly Uint8Array[];
  readonly tokens?: TokenVerifier | undefined;
  readonly passwords: PasswordVerifier;
  readonly sessions: RevocableAuthSessionTracker;
  readonly audit: AuditLog;
}

const NO_LOGIN: AuthenticatedLogin = { principal: ANONYMOUS_PRINCIPAL };

export const authenticationError = (why: string): ApiError =>
  new ApiError('SASL_AUTHENTICATION_FAILED', why);

export class Authenticator {
  readonly #config: SecurityConfig;
  readonly #deps: AuthenticatorDeps;
  readonly #nameOf: PrincipalMapper | undefined;
  readonly #failures: Counter;
  /**
   * The running delays after failed logins, by address and user. Further attempts wait for them.
   */
  readonly #failureDelays = new Map<string, Promise<void>>();

  constructor(config: SecurityConfig, deps: AuthenticatorDeps) {
    this.#config = config;
    this.#deps = deps;
    this.#nameOf = parsePrincipalMappingRules(config['ssl.principal.mapping.rules']);
    this.#failures = deps.metrics.counter(
      'relevo_logins_failed_total',
      'Logins that were refused.',
    );
  }

  /** Returns the SASL mechanisms that this client may use. */
  mechanisms(applicant: UnauthenticatedClient): readonly SaslMechanismName[] {
    if (applicant.security.login !== 'sasl') return [];
    return saslMechanismsOf(this.#config).filter(
      (name) => name.startsWith('SCRAM') || this.acceptsSecrets(applicant),
    );
  }

  /** Whether the built-in user `admin` is configured (`sasl.admin.password.file`) and can use this SASL mechanism. */
  admitsAdmin(mechanism: string): boolean {
    return mechanism !== 'OAUTHBEARER' && this.#deps.passwords.isAdmin(ADMIN_USER);
  }

  /**
   * Rejects with LOGIN_UNAVAILABLE if this node cannot verify logins, or its metadata will soon be
   * too old for that.
   */
  async checkAvailable(mechanism: string): Promise<void> {
    const { tokens, sessions } = this.#deps;
    if (mechanism === 'OAUTHBEARER') await tokens?.prepare();
    const { comingStaleness } = sessions;
    if (comingStaleness !== undefined) throw comingStaleness;
  }

  /**
   * Logs in a client that sends neither password nor token, by its certificate or as anonymous.
   * Throws an ApiError if the listener does not accept that.
   */
  implicit(applicant: UnauthenticatedClient): AuthenticatedLogin {
    const { security, tls: { subject, rejection } = {} } = applicant;
    if (security.login === 'certificate' && (subject ?? rejection) !== undefined) {
      const name = rejection === undefined && this.#nameOf?.(subject ?? '');
      if (name)
        return this.#checkAndAuditLogin(applicant, 'certificate', {
          principal: { kind: 'user', name },
        });
      const why =
        rejection === undefined
          ? `ssl.principal.mapping.rules gives no name for the certificate of "${subject}"`
          : `the client's certificate is not accepted (${rejection}): use a current one from a CA in the broker's ssl.ca.location`;
      throw this.refused(applicant, 'certificate', authenticationError(why));
    }
    if (security.isLoginOptional) return NO_LOGIN;
    const needed =
      security.login === 'sasl'
        ? 'a login: give the client a user and a password, or a token'
        : 'a client certificate: give the client one, and its key';
    throw this.refused(applicant, 'none', authenticationError(`this listener needs ${needed}`));
  }

  /**
   * Logs in a client by the `authorization` header of HTTP or gRPC. A listener without SASL ignores
   * the header, which may be meant for a proxy.
   */
  withHeader(
    applicant: UnauthenticatedClient,
    header: string | undefined,
  ): AuthenticatedLogin | Promise<AuthenticatedLogin> {
    if (header === undefined || applicant.security.login !== 'sasl')
      return this.implicit(applicant);
    const [, scheme = '', value = ''] = /^(\w+) +(\S+)$/.exec(header) ?? [];
    if (!this.acceptsSecrets(applicant)) {
      const { protocol, listener } = applicant.caller;
      const remedy =
        protocol === 'http'
          ? `add ${listener}:SASL_SSL to listener.security.protocol.map`
          : 'turn it on, use SCRAM';
      throw this.refused(
        applicant,
        'header',
        authenticationError(
          `passwords and tokens need TLS: ${remedy}, or set sasl.plaintext.secrets.allowed`,
        ),
      );
    }
    if (scheme.toLowerCase() === 'bearer') {
      const isTicket = applicant.caller.protocol === 'http' && value.startsWith(TICKET_PREFIX);
      return isTicket
        ? this.#logInWithTicket(applicant, value)
        : this.logInWithToken(applicant, value);
    }
    const [, user, password = ''] =
      /^([^:]*):(.*)$/s.exec(Buffer.from(value, 'base64').toString()) ?? [];
    const hasPasswords = this.mechanisms(applicant).some((name) => name !== 'OAUTHBEARER');
    if (hasPasswords && scheme.toLowerCase() === 'basic' && user !== undefined)
      return this.logInWithPassword(applicant, user, password);
    const forms = `${hasPasswords ? '"Basic base64(USER:PASSWORD)" or ' : ''}"Bearer TOKEN"`;
    throw this.refused(
      applicant,
      'header',
      authenticationError(`the header authorization must be ${forms}`),
    );
  }

  async logInWithPassword(
    applicant: UnauthenticatedClient,
    user: string,
    password: string,
  ): Promise<AuthenticatedLogin> {
    const credential = this.credentialOf(user);
    const { host = '' } = applicant.caller;
    return this.logInWithProof(applicant, 'PLAIN', credential, () =>
      this.#deps.passwords.matches(credential, password, host),
    );
  }

  /**
   * Returns the user's credential, or for an unknown user a decoy that matches no password. Throws
   * LOGIN_UNAVAILABLE if this node's metadata may be out of date.
   */
  credentialOf(user: string, mechanism?: ScramMechanism): UserScramCredential {
    const { passwords, sessions } = this.#deps;
    const { staleness } = sessions;
    if (staleness !== undefined && !passwords.isAdmin(user)) throw staleness;
    return passwords.find(user, mechanism) ?? passwords.decoy(user, mechanism ?? 'SCRAM-SHA-256');
  }

  /** Logs the client in if `isRight` confirms its password. Otherwise rejects, after a delay that slows guessing. */
  async logInWithProof(
    applicant: UnauthenticatedClient,
    mechanism: SaslMechanismName,
    credential: UserScramCredential,
    isRight: () => boolean | Promise<boolean>,
  ): Promise<AuthenticatedLogin> {
    const { passwords, clock } = this.#deps;
    const { user } = credential;
    const key = `${applicant.caller.host} ${user}`;
    for (let waits = 0; this.#failureDelays.has(key); waits++) {
      if (waits === WAITS_MAX)
        throw new ApiError(
          'LOGIN_UNAVAILABLE',
          'too many failed logins from this address: try again later',
        );
      await this.#failureDelays.get(key);
    }
    const startMs = clock.monotonicMs();
    const exists = passwords.isCurrent(credential);
    const verdict = exists && isRight();
    // Await the password check only if it is asynchronous. A needless `await` would let parallel
    // guesses be checked before a wrong password has started the delay that holds them back.
    if (verdict instanceof Promise ? await verdict : verdict) {
      return this.#checkAndAuditLogin(applicant, mechanism, {
        principal: { kind: 'user', name: user, isAdmin: passwords.isAdmin(user) },
        credential,
      });
    }
    const penalty = this.#delay(startMs).then(() => void this.#failureDelays.delete(key));
    this.#failureDelays.set(key, penalty);
    await penalty;
    // Audit the name only if the user exists: an unknown name may be a password in the wrong field.
    const refusal = this.refused(
      applicant,
      mechanism,
      authenticationError('wrong user name or password'),
      exists ? user : undefined,
    );
    // While the cluster waits to be restored from a backup, this user may just not be restored yet.
    // So throw a retriable error instead of "wrong password".
    if (!passwords.isAdmin(user)) this.#deps.sessions.checkServesClients('LOGIN_UNAVAILABLE');
    throw refusal;
  }

  /** Issues an expiring bearer token after a password login, so that a browser need not store the password. */
  newTicket({ credential, expiresMs }: AuthenticatedLogin): {
    readonly token: string;
    readonly expiresMs: number;
  } {
    if (credential === undefined || expiresMs !== undefined) {
      throw new ApiError(
        'INVALID_REQUEST',
        'only a login with a password gets a token: send the header "Authorization: Basic …"',
      );
    }
    const endMs = Math.floor(this.#deps.clock.wallMs()) + TICKET_MS;
    return { token: this.#ticketOf(credential, endMs), expiresMs: endMs };
  }

  async #logInWithTicket(
    applicant: UnauthenticatedClient,
    ticket: string,
  ): Promise<AuthenticatedLogin> {
    const [, user = '', end] = ticket.split('.');
    const credential = this.credentialOf(Buffer.from(user, 'base64url').toString());
    const expiresMs = Number(end);
    const isRight = (): boolean =>
      this.#deps.cryptography.isEqual(
        Buffer.from(ticket),
        Buffer.from(this.#ticketOf(credential, expiresMs)),
      );
    const proven = await this.logInWithProof(applicant, 'PLAIN', credential, isRight);
    const login = {
      ...proven,
      expiresMs,
      issuedMs: expiresMs - TICKET_MS,
      tokenId: this.#idOf(ticket),
    };
    this.#deps.sessions.check(login);
    return login;
  }

  /**
   * Makes a signed login token that every broker can check. The signing key includes the cluster
   * secret, so a copy of the metadata is not enough to forge a token.
   */
  #ticketOf({ user, serverKey }: UserScramCredential, expiresMs: number): string {
    const { cryptography, clusterSecrets } = this.#deps;
    const claim = `${TICKET_PREFIX}${Buffer.from(user).toString('base64url')}.${expiresMs}`;
    const key = Buffer.concat([Buffer.from(serverKey), ...clusterSecrets.slice(0, 1)]);
    return `${claim}.${Buffer.from(cryptography.hmac('sha256', key, claim)).toString('base64url')}`;
  }

  async logInWithToken(
    applicant: UnauthenticatedClient,
    token: string,
  ): Promise<AuthenticatedLogin> {
    const { tokens, clock } = this.#deps;
    const startMs = clock.monotonicMs();
    try {
      if (tokens === undefined)
        throw authenticationError('this cluster takes no tokens: log in with a password');
      return this.#checkAndAuditLogin(applicant, 'OAUTHBEARER', {
        ...this.#loginOf(await tokens.verify(token)),
        tokenId: this.#idOf(token),
      });
    } catch (error) {
      if (!(error instanceof ApiError) || error.retriable) throw error;
      await this.#delay(startMs);
      throw this.refused(applicant, 'OAUTHBEARER', error);
    }
  }

  /** Identifies a token without its signature, because anybody can write a JWT's signature in another valid way. */
  #idOf(token: string): string {
    return this.#deps.cryptography.sha256Base64(token.slice(0, token.lastIndexOf('.')));
  }

  /** Records a failed login, and returns its error. */
  refused(
    { caller }: Pick<UnauthenticatedClient, 'caller'>,
    mechanism: string,
    error: ApiError,
    user?: string,
  ): ApiError {
    this.#failures.add(1);
    this.#deps.audit.record('loginFailed', caller, {
      user,
      operation: mechanism,
      error: error.message,
    });
    return error;
  }

  #checkAndAuditLogin(
    { caller }: UnauthenticatedClient,
    mechanism: string,
    login: AuthenticatedLogin,
  ): AuthenticatedLogin {
    this.#deps.sessions.check(login);
    this.#deps.audit.record(
      'login',
      { ...caller, principal: login.principal },
      { operation: mechanism },
    );
    return login;
  }

  #loginOf(claims: TokenClaims): AuthenticatedLogin {
    const {
      'sasl.oauthbearer.sub.claim.name': ofName,
      'sasl.oauthbearer.roles.claim.name': ofRoles,
    } = this.#config;
    const name = claimAt(claims, ofName);
    if (typeof name !== 'string' || name === '') {
      throw authenticationError(
        `the token has no claim "${ofName}" with the name of the user: see sasl.oauthbearer.sub.claim.name`,
      );
    }
    const told = ofRoles === '' ? [] : claimAt(claims, ofRoles);
    const roles = (typeof told === 'string' ? told.split(' ') : [told].flat()).filter(
      (role) => typeof role === 'string',
    );
    return { principal: { kind: 'user', name, roles }, expiresMs: claims.exp * 1000 };
  }

  /**
   * Whether this client may send an unhashed password or a token. That needs TLS, or
   * `sasl.plaintext.secrets.allowed`.
   */
  acceptsSecrets({ tls }: UnauthenticatedClient): boolean {
    return tls !== undefined || this.#config['sasl.plaintext.secrets.allowed'];
  }

  /**
   * Delays the response to a failed login until a fixed time after the check began. That hides how
   * long the check took, which could reveal whether the user exists.
   */
  #delay(startMs: number): Promise<void> {
    const { clock, timers } = this.#deps;
    const leftMs =
      startMs + this.#config['connection.failed.authentication.delay.ms'] - clock.monotonicMs();
    return sleep(timers, Math.max(0, leftMs));
  }
}

/** Returns a claim of an OAuth token by its exact name, or else by a nested path such as `realm_access.roles`. */
const claimAt = (claims: TokenClaims, path: string): unknown =>
  claims[path] ??
  path
    .split('.')
    .reduce<unknown>(
      (at, name) => (at instanceof Object ? Reflect.get(at, name) : undefined),
      claims,
    );
