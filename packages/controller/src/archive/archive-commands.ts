/**
 * Commands that change the metadata about the object store: the pointers to uploaded records, the
 * restore points, and the counter of garbage collections. Each is a compare-and-set: it is refused
 * if the state has changed since its sender read it.
 */
import { ApiError } from '@relevo/base/errors';
import type {
  ObjectStoreGenerationAndGcRound,
  AlterObjectStoreMetadata,
  CommitArchivePointers,
  ControllerDecision,
  EmptyAnswer,
  ArchivePointerProposal,
} from '../commands.ts';
import type { ClusterImage } from '../image.ts';
import { liveOrSoftDeletedPartitionOf } from '../metadata/partition-image.ts';
import {
  NO_ARCHIVE_POINTER,
  validateArchivePointer,
  hasRemoteOnlyRecords,
  archivePointerOf,
} from '../parts/archive.ts';
import type { ArchivePointerChange, FolderTenure } from '../parts/archive.ts';
import { topicLabelOf } from '../metadata/topic-image.ts';

/**
 * Commits the leaders' updates to their partitions' pointers, which say which records are in the
 * object store. Outdated proposals are ignored. They can never become valid again, so a delayed
 * duplicate has no effect.
 */
export function decideCommitArchivePointers(
  image: ClusterImage,
  { proposals }: CommitArchivePointers,
): ControllerDecision<EmptyAnswer> {
  const records = proposals
    .filter((proposal) => isCurrent(image, proposal))
    .map(({ topicId, partition, pointer }): ArchivePointerChange => ({
      kind: 'pointerChange',
      topicId,
      partition,
      pointer,
    }));
  return { records, atomic: false, response: {} };
}

function isCurrent(image: ClusterImage, proposal: ArchivePointerProposal): boolean {
  const {
    topicId,
    partition,
    generation,
    round = Infinity,
    pointer = NO_ARCHIVE_POINTER,
  } = proposal;
  const known = liveOrSoftDeletedPartitionOf(image, topicId, partition);
  if (known === undefined || validateArchivePointer(pointer) !== undefined) return false;
  if (generation !== image.archive?.generation || round < image.archive.round - 1) return false;
  return (
    proposal.leaderEpoch === known.leaderEpoch &&
    pointer.version === archivePointerOf(image, topicId, partition).version + 1
  );
}

export function decideAlterObjectStoreMetadata(
  image: ClusterImage,
  { scope, record, dropsRemoteParts = false }: AlterObjectStoreMetadata,
): ControllerDecision<EmptyAnswer> {
  if (record.kind === 'folderTenure') checkNextSerial(image, scope, record);
  else checkArchiveGenerationAndGcRound(image, scope);
  // A new count of a point's age must not bring the point back after it has expired.
  if (record.kind === 'pointChange' && record.countedMs > 0 && !image.points.has(record.id))
    return { records: [], atomic: true, response: {} };
  const isReset = record.kind === 'archiveChange' && record.generation !== scope?.generation;
  if (!isReset) return { records: [record], atomic: true, response: {} };
  if (!dropsRemoteParts) checkAllLocal(image);
  return {
    records: [record, ...retentionPauses(image, record.roundMs)],
    atomic: false,
    response: {},
  };
}

/**
 * Returns metadata records that keep retention paused for partitions recently restored from a
 * backup. They are needed because a reset of the object store's metadata also erases those pauses.
 */
const retentionPauses = ({ pointers }: ClusterImage, nowMs: number): ArchivePointerChange[] =>
  [...pointers].flatMap(([topicId, ofTopic]) =>
    [...ofTopic]
      .filter(([, { pausedUntilMs }]) => pausedUntilMs > nowMs)
      .map(([partition, { pausedUntilMs }]): ArchivePointerChange => ({
        kind: 'pointerChange',
        topicId,
        partition,
        pointer: { ...NO_ARCHIVE_POINTER, pausedUntilMs },
      })),
  );

export function checkArchiveGenerationAndGcRound(
  { archive }: ClusterImage,
  scope: ObjectStoreGenerationAndGcRound | undefined,
): void {
  if (archive?.generation === scope?.generation && archive?.round === scope?.round) return;
  throw new ApiError('ARCHIVE_UNAVAILABLE', 'a garbage collection has begun meanwhile: try again');
}

function checkNextSerial(
  { archive, tenures }: ClusterImage,
  scope: ObjectStoreGenerationAndGcRound | undefined,
  { serial }: FolderTenure,
): void {
  const next = (tenures.at(-1)?.serial ?? 0) + 1;
  if (archive?.generation === scope?.generation && serial === next) return;
  throw new ApiError(
    'ARCHIVE_UNAVAILABLE',
    "the folder's history has gone on meanwhile: try again",
  );
}

function checkAllLocal({ pointers, storedTopics }: ClusterImage): void {
  for (const [topicId, ofTopic] of pointers) {
    if (![...ofTopic.values()].some((one) => hasRemoteOnlyRecords(one) || one.seed)) continue;
    const topic = storedTopics.get(topicId);
    throw recordsOnlyInObjectStoreError(topic ? topicLabelOf(topic) : topicId);
  }
}

export const recordsOnlyInObjectStoreError = (topic: string): ApiError =>
  new ApiError(
    'POLICY_VIOLATION',
    `topic "${topic}" may have records only in the present store: copy its objects to the new one, ` +
      'or give those records up; see "relevo backup reset"',
  );
