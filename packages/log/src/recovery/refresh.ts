/**
 * Makes what can be read of a log certain to be on the disk. After a failed sync, the page cache may
 * have bytes that the disk lacks, and a second sync would not write them. So each file is replaced
 * with a synced copy. Only segments that `N.synced` proves to be durable are left alone.
 */
import type { Disk } from '@relevo/base/ports';
import {
  DELETED_SUFFIX,
  LOG_SUFFIX,
  SYNCED_MARKER_FILE_SUFFIX,
  TEMPORARY_SUFFIX,
  parseOffsetFileName,
} from '../files/file-names.ts';
import { YIELD_STEP, syncDirectoryStep, fsyncOpenFileStep } from '../files/steps.ts';
import type { DiskIoSteps } from '../files/steps.ts';
import { parentDirectoryOf } from '../files/checkpoint-file.ts';

const COPY_BYTES = 2 ** 20;

/** Changes no file's content. Throws a DiskError, also if a sector cannot be read. */
export function* replaceLogFilesWithSyncedCopies(disk: Disk, directory: string): DiskIoSteps<void> {
  const files = disk
    .list(directory)
    .filter((entry) => !entry.directory)
    .filter(({ name }) => !name.endsWith(DELETED_SUFFIX) && !name.endsWith(TEMPORARY_SUFFIX))
    .map(({ name }) => ({ name, ...parseOffsetFileName(name) }));
  const synced = files.findLast(({ suffix }) => suffix === SYNCED_MARKER_FILE_SUFFIX)?.offset ?? 0;
  for (const { name, suffix, offset = 0 } of files) {
    if (suffix !== LOG_SUFFIX || offset >= synced) yield* refresh(disk, `${directory}/${name}`);
  }
  yield syncDirectoryStep(disk, directory);
  yield syncDirectoryStep(disk, parentDirectoryOf(directory));
}

function* refresh(disk: Disk, path: string): DiskIoSteps<void> {
  const aside = path + TEMPORARY_SUFFIX;
  const from = disk.open(path, 'readOnly');
  try {
    const to = disk.open(aside, 'create');
    try {
      to.truncate(0);
      const size = from.size();
      const piece = new Uint8Array(Math.min(size, COPY_BYTES));
      for (let at = 0; at < size; at += piece.length) {
        to.write(piece.subarray(0, from.readSync(piece, at)), at);
        yield YIELD_STEP;
      }
      // Retention counts from this time if a segment has no timestamps.
      if (from.modifiedMs !== undefined) to.setModifiedMs?.(from.modifiedMs());
      yield fsyncOpenFileStep(to);
    } finally {
      to.close();
    }
    disk.rename(aside, path);
  } finally {
    from.close();
    disk.remove(aside);
  }
}
