/**
 * The broker's side of the SASL mechanisms. `>` is from the client, and ␁ is the byte 1.
 *
 *     PLAIN, RFC 4616         > [authzid] NUL user NUL password
 *     OAUTHBEARER, RFC 7628   > n,[a=authzid],␁auth=Bearer token␁␁
 *                             a refusal takes another round: < {"status":…}  > ␁
 *     SCRAM, RFC 5802         > n,[a=authzid],n=user,r=nonce
 *                             < r=nonce+ours,s=salt,i=iterations
 *                             > c=base64(n,[a=authzid],),r=nonce+ours,p=proof
 *                             < v=signature
 */
import { Buffer } from 'node:buffer';
import { ApiError } from '@relevo/base/errors';
import { joinAsProseList } from '@relevo/base/list-text';
import type { InjectableIoPorts } from '@relevo/base/ports';
import { scramHashNameOf, xor } from '@relevo/base/scram';
import type { ScramMechanism } from '@relevo/base/scram';
import { userNameOfPrincipal } from '../core/caller.ts';
import { authenticationError } from './authenticator.ts';
import type { UnauthenticatedClient, Authenticator } from './authenticator.ts';
import { toBase64, fromBase64 } from './passwords.ts';
import type { AuthenticatedLogin } from './revocable-auth-session-tracker.ts';

/**
 * One step of a SASL exchange, to be called once with the client's next message. On failure it
 * throws or rejects with an ApiError.
 */
export type SaslStep = (message: string) => SaslAnswer | Promise<SaslAnswer>;
export type SaslAnswer = { readonly reply: string; readonly hasRepeatedNonce?: boolean } & (
  | { readonly next: SaslStep }
  | { readonly login: AuthenticatedLogin }
);

export interface SaslDeps extends Pick<InjectableIoPorts, 'cryptography' | 'random'> {
  readonly logins: Authenticator;
}

const SCRAM_FIRST = /^([ny],(?:a=([^,]*))?,)(n=([^,]+),r=([^,]+)(?:,.*)?)$/s;
const SCRAM_FINAL = /^(c=([^,]*),r=([^,]*)(?:,.*)?),p=([^,]+)$/s;
const NOT_ITSELF = 'a client cannot act as another user: leave the authorization id empty';

/** Returns the first step of a SASL exchange. Throws if the client may not use the mechanism. */
export function beginSasl(
  deps: SaslDeps,
  applicant: UnauthenticatedClient,
  asked: string,
): SaslStep {
  const { logins } = deps;
  if (applicant.security.login !== 'sasl') {
    throw new ApiError(
      'ILLEGAL_SASL_STATE',
      'this listener has no logins: connect without SASL (security.protocol=PLAINTEXT or SSL), or to another port',
    );
  }
  const enabled = logins.mechanisms(applicant);
  const mechanism = enabled.find((one) => one === asked);
  if (mechanism === undefined) {
    const others = applicant.tls === undefined ? [...enabled, 'TLS'] : enabled;
    const error = new ApiError(
      'UNSUPPORTED_SASL_MECHANISM',
      `this mechanism is not enabled here: use ${joinAsProseList(others, 'or')}`,
    );
    throw logins.refused(applicant, 'none', error);
  }
  const refused = (why = `the message of ${mechanism} is malformed`): ApiError =>
    logins.refused(applicant, mechanism, authenticationError(why));
  const exchange = { ...deps, applicant, refused };
  if (mechanism === 'PLAIN') return plain(exchange);
  return mechanism === 'OAUTHBEARER' ? bearer(exchange) : scram(exchange, mechanism);
}

interface Exchange extends SaslDeps {
  readonly applicant: UnauthenticatedClient;
  readonly refused: (why?: string) => ApiError;
}

const plain =
  ({ logins, applicant, refused }: Exchange): SaslStep =>
  async (message) => {
    const [authzid, user, password, more] = message.split('\0', 4);
    if (!user || !password || more !== undefined) throw refused();
    if (authzid && authzid !== user) throw refused(NOT_ITSELF);
    return { reply: '', login: await logins.logInWithPassword(applicant, user, password) };
  };

const bearer =
  ({ logins, applicant, refused }: Exchange): SaslStep =>
  async (message) => {
    const [header = '', ...pairs] = message.split('\u0001');
    const [whole, authzid] = /^[ny],(?:a=([^,]*))?,$/.exec(header) ?? [];
    const token = pairs.map((pair) => /^auth=bearer +(\S+)$/i.exec(pair)?.[1]).find(Boolean);
    if (whole === undefined || token === undefined) throw refused();
    try {
      const login = await logins.logInWithToken(applicant, token);
      if (authzid && unescaped(authzid) !== userNameOfPrincipal(login.principal))
        throw refused(NOT_ITSELF);
      return { reply: '', login };
    } catch (error) {
      if (!(error instanceof ApiError) || error.retriable) throw error;
      // Put the reason into the JSON error reply. Some clients show only this reply, and never send
      // the next SASL message, which would get them the actual error.
      return {
        reply: JSON.stringify({ status: 'invalid_token', reason: error.message }),
        next: () => Promise.reject(error),
      };
    }
  };

const scram =
  (
    { logins, applicant, refused, cryptography, random }: Exchange,
    mechanism: ScramMechanism,
  ): SaslStep =>
  (first) => {
    const [, header, authzid, bare, user = '', theirs = ''] = SCRAM_FIRST.exec(first) ?? [];
    if (header === undefined) throw refused();
    if (authzid && authzid !== user) throw refused(NOT_ITSELF);
    const credential = logins.credentialOf(unescaped(user), mechanism);
    const nonce = theirs + Buffer.from(random.bytes(18)).toString('hex');
    const challenge = `r=${nonce},s=${credential.salt},i=${credential.iterations}`;
    const next: SaslStep = async (final) => {
      const [, signed, binding, echoed, proof = ''] = SCRAM_FINAL.exec(final) ?? [];
      if (binding !== toBase64(Buffer.from(header))) throw refused();
      // The client must echo the combined client and server nonce. librdkafka before 2.6.1 wrongly
      // puts the client nonce in front of that once more, so accept this form too.
      const hasRepeatedNonce = echoed === theirs + nonce;
      if (echoed !== nonce && !hasRepeatedNonce)
        throw refused('the nonce is from another login: a SCRAM exchange cannot be replayed');
      const name = scramHashNameOf(mechanism);
      const sign = (key: string): Uint8Array =>
        cryptography.hmac(name, fromBase64(key), `${bare},${challenge},${signed}`);
      const { storedKey, serverKey } = credential;
      const login = await logins.logInWithProof(applicant, mechanism, credential, () =>
        cryptography.isEqual(
          cryptography.hash(name, xor(fromBase64(proof), sign(storedKey))),
          fromBase64(storedKey),
        ),
      );
      return { reply: `v=${toBase64(sign(serverKey))}`, login, hasRepeatedNonce };
    };
    return { reply: challenge, next };
  };

const unescaped = (name: string): string => name.replaceAll('=2C', ',').replaceAll('=3D', '=');
