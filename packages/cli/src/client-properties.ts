/** Reads how to connect from the properties of a Java or librdkafka client. Errors never quote a secret. */
import { existsSync, readFileSync } from 'node:fs';
import { dirname, resolve } from 'node:path';
import { errorMessageOf } from '@relevo/base/errors';
import { decodeTextFile, withoutQuotes } from '@relevo/base/text-files';
import { SCRAM_MECHANISMS } from '@relevo/base/scram';
import { mirrorSource } from '@relevo/rpc/gen/client/mirrors';
import type { MirrorRegistry, MirrorSource, MirrorTls } from '@relevo/rpc/gen/client/mirrors';
import { usageError } from './exit-codes.ts';
import { certificateChainOf, readKeyStore } from './security/key-stores.ts';
import type { KeyStore } from './security/key-stores.ts';

const MECHANISMS: readonly string[] = ['PLAIN', ...SCRAM_MECHANISMS, 'OAUTHBEARER', 'AWS_MSK_IAM'];
const REGISTRY = 'schema.registry.';
const OF_LIBRDKAFKA = /^\s*(sasl\.(password|oauthbearer\.method)|ssl\.(ca|key)\.location)\s*=/m;
const OF_JAVA = /^\s*(sasl\.jaas|ssl\.truststore)\./m;
/** Matches a JAAS option. It also matches comments, so that options inside them are skipped. */
const JAAS_OPTION =
  /\/\*.*?\*\/|\/\/.*|([\w.]+)\s*=\s*(?:"((?:\\.|[^"\\])*)"|'((?:\\.|[^'\\])*)'|([\w$.-]+))(?=[\s;]|\w+=|$)/g;
const ESCAPES: Readonly<Record<string, string>> = { t: '\t', n: '\n', r: '\r', f: '\f' };

interface Properties {
  readonly folder: string;
  readonly values: ReadonlyMap<string, string>;
  /** Returns the value of the first of these properties that is set and not empty, or '' if there is none. */
  readonly get: (...names: string[]) => string;
}

