/** Reads only the `archive.*` settings of a broker, so that a test restore can use the same object store. */
import { readFileSync } from 'node:fs';
import { decodeTextFile } from '@relevo/base/text-files';
import { parseAllDocuments } from 'yaml';
import { readNodeConfig } from './config-file.ts';
import {
  resolveConfig,
  environmentVariableOf,
  type ConfigSources,
  type NodeConfig,
} from './node-config.ts';
import {
  resolveSecretFilePath,
  resolveObjectStoreLocation,
  type ConfigPathContext,
} from './paths.ts';

/**
 * Reads only the `archive.*` settings from a broker's configuration file and the environment. All
 * other settings are ignored, because they may be incomplete, or valid only on the broker's
 * machine.
 */
export function readArchiveSettings(
  file: string | undefined,
  { environment = {}, flags = {} }: Pick<ConfigSources, 'environment' | 'flags'>,
): NodeConfig {
  const config = resolveConfig({
    ...(file !== undefined && { file: ofArchive(settingsIn(file)), fileName: file }),
    environment: ofArchive(environment),
    flags,
  });
  const contextOf = (key: string): ConfigPathContext => ({
    file: (flags[key] ?? environment[environmentVariableOf(key)]) === undefined ? file : undefined,
    environment,
    warn: () => undefined,
  });
  const secret = 'archive.secret.file';
  return {
    ...config,
    'archive.store': resolveObjectStoreLocation(
      config['archive.store'],
      contextOf('archive.store'),
    ),
    [secret]: resolveSecretFilePath(secret, config[secret], contextOf(secret)),
  };
}

const ofArchive = <Value>(all: Readonly<Record<string, Value>>): Record<string, Value> =>
  Object.fromEntries(
    Object.entries(all).filter(([key]) => /^(archive\b|RELEVO_ARCHIVE_)/.test(key)),
  );

function settingsIn(file: string): Readonly<Record<string, unknown>> {
  const [document] = parseAllDocuments(decodeTextFile(readFileSync(file), { lenient: true }));
  // On invalid YAML, let `readNodeConfig` throw: unlike the parser's error, its error hides passwords.
  if (document?.errors[0] !== undefined) readNodeConfig(file, {});
  const settings: unknown = document?.toJS();
  return typeof settings === 'object' ? { ...settings } : {};
}
