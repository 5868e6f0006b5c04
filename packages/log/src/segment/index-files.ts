/** Reads the two index files of a segment. They are only hints: whatever is wrong with them, the batches can rebuild them. */
import type { Offset } from '@relevo/base/ids';
import type { Disk } from '@relevo/base/ports';
import { OFFSET_INDEX_SUFFIX, TIME_INDEX_SUFFIX } from '../files/file-names.ts';
import { OffsetIndex } from './offset-index.ts';
import { SegmentIndexes } from './segment-indexes.ts';
import { PAUSE, readHintSteps } from '../files/steps.ts';
import type { Steps } from '../files/steps.ts';
import { TimeIndex } from './time-index.ts';

interface IndexedSegment {
  readonly baseOffset: Offset;
  readonly sizeBytes: number;
  path(suffix: string): string;
}

/** Undefined if a file is missing, unreadable or cannot belong to this segment. */
export function* readIndexFiles(
  disk: Disk,
  segment: IndexedSegment,
  intervalBytes: number,
): Steps<SegmentIndexes | undefined> {
  const offsetBytes = yield* readHintSteps(disk, segment.path(OFFSET_INDEX_SUFFIX));
  if (offsetBytes === undefined) return undefined;
  const timeBytes = yield* readHintSteps(disk, segment.path(TIME_INDEX_SUFFIX));
  if (timeBytes === undefined) return undefined;
  const offsets = OffsetIndex.decode(segment.baseOffset, offsetBytes, segment.sizeBytes);
  yield PAUSE;
  const times = TimeIndex.decode(segment.baseOffset, timeBytes);
  if (offsets === undefined || times === undefined) return undefined;
  // An empty time index is rebuilt, because the file may have lost its content. Segments without
  // timestamps are rare.
  if (times.entries === 0 && segment.sizeBytes > 0) return undefined;
  return new SegmentIndexes(segment.baseOffset, intervalBytes, { offsets, times });
}
