/** An HTTP client that reads from an external schema registry, with credentials from the command line. */
import { errorMessageOf } from '@relevo/base/errors';
import { escapeControlCharacters } from '@relevo/base/printable';
import type { RegistryAnswer } from '@relevo/domain/registry-get';
import { schemaRegistryHttpGet } from '@relevo/runtime/registry-get';
import type { GetJson } from '@relevo/schema/remote-registry';
import type { ProcessHost } from '../context.ts';
import { CommandError, usageError } from '../exit-codes.ts';
import { expandHomeInPathOption } from '../path-option.ts';
import { askPassword, readPemFile, readSecretFile } from '../security/secret-input.ts';

const QUOTED_LENGTH_MAX = 200;

export interface SourceRegistryFlags {
  readonly sourceUser?: string;
  readonly sourcePasswordFile?: string;
  readonly sourceTokenFile?: string;
  readonly sourceCa?: string;
  readonly sourceCert?: string;
  readonly sourceKey?: string;
}

export async function sourceRegistryHttpGetter(
  host: ProcessHost,
  address: string,
  options: SourceRegistryFlags,
): Promise<GetJson> {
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
  const common = {
    authorization,
    ca: sourceCa && readPemFile(expandHomeInPathOption(sourceCa, host.env), 'CERTIFICATE'),
    cert: sourceCert && readPemFile(expandHomeInPathOption(sourceCert, host.env), 'CERTIFICATE'),
    key: sourceKey && readPemFile(expandHomeInPathOption(sourceKey, host.env), 'PRIVATE KEY'),
  };
  return async (route) => {
    const path = pathname.replace(/\/$/, '') + route;
    try {
      return jsonOf(await schemaRegistryHttpGet({ ...common, origin, path }));
    } catch (thrown) {
      const why = errorMessageOf(thrown);
      const hint = /self.signed|unable to (verify|get)/.test(why)
        ? '; name its CA with --source-ca'
        : '';
      throw new CommandError(
        escapeControlCharacters(`cannot read ${origin}${path}: ${why}${hint}`),
      );
    }
  };
}

async function authorizationOf(
  host: ProcessHost,
  options: SourceRegistryFlags,
): Promise<string | undefined> {
  const { sourceUser: user, sourcePasswordFile: file, sourceTokenFile } = options;
  if (sourceTokenFile !== undefined)
    return `Bearer ${readSecretFile(expandHomeInPathOption(sourceTokenFile, host.env), 'token')}`;
  if (user === undefined) return undefined;
  let password = file
    ? readSecretFile(expandHomeInPathOption(file, host.env), 'password')
    : host.env['RELEVO_SOURCE_PASSWORD'];
  if (host.stdin.isTTY === true)
    password ??= await askPassword(host, `Password of ${user} at the source`);
  if (password === undefined)
    throw usageError('--source-user needs --source-password-file or RELEVO_SOURCE_PASSWORD');
  return `Basic ${Buffer.from(`${user}:${password}`).toString('base64')}`;
}

function jsonOf({ status, location, text }: RegistryAnswer): unknown {
  if (status === 200 && /^\s*</.test(text))
    throw new Error("the answer is a web page; give the URL of the registry's API");
  if (status === 200) return JSON.parse(text);
  if (status === 404) return undefined;
  if (status === 401)
    throw new Error('HTTP 401; check --source-user and its password, or --source-token-file');
  throw new Error(`HTTP ${status} ${location ?? text.slice(0, QUOTED_LENGTH_MAX)}`);
}
