/** Lists the files that match the source's globs, with the inode and birth time that identify each file. */
import type { BigIntStats } from 'node:fs';
import { readdir, realpath, stat } from 'node:fs/promises';
import { join, resolve } from 'node:path';
import { callbackify } from 'node:util';
import { glob, isDynamicPattern } from 'tinyglobby';
import type { FileSystemAdapter } from 'tinyglobby';
import type { FileSourceSettings } from './settings.ts';

export interface ListedFile {
  readonly path: string;
  /** The device and inode, unique while the file is open. The device number may change at a reboot. */
  readonly id: string;
  readonly inode: string;
  /** The file's birth time, or 0 if the file system does not report it. */
  readonly bornMs: number;
  readonly modifiedMs: number;
  readonly size: number;
}

/** Called for each file or folder that cannot be accessed, unless it simply does not exist. */
type OnError = (path: string, error: Error) => void;

export const modifiedMsOf = ({ mtimeNs }: BigIntStats): number => Number(mtimeNs / 1000n) / 1000;
export const fileIdOf = ({ dev, ino }: BigIntStats): string => `${dev}:${ino}`;
export const fileCreatedMs = (file: ListedFile): number => file.bornMs || file.modifiedMs;

/** Sorts files by age. Timestamps are coarse, so in a tie app.log.2 counts as older than app.log.1. */
export const oldestFilesFirst = (a: ListedFile, b: ListedFile): number =>
  a.modifiedMs - b.modifiedMs ||
  a.bornMs - b.bornMs ||
  b.path.localeCompare(a.path, 'en', { numeric: true });

export async function listMatchingFiles(
  { paths, exclude }: FileSourceSettings,
  cwd: string,
  onError: OnError,
): Promise<ListedFile[]> {
  const isWanted = (path: string): boolean => !exclude.some((pattern) => pattern.test(path));
  // Only patterns are globbed, so that a plain path needs no permission to list its folder.
  const globs = paths.filter((path) => isDynamicPattern(path) || path.includes('\\'));
  const fs = reportingFileSystem((folder, error) => {
    if (isWanted(folder) && isWanted(`${folder}/`)) onError(folder, error);
  });
  const found = await glob(globs, { cwd, fs, absolute: true, expandDirectories: false });
  // Each path is also tried literally: "orders (1).csv" only looks like a glob.
  const all = [...found, ...paths].map((path) => resolve(cwd, path));
  return described(all.filter(isWanted), (path, error) => {
    if (!globs.some((each) => resolve(cwd, each) === path)) onError(path, error);
  });
}

export async function listFolder(
  folder: string,
  isWanted: (path: string) => boolean,
  onError: OnError,
): Promise<ListedFile[]> {
  const names = (await readdir(folder).catch(reporting(folder, onError))) ?? [];
  return described(names.map((name) => join(folder, name)).filter(isWanted), onError);
}

const reporting =
  (path: string, onError: OnError) =>
  (error: NodeJS.ErrnoException): undefined => {
    if (error.code !== 'ENOENT' && error.code !== 'ENOTDIR') onError(resolve(path), error);
  };

/**
 * A file system for `glob` that passes errors to `onError`, because `glob` ignores them. It
 * presents a broken link as a folder, so that `glob` tries to list it and the error is reported.
 */
const reportingFileSystem = (onError: OnError): FileSystemAdapter =>
  ({
    readdir: callbackify(
      async (path: string, options: { withFileTypes: true }) =>
        (await readdir(path, options).catch(reporting(path, onError))) ?? [],
    ),
    realpath: callbackify((path: string) => realpath(path).catch(() => path)),
    stat: callbackify((path: string) => stat(path).catch(() => ({ isDirectory: () => true }))),
  }) as unknown as FileSystemAdapter;

async function described(paths: readonly string[], onError: OnError): Promise<ListedFile[]> {
  // If birth times are unsupported, Node.js reports the ctime as the birth time. Test for that on
  // the root folder, where the two times normally differ.
  const root = await stat('/');
  const files: ListedFile[] = [];
  for (const path of [...new Set(paths)].sort()) {
    const stats = await stat(path, { bigint: true }).catch(reporting(path, onError));
    if (!stats?.isFile()) continue;
    const hasBirth = root.birthtimeMs !== root.ctimeMs || stats.birthtimeNs !== stats.ctimeNs;
    const bornMs = hasBirth ? Number(stats.birthtimeMs) : 0;
    files.push({
      path,
      id: fileIdOf(stats),
      inode: `${stats.ino}`,
      bornMs,
      modifiedMs: modifiedMsOf(stats),
      size: Number(stats.size),
    });
  }
  return files;
}
