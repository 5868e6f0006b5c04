/** Reads a node's configuration from its file, the environment and flags. */
import { readFileSync } from 'node:fs';
import { errorMessageOf } from '@relevo/base/errors';
import { decodeTextFile } from '@relevo/base/text-files';
import { YAMLError, parseDocument, visit } from 'yaml';
import { kafkaPropertiesAsYaml } from './kafka-properties.ts';
import {
  ConfigError,
  resolveConfig,
  environmentVariableOf,
  type ConfigSources,
  type NodeConfig,
} from './node-config.ts';
import {
  resolveDataDirectory,
  resolveSecretFilePath,
  resolveObjectStoreLocation,
  type ConfigPathContext,
} from './paths.ts';
import { SECURITY_FILE_SETTINGS } from './security-config.ts';

/** Matches a YAML document separator (`---`) that only comments and blank lines follow. */
const EMPTY_LAST_DOCUMENT = /\n--- *(?:\n *(?:#.*)?)*$/;

/**
 * Reads a node's configuration from `file`, if given, and the other sources. Throws a ConfigError
 * that lists all mistakes. `warn` is called for settings that work, but should be corrected.
 */
export function readNodeConfig(
  file: string | undefined,
  sources: Pick<ConfigSources, 'environment' | 'flags' | 'memoryBytes'>,
  warn: (warning: string) => void = () => undefined,
): NodeConfig {
  const { environment = {}, flags = {} } = sources;
  const config = resolveConfig(
    file === undefined ? sources : { ...sources, file: settingsIn(file), fileName: file },
  );
  const contextOf = (key: string): ConfigPathContext => ({
    file: (flags[key] ?? environment[environmentVariableOf(key)]) === undefined ? file : undefined,
    environment,
    warn,
  });
  const files = ['cluster.secret.file', 'archive.secret.file', ...SECURITY_FILE_SETTINGS] as const;
  return {
    ...config,
    'log.dir': resolveDataDirectory(config['log.dir'], contextOf('log.dir')),
    'archive.store': resolveObjectStoreLocation(
      config['archive.store'],
      contextOf('archive.store'),
    ),
    ...Object.fromEntries(
      files.map((key) => [key, resolveSecretFilePath(key, config[key], contextOf(key))]),
    ),
  };
}

function settingsIn(file: string): unknown {
  let text: string;
  try {
    // Decode leniently, because comments in the file may be in any encoding.
    text = decodeTextFile(readFileSync(file), { lenient: true }).replaceAll(/\r\n?/g, '\n');
  } catch (error) {
    throw new ConfigError(`cannot read the configuration file: ${errorMessageOf(error)}`);
  }
  const yaml = kafkaPropertiesAsYaml(text);
  if (yaml !== undefined) {
    throw new ConfigError(
      `${file} is in Kafka's format (key=value), but Relevo reads YAML. These are the same settings as YAML:\n\n${yaml}`,
    );
  }
  try {
    const document = parseDocument(text.replace(EMPTY_LAST_DOCUMENT, ''));
    if (document.errors[0] !== undefined) throw document.errors[0];
    visit(document, {
      // YAML reads 60.000 as 60. Keep such a number as text, so that the setting's parser sees what
      // was written.
      Scalar(_, node) {
        if (typeof node.value === 'number' && /\.\d{3}$/.test(node.source ?? ''))
          node.value = node.source;
      },
    });
    return document.toJS();
  } catch (error) {
    throw new ConfigError(
      `${file} is not valid YAML: ${mistakeIn(text, error)}${hintFor(text, error)}`,
    );
  }
}

/**
 * Describes a YAML syntax error. The parser's messages quote the file, so for a file with a
 * password only the line number is given.
 */
function mistakeIn(text: string, error: unknown): string {
  if (!/password["']? *[:=]/.test(text)) return errorMessageOf(error);
  const line = error instanceof YAMLError ? error.linePos?.[0].line : undefined;
  return `${line === undefined ? '' : `see line ${line}; `}a password may need single quotes`;
}

/** Returns advice on the usual causes of YAML errors, which the parser's messages do not name. */
function hintFor(text: string, error: unknown): string {
  if (text.includes('\u00A0'))
    return '\nIt has no-break spaces (U+00A0): replace them with spaces.';
  if (error instanceof YAMLError && error.code === 'MULTIPLE_DOCS') {
    return '\nAll settings must be in one document: remove the --- between them.';
  }
  const [, key] = /^([\w.]+) *=/m.exec(text) ?? [];
  return key === undefined ? '' : `\nYAML has no key=value: write "${key}: VALUE".`;
}
