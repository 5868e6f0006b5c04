/**
 * Small files that are replaced atomically and durably: write a temporary file, sync it, rename it,
 * sync the directory. A reader sees either the old or the new content.
 *
 * The format is Kafka's checkpoint format, which is text: a version (0), the number of entries,
 * then one entry per line. Version 1 is our own. Its last line `crc32c` is a CRC-32C of everything
 * before, because one flipped bit can turn a digit into another one. Version 0 can be read too.
 */
import { utf8Decode, utf8Encode } from '@relevo/base/bytes';
import type { Disk, DiskFile } from '@relevo/base/ports';
import { crc32c } from '@relevo/record/crc32c';
import { TEMPORARY_SUFFIX } from './file-names.ts';
import { isDiskError, isUnreadableDiskError } from './log-error.ts';
import { retryOnDescriptorShortage } from './descriptor-reserve.ts';

const VERSION = '1';
const VERSION_WITHOUT_CRC = '0';

export const parentDirectoryOf = (path: string): string => path.slice(0, path.lastIndexOf('/'));

export function writeFile(disk: Disk, path: string, bytes: Uint8Array): void {
  const file = disk.open(path, 'create');
  try {
    file.write(bytes, 0);
  } finally {
    file.close();
  }
}

/** Replaces the file without syncing. */
export function replaceFile(disk: Disk, path: string, bytes: Uint8Array): void {
  const aside = path + TEMPORARY_SUFFIX;
  overwriteFileAndKeepOpen(disk, aside, bytes).close();
  disk.rename(aside, path);
}

/** Replaces the file durably, blocking: for start-up, recovery and rare events. */
export function replaceFileDurablyBlocking(disk: Disk, path: string, bytes: Uint8Array): void {
  // Must differ from the temporary file of `replaceFileDurably`, which may run at the same time.
  const aside = `${path}.now${TEMPORARY_SUFFIX}`;
  const file = overwriteFileAndKeepOpen(disk, aside, bytes);
  try {
    file.datasyncNow();
  } finally {
    file.close();
  }
  disk.rename(aside, path);
  disk.syncDirectoryNow(parentDirectoryOf(path));
}

/**
 * Replaces the file durably, with the syncs off the event loop. Only one call per path at a time.
 * `isCurrent` is called right before the rename; if it returns false, the old file stays.
 */
export const replaceFileDurably = (
  disk: Disk,
  path: string,
  bytes: Uint8Array,
  isCurrent: () => boolean = () => true,
): Promise<void> =>
  retryOnDescriptorShortage(disk, () => replaceAndSync(disk, path, bytes, isCurrent));

async function replaceAndSync(
  disk: Disk,
  path: string,
  bytes: Uint8Array,
  isCurrent: () => boolean,
): Promise<void> {
  const aside = path + TEMPORARY_SUFFIX;
  const file = overwriteFileAndKeepOpen(disk, aside, bytes);
  try {
    await file.datasync();
  } finally {
    file.close();
  }
  if (!isCurrent()) return;
  disk.rename(aside, path);
  await disk.syncDirectory(parentDirectoryOf(path));
}

/**
 * Like `replaceFileDurably`, but does all I/O off the event loop, if the disk supports that. Until
 * it resolves, do not rename the directory, and write to `path` only with `replaceFileCancellingWrites`.
 */
export const replaceFileOffLoop = (
  disk: Disk,
  path: string,
  bytes: Uint8Array,
  isCurrent: () => boolean = () => true,
): Promise<void> =>
  disk.replaceOffLoop?.({ from: path + TEMPORARY_SUFFIX, to: path }, bytes, isCurrent) ??
  replaceFileDurably(disk, path, bytes, isCurrent);

/** Replaces a file durably and synchronously, and cancels any background write to the same path. */
export function replaceFileCancellingWrites(disk: Disk, path: string, bytes: Uint8Array): void {
  // Delete the temporary file of any background write to this path. Its pending rename then fails,
  // instead of replacing the new content with older content.
  if (disk.replaceOffLoop !== undefined) disk.remove(path + TEMPORARY_SUFFIX);
  replaceFileDurablyBlocking(disk, path, bytes);
}

/** Writes off the event loop, if the disk can. */
export const writeFileOffEventLoop = async (
  file: DiskFile,
  bytes: Uint8Array,
  position: number,
): Promise<void> =>
  file.writeOffLoop ? file.writeOffLoop(bytes, position) : file.write(bytes, position);

/** Overwrites a file and returns it open. */
export function overwriteFileAndKeepOpen(disk: Disk, path: string, bytes: Uint8Array): DiskFile {
  const file = disk.open(path, 'create');
  try {
    file.truncate(0);
    file.write(bytes, 0);
    return file;
  } catch (error) {
    file.close();
    throw error;
  }
}

/** Syncs an existing file. Does nothing if there is none. */
export function syncFileNow(disk: Disk, path: string): void {
  try {
    const file = disk.open(path, 'existing');
    try {
      file.datasyncNow();
    } finally {
      file.close();
    }
  } catch (error) {
    if (!isDiskError(error, 'NOT_FOUND')) throw error;
  }
}

/** The whole file, or undefined when there is none. */
export function readFile(disk: Disk, path: string): Uint8Array | undefined {
  try {
    const file = disk.open(path, 'readOnly');
    try {
      const bytes = new Uint8Array(file.size());
      return bytes.subarray(0, file.readSync(bytes, 0));
    } finally {
      file.close();
    }
  } catch (error) {
    if (isDiskError(error, 'NOT_FOUND')) return undefined;
    throw error;
  }
}

/**
 * Like `readFile`, but also returns undefined if the file cannot be read. For files that can be
 * rebuilt.
 */
export function readFileIfReadable(disk: Disk, path: string): Uint8Array | undefined {
  try {
    return readFile(disk, path);
  } catch (error) {
    if (isUnreadableDiskError(error)) return undefined;
    throw error;
  }
}

export function encodeCheckpoint(entries: readonly string[]): Uint8Array {
  const text = `${[VERSION, entries.length, ...entries].join('\n')}\n`;
  return utf8Encode(`${text}crc32c ${crcOf(text)}\n`);
}

/** The entries, or undefined if the checkpoint is incomplete or damaged. */
export function decodeCheckpoint(bytes: Uint8Array): string[] | undefined {
  const text = utf8Decode(bytes);
  const lines = text.split('\n');
  const [version, count, ...entries] = lines;
  if (entries.pop() !== '') return undefined;
  if (version === VERSION) {
    const stated = entries.pop();
    const covered = `${lines.slice(0, -2).join('\n')}\n`;
    if (stated !== `crc32c ${crcOf(covered)}`) return undefined;
  } else if (version !== VERSION_WITHOUT_CRC) {
    return undefined;
  }
  return entries.length === Number(count) ? entries : undefined;
}

/**
 * Whether the checkpoint has Relevo's own format (version 1, with a CRC), so that its content can
 * be relied on.
 */
export const hasRelevoCheckpointFormat = (bytes: Uint8Array): boolean =>
  utf8Decode(bytes.subarray(0, 2)) === `${VERSION}\n`;

const crcOf = (text: string): string => crc32c(utf8Encode(text)).toString(16).padStart(8, '0');
