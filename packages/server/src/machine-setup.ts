/**
 * Sets up what a node's configuration needs from the real machine: secrets from files, the object
 * store, network options with TLS, the IP addresses of nodes, and the HTTP server.
 */
import { createHash } from 'node:crypto';
import { readFileSync, statSync } from 'node:fs';
import { hostname } from 'node:os';
import { resolve } from 'node:path';
import { defined } from '@relevo/base/assert';
import { ApiError, errorMessageOf } from '@relevo/base/errors';
import { hasHostName, parseHostPort } from '@relevo/base/host-port';
import { StoreError, type ArchiveCipher, type ObjectStore } from '@relevo/base/object-store';
import { decodeTextFile } from '@relevo/base/text-files';
import type { ClusterImage } from '@relevo/controller/image';
import { isAzureStoreUrl, isS3StoreUrl } from '@relevo/node/config/archive-config';
import { CLIENT_PROTOCOLS } from '@relevo/node/config/client-protocols';
import {
  clientListeners,
  httpListenerName,
  saslMechanismsOf,
  listenerSecurityOf,
} from '@relevo/node/config/listener-security';
import { ConfigError, parseSetting, type NodeConfig } from '@relevo/node/config/node-config';
import { resolveArchiveDirectory } from '@relevo/node/config/paths';
import { parseSemicolonSeparatedList } from '@relevo/node/config/security-config';
import type { NodeDeps } from '@relevo/node/node-deps';
import {
  ClusterSecretError,
  checkSecretFileMode,
  parseSecretFile,
  splitSecretLines,
} from '@relevo/node/security/cluster-secret';
import { readConsoleFiles } from '@relevo/runtime/console-files';
import { resolveIpAddresses } from '@relevo/runtime/host-addresses';
import {
  startHealthAndMetricsServer,
  type HealthAndMetricsServer,
} from '@relevo/runtime/http-server';
import type { NetworkStackOptions } from '@relevo/runtime/network';
import type { ProcessIoPorts } from '@relevo/runtime/ports';
import { AzureStore } from '@relevo/runtime/stores/azure-store';
import { createCipher } from '@relevo/runtime/stores/cipher';
import { DirectoryStore } from '@relevo/runtime/stores/directory-store';
import { S3Store } from '@relevo/runtime/stores/s3-store';
import type { Node } from './node-types.ts';

/**
 * Reads the cluster secrets, the admin password and the archive's secrets from their files. Throws
 * a SecretError if a file cannot be used.
 */
export function readSecrets(
  config: NodeConfig,
  warn: (warning: string) => void,
): Pick<NodeDeps, 'clusterSecrets' | 'adminPassword' | 'archiveCipher'> {
  const secrets = readSecret(config, 'cluster.secret.file');
  return {
    clusterSecrets: secrets ? parseSecretFile(secrets, config['cluster.secret.file'], warn) : [],
    adminPassword: readPassword(config, 'sasl.admin.password.file'),
    archiveCipher: openCipher(config),
  };
}

/**
 * Creates the cipher that encrypts the metadata of backups, if `archive.secret.file` is set. The
 * file is reread at each use. With a cached key, a backup could pass verification after its key was
 * lost.
 */
function openCipher(config: NodeConfig): ArchiveCipher | undefined {
  const file = config['archive.secret.file'];
  if (file === '') return undefined;
  const atStart = readCipher(config);
  // Do not reread the secret later unless it is in a regular file: a pipe can be read only once.
  if (statSync(file, { throwIfNoEntry: false })?.isFile() !== true) return atStart;
  const current = (): ArchiveCipher => {
    try {
      return readCipher(config);
    } catch (error) {
      const advice = `put back archive.secret.file on node ${config['node.id']}, with the secrets of the restore points`;
      throw new ApiError('INVALID_CONFIG', `${advice} (${errorMessageOf(error)})`);
    }
  };
  return {
    encrypt: (bytes) => current().encrypt(bytes),
    decrypt: (bytes) => current().decrypt(bytes),
  };
}

/**
 * Builds the cipher from `archive.secret.file`. Encoding and line ends are normalized, so that a
 * copy of the secret from a password manager gives the same key.
 */
