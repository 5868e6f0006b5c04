/**
 * A rewind truncates committed records from a topic's logs, on all replicas. Only mirrors do that:
 * in a failover, and when a former source becomes the mirror. They save the records first.
 */
import type { ClusterImage } from '../image.ts';
import { NO_ARCHIVE_POINTER, archivePointerOf } from '../parts/archive.ts';
import type { ArchivePointer } from '../parts/archive.ts';
import type { MetadataRecord } from '../records.ts';
import type { LiveTopic, LiveOrSoftDeletedTopic } from '../metadata/topic-image.ts';
import { topicUndeleteRecords } from '../topics/undo-commands.ts';

/** Stored in place of a leader epoch while the object store still has records that a mirror has truncated. */
const UNCUT_EPOCH = -2;

export interface MirrorPartitionTruncation {
  readonly offset: number;
  /** The partition's leader epoch just before a mirror truncated its log. */
  readonly afterEpoch: number;
}

export const mirrorTruncationsOf = (
  topic: LiveOrSoftDeletedTopic | undefined,
  partition: number,
): MirrorPartitionTruncation[] =>
  (topic?.history.rewinds ?? [])
    .map(({ offsets, afterEpochs }) => ({
      offset: offsets[partition] ?? -1,
      afterEpoch: afterEpochs[partition] ?? -1,
    }))
    .filter(({ offset }) => offset >= 0);

/** Whether the batch has records that a mirror ordered to be truncated. A lagging replica may still hold them. */
export const isBatchTruncatedByMirror = (
  topic: LiveOrSoftDeletedTopic | undefined,
  partition: number,
  batch: { readonly leaderEpoch: number; readonly nextOffset: number },
): boolean =>
  mirrorTruncationsOf(topic, partition).some(
    ({ offset, afterEpoch }) => batch.leaderEpoch <= afterEpoch && batch.nextOffset > offset,
  );

/**
 * Whether the partition's manifest (its index in the object store) still lists records that a
 * mirror has truncated. The next leader rewrites such a manifest before it begins to lead.
 */
export const manifestListsTruncatedRecords = ({ lastEpoch }: ArchivePointer): boolean =>
  lastEpoch === UNCUT_EPOCH;

/** Returns the metadata records that truncate each partition to its entry in `offsets`; -1 skips a partition. */
export function mirrorTruncationRecordsOf(
  image: ClusterImage,
  topic: LiveTopic,
  offsets: readonly number[],
): MetadataRecord[] {
  if (offsets.every((offset) => offset < 0)) return [];
  const afterEpochs = topic.partitions.map(({ leaderEpoch }) => leaderEpoch);
  return [
    { kind: 'topicRewind', topicId: topic.id, offsets, afterEpochs },
    ...offsets.flatMap((offset, partition): MetadataRecord[] => {
      const before = archivePointerOf(image, topic.id, partition);
      if (offset < 0 || (before.endOffset <= offset && before.seed === undefined)) return [];
      const pointer = { ...endingAt(before, offset), seed: undefined, version: before.version + 1 };
      return [{ kind: 'pointerChange', topicId: topic.id, partition, pointer }];
    }),
    ...topicUndeleteRecords(topic, topic.name),
  ];
}

function endingAt(pointer: ArchivePointer, endOffset: number): ArchivePointer {
  const { manifest, startOffset, isTiered, pausedUntilMs } = pointer;
  if (pointer.endOffset <= endOffset) return pointer;
  if (manifest && startOffset < endOffset) return { ...pointer, endOffset, lastEpoch: UNCUT_EPOCH };
  return { ...NO_ARCHIVE_POINTER, startOffset: endOffset, endOffset, isTiered, pausedUntilMs };
}
