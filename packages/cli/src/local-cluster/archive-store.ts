/** Sets up the object store for `relevo start --archive`, and saves its settings in the brokers' config files. */
import { existsSync, readFileSync, writeFileSync } from 'node:fs';
import { devNull } from 'node:os';
import { basename, resolve, sep } from 'node:path';
import { pathToFileURL } from 'node:url';
import { StoreError } from '@relevo/base/object-store';
import { decodeTextFile } from '@relevo/base/text-files';
import { readNodeConfig } from '@relevo/node/config/config-file';
import { ConfigError, type NodeConfig } from '@relevo/node/config/node-config';
import type { CommandContext } from '../context.ts';
import { CommandError, EXIT_CODES, usageError } from '../exit-codes.ts';
import { readBrokerConfigIfValid, type PlannedLocalCluster } from './layout.ts';

const PROBE_TIMEOUT_MS = 10_000;
const KEYS = [
  'archive.store',
  'archive.s3.endpoint',
  'archive.s3.region',
  'archive.s3.addressing.style',
  'archive.s3.kms.key.id',
  'archive.azure.account',
  'archive.azure.endpoint',
  'archive.azure.credentials',
  'archive.secret.file',
] as const;

export type LocalObjectStoreSettings = Pick<NodeConfig, (typeof KEYS)[number]>;

/** The default archive directory is beside the data directory, so that it outlasts that directory. */
const defaultStore = ({ directory }: PlannedLocalCluster): string => `${directory}-archive`;

/**
 * Returns the object store settings for a local cluster, or undefined if it has no store. It also
 * tests the store: an unreachable one is an error if it is new, and otherwise only a warning.
 */
export async function planLocalClusterObjectStore(
  { host, out }: CommandContext,
  cluster: PlannedLocalCluster,
  option: string | true | undefined,
): Promise<LocalObjectStoreSettings | undefined> {
  const kept = (cluster.isNew ? [] : cluster.brokers)
    .map(({ configFile }) => readBrokerConfigIfValid(configFile, host.env))
    .find((config) => config?.['archive.store']);
  if (kept === undefined && option === undefined) return undefined;
  if (kept === undefined && cluster.runBy !== undefined)
    throw usageError('a running cluster cannot get a store: stop it, and start it with --archive');
  const {
    openArchiveObjectStore: openStore,
    probeObjectStore: probeStore,
    s3Settings,
  } = await import('@relevo/server/machine-setup');
  try {
    const variable = host.env['RELEVO_ARCHIVE_STORE'];
    const config = kept ?? configWith(cluster, host.env, variable ?? option);
    const store = openStore(config, AbortSignal.timeout(PROBE_TIMEOUT_MS));
    if (store === undefined) throw usageError('the store of --archive is empty: name one');
    const { location } = store;
    if (
      typeof option === 'string' &&
      openStore(configWith(cluster, host.env, option))?.location !== location
    ) {
      throw usageError(
        `the cluster already has the store ${location}: omit ${option}, or copy all objects there and change ` +
          (variable ? 'RELEVO_ARCHIVE_STORE' : 'archive.store in each broker-N.yaml'),
      );
    }
    if (kept === undefined && (location + sep).startsWith(cluster.directory + sep))
      throw usageError(
        `${location} is in the data directory: choose a store outside ${cluster.directory}`,
      );
    await probeStore(store, config).catch((error: unknown) => {
      if (!(error instanceof StoreError) || !kept || (option && error.code === 'REFUSED'))
        throw error;
      out.note(`the store does not work: ${error.message}`);
    });
    const secret = config['archive.secret.file'];
    return {
      ...s3Settings(config),
      'archive.s3.addressing.style': config['archive.s3.addressing.style'],
      'archive.s3.kms.key.id': config['archive.s3.kms.key.id'],
      'archive.azure.account': config['archive.azure.account'],
      'archive.azure.endpoint': config['archive.azure.endpoint'],
      'archive.azure.credentials': config['archive.azure.credentials'],
      'archive.store': location,
      'archive.secret.file': secret && resolve(secret),
    };
  } catch (error) {
    if (!(error instanceof StoreError || error instanceof ConfigError)) throw error;
    throw new CommandError(error.message, EXIT_CODES.configuration, { cause: error });
  }
}

/** Returns a broker config that uses this object store. For a new cluster, required settings get dummy values. */
function configWith(
  cluster: PlannedLocalCluster,
  variables: CommandContext['host']['env'],
  store: string | true | undefined,
): NodeConfig {
  const flags = {
    'archive.store': typeof store === 'string' ? store : pathToFileURL(defaultStore(cluster)).href,
  };
  const file = cluster.brokers[0]?.configFile ?? '';
  if (!cluster.isNew && existsSync(file))
    return readNodeConfig(file, { environment: variables, flags });
  const relevant = Object.entries(variables).filter(([name]) => !/^RELEVO_(?!ARCHIVE_)/.test(name));
  return readNodeConfig(undefined, {
    environment: Object.fromEntries(relevant),
    flags: {
      'cluster.id': cluster.clusterId,
      'node.id': '1',
      'log.dir': devNull,
      'controller.quorum.voters': '1@127.0.0.1:9093',
      ...flags,
    },
  });
}

/** Adds the `archive.*` settings to each broker's configuration file that has no store yet. */
export function writeObjectStoreSettings(
  cluster: PlannedLocalCluster,
  settings: LocalObjectStoreSettings,
): void {
  for (const { configFile } of cluster.brokers) {
    if (readBrokerConfigIfValid(configFile)?.['archive.store'] !== '') continue;
    let text = decodeTextFile(readFileSync(configFile));
    for (const key of KEYS.filter((name) => settings[name] !== '')) {
      if (key === 'archive.s3.addressing.style' && settings[key] === 'auto') continue;
      if (key === 'archive.azure.credentials' && settings[key] === 'environment') continue;
      // Save the default archive directory as a relative path, so it can be moved with the cluster.
      const value =
        settings[key] === defaultStore(cluster) ? `../${basename(settings[key])}` : settings[key];
      const others = text.split('\n').filter((line) => !line.startsWith(`${key}:`));
      text = `${others.join('\n').trimEnd()}\n${key}: ${JSON.stringify(value)}\n`;
    }
    writeFileSync(configFile, text);
  }
}
