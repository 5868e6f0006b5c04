/**
 * Verifies JSON Web Tokens with the keys of an identity provider. The keys are loaded at the first
 * login, so a broker starts while the provider is down, and they stay in use while it is down later.
 */
import { readFileSync } from 'node:fs';
import { readFile } from 'node:fs/promises';
import type { IncomingMessage } from 'node:http';
import { text as textOf } from 'node:stream/consumers';
import { ApiError, errorMessageOf } from '@relevo/base/errors';
import type { Logger, TokenClaims, TokenVerifier } from '@relevo/base/ports';
import { decodeTextFile } from '@relevo/base/text-files';
import type { JSONWebKeySet, JWTVerifyGetKey } from 'jose';
import { parsePemCertificates, pemText } from './tls-files.ts';

export interface JwtOptions {
  /** The http, https or file URL of the identity provider's keys. */
  readonly jwksUrl: string;
  /** A PEM file with the CAs that are trusted for `jwksUrl`. Empty: those of Node.js. */
  readonly caFile: string;
  readonly issuer: string;
  /** The accepted audiences. A token must name at least one of them. */
  readonly audience: readonly string[];
  /** The claim that is compared with `audience`. */
  readonly audienceClaim: string;
  /** The age at which the identity provider's cached keys are downloaded again. */
  readonly refreshMs: number;
}

/** The minimum time between two downloads of the identity provider's signing keys. */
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

  /** Throws an Error that says what is wrong with `caFile`. */
  constructor(options: JwtOptions, logger: Logger) {
    if (options.caFile !== '') authoritiesIn(options.caFile);
    this.#options = options;
    this.#logger = logger;
  }

  async verify(token: string): Promise<TokenClaims> {
    const { errors } = await import('jose');
    const { audience, audienceClaim } = this.#options;
    try {
      const payload = await this.#claimsOf(token).catch(async (error: unknown) => {
        if (!isOfOtherKey(error)) throw error;
        await this.#load();
        return this.#claimsOf(token);
      });
      const named: unknown[] = [payload[audienceClaim]].flat();
      if (audience.some((one) => named.includes(one))) return payload;
      throw new errors.JWTClaimValidationFailed('wrong audience', payload, audienceClaim);
    } catch (error) {
      if (error instanceof ApiError) throw error;
      throw new ApiError(
        'SASL_AUTHENTICATION_FAILED',
        `the token ${problemOf(error, this.#options)}`,
      );
    }
  }

  async prepare(): Promise<void> {
    await this.#currentKeys();
  }

  async #claimsOf(token: string, keyFor: JWTVerifyGetKey = this.#keyFor): Promise<TokenClaims> {
    const { jwtVerify, errors } = await import('jose');
    try {
      const { payload } = await jwtVerify<TokenClaims>(token, keyFor, {
        issuer: this.#options.issuer,
        requiredClaims: ['exp'],
        clockTolerance: CLOCK_SKEW_SECONDS,
      });
      return payload;
    } catch (error) {
      if (!(error instanceof errors.JWKSMultipleMatchingKeys)) throw error;
      for await (const key of error) {
        try {
          return await this.#claimsOf(token, () => key);
        } catch (refusal) {
          if (!isOfOtherKey(refusal)) throw refusal;
        }
      }
      throw new errors.JWKSNoMatchingKey();
    }
  }

  /** Finds the public key that verifies a token. Unsigned and HMAC-signed tokens match no key, and are refused. */
  readonly #keyFor: JWTVerifyGetKey = async (...token) => (await this.#currentKeys())(...token);

  async #currentKeys(): Promise<JWTVerifyGetKey> {
    if (this.#keys === undefined) await this.#load();
    else if (performance.now() - this.#loadedMs > this.#options.refreshMs) void this.#load();
    if (this.#keys === undefined) {
      const message =
        'the broker cannot load the keys of the identity provider: try again, or see its log';
      throw new ApiError('LOGIN_UNAVAILABLE', message);
    }
    return this.#keys;
  }

  #load(): Promise<void> {
    this.#loading ??= this.#loadKeys()
      .catch((error: unknown) => {
        const cause = error instanceof Error ? (error.cause ?? error) : error;
        this.#logger.warn('cannot load the keys of the identity provider', {
          reason: errorMessageOf(cause),
          do: 'check sasl.oauthbearer.jwks.endpoint.url, and sasl.oauthbearer.jwks.endpoint.ca.location for a private CA; keys that were loaded before stay in use',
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
    const text = await textAt(new URL(this.#options.jwksUrl), this.#options.caFile);
    // The cast is safe, because `createLocalJWKSet` validates its argument.
    this.#keys = createLocalJWKSet(JSON.parse(text) as JSONWebKeySet);
    this.#loadedMs = performance.now();
  }
}

async function textAt(url: URL, caFile: string): Promise<string> {
  if (url.protocol === 'file:') return decodeTextFile(await readFile(url));
  if (caFile !== '') return textWithCa(url, authoritiesIn(caFile));
  const response = await fetch(url, {
    signal: AbortSignal.timeout(LOAD_TIMEOUT_MS),
    redirect: 'error',
  });
  if (!response.ok) throw new Error(`it answered with HTTP status ${response.status}`);
  return response.text();
}

/** Downloads a URL with custom CAs. It uses `node:https`, because `fetch` has no option for them. */
async function textWithCa(url: URL, ca: string[]): Promise<string> {
  const { get } = await import('node:https');
  const options = {
    ca,
    headers: { 'user-agent': 'relevo' },
    signal: AbortSignal.timeout(LOAD_TIMEOUT_MS),
  };
  const response = await new Promise<IncomingMessage>((resolve, reject) => {
    get(url, options, resolve).on('error', reject);
  });
  const text = await textOf(response);
  if (response.statusCode === 200) return text;
  throw new Error(`it answered with HTTP status ${response.statusCode}`);
}

const authoritiesIn = (file: string): string[] =>
  parsePemCertificates(pemText(readFileSync(file)), file).map(String);

const codeOf = (error: unknown): unknown =>
  error instanceof Error && 'code' in error ? error.code : undefined;

/**
 * Whether a verification error may mean that the provider has a new signing key. A wrong signature
 * counts too, because a new key can reuse the id of the old one.
 */
const isOfOtherKey = (error: unknown): boolean =>
  codeOf(error) === 'ERR_JWKS_NO_MATCHING_KEY' ||
  codeOf(error) === 'ERR_JWS_SIGNATURE_VERIFICATION_FAILED';

/** Says why a token was refused, without quoting any of its content. */
function problemOf(error: unknown, { issuer, audience, audienceClaim }: JwtOptions): string {
  const claim = error instanceof Error && 'claim' in error ? String(error.claim) : undefined;
  const code = codeOf(error);
  if (code === 'ERR_JWT_EXPIRED') return 'has expired: get a new one';
  if (claim === 'iss') return `is from another issuer than ${issuer}`;
  if (claim === audienceClaim)
    return `is for another audience than ${audience.join(' or ')}, by its claim "${claim}" (sasl.oauthbearer.audience.claim.name)`;
  if (claim === 'nbf') return 'is not valid yet: check the clocks';
  if (claim !== undefined) return `has no valid claim "${claim}"`;
  if (code === 'ERR_JWS_INVALID' || code === 'ERR_JWT_INVALID')
    return 'is not a signed JSON Web Token';
  return 'is not signed with a key of the identity provider';
}
