/** Checks the small files of an open log, and writes damaged ones again from memory. */
import { DiskError } from '@relevo/base/ports';
import { replaceFileNow } from '../files/checkpoint-file.ts';
import type { EpochFile } from './epoch-file.ts';
import { EPOCH_FILE, METADATA_FILE } from '../files/file-names.ts';
import type { PartitionLogDeps, PartitionLogOptions } from '../segment/log-types.ts';
import { encodeMetadata, readTopicId } from '../files/partition-metadata.ts';

/** Rejects like `EpochFile.write`. */
export async function repairSmallFiles(
  { directory, topicId, topic }: PartitionLogOptions,
  { disk, logger, epochFile }: PartitionLogDeps & { readonly epochFile: EpochFile },
): Promise<void> {
  const repaired = (name: string): void =>
    logger.warn('repaired a damaged file', { path: `${directory}/${name}` });
  try {
    if (readTopicId(disk, directory) !== topicId) {
      replaceFileNow(disk, `${directory}/${METADATA_FILE}`, encodeMetadata(topicId, topic));
      repaired(METADATA_FILE);
    }
    if (await epochFile.repair()) repaired(EPOCH_FILE);
  } catch (error) {
    if (!(error instanceof DiskError)) throw error;
    logger.warn('could not scrub the small files of a log', { directory, why: error.message });
  }
}
