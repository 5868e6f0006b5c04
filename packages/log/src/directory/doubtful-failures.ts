/**
 * Earlier releases took an open that found no file descriptor for a failed write, and noted the two
 * in the same way. So what they have noted is doubtful, and the first start after them gives each such
 * log a second chance. `meta.properties` tells whether it is that start.
 *
 * That is safe even if a sync did fail. The files are refreshed, so that all that can be read is on the
 * disk. Recovery then refuses the log if it lacks anything that is known to be durable. And it counts as
 * truncated, so it does not lead while another replica may have more.
 */
import type { Disk, Logger } from '@relevo/base/ports';
import { isUnreadableDiskError } from '../files/log-error.ts';
import type { DiskIoSteps } from '../files/steps.ts';
import { replaceLogFilesWithSyncedCopies } from '../recovery/refresh.ts';
import type { FailedLogs } from './failed-logs.ts';

export interface FailedLogReopeningDeps {
  readonly disk: Disk;
  readonly logger: Logger;
  readonly failedLogs: FailedLogs;
}

/** Lets a failed log be opened again. If its files cannot be copied, it stays failed. */
export function* allowFailedLogReopening(
  { disk, logger, failedLogs }: FailedLogReopeningDeps,
  name: string,
  directory: string,
): DiskIoSteps<void> {
  try {
    if (disk.exists(directory)) yield* replaceLogFilesWithSyncedCopies(disk, directory);
  } catch (error) {
    if (!isUnreadableDiskError(error)) throw error;
    return logger.error('could not copy the files of a failed log', {
      log: name,
      why: error.message,
    });
  }
  failedLogs.trustAgain(name);
  logger.warn('a log that failed under an earlier release is checked and opened again', {
    log: name,
    do: 'check the disk, unless the cause was too many open files (EMFILE)',
  });
}
