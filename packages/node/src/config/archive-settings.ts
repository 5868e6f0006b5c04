/** Reads a broker's `archive.*` settings, so that a temporary broker can use the same object store. */
import { readFileSync } from 'node:fs';
import { savedText } from '@relevo/base/saved-text';
import { parseAllDocuments } from 'yaml';
import { readConfig } from './config-file.ts';
import { resolveConfig, variableOf, type ConfigSources, type NodeConfig } from './node-config.ts';
import { secretFile, storeLocation, type PathContext } from './paths.ts';

/**
 * Like `readConfig`, but takes only `archive.*` from the file and the environment. Their other
 * settings may be incomplete, or valid only on the broker's machine.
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
  const contextOf = (key: string): PathContext => ({
    file: (flags[key] ?? environment[variableOf(key)]) === undefined ? file : undefined,
    environment,
    warn: () => undefined,
  });
  const secret = 'archive.secret.file';
  return {
    ...config,
    'archive.store': storeLocation(config['archive.store'], contextOf('archive.store')),
    [secret]: secretFile(secret, config[secret], contextOf(secret)),
  };
}

const ofArchive = <Value>(all: Readonly<Record<string, Value>>): Record<string, Value> =>
  Object.fromEntries(
    Object.entries(all).filter(([key]) => /^(archive\b|RELEVO_ARCHIVE_)/.test(key)),
  );

function settingsIn(file: string): Readonly<Record<string, unknown>> {
  const [document] = parseAllDocuments(savedText(readFileSync(file), { lenient: true }));
  // This throws an error that explains the syntax without quoting a password.
  if (document?.errors[0] !== undefined) readConfig(file, {});
  const settings: unknown = document?.toJS();
  return typeof settings === 'object' ? { ...settings } : {};
}
