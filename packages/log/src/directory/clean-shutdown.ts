/**
 * The clean-shutdown file, whose existence shows that all logs were closed properly. It may also
 * list the end offsets of the logs that are known to have lost no records:
 * `{"version":0,"ends":{"TOPICID-3":1200}}`. Older versions do not read the content.
 */
import { utf8Decode, utf8Encode } from '@relevo/base/bytes';
import type { Offset, Uuid } from '@relevo/base/ids';
import type { Disk } from '@relevo/base/ports';
import { readFileIfReadable, replaceFileDurably } from '../files/checkpoint-file.ts';
import { CLEAN_SHUTDOWN_FILE } from '../files/file-names.ts';

export interface PartitionLogEndOffset {
  readonly topicId: Uuid;
  readonly partition: number;
  readonly endOffset: Offset;
}

/** Tells whether a log has the same end offset that was recorded at the last clean shutdown. */
export type MatchesCleanShutdownEndOffset = (end: PartitionLogEndOffset) => boolean;

export function writeCleanShutdownFile(
  root: string,
  disk: Disk,
  ends: readonly PartitionLogEndOffset[],
): Promise<void> {
  const byKey = Object.fromEntries(ends.map((end) => [keyOf(end), end.endOffset]));
  const text = JSON.stringify({ version: 0, ...(ends.length > 0 && { ends: byKey }) });
  return replaceFileDurably(disk, `${root}/${CLEAN_SHUTDOWN_FILE}`, utf8Encode(`${text}\n`));
}

/**
 * Reads and removes the clean-shutdown file. Returns undefined if it was not there. The removal is
 * durable before any log is opened, because the file is only valid for one start.
 */
export function takeCleanShutdownFile(
  root: string,
  disk: Disk,
): MatchesCleanShutdownEndOffset | undefined {
  const path = `${root}/${CLEAN_SHUTDOWN_FILE}`;
  if (!disk.exists(path)) return undefined;
  const ends = endsIn(path, disk);
  disk.remove(path);
  disk.syncDirectoryNow(root);
  return (end) => ends.get(keyOf(end)) === end.endOffset;
}

/**
 * Reads the log end offsets in the clean-shutdown file. Returns an empty map if the file is
 * damaged. That is safe, because the offsets only speed up a restart.
 */
function endsIn(path: string, disk: Disk): ReadonlyMap<string, unknown> {
  try {
    const content: unknown = JSON.parse(
      utf8Decode(readFileIfReadable(disk, path) ?? new Uint8Array()),
    );
    const ends = content instanceof Object && 'ends' in content ? content.ends : undefined;
    return new Map(ends instanceof Object ? Object.entries(ends) : []);
  } catch {
    return new Map();
  }
}

const keyOf = ({ topicId, partition }: PartitionLogEndOffset): string => `${topicId}-${partition}`;
