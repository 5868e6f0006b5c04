/** GET requests to another registry. Redirects are not followed, because the login would go with them. */
import { get as httpGet, type IncomingMessage } from 'node:http';
import { get as httpsGet, type RequestOptions } from 'node:https';
import { setTimeout as sleep } from 'node:timers/promises';
import { messageOf } from '@relevo/base/errors';
import { printable } from '@relevo/base/printable';
import type { Get } from '@relevo/schema/remote-registry';
import type { Host } from '../context.ts';
import { CommandError, usageError } from '../exit-codes.ts';
import { pathOption } from '../path-option.ts';
import { askPassword, pemIn, secretIn } from '../security/secret-input.ts';

const TIMEOUT_MS = 30_000;
const ANSWER_BYTES_MAX = 64 * 1024 * 1024;
const QUOTED_LENGTH_MAX = 200;
/** Hosted registries limit the rate of requests. */
const BUSY_STATUSES = [429, 502, 503, 504];
const RETRY_DELAYS_MS = [200, 1_000, 3_000, 10_000];

export interface SourceOptions {
  readonly sourceUser?: string;
  readonly sourcePasswordFile?: string;
  readonly sourceTokenFile?: string;
  readonly sourceCa?: string;
  readonly sourceCert?: string;
  readonly sourceKey?: string;
}

export async function registryClient(
  host: Host,
  address: string,
  options: SourceOptions,
): Promise<Get> {
  if (!/^https?:\/\//i.test(address) || !URL.canParse(address))
    throw usageError('give the URL of the registry, such as https://registry.example.com:8081');
  const { origin, pathname, protocol, username, password } = new URL(address);
  if (username + password !== '')
    throw usageError(
      'others can see a login in the URL: use --source-user and --source-password-file',
    );
  const { sourceCa, sourceCert, sourceKey = sourceCert } = options;
  if (protocol === 'http:' && (sourceCa ?? sourceKey) !== undefined)
    throw usageError('--source-ca and --source-cert need a URL with https');
  const authorization = await authorizationOf(host, options);
  const common: RequestOptions = {
    headers: {
      accept: 'application/vnd.schemaregistry.v1+json, application/json',
      // Without it, Confluent's registry leaves out the GUID.
      'confluent-accept-unknown-properties': 'true',
      ...(authorization !== undefined && { authorization }),
    },
    ca: sourceCa && pemIn(pathOption(sourceCa, host.env), 'CERTIFICATE'),
    cert: sourceCert && pemIn(pathOption(sourceCert, host.env), 'CERTIFICATE'),
    key: sourceKey && pemIn(pathOption(sourceKey, host.env), 'PRIVATE KEY'),
  };
  return async (route) => {
    const path = pathname.replace(/\/$/, '') + route;
    try {
      return await getJson(origin, { ...common, path });
    } catch (thrown) {
      const why = messageOf(thrown instanceof AggregateError ? thrown.errors[0] : thrown);
      const hint = /self.signed|unable to (verify|get)/.test(why)
        ? '; name its CA with --source-ca'
        : '';
      throw new CommandError(printable(`cannot read ${origin}${path}: ${why}${hint}`));
    }
  };
}

async function authorizationOf(host: Host, options: SourceOptions): Promise<string | undefined> {
  const { sourceUser: user, sourcePasswordFile: file, sourceTokenFile } = options;
  if (sourceTokenFile !== undefined)
    return `Bearer ${secretIn(pathOption(sourceTokenFile, host.env), 'token')}`;
  if (user === undefined) return undefined;
  let password = file
    ? secretIn(pathOption(file, host.env), 'password')
    : host.env['RELEVO_SOURCE_PASSWORD'];
  if (host.stdin.isTTY === true)
    password ??= await askPassword(host, `Password of ${user} at the source`);
  if (password === undefined)
    throw usageError('--source-user needs --source-password-file or RELEVO_SOURCE_PASSWORD');
  return `Basic ${Buffer.from(`${user}:${password}`).toString('base64')}`;
}

async function getJson(origin: string, options: RequestOptions, attempt = 0): Promise<unknown> {
  const get = origin.startsWith('https:') ? httpsGet : httpGet;
  const answer = await new Promise<IncomingMessage>((resolve, reject) => {
    const request = get(origin, { ...options, timeout: TIMEOUT_MS }, resolve).on('error', reject);
    request.on('timeout', () => request.destroy(new Error(`no answer in ${TIMEOUT_MS / 1000} s`)));
  });
  let text = '';
  for await (const chunk of answer.setEncoding('utf8'))
    if ((text += chunk).length > ANSWER_BYTES_MAX) throw new Error('the answer is too large');
  const { statusCode: status = 0, headers } = answer;
  if (status === 200 && /^\s*</.test(text))
    throw new Error("the answer is a web page; give the URL of the registry's API");
  if (status === 200) return JSON.parse(text);
  if (status === 404) return undefined;
  const delayMs = BUSY_STATUSES.includes(status) ? RETRY_DELAYS_MS[attempt] : undefined;
  if (delayMs !== undefined)
    return sleep(delayMs).then(() => getJson(origin, options, attempt + 1));
  if (status === 401)
    throw new Error('HTTP 401; check --source-user and its password, or --source-token-file');
  throw new Error(`HTTP ${status} ${headers.location ?? text.slice(0, QUOTED_LENGTH_MAX)}`);
}
