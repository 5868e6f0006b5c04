/**
 * Tells the files that `relevo start` has written from others in its data directory, which may be
 * a project's. layout.ts and secure-files.ts describe the files.
 */
import { existsSync, lstatSync, readFileSync, rmSync, rmdirSync } from 'node:fs';
import { join } from 'node:path';
import { decodeTextFile } from '@relevo/base/text-files';
import { listDataDirectory } from '@relevo/runtime/data-entries';

const CLUSTER_FILE = /^(cluster\.json(\.new)?|cluster-secret(\.\d+\.new)?|running\.pid)$/;
const BROKER_FILE = /^broker-([1-9]\d*)(\.yaml|\.log|\.log\.1|\.removed)?$/;
const SECURE_FILE =
  /^secure\/((ca|broker)\.(pem|key)|admin-password(\.\d+\.new)?|kcat\.conf|client\.properties)$/;

/** What decides which files a cluster has. */
export interface LocalClusterShape {
  /** The highest broker id. */
  readonly brokers: number;
  readonly secure?: boolean;
}

/** Whether a cluster of this shape has a file of this name. */
export function isLocalClusterFile(
  { brokers, secure = false }: LocalClusterShape,
  name: string,
): boolean {
  const id = Number(BROKER_FILE.exec(name)?.[1]);
  return CLUSTER_FILE.test(name) || id <= brokers || (secure && SECURE_FILE.test(name));
}

/** The names in the directory, and those in its folder `secure/`. Empty folders are left out. */
export function listClusterDirectory(directory: string): string[] {
  if (!existsSync(directory)) return [];
  return listDataDirectory(directory).flatMap((name) => {
    if (!isFolder(join(directory, name))) return name;
    if (name === 'secure')
      return listDataDirectory(join(directory, name)).map((one) => `secure/${one}`);
    return BROKER_FILE.test(name) && listDataDirectory(join(directory, name)).length === 0
      ? []
      : name;
  });
}

/** The shape according to the brokers' config files, or undefined if `relevo start` has written none. */
export function clusterShapeFromConfigs(directory: string): LocalClusterShape | undefined {
  const configs = listClusterDirectory(directory).flatMap((name) => {
    const [, id, ending] = BROKER_FILE.exec(name) ?? [];
    if (ending !== '.yaml') return [];
    const text = decodeTextFile(readFileSync(join(directory, name)), { lenient: true });
    return text.includes('`relevo start`') ? { id: Number(id), text } : [];
  });
  if (configs.length === 0) return undefined;
  return {
    brokers: Math.max(...configs.map(({ id }) => id)),
    secure: configs.some(({ text }) => text.includes('secure/admin-password')),
  };
}

/** Removes these entries of the directory. Of a symbolic link, only the link goes. */
export function removeFiles(directory: string, names: readonly string[]): void {
  for (const path of names.map((name) => join(directory, name))) {
    if (isFolder(path)) {
      for (const name of listDataDirectory(path)) rmSync(join(path, name), { recursive: true });
      removeIfEmpty(path);
    } else rmSync(path, { force: true });
  }
  if (names.some((name) => SECURE_FILE.test(name))) removeIfEmpty(join(directory, 'secure'));
}

/** A folder stays if something is left in it, or if a disk is mounted there. */
function removeIfEmpty(folder: string): void {
  try {
    rmdirSync(folder);
  } catch (error) {
    const code = error instanceof Error && 'code' in error ? error.code : undefined;
    if (code !== 'ENOTEMPTY' && code !== 'EBUSY') throw error;
  }
}

const isFolder = (path: string): boolean =>
  lstatSync(path, { throwIfNoEntry: false })?.isDirectory() === true;
