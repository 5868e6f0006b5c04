/**
 * A read-only view of a data directory in which young logs (`young-logs.ts`) already have their
 * directories. For tools that inspect a data directory that no broker uses.
 */
import { DiskError } from '@relevo/base/ports';
import type { DirectoryEntry, Disk, DiskFile } from '@relevo/base/ports';
import { DirectoryNames } from './directory-names.ts';
import { LOG_SUFFIX, METADATA_FILE, offsetFileName } from './file-names.ts';
import { statedTopic } from './partition-directory.ts';
import { encodeMetadata } from './partition-metadata.ts';
import { readYoungLogs } from './young-logs.ts';
import type { FoundYoung } from './young-logs.ts';

type Files = ReadonlyMap<string, Uint8Array>;

export interface YoungLogsView {
  readonly disk: Disk;
  /** Paths of young logs that lack synced records. */
  readonly damaged: ReadonlySet<string>;
}

/** Wraps `disk` so that the young logs of the data directory `root` appear as directories. */
export function withYoungLogs(disk: Disk, root: string): YoungLogsView {
  const directories = new Map<string, Files>();
  const damaged = new Set<string>();
  const names = new DirectoryNames(disk, root);
  for (const log of readYoungLogs(disk, root).values()) {
    const directory = names.claim(log);
    directories.set(directory, filesOf(directory, log));
    if (log.isDamaged) damaged.add(`${root}/${directory}`);
  }
  return { disk: directories.size === 0 ? disk : new View(disk, root, directories), damaged };
}

function filesOf(directory: string, { topic, topicId, content }: FoundYoung): Files {
  const stated = statedTopic(directory, topic);
  return new Map([
    [METADATA_FILE, encodeMetadata(topicId, stated)],
    [offsetFileName(0, LOG_SUFFIX), content.bytes()],
  ]);
}

class View implements Disk {
  readonly #disk: Disk;
  readonly #root: string;
  /** By directory name, then by file name. */
  readonly #directories: ReadonlyMap<string, Files>;

  constructor(disk: Disk, root: string, directories: ReadonlyMap<string, Files>) {
    this.#disk = disk;
    this.#root = root;
    this.#directories = directories;
  }

  open(path: string, mode: 'create' | 'existing' | 'readOnly'): DiskFile {
    if (mode !== 'readOnly') throw readOnly(path);
    const files = this.#filesAround(path);
    if (files === undefined) return this.#disk.open(path, mode);
    const bytes = files.get(lastPart(path));
    if (bytes === undefined) throw new DiskError('NOT_FOUND', path, `open ${path}: no such file`);
    return new FileInMemory(path, bytes);
  }

  exists(path: string): boolean {
    const files = this.#filesAround(path);
    if (files !== undefined) return files.has(lastPart(path));
    return this.#isYoung(path) || this.#disk.exists(path);
  }

  list(directory: string): readonly DirectoryEntry[] {
    if (this.#isYoung(directory)) {
      const files = this.#directories.get(lastPart(directory)) ?? new Map<string, Uint8Array>();
      return [...files.keys()].map((name) => ({ name, directory: false }));
    }
    const entries = this.#disk.list(directory);
    if (directory !== this.#root) return entries;
    const young = [...this.#directories.keys()].map((name) => ({ name, directory: true }));
    return [...entries, ...young];
  }

  freeBytes(path: string): number {
    return this.#disk.freeBytes(path);
  }

  #isYoung(path: string): boolean {
    return parentOf(path) === this.#root && this.#directories.has(lastPart(path));
  }

  /** The files of the young log whose directory contains `path`. */
  #filesAround(path: string): Files | undefined {
    const parent = parentOf(path);
    return this.#isYoung(parent) ? this.#directories.get(lastPart(parent)) : undefined;
  }

  makeDirectory = readOnlyOf;
  makeFiles = readOnlyOf;
  rename = readOnlyOf;
  remove = readOnlyOf;
  removeTree = readOnlyOf;
  syncDirectory = readOnlyOf;
  syncDirectoryNow = readOnlyOf;
  lock = readOnlyOf;
}

class FileInMemory implements DiskFile {
  readonly path: string;
  readonly #bytes: Uint8Array;

  constructor(path: string, bytes: Uint8Array) {
    this.path = path;
    this.#bytes = bytes;
  }

  size(): number {
    return this.#bytes.length;
  }

  readSync(into: Uint8Array, position: number): number {
    const found = this.#bytes.subarray(position, position + into.length);
    into.set(found);
    return found.length;
  }

  read(position: number, length: number): Promise<Uint8Array> {
    return Promise.resolve(this.#bytes.slice(position, position + length));
  }

  close(): void {
    // Nothing to close.
  }

  write = (): never => readOnlyOf(this.path);
  datasync = (): never => readOnlyOf(this.path);
  datasyncNow = (): never => readOnlyOf(this.path);
  truncate = (): never => readOnlyOf(this.path);
}

const lastPart = (path: string): string => path.slice(path.lastIndexOf('/') + 1);
const parentOf = (path: string): string => path.slice(0, path.lastIndexOf('/'));

const readOnly = (path: string): Error => new Error(`${path} is read-only`);

function readOnlyOf(path: string): never {
  throw readOnly(path);
}
