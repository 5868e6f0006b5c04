/**
 * A rewind removes committed records from the end of a topic's logs, on all replicas. Only a mirror
 * asks for one, after it has saved those records: in a failover, and when an old site rejoins.
 */
import type { ClusterImage } from './image.ts';
import { NO_POINTER, pointerOf } from './parts/archive.ts';
import type { ArchivePointer } from './parts/archive.ts';
import type { MetadataRecord } from './records.ts';
import type { LiveTopic, StoredTopic } from './topic-image.ts';
import { restorationOf } from './undo-commands.ts';

/** The `lastEpoch` of a pointer whose manifest still lists rewound records. */
const UNCUT_EPOCH = -2;

export interface PartitionRewind {
  readonly offset: number;
  /** The last leader epoch before the rewind. */
  readonly afterEpoch: number;
}

export const rewindsOf = (topic: StoredTopic | undefined, partition: number): PartitionRewind[] =>
  (topic?.history.rewinds ?? [])
    .map(({ offsets, afterEpochs }) => ({
      offset: offsets[partition] ?? -1,
      afterEpoch: afterEpochs[partition] ?? -1,
    }))
    .filter(({ offset }) => offset >= 0);

/** Whether a rewind has removed records of this batch. A replica that has yet to hear of it still has them. */
export const isRewound = (
  topic: StoredTopic | undefined,
  partition: number,
  batch: { readonly leaderEpoch: number; readonly nextOffset: number },
): boolean =>
  rewindsOf(topic, partition).some(
    ({ offset, afterEpoch }) => batch.leaderEpoch <= afterEpoch && batch.nextOffset > offset,
  );

/**
 * Whether the manifest lists rewound records beyond the pointer's end. The controller cannot write
 * another manifest in its decision, so the next leader does that before it begins to lead.
 */
export const listsRewound = ({ lastEpoch }: ArchivePointer): boolean => lastEpoch === UNCUT_EPOCH;

/** Returns the records that make each partition end at its offset; -1 leaves a partition as it is. */
export function rewindOf(
  image: ClusterImage,
  topic: LiveTopic,
  offsets: readonly number[],
): MetadataRecord[] {
  if (offsets.every((offset) => offset < 0)) return [];
  const afterEpochs = topic.partitions.map(({ leaderEpoch }) => leaderEpoch);
  return [
    { kind: 'topicRewind', topicId: topic.id, offsets, afterEpochs },
    ...offsets.flatMap((offset, partition): MetadataRecord[] => {
      const before = pointerOf(image, topic.id, partition);
      if (offset < 0 || (before.endOffset <= offset && before.seed === undefined)) return [];
      const pointer = { ...endingAt(before, offset), seed: undefined, version: before.version + 1 };
      return [{ kind: 'pointerChange', topicId: topic.id, partition, pointer }];
    }),
    ...restorationOf(topic, topic.name),
  ];
}

function endingAt(pointer: ArchivePointer, endOffset: number): ArchivePointer {
  const { manifest, startOffset, isTiered, pausedUntilMs } = pointer;
  if (pointer.endOffset <= endOffset) return pointer;
  if (manifest && startOffset < endOffset) return { ...pointer, endOffset, lastEpoch: UNCUT_EPOCH };
  return { ...NO_POINTER, startOffset: endOffset, endOffset, isTiered, pausedUntilMs };
}
