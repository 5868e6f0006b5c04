/**
 * Verifies JSON Web Tokens with the keys of an identity provider. The keys are loaded at the first
 * login, so a broker starts while the provider is down, and they stay in use while it is down later.
 */
import { readFile } from 'node:fs/promises';
import { ApiError, messageOf } from '@relevo/base/errors';
import type { Logger, TokenClaims, TokenVerifier } from '@relevo/base/ports';
import { savedText } from '@relevo/base/saved-text';
import type { JSONWebKeySet, JWTVerifyGetKey } from 'jose';

export interface JwtOptions {
  /** http, https or file. */
  readonly jwksUrl: string;
  readonly issuer: string;
  /** A token needs one of these. */
  readonly audience: readonly string[];
  /** Keys of this age are loaded again. */
  readonly refreshMs: number;
}

/** Tokens with unknown keys cause at most one request in this time. */
const LOAD_INTERVAL_MS = 1000;
const LOAD_TIMEOUT_MS = 5000;
/** How far the provider's clock may be ahead of ours. */
const CLOCK_SKEW_SECONDS = 30;

export class JwtVerifier implements TokenVerifier {
  readonly #options: JwtOptions;
  readonly #logger: Logger;
  #keys: JWTVerifyGetKey | undefined;
  #loadedMs = -Infinity;
  #triedMs = -Infinity;
  #loading: Promise<void> | undefined;

  constructor(options: JwtOptions, logger: Logger) {
    this.#options = options;
    this.#logger = logger;
  }

  async verify(token: string): Promise<TokenClaims> {
    const { jwtVerify } = await import('jose');
    const { issuer, audience } = this.#options;
    try {
      const { payload } = await jwtVerify<TokenClaims>(token, this.#keyFor, {
        issuer,
        audience: [...audience],
        requiredClaims: ['exp'],
        clockTolerance: CLOCK_SKEW_SECONDS,
      });
      return payload;
    } catch (error) {
      if (error instanceof ApiError) throw error;
      throw new ApiError('SASL_AUTHENTICATION_FAILED', `the token ${flawOf(error, this.#options)}`);
    }
  }

  /** A set of keys has only public ones, so it refuses the algorithms `none` and HMAC. */
  readonly #keyFor: JWTVerifyGetKey = async (...token) => {
    if (this.#keys === undefined) await this.#load();
    else if (performance.now() - this.#loadedMs > this.#options.refreshMs) void this.#load();
    if (this.#keys === undefined) {
      const message =
        'the broker cannot load the keys of the identity provider: try again, or see its log';
      throw new ApiError('LOGIN_UNAVAILABLE', message);
    }
    try {
      return await this.#keys(...token);
    } catch (error) {
      if (codeOf(error) !== 'ERR_JWKS_NO_MATCHING_KEY') throw error;
      await this.#load();
      return this.#keys(...token);
    }
  };

  #load(): Promise<void> {
    this.#loading ??= this.#loadKeys()
      .catch((error: unknown) => {
        const cause = error instanceof Error ? (error.cause ?? error) : error;
        this.#logger.warn('cannot load the keys of the identity provider', {
          reason: messageOf(cause),
          do: 'check sasl.oauthbearer.jwks.endpoint.url; keys that were loaded before stay in use',
        });
      })
      .finally(() => (this.#loading = undefined));
    return this.#loading;
  }

  async #loadKeys(): Promise<void> {
    const { createLocalJWKSet } = await import('jose');
    const waitMs = this.#triedMs + LOAD_INTERVAL_MS - performance.now();
    if (waitMs > 0) await new Promise((resolve) => setTimeout(resolve, waitMs));
    this.#triedMs = performance.now();
    const text = await textAt(new URL(this.#options.jwksUrl));
    // `createLocalJWKSet` checks the structure.
    this.#keys = createLocalJWKSet(JSON.parse(text) as JSONWebKeySet);
    this.#loadedMs = performance.now();
  }
}

async function textAt(url: URL): Promise<string> {
  if (url.protocol === 'file:') return savedText(await readFile(url));
  const response = await fetch(url, {
    signal: AbortSignal.timeout(LOAD_TIMEOUT_MS),
    redirect: 'error',
  });
  if (!response.ok) throw new Error(`it answered with HTTP status ${response.status}`);
  return response.text();
}

const codeOf = (error: unknown): unknown =>
  error instanceof Error && 'code' in error ? error.code : undefined;

/** Quotes nothing of the token. */
function flawOf(error: unknown, { issuer, audience }: JwtOptions): string {
  const claim = error instanceof Error && 'claim' in error ? String(error.claim) : undefined;
  const code = codeOf(error);
  if (code === 'ERR_JWT_EXPIRED') return 'has expired: get a new one';
  if (claim === 'iss') return `is from another issuer than ${issuer}`;
  if (claim === 'aud') return `is for another audience than ${audience.join(' or ')}`;
  if (claim === 'nbf') return 'is not valid yet: check the clocks';
  if (claim !== undefined) return `has no valid claim "${claim}"`;
  if (code === 'ERR_JWS_INVALID' || code === 'ERR_JWT_INVALID')
    return 'is not a signed JSON Web Token';
  return 'is not signed with a key of the identity provider';
}
