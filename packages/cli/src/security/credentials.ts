/**
 * Finds a command's TLS options and login. In order of precedence, they come from command-line
 * options, --profile, environment variables and the current profile. A certificate and its key
 * always come from the same source, as do a user and its password.
 */
import type { ConnectionOptions } from 'node:tls';
import type { SaslOptions } from '@relevo/client';
import type { ClientPorts, ConnectionSecurity } from '@relevo/client/internal';
import { usageError } from '../exit-codes.ts';
import { expandHomeInPathOption } from '../path-option.ts';
import { chosenProfile, profileCredentialsFor } from '../profiles.ts';
import type { Environment } from '../style.ts';
import { SASL_MECHANISM_CHOICES, type CredentialSettings } from './credential-options.ts';
import { askPassword, readPemFile, readSecretFile, type Terminal } from './secret-input.ts';

type Sources = readonly CredentialSettings[];

export async function connectionSecurityFrom(
  host: Terminal,
  given: CredentialSettings,
  { addresses, mayAsk }: { readonly addresses: readonly string[]; readonly mayAsk: boolean },
): Promise<ConnectionSecurity> {
  const { env } = host;
  const kept = profileCredentialsFor(env, chosenProfile(env, given.profile), addresses);
  const variables = credentialsFromEnvironment(env);
  const sources =
    given.profile === undefined ? [given, ...variables, kept] : [given, kept, ...variables];
  const tls = resolveTlsOptions(sources, env);
  const sasl = await loginFrom(sources, host, mayAsk);
  if (tls === undefined && sasl?.mechanism?.startsWith('scram') === false)
    throw usageError(`${sasl.mechanism} would send a secret without TLS: add --tls or --ca`);
  return { tls, sasl };
}

/** The timeout for connecting. It is long, because TLS and SASL together take up to seven round trips. */
export const CONNECT_TIMEOUT_MS = 15_000;

/** Returns a transport for calls to specific brokers. It logs nothing, because commands report the failures. */
export async function createCliRpcTransport(
  security: ConnectionSecurity,
): Promise<ClientPorts['transport']> {
  const { createClientPorts } = await import('@relevo/client/default-ports');
  return createClientPorts({
    clientId: 'relevo',
    logLevel: 'silent',
    connectMs: CONNECT_TIMEOUT_MS,
    ...security,
  }).transport;
}

/** Reads TLS and login settings from the environment. RELEVO_PASSWORD also applies to a user from --user. */
export const credentialsFromEnvironment = (env: Environment): Sources => [
  { password: env['RELEVO_PASSWORD'] },
  {
    tls: env['RELEVO_TLS'],
    ca: env['RELEVO_CA'],
    'tls-cert': env['RELEVO_CERT'],
    'tls-key': env['RELEVO_KEY'],
    user: env['RELEVO_USER'],
    'password-file': env['RELEVO_PASSWORD_FILE'],
    token: env['RELEVO_TOKEN'],
    'token-file': env['RELEVO_TOKEN_FILE'],
  },
];

const firstWith = (
  sources: Sources,
  ...names: readonly (keyof CredentialSettings)[]
): CredentialSettings | undefined => sources.find((source) => names.some((name) => source[name]));

/** Builds the TLS options from CLI options, environment and profile (`sources`). Undefined means plaintext. */
export function resolveTlsOptions(
  sources: Sources,
  env: Environment,
): ConnectionOptions | undefined {
  const deciding = firstWith(sources, 'tls', 'ca', 'tls-cert', 'tls-key');
  const wanted = deciding?.tls?.trim() || String(deciding !== undefined);
  if (/^(false|0|no|off)$/i.test(wanted)) return undefined;
  if (!/^(true|1|yes|on)$/i.test(wanted))
    throw usageError('RELEVO_TLS, or tls in a profile, must be true or false');
  const { ca } = firstWith(sources, 'ca') ?? {};
  const { 'tls-cert': cert, 'tls-key': key } = firstWith(sources, 'tls-cert', 'tls-key') ?? {};
  if (key && !cert) throw usageError('--tls-key (RELEVO_KEY) needs --tls-cert (RELEVO_CERT)');
  return {
    ...(ca && { ca: readPemFile(expandHomeInPathOption(ca, env), 'CERTIFICATE') }),
    ...(cert && {
      cert: readPemFile(expandHomeInPathOption(cert, env), 'CERTIFICATE'),
      key: readPemFile(expandHomeInPathOption(key || cert, env), 'PRIVATE KEY'),
    }),
  };
}

async function loginFrom(
  sources: Sources,
  host: Terminal,
  mayAsk: boolean,
): Promise<SaslOptions | undefined> {
  const login = firstWith(sources, 'user', 'token', 'token-file');
  if (login === undefined) {
    if (firstWith(sources, 'password', 'password-file', 'mechanism') === undefined)
      return undefined;
    throw usageError('a login needs --user (RELEVO_USER), or --token-file');
  }
  const { user: username = '', token = '', 'token-file': tokenFile = '' } = login;
  const hasToken = token + tokenFile !== '';
  const asked =
    sources[0]?.mechanism ??
    login.mechanism ??
    (hasToken ? 'oauthbearer' : SASL_MECHANISM_CHOICES[0]);
  const mechanism = SASL_MECHANISM_CHOICES.find((one) => one === asked.toLowerCase());
  if (mechanism === undefined)
    throw usageError(`--mechanism ${asked}: use one of ${SASL_MECHANISM_CHOICES.join(', ')}`);
  if (mechanism === 'oauthbearer') {
    if (!hasToken) throw usageError('--mechanism oauthbearer needs --token-file, or RELEVO_TOKEN');
    const current = token ? () => token : renewed(expandHomeInPathOption(tokenFile, host.env));
    return { mechanism, oauthBearerProvider: () => Promise.resolve({ value: current() }) };
  }
  if (username === '') throw usageError(`--mechanism ${mechanism} needs --user`);
  const own = sources.filter(({ user }) => !user || user === username);
  const { password: known, 'password-file': file } =
    firstWith(own, 'password', 'password-file') ?? {};
  const password =
    known ||
    (file && readSecretFile(expandHomeInPathOption(file, host.env), 'password')) ||
    (mayAsk && (await askPassword(host, `Password of ${username}`)));
  if (password) return { mechanism, username, password };
  throw usageError(
    `the user "${username}" needs a password: use --password-file, or set RELEVO_PASSWORD`,
  );
}

/** Returns a function that reads the token file anew each time, because a command may outlive its token. */
function renewed(file: string): () => string {
  let token = readSecretFile(file, 'token');
  return () => {
    try {
      token = readSecretFile(file, 'token');
    } catch {
      // Keep the previous token: the file is being replaced, or was a pipe that can be read only
      // once.
    }
    return token;
  };
}
