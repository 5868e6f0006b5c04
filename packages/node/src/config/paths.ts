/**
 * Resolves the paths in a configuration. No shell has seen them, so `~` and variables are expanded
 * here. Paths in a configuration file are relative to that file, so that it can be moved or copied
 * together with the data. Other paths are relative to the working directory.
 *
 * Earlier versions expanded nothing, and always started from the working directory. If there is
 * data at the path that they would have used, that path is still used.
 */
import { existsSync, realpathSync } from 'node:fs';
import { homedir } from 'node:os';
import { basename, dirname, join, resolve, sep } from 'node:path';
import { fileURLToPath } from 'node:url';
import { isCloudObjectStore } from './archive-config.ts';
import { ConfigError, type NodeConfig } from './node-config.ts';

export interface ConfigPathContext {
  /** The configuration file, if the path comes from it. */
  readonly file?: string | undefined;
  readonly environment: Readonly<Record<string, string | undefined>>;
  readonly warn: (warning: string) => void;
}

/** Every data directory in use contains this file. */
const OWNER_FILE = 'meta.properties';
const VARIABLE = /\$\{([^}]*)\}|(?<=^|[/\\])\$([A-Za-z_]\w*)|%([A-Za-z_]\w+)%/g;

export function resolveDataDirectory(path: string, context: ConfigPathContext): string {
  const literal = located(path, context);
  const used = [literal, resolve(path)].find((one) => existsSync(join(one, OWNER_FILE)));
  if (used === undefined) {
    refuseList(path, literal);
    return located(expandedPath('log.dir', path, context.environment), context);
  }
  const correction = `set log.dir to ${resolve(used)}, or move the data`;
  if (used !== literal) {
    context.warn(
      `log.dir ${path} in ${context.file} means ${literal}, which has no data; using ${used}, ` +
        `relative to the working directory, which has: ${correction}`,
    );
  } else if (path.startsWith('~') || path.search(VARIABLE) >= 0) {
    context.warn(
      `log.dir ${path} is not expanded, because ${resolve(used)} has data: ${correction}`,
    );
  }
  return used;
}

export function resolveSecretFilePath(
  name: string,
  path: string,
  context: ConfigPathContext,
): string {
  if (path === '') return path;
  const literal = located(path, context);
  if (existsSync(literal)) return literal;
  return located(expandedPath(name, path, context.environment), context);
}

/**
 * Resolves the value of `archive.store`. A bucket URL stays as it is, and a directory or file URL
 * becomes a plain path.
 */
export function resolveObjectStoreLocation(store: string, context: ConfigPathContext): string {
  if (store === '' || isCloudObjectStore(store)) return store;
  if (!/^file:/i.test(store))
    return located(expandedPath('archive.store', store, context.environment), context);
  try {
    return fileURLToPath(store);
  } catch {
    throw new ConfigError(`archive.store (${store}): write file:///FULL/PATH, or only the path`);
  }
}

/**
 * Returns the full path of an object store that is a directory. Throws a ConfigError if it is
 * inside `log.dir`.
 */
export function resolveArchiveDirectory(config: NodeConfig): string {
  const { 'archive.store': store, 'log.dir': data } = config;
  if (!join(realPath(store), sep).startsWith(join(realPath(data), sep))) return resolve(store);
  throw new ConfigError(
    `archive.store (${store}) is inside log.dir (${data}), and would be lost with it: set a directory that all nodes share`,
  );
}

/** Resolves the symbolic links in a path whose last parts may not exist yet. */
function realPath(path: string): string {
  if (existsSync(path)) return realpathSync(path);
  return dirname(path) === path ? path : join(realPath(dirname(path)), basename(path));
}

const located = (path: string, { file }: ConfigPathContext): string =>
  file === undefined ? path : resolve(dirname(file), path);

/** Expands `~`, `$VAR`, `${VAR}` and `%VAR%` in a path, or throws a ConfigError about the setting `name`. */
function expandedPath(
  name: string,
  path: string,
  environment: ConfigPathContext['environment'],
): string {
  const refusal = (why: string): ConfigError => new ConfigError(`${name} (${path}): ${why}`);
  if (path.includes('\uFFFD')) throw refusal('it is not UTF-8 text; save the file as UTF-8');
  if (/^[“”„‘’«].*[“”‘’»]$/.test(path)) throw refusal('it is in typographic quotes: remove them');
  if (/^~[^/\\]/.test(path)) throw refusal("write the full path of another user's home directory");
  const home = (): string => environment['HOME'] || homedir();
  return path
    .replaceAll(VARIABLE, (_, braced?: string, plain?: string, windows?: string) => {
      const variable = braced ?? plain ?? windows ?? '';
      const value = variable === 'HOME' ? home() : environment[variable];
      if (value) return value;
      throw refusal(`the variable ${variable} is not set: set it, or write the full path`);
    })
    .replace(/^~/, home);
}

/** Throws if `log.dir` looks like a comma-separated list, unless a directory with that comma in its name exists. */
function refuseList(path: string, literal: string): void {
  if (!path.includes(',') || existsSync(literal.replace(/(,[^,/\\]*)[^,]*$/, '$1'))) return;
  throw new ConfigError(
    `log.dir (${path}): this looks like a list, but a node has one data directory: set one path. If the comma is ` +
      'part of its name, create the directory first',
  );
}
