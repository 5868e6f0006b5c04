import { statSync } from 'node:fs';
import { join } from 'node:path';
import { LOG_SUFFIX, offsetFileName } from '@relevo/log/files/file-names';
import { PartitionDirectoryNamer } from '@relevo/log/files/partition-directory-namer';
import { journalEntryEndPosition, readJournal } from '@relevo/log/journal/journal-reader';
import { createIoPorts } from '@relevo/runtime/ports';

const { disk, crc32c } = createIoPorts({ logger: { level: 'silent' } });

/** Whether a dead broker's journal has records beyond the end of a segment. `sizeOf` gets a path below `root`. */
export function hasTails(
  root: string,
  sizeOf = (file: string) => statSync(join(root, file), { throwIfNoEntry: false })?.size,
): boolean {
  const names = new PartitionDirectoryNamer(disk, root);
  return [...readJournal(root, { disk, crc32c, names }).logs.values()].some((log) => {
    const last = log.entries.at(-1);
    if (last?.segment === undefined) return false;
    const size = sizeOf(`${names.of(log)}/${offsetFileName(last.segment, LOG_SUFFIX)}`);
    return journalEntryEndPosition(last) > (size ?? Infinity);
  });
}