function readCipher(config: NodeConfig): ArchiveCipher {
  const file = config['archive.secret.file'];
  const bytes = defined(readSecret(config, 'archive.secret.file'), 'the secret file is set');
  const text = decodeTextFile(bytes, { lenient: true }).normalize().replaceAll('\r', '\n');
  if (/\uFFFD|[^\P{Cc}\s]/u.test(text.replaceAll(/^\s*#.*/gm, '')))
    throw new ClusterSecretError(
      `${file} is not UTF-8 text; save it as that, with one secret per line`,
    );
  const [current, ...earlier] = splitSecretLines(text, file, { hasHistory: true });
  return createCipher(defined(current, 'a valid file has a secret'), earlier);
}

type PasswordFile = 'sasl.admin.password.file' | 'ssl.key.password.file';

function readPassword(config: NodeConfig, key: PasswordFile): string | undefined {
  const bytes = readSecret(config, key);
  const password = bytes && decodeTextFile(bytes).trim();
  if (password === undefined || /^\P{Cc}+$/u.test(password)) return password;
  throw new ClusterSecretError(`${config[key]} must have one line, with the password`);
}

function readSecret(
  config: NodeConfig,
  key: 'cluster.secret.file' | 'archive.secret.file' | PasswordFile,
): Buffer | undefined {
  const file = config[key];
  if (file === '') return undefined;
  let mode: number;
  let bytes: Buffer;
  try {
    ({ mode } = statSync(file));
    bytes = readFileSync(file);
  } catch (error) {
    throw new ClusterSecretError(`${key} cannot be read: ${errorMessageOf(error)}`);
  }
  // Skip the permission check on Windows, which reports mode 0666 for every writable file.
  if (process.platform !== 'win32')
    checkSecretFileMode(mode, file, key === 'cluster.secret.file' ? undefined : 'a password');
  return bytes;
}

/** The AWS environment variables that each S3 setting falls back to if it is empty. */
const S3_VARIABLES = {
  'archive.s3.endpoint': ['AWS_ENDPOINT_URL_S3', 'AWS_ENDPOINT_URL'],
  'archive.s3.region': ['AWS_REGION', 'AWS_DEFAULT_REGION'],
} as const;

/**
 * Creates the client for the object store in `archive.store`, if that is set, without making a
 * request. Throws a ConfigError for wrong settings. `signal` aborts all calls to the object store.
 */
export function openArchiveObjectStore(
  config: NodeConfig,
  signal?: AbortSignal,
): ObjectStore | undefined {
  const location = config['archive.store'];
  if (location === '') return undefined;
  if (isAzureStoreUrl(location)) {
    return new AzureStore(location, {
      account: config['archive.azure.account'],
      endpoint: config['archive.azure.endpoint'],
      credentials: config['archive.azure.credentials'],
      variables: process.env,
      signal,
    });
  }
  if (!isS3StoreUrl(location))
    return new DirectoryStore(resolveArchiveDirectory(config), { signal });
  const { 'archive.s3.endpoint': endpoint, 'archive.s3.region': region } = s3Settings(config);
  return new S3Store(location, {
    endpoint,
    region: region || 'us-east-1',
    addressingStyle: config['archive.s3.addressing.style'],
    kmsKeyId: config['archive.s3.kms.key.id'],
    signal,
  });
}

/**
 * Returns the S3 endpoint and region from the settings, or else from the AWS environment variables.
 */
export const s3Settings = (config: NodeConfig): Pick<NodeConfig, keyof typeof S3_VARIABLES> => ({
  'archive.s3.endpoint': s3Setting(config, 'archive.s3.endpoint'),
  'archive.s3.region': s3Setting(config, 'archive.s3.region'),
});

function s3Setting(config: NodeConfig, key: keyof typeof S3_VARIABLES): string {
  const variable = S3_VARIABLES[key].find((name) => process.env[name]);
  if (config[key] !== '' || variable === undefined || !isS3StoreUrl(config['archive.store']))
    return config[key];
  const parsed = parseSetting(key, process.env[variable] ?? '');
  if ('mistake' in parsed) throw new ConfigError(`${variable} stands for ${parsed.mistake}`);
  return String(parsed.value);
}

/**
 * Tests the object store by writing, reading, listing and deleting an object, and rejects on
 * failure. If the bucket's object lock forbids overwriting or deleting that object, the test still
 * passes.
 */
export async function probeObjectStore(store: ObjectStore, config: NodeConfig): Promise<void> {
  // Use the same key at each start of this node, so that crashes cannot pile up test objects.
  const node = [config['cluster.id'], config['node.id'], hostname(), resolve(config['log.dir'])];
  const content = createHash('sha256').update(node.join()).digest();
  const key = `probes/${content.toString('hex', 0, 8)}`;
  const unlessLocked = (error: unknown): void => {
    if (!(error instanceof StoreError && error.isLocked)) throw error;
  };
  await store.put(key, [content]).catch(unlessLocked);
  try {
    const isEqual = content.equals(await store.get(key));
    let isListed = false;
    for await (const page of store.list('probes/'))
      isListed ||= page.some((object) => object.key === key);
    if (isEqual && isListed) return;
    throw new StoreError(
      'REFUSED',
      `${store.location} does not ${isEqual ? 'list' : 'return'} an object that was just written; ` +
        'use a store with strong consistency, and no cache in front of it',
    );
  } finally {
    await store.delete(key).catch(unlessLocked);
  }
}

export const listenerNetworkOptionsOf = (config: NodeConfig): NetworkStackOptions => ({
  sharedAddress: config['listener.any'] === 'none' ? undefined : config['listener.any'],
  trustedProxies: config['proxy.trusted.addresses'],
  tls: tlsOptions(config),
  jwt: saslMechanismsOf(config).includes('OAUTHBEARER')
    ? {
        jwksUrl: config['sasl.oauthbearer.jwks.endpoint.url'],
        caFile: config['sasl.oauthbearer.jwks.endpoint.ca.location'],
        refreshMs: config['sasl.oauthbearer.jwks.endpoint.refresh.ms'],
        issuer: config['sasl.oauthbearer.expected.issuer'],
        audience: config['sasl.oauthbearer.expected.audience'],
        audienceClaim: config['sasl.oauthbearer.audience.claim.name'],
      }
    : undefined,
});

function tlsOptions(config: NodeConfig): NetworkStackOptions['tls'] {
  const { 'ssl.certificate.location': certificate, 'security.transition': transition } = config;
  if (certificate === '') return undefined;
  const name = httpListenerName(config);
  const http = {
    listener: name,
    address: config['listener.http'],
    ...listenerSecurityOf(config, name),
  };
  const ofNodes = config['cluster.node.subjects'] === '' ? [] : config['cluster.listener.names'];
  return {
    settings: {
      files: {
        certificate,
        key: config['ssl.key.location'] || certificate,
        ca: config['ssl.ca.location'],
      },
      keyPassword: readPassword(config, 'ssl.key.password.file') ?? config['ssl.key.password'],
      protocols: config['ssl.enabled.protocols'],
      cipherSuites: config['ssl.cipher.suites'],
      hosts: tlsHosts(config),
      nodeSubjects: parseSemicolonSeparatedList(config['cluster.node.subjects']),
    },
    listeners: [...clientListeners(config), http]
      .filter(({ hasTls }) => hasTls)
      .map(({ listener, address, login }) => ({
        address,
        asksForCertificate: login === 'certificate' || ofNodes.includes(listener),
        isOptional: transition !== 'none',
      })),
    isDialed:
      transition !== 'accept' &&
      listenerSecurityOf(config, config['inter.broker.listener.name']).hasTls,
  };
}

/** The hosts at which clients and other nodes are told to reach this node with TLS. */
function tlsHosts(config: NodeConfig): string[] {
  const asVoter = config['controller.quorum.voters']
    .filter(({ id }) => id === config['node.id'])
    .map(({ address }) => ({ address, listener: config['inter.broker.listener.name'] }));
  const ofClients = CLIENT_PROTOCOLS.flatMap(({ registeredAddresses }) =>
    registeredAddresses(config),
  )
    // Remove the protocol prefix of the registered listener name, as in `kafka:inside`.
    .map(({ address, listener }) => ({ address, listener: listener.replace(/^\w+:/, '') }));
  return [...config['advertised.grpc'], ...asVoter, ...ofClients]
    .filter(({ listener }) => listenerSecurityOf(config, listener).hasTls)
    .flatMap(({ address }) => parseHostPort(address)?.host ?? []);
}

/** Starts the HTTP server on `listener.http`, unless that is `none`. The node must have started. */
export function serveHttp(
  config: NodeConfig,
  ports: Pick<ProcessIoPorts, 'metrics' | 'listenPorts'> & Partial<Pick<ProcessIoPorts, 'clients'>>,
  node: Node,
): Promise<HealthAndMetricsServer> | undefined {
  const listener = config['listener.http'];
  if (listener === 'none') return undefined;
  const colon = listener.lastIndexOf(':');
  const door = node.httpDoor();
  return startHealthAndMetricsServer({
    host: listener.slice(0, colon).replace(/^\[|\]$/g, ''),
    port: Number(listener.slice(colon + 1)),
    metrics: ports.metrics,
    shared: ports.listenPorts.at(listener),
    clients: ports.clients,
    admit: (origin, authorization) => node.admitMonitor(origin, authorization),
    others: door && (() => door(readConsoleFiles())),
    unhealthy: () => node.unhealthy(),
    unready: (excluded) => node.unready(excluded),
    warnings: () => node.warnings(),
  });
}

/**
 * Returns a metadata listener that fills the DNS cache with all nodes' host names. A failover
 * during a DNS outage can then reach nodes that this one has never called before.
 *
 * A broker's name is resolved once it is unfenced, because until then DNS may give its old address.
 */
export function dnsPrefetchMetadataObserver(config: NodeConfig): (image: ClusterImage) => void {
  const voters = config['controller.quorum.voters'].map(({ address }) => address);
  let before: ClusterImage['brokers'] | undefined;
  return ({ brokers }) => {
    if (brokers === before) return;
    const started = [...brokers.values()].filter(({ id, fenced, epoch }) => {
      const earlier = before?.get(id);
      return !fenced && (earlier?.epoch !== epoch || earlier.fenced);
    });
    before = brokers;
    if (started.length === 0) return;
    for (const address of [...started.map(({ peerAddress }) => peerAddress), ...voters]) {
      const host = parseHostPort(address)?.host;
      if (host !== undefined && hasHostName(address)) void resolveIpAddresses(host);
    }
  };
}
