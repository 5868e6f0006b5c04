/**
 * A view of a data directory in which young logs (`young-logs.ts`) already have their directories.
 * For tools that inspect a data directory that no broker uses.
 */
import type { Disk } from '@relevo/base/ports';
import { writeFile } from '../files/checkpoint-file.ts';
import { DirectoryNames } from '../files/directory-names.ts';
import { LOG_SUFFIX, offsetFileName } from '../files/file-names.ts';
import { OverlayDisk } from './overlay-disk.ts';
import { statedTopic } from '../files/partition-directory.ts';
import { writeTopicId } from '../files/partition-metadata.ts';
import { readYoungLogs } from '../journal/young-logs.ts';

export interface YoungLogsView {
  readonly disk: Disk;
  /** Paths of young logs that lack synced records. */
  readonly damaged: ReadonlySet<string>;
}

/** Wraps `disk` so that the young logs of the data directory `root` appear as directories. */
export function withYoungLogs(disk: Disk, root: string): YoungLogsView {
  const view = new OverlayDisk(disk, root);
  const names = new DirectoryNames(disk, root);
  const damaged = new Set<string>();
  for (const log of readYoungLogs(disk, root).values()) {
    const name = names.claim(log);
    const directory = `${root}/${name}`;
    view.makeDirectory(directory);
    writeTopicId(view, directory, log.topicId, statedTopic(name, log.topic));
    writeFile(view, `${directory}/${offsetFileName(0, LOG_SUFFIX)}`, log.content.bytes());
    if (log.isDamaged) damaged.add(directory);
  }
  return { disk: view, damaged };
}
