/** A data directory as it would be after its journal is replayed. For tools: nothing is changed. */
import { DiskError } from '@relevo/base/ports';
import type { Disk } from '@relevo/base/ports';
import { crc32c } from '@relevo/record/crc32c';
import { PartitionDirectoryNamer } from '../files/partition-directory-namer.ts';
import { runStepsBlocking } from '../files/steps.ts';
import { readJournal } from '../journal/journal-reader.ts';
import { replayJournaledLog } from '../journal/replay.ts';
import { OverlayDisk } from './overlay-disk.ts';

export interface JournalOverlaidDisk {
  readonly disk: Disk;
  /** Paths of the logs that have lost records which were already synced. */
  readonly damaged: ReadonlySet<string>;
}

export function overlayJournalOnDisk(disk: Disk, root: string): JournalOverlaidDisk {
  const view = new OverlayDisk(disk, root);
  const names = new PartitionDirectoryNamer(disk, root);
  const damaged = new Set<string>();
  for (const log of readJournal(root, { disk, crc32c, names }).logs.values()) {
    try {
      runStepsBlocking(replayJournaledLog(log, { disk: view, root, names }));
    } catch (error) {
      // Ignore a disk error here: the calling tool gets the same error when it reads this log.
      if (!(error instanceof DiskError)) throw error;
    }
    if (log.isDamaged) damaged.add(`${root}/${names.of(log)}`);
  }
  return { disk: view, damaged };
}
