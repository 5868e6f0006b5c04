/** Removes records from a partition's index in the object store after a mirror has truncated them from the log. */
import { uploadedRangeObjectKey } from '@relevo/archive/keys';
import { rewoundManifest } from '@relevo/archive/manifest-edits';
import {
  errorMessageOrRethrow,
  archiveUnavailableError,
} from '@relevo/archive/archive-object-store-client';
import { defined } from '@relevo/base/assert';
import { manifestListsTruncatedRecords } from '@relevo/controller/mirrors/rewinds';
import type { Partition } from '../partition.ts';
import type { ArchiveUploadDeps } from './archive-parts.ts';
import { emptyArchivedLogSummary } from './uploader.ts';
import type { ArchivedLogSummary } from './uploader.ts';

/** Removes truncated records from the index of a partition's uploads. Call it before the replica leads. */
export async function truncateArchivedLog(
  parts: ArchiveUploadDeps,
  partition: Partition,
  leaderEpoch: number,
): Promise<void> {
  const { objects, clock, random, logger, put } = parts;
  const { topicId, number, name, pointer } = partition;
  if (!manifestListsTruncatedRecords(pointer)) return;
  const scope = defined(parts.image().archive, 'the archive of a pointer');
  const place = { topicId, partition: number, leaderEpoch };
  let uploaded: Partial<ArchivedLogSummary> = emptyArchivedLogSummary(0);
  try {
    // Check that this is the cluster's object store. In a wrong one, all uploads would seem lost.
    await parts.catalog.checkRegistered(scope.generation);
    const keyAt = (offset: number): string =>
      uploadedRangeObjectKey(scope, { ...place, offset }, random);
    const {
      objects: written,
      isWhole,
      ...cut
    } = await rewoundManifest(objects, pointer, keyAt, clock.wallMs());
    await Promise.all(written.map(put));
    if (isWhole || pointer.isTiered) uploaded = cut;
  } catch (error) {
    if (pointer.isTiered) throw error;
    logger.warn('the backup of a rewound log starts over', {
      partition: name,
      why: errorMessageOrRethrow(error),
    });
  }
  // If the index in the object store was lost, the leader epoch of the last uploaded record is
  // unknown (-1). Look it up in the local log. Otherwise the epochs would differ, and the local log
  // would be discarded as having diverged from the uploaded records.
  if (uploaded.manifest && uploaded.lastEpoch === -1 && partition.isOpen)
    uploaded = { ...uploaded, lastEpoch: partition.epochAt(pointer.endOffset - 1) };
  await parts.propose({
    ...place,
    generation: scope.generation,
    round: scope.round,
    pointer: { ...pointer, ...uploaded, version: pointer.version + 1 },
  });
  if (manifestListsTruncatedRecords(partition.pointer))
    throw archiveUnavailableError(`${name} has changed meanwhile`);
}
