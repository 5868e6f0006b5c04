/** Provides the `authorization` header of gRPC calls: a password, an OAuth token, or a ticket from a SCRAM login. */
import { Buffer } from 'node:buffer';
import { errorMessageOf } from '@relevo/base/errors';
import { RpcError } from '@relevo/base/ports';
import type { RpcChannel, InjectableIoPorts } from '@relevo/base/ports';
import {
  SCRAM_ITERATIONS_MAX,
  SCRAM_ITERATIONS_MIN,
  scramHashNameOf,
  scramKeys,
  xor,
} from '@relevo/base/scram';
import type { ScramMechanism } from '@relevo/base/scram';
import { LoginService } from '@relevo/rpc/gen/client/security';
import type { AuthenticateResponse } from '@relevo/rpc/gen/client/security';
import type { SaslOptions } from './connection-options.ts';

/** An OAuth token is refreshed after this fraction of its lifetime. */
const TOKEN_USE = 0.8;
/** The minimum time between two calls of the user's OAuth token provider. */
const PROVIDER_INTERVAL_MS = 250;
const PROVIDER_WAIT_MS = 10_000;

type LoginPorts = Pick<InjectableIoPorts, 'clock' | 'random' | 'cryptography'>;
/** Takes a channel, and returns the function that gives each of its calls the `authorization` header. */
export type AuthorizationHeaderFactory = (
  channel: RpcChannel,
) => (path: string) => Promise<string | undefined>;

export function createAuthorizationHeaderFactory(
  sasl: SaslOptions,
  ports: LoginPorts,
): AuthorizationHeaderFactory {
  if (sasl.mechanism === 'oauthbearer') {
    const header = bearer(sasl.oauthBearerProvider, ports);
    return () => header;
  }
  if (sasl.mechanism === 'plain')
    return () => () => Promise.resolve(`Basic ${base64(`${sasl.username}:${sasl.password}`)}`);
  const user = {
    ...sasl,
    mechanism: sasl.mechanism === 'scram-sha-512' ? 'SCRAM-SHA-512' : 'SCRAM-SHA-256',
  } as const;
  return (channel) => {
    let ticket: Promise<string> | undefined;
    return async (path) =>
      path === LoginService.authenticate.path
        ? undefined
        : (ticket ??= scram(channel, user, ports, () => (ticket = undefined)));
  };
}

function bearer(
  provider: () => Promise<{ readonly value: string }>,
  { clock }: LoginPorts,
): () => Promise<string> {
  let header: Promise<string> | undefined;
  // Whichever clock gets there first counts: the monotonic one may miss a sleep, and the other may be set back.
  let renewal = { wallMs: 0, monotonicMs: 0 };
  const renewAfter = (ms: number): void => {
    renewal = { wallMs: clock.wallMs() + ms, monotonicMs: clock.monotonicMs() + ms };
  };
  const ask = async (): Promise<string> => {
    let leftMs = 0;
    try {
      const { value } = await provider();
      if (typeof value !== 'string' || !/^[!-~]+$/.test(value.trim()))
        throw new Error('it must return { value: TOKEN }');
      // A token lasts no longer than from its issue, however far this machine's clock is behind.
      leftMs = timeOf(value, 'exp') - Math.max(clock.wallMs(), timeOf(value, 'iat'));
      return `Bearer ${value.trim()}`;
    } catch (error) {
      throw new RpcError(
        'UNAVAILABLE',
        `sasl.oauthBearerProvider failed: ${errorMessageOf(error)}`,
        {
          code: 'LOGIN_UNAVAILABLE',
        },
      );
    } finally {
      renewAfter(Math.max(PROVIDER_INTERVAL_MS, TOKEN_USE * leftMs));
    }
  };
  return () => {
    const isFresh = clock.wallMs() < renewal.wallMs && clock.monotonicMs() < renewal.monotonicMs;
    if (header !== undefined && isFresh) return header;
    renewAfter(PROVIDER_WAIT_MS);
    return (header = ask());
  };
}

/** Reads a time from a JWT, in ms since 1970. Returns 0 if the token has none. */
function timeOf(token: string, claim: 'exp' | 'iat'): number {
  const claims = Buffer.from(token.split('.')[1] ?? '', 'base64url').toString();
  return 1000 * Number(new RegExp(`"${claim}" *: *(\\d+)`).exec(claims)?.[1] ?? 0);
}

/** Logs in with SCRAM (RFC 5802). Resolves to a ticket that authenticates calls until `onEnd` is called. */
function scram(
  channel: RpcChannel,
  {
    mechanism,
    username,
    password,
  }: { readonly mechanism: ScramMechanism; readonly username: string; readonly password: string },
  { cryptography, random }: LoginPorts,
  onEnd: () => void,
): Promise<string> {
  const hash = scramHashNameOf(mechanism);
  const ours = base64(random.bytes(18));
  const first = `n=${username.replaceAll('=', '=3D').replaceAll(',', '=2C')},r=${ours}`;
  let expected: string | undefined;
  const prove = async (challenge: string): Promise<string> => {
    const [, nonce = '', salt = '', count] = /^r=([^,]+),s=([^,]+),i=(\d+)/.exec(challenge) ?? [];
    const iterations = Number(count);
    if (
      !nonce.startsWith(ours) ||
      iterations < SCRAM_ITERATIONS_MIN ||
      iterations > SCRAM_ITERATIONS_MAX
    )
      throw new Error('its challenge is invalid');
    const keys = scramKeys(
      cryptography,
      mechanism,
      await cryptography.pbkdf2(hash, password, Buffer.from(salt, 'base64'), iterations),
    );
    const final = `c=${base64('n,,')},r=${nonce}`;
    const sign = (key: Uint8Array): Uint8Array =>
      cryptography.hmac(hash, key, `${first},${challenge},${final}`);
    expected = `v=${base64(sign(keys.serverKey))}`;
    return `${final},p=${base64(xor(keys.clientKey, sign(keys.storedKey)))}`;
  };
  return new Promise((resolve, reject) => {
    const take = async ({ token, authorization }: AuthenticateResponse): Promise<void> => {
      const text = Buffer.from(token).toString();
      if (expected === undefined) stream.send({ mechanism, token: Buffer.from(await prove(text)) });
      else if (text === expected) resolve(authorization);
      else throw new Error('it does not know the password');
    };
    const distrust = (error: unknown): void =>
      stream.cancel(
        new RpcError(
          'UNAUTHENTICATED',
          `${channel.address} is not a broker of the cluster: ${errorMessageOf(error)}`,
          { code: 'SASL_AUTHENTICATION_FAILED' },
        ),
      );
    const stream = channel.open(LoginService.authenticate, {
      onMessage: (response) => void take(response).catch(distrust),
      onEnd: (error) => {
        onEnd();
        reject(error ?? new RpcError('UNAVAILABLE', `${channel.address} has ended the login`));
      },
    });
    stream.send({ mechanism, token: Buffer.from(`n,,${first}`) });
  });
}

const base64 = (value: string | Uint8Array): string => Buffer.from(value).toString('base64');