/** Reads a client.properties file. In the result, `bootstrap` and the registry's `url` may be empty. */
export async function readClientProperties(
  path: string,
): Promise<{ source: MirrorSource; registry: MirrorRegistry | undefined; warnings: string[] }> {
  try {
    const file = propertiesIn(path);
    const protocol = file.get('security.protocol').toUpperCase() || 'PLAINTEXT';
    if (!/^(SASL_)?(PLAINTEXT|SSL)$/.test(protocol))
      throw new Error('security.protocol must be PLAINTEXT, SSL, SASL_PLAINTEXT or SASL_SSL');
    const servers = file.get('bootstrap.servers', 'metadata.broker.list').match(/[^,\s"']+/g) ?? [];
    const source = mirrorSource({
      bootstrap: servers.map((one) => one.replace(/^\w+:\/\//, '')),
      ...(protocol.includes('SASL') && (await loginOf(file))),
      tls: protocol.endsWith('SSL') ? await tlsOf(file, '') : undefined,
    });
    const registry = await registryOf(file);
    const warnings = ['sasl', 'ssl']
      .filter((kind) => has(file, `${kind}.`) && !protocol.includes(kind.toUpperCase()))
      .map((kind) => `${kind}.* is not used, because security.protocol is ${protocol}`);
    if (servers.length === 0 && !registry && !has(file, 'security.protocol'))
      warnings.push('it has neither bootstrap.servers nor security.protocol');
    if (has(file, 'ssl.crl.')) warnings.push('a mirror does not check revocation lists');
    return { source, registry, warnings: warnings.map((one) => `${path}: ${one}`) };
  } catch (error) {
    throw usageError(`cannot use ${path}: ${errorMessageOf(error)}`);
  }
}

const has = ({ values }: Properties, prefix: string): boolean =>
  [...values.keys()].some((name) => name.startsWith(prefix));

const unescaped = (text: string): string =>
  text.replaceAll(/\\(u[\da-fA-F]{4}|.?)/gs, (_, code: string) =>
    code.length > 1 ? String.fromCharCode(parseInt(code.slice(1), 16)) : (ESCAPES[code] ?? code),
  );

function propertiesIn(path: string): Properties {
  const text = decodeTextFile(readFileSync(path)).replaceAll(/\r\n?/g, '\n');
  if (text.includes('\0')) throw new Error('it is not a text file');
  // Guess whether the file is for Java or librdkafka: only Java treats backslashes as escapes.
  const isJava = OF_JAVA.test(text) || !OF_LIBRDKAFKA.test(text);
  const values = new Map<string, string>();
  for (const line of text.match(isJava ? /[#!].*|(?=\S)(?:\\[^]|[^\\\n])+/g : /\S.*/g) ?? []) {
    const joined = line.replaceAll(/\\\n[^\S\n]*/g, '');
    const [, name = '', value = ''] = /^([^\s=:]*)\s*[=:]?(.*)/s.exec(joined) ?? [];
    values.set(name, withoutQuotes((isJava ? unescaped(value) : value).trim()));
  }
  return propertiesOf(dirname(path), values);
}

function propertiesOf(folder: string, values: Properties['values']): Properties {
  const get = (...names: string[]): string => {
    const name = names.find((one) => values.get(one));
    const value = name === undefined ? '' : (values.get(name) ?? '');
    if (/\$\{\w+(:.*)?\}|\{\{ *\w+ *\}\}/.test(value))
      throw new Error(`${name} has a placeholder or a config provider: write the value itself`);
    return value;
  };
  return { folder, values, get };
}

async function loginOf(file: Properties): Promise<Partial<MirrorSource>> {
  const { get, folder } = file;
  const mechanism = get('sasl.mechanism', 'sasl.mechanisms').toUpperCase();
  const advice = `a mirror logs in with ${MECHANISMS.join(', ')} or a client certificate`;
  if (!MECHANISMS.includes(mechanism)) {
    const name = /^[\w-]*$/.test(mechanism)
      ? mechanism || 'not set, which means GSSAPI'
      : 'invalid';
    throw new Error(`sasl.mechanism is ${name}, but ${advice}`);
  }
  const jaas = new Map<string, string>();
  for (const [, name = '', ...forms] of get('sasl.jaas.config').matchAll(JAAS_OPTION))
    jaas.set(name, unescaped(forms.join('')));
  if (jaas.get('tokenauth') === 'true') throw new Error(`it has a delegation token, but ${advice}`);
  const username = jaas.get('username') ?? get('sasl.username');
  const password = jaas.get('password') ?? get('sasl.password');
  // Treat OAUTHBEARER with Amazon's callback handler as AWS_MSK_IAM: both log in with an IAM
  // identity.
  if (
    mechanism === 'AWS_MSK_IAM' ||
    get('sasl.login.callback.handler.class').includes('.msk.auth.iam.')
  ) {
    if (jaas.has('awsRoleArn') || jaas.has('awsProfileName'))
      throw new Error(
        'a mirror cannot choose a role or profile: give that identity to the brokers, or an access key as sasl.username and sasl.password',
      );
    return {
      mechanism: 'AWS_MSK_IAM',
      username,
      password,
      awsRegion: get('aws.region'),
      awsSessionToken: get('aws.session.token'),
    };
  }
  if (mechanism === 'OAUTHBEARER')
    return { mechanism, ...(await oauthOf(file, propertiesOf(folder, jaas))) };
  if (username !== '' && password !== '') return { mechanism, username, password };
  throw new Error(
    `${mechanism} needs sasl.username and sasl.password, or sasl.jaas.config with username="…" password="…", in which each line but the last ends with \\`,
  );
}

async function oauthOf(
  { get, folder }: Properties,
  jaas: Properties,
): Promise<Partial<MirrorSource>> {
  const oauth = (...names: string[]): string =>
    get(...names.map((one) => `sasl.oauthbearer.${one}`));
  const tokenUrl = oauth('token.endpoint.url');
  const id = oauth('client.credentials.client.id', 'client.id') || jaas.get('clientId');
  const secret =
    oauth('client.credentials.client.secret', 'client.secret') || jaas.get('clientSecret');
  if (!tokenUrl || !id || !secret)
    throw new Error(
      'OAUTHBEARER needs sasl.oauthbearer.token.endpoint.url, and sasl.oauthbearer.client.id and .client.secret, or sasl.jaas.config with clientId="…" clientSecret="…"',
    );
  const encoded = oauth('header.urlencode') === 'true' ? encodeURIComponent : String;
  // Find the CA certificates for the OAuth token endpoint. Java clients set them as JAAS options,
  // and librdkafka clients as `https.ca.*` properties.
  const stores = new Map(jaas.values);
  for (const name of ['ca.location', 'ca.pem']) stores.set(`ssl.${name}`, get(`https.${name}`));
  const { ca, key } = await tlsOf(propertiesOf(folder, stores), '');
  if (key !== '') throw new Error('a mirror shows no client certificate to a token endpoint');
  return {
    username: encoded(id),
    password: encoded(secret),
    tokenUrl,
    tokenScope: oauth('scope') || jaas.get('scope'),
    tokenCa: ca,
    extensions: [
      ...oauth('extensions')
        .split(/\s*,\s*/)
        .filter(Boolean),
      ...[...jaas.values].flatMap((pair) => /^extension_(.*)/s.exec(pair.join('='))?.[1] ?? []),
    ],
  };
}

async function tlsOf({ get, values, folder }: Properties, prefix: string): Promise<MirrorTls> {
  const ssl = (name: string): string => get(`${prefix}ssl.${name}`);
  const read = async (
    names: string[],
    password: string,
    keyPassword?: string,
  ): Promise<KeyStore> => {
    const stores: KeyStore[] = [];
    // Skip the value `probe`: it is not a path, but tells librdkafka to use the system's CA
    // certificates.
    for (const name of names.filter((one) => !['', 'probe'].includes(ssl(one)))) {
      const [value, setting] = [ssl(name), `${prefix}ssl.${name}`];
      const isFile = name.endsWith('location') && !value.includes('-----BEGIN');
      const path = isFile && [value, resolve(folder, value)].find((one) => existsSync(one));
      if (path === undefined) throw new Error(`${setting}: the file ${value} does not exist`);
      try {
        stores.push(
          await readKeyStore(path ? readFileSync(path) : Buffer.from(value), password, keyPassword),
        );
      } catch (cause) {
        const message = `${setting} cannot be read (${errorMessageOf(cause)}); check it and its passwords`;
        throw new Error(message, { cause });
      }
      if (keyPassword === undefined && stores.at(-1)?.certificates.length === 0)
        throw new Error(`${setting} has no certificate`);
    }
    return {
      certificates: stores.flatMap((one) => one.certificates),
      keys: stores.flatMap((one) => one.keys),
    };
  };
  if (get(`${prefix}enable.ssl.certificate.verification`) === 'false')
    throw new Error(
      'a mirror verifies certificates: replace enable.ssl.certificate.verification with ssl.ca.location',
    );
  const trusted = await read(
    ['truststore.location', 'truststore.certificates', 'ca.location', 'ca.pem'],
    ssl('truststore.password'),
  );
  const ofJava = ['keystore.location', 'keystore.key', 'keystore.certificate.chain'];
  const { certificates, keys } = await read(
    [...ofJava, 'key.location', 'key.pem', 'certificate.location', 'certificate.pem'],
    ssl('keystore.password'),
    ssl('key.password') || ssl('keystore.password'),
  );
  const [key = '', other] = new Set(keys);
  const chain = key === '' ? [] : certificateChainOf(key, certificates);
  if (other !== undefined || (chain.length === 0 && keys.length + certificates.length > 0))
    throw new Error(`${prefix}ssl.key* must have exactly one private key, and its certificate`);
  const hostCheck = values.get(`${prefix}ssl.endpoint.identification.algorithm`) ?? 'https';
  const skipsHostCheck = /^(none)?$/i.test(hostCheck);
  return { ca: trusted.certificates.join(''), certificate: chain.join(''), key, skipsHostCheck };
}

async function registryOf(file: Properties): Promise<MirrorRegistry | undefined> {
  const get = (name: string): string => file.get(REGISTRY + name, name);
  const addresses = file
    .get(`${REGISTRY}url`)
    .split(/\s*,\s*/)
    .filter(Boolean)
    .map((one) => /^(\w+:\/\/)?(?:(.*)@)?(.*)/s.exec(one) ?? []);
  const [url = '', ...otherUrls] = addresses.map(([, scheme = '', , rest = '']) => scheme + rest);
  const inUrl = addresses[0]?.[2] ?? '';
  if (!['', 'STATIC_TOKEN'].includes(get('bearer.auth.credentials.source')))
    throw new Error('a mirror cannot fetch tokens for a registry: use basic.auth.user.info');
  const kind = get('basic.auth.credentials.source');
  const sasl = kind === 'SASL_INHERIT' && (await loginOf(file));
  if (sasl && !/^(PLAIN|SCRAM)/.test(sasl.mechanism ?? ''))
    throw new Error('SASL_INHERIT needs PLAIN or SCRAM: use basic.auth.user.info');
  const given = sasl ? `${sasl.username}:${sasl.password}` : get('basic.auth.user.info');
  const login = (kind !== 'URL' && given) || decodeURIComponent(inUrl);
  const token = get('bearer.auth.token');
  const authorization = token
    ? `Bearer ${token}`
    : login && `Basic ${Buffer.from(login).toString('base64')}`;
  const tls = has(file, `${REGISTRY}ssl.`) ? await tlsOf(file, REGISTRY) : undefined;
  if (url + authorization === '' && tls === undefined) return undefined;
  return { url, otherUrls, tls, authorization, isRedacted: false };
}
