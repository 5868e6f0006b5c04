/** Compares the ends of two logs, to find out which one has records that the other lacks. */
import { NO_LEADER_EPOCH } from '@relevo/base/ids';
import type { StatedPosition } from '@relevo/broker/divergence';
import type { PartitionLog } from '@relevo/log/partition/partition-log';

/** Earlier epochs of this replica's own leadership may have no records. */
export function endOfRecords({
  epochEntries,
  logStartOffset,
  logEndOffset,
}: PartitionLog): StatedPosition {
  const last = epochEntries.findLast(({ startOffset }) => startOffset < logEndOffset);
  const isEmpty = logEndOffset === logStartOffset;
  return {
    lastEpoch: last === undefined || isEmpty ? NO_LEADER_EPOCH : last.epoch,
    endOffset: logEndOffset,
  };
}
