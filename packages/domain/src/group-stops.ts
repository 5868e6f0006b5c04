/** Why a group does not read on, in the same words at every door. Each door names its own options. */
import { partitionName } from '@relevo/base/ids';
import { shellArguments } from '@relevo/base/shell-words';

/** Records that were removed from the log before they were read. */
export interface Gap {
  readonly topic: string;
  readonly partition: number;
  /** The next offset to read. */
  readonly from: number;
  /** The offset after the gap. */
  readonly to: number;
  /** Set if only tombstones may be missing, which compaction has removed while the group was away. */
  readonly isOfDeletions?: boolean;
}

export const gapText = ({ topic, partition, from, to, isOfDeletions }: Gap): string => {
  const offsets = `offsets ${from} to ${to - 1} of ${partitionName(topic, partition)}`;
  return isOfDeletions === true
    ? `it was away for longer than delete.retention.ms, and compaction may have removed deletions at ${offsets}, so that deleted keys would stay in what it has built`
    : `${offsets} were deleted before they were read`;
};

export const skipGapsCommand = (group: string): string =>
  group.startsWith('-')
    ? `relevo group skip-gaps --execute ${shellArguments(group)}`
    : `relevo group skip-gaps ${shellArguments(group)} --execute`;

/** The message of a group that stops at a gap. `option` is the reader's way to skip every gap. */
export const stoppedAtGapText = (group: string, gap: Gap, option: string): string =>
  `group "${group}" has stopped, because ${gapText(gap)}. To skip gaps always, use ${option}. ` +
  `To go on once, after the gaps of all partitions, stop its members and run: ${skipGapsCommand(group)}`;

/** The message for a group without offsets that does not say where it starts. `option` spells each choice. */
export const noStartText = (
  group: string,
  topic: string,
  option: (start: 'earliest' | 'latest') => string,
): string =>
  `group "${group}" is new, and "${topic}" has records: use ${option('earliest')} to read them, or ${option('latest')} to skip them`;
