/** The client's side of SASL: PLAIN (RFC 4616), SCRAM (RFC 5802), OAUTHBEARER (RFC 7628) and AWS_MSK_IAM. */
import { Buffer } from 'node:buffer';
import {
  SCRAM_ITERATIONS_MAX,
  SCRAM_ITERATIONS_MIN,
  SCRAM_MECHANISMS,
  scramHashNameOf,
  scramKeys,
  xor,
} from '@relevo/base/scram';
import { SaslAuthenticateApi, SaslHandshakeApi } from '@relevo/kafka-protocol/gen/apis';
import type { MirrorSource } from '@relevo/rpc/gen/client/mirrors';
import type { MirrorSourceTokenCache } from './mirror-source-token-cache.ts';
import { LOGIN_RENEWAL_LIFETIME_FRACTION, LoginThrottledError } from './connection.ts';
import type { SourceConnection, MirrorSourceIoPorts } from './connection.ts';
import { MSK_IAM_SASL_MECHANISM, mskIamLoginMessage } from './msk-login.ts';

/** The mechanisms that send a short-lived token in place of a password. */
export const TOKEN_SASL_MECHANISMS: readonly string[] = ['OAUTHBEARER', MSK_IAM_SASL_MECHANISM];

const ADVICE: Readonly<Record<string, string>> = {
  OAUTHBEARER: "check the token's issuer, audience and scope, and the extensions",
  [MSK_IAM_SASL_MECHANISM]:
    'check the keys, the region, and that the IAM policy allows kafka-cluster:Connect',
};

const base64 = (bytes: Uint8Array): string => Buffer.from(bytes).toString('base64');

export async function logInToMirrorSource(
  connection: SourceConnection,
  settings: MirrorSource,
  tokens: MirrorSourceTokenCache,
  deps: MirrorSourceIoPorts,
): Promise<void> {
  const { mechanism, username, password, extensions } = settings;
  const { clock, cryptography, random } = deps;
  const options = {
    advice: ADVICE[mechanism] ?? 'check the user name, the password and sasl.mechanism',
  };
  const offer = await connection.call(SaslHandshakeApi, () => ({ mechanism }), options);
  if (offer.errorCode !== 0) {
    const others = offer.mechanisms.join(' or ');
    const advice = others
      ? `set sasl.mechanism to ${others}`
      : 'use a security.protocol without SASL';
    throw connection.error(`does not offer ${mechanism}; ${advice}`);
  }
  const exchange = async (text: string): Promise<string> => {
    const request = { authBytes: Buffer.from(text) };
    const answer = await connection.call(SaslAuthenticateApi, () => request, options);
    // Amazon MSK reports its rate limit with the same error code as wrong keys.
    if (answer.errorMessage?.includes('Too many connects'))
      throw connection.error(
        'limits new IAM connections ("Too many connects"); try again, or look for clients that reconnect often',
        LoginThrottledError,
      );
    // An OAUTHBEARER server rejects a token by sending a non-empty reply, without an error code.
    if (answer.errorCode !== 0 || (mechanism === 'OAUTHBEARER' && answer.authBytes.length > 0)) {
      tokens.refused();
      const who = username === '' ? 'this broker' : `"${username}"`;
      // The source's own message is left out, because it may quote what was sent.
      throw connection.error(`refuses the ${mechanism} login of ${who}; ${options.advice}`);
    }
    connection.expiresMs =
      clock.monotonicMs() +
      LOGIN_RENEWAL_LIFETIME_FRACTION * (answer.sessionLifetimeMs || Infinity);
    return Buffer.from(answer.authBytes).toString();
  };
  if (mechanism === MSK_IAM_SASL_MECHANISM) {
    await exchange(await mskIamLoginMessage(connection, settings, deps));
    return;
  }
  if (mechanism === 'OAUTHBEARER') {
    const parts = ['n,,', `auth=Bearer ${await tokens.current()}`, ...extensions, '', ''];
    await exchange(parts.join('\u0001'));
    return;
  }
  const scram = SCRAM_MECHANISMS.find((one) => one === mechanism);
  if (scram === undefined) {
    await exchange(`\0${username}\0${password}`);
    return;
  }

  const ours = base64(random.bytes(18));
  const first = `n=${username.replaceAll('=', '=3D').replaceAll(',', '=2C')},r=${ours}`;
  const challenge = await exchange(`n,,${first}`);
  const [, nonce = '', salt = '', count] = /^r=([^,]+),s=([^,]+),i=(\d+)/.exec(challenge) ?? [];
  const [hash, iterations] = [scramHashNameOf(scram), Number(count)];
  if (
    !nonce.startsWith(ours) ||
    iterations < SCRAM_ITERATIONS_MIN ||
    iterations > SCRAM_ITERATIONS_MAX
  )
    throw connection.error('has sent an invalid SCRAM challenge');
  const salted = await cryptography.pbkdf2(hash, password, Buffer.from(salt, 'base64'), iterations);
  const keys = scramKeys(cryptography, scram, salted);
  const final = `c=biws,r=${nonce}`;
  const sign = (key: Uint8Array): Uint8Array =>
    cryptography.hmac(hash, key, `${first},${challenge},${final}`);
  const proof = await exchange(`${final},p=${base64(xor(keys.clientKey, sign(keys.storedKey)))}`);
  if (proof.split(',')[0] !== `v=${base64(sign(keys.serverKey))}`)
    throw connection.error('cannot prove that it knows the password; check the address');
}
