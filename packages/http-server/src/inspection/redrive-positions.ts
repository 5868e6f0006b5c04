/**
 * A redrive resends records from a dead-letter topic, and stores its progress as committed offsets.
 * This file reads those offsets, to tell which records are not yet resent or discarded.
 */
import { ApiError } from '@relevo/base/errors';
import { redriveGroupId } from '@relevo/client-core/work/redrive-id';
import { RedrivePosition } from '@relevo/client-core/work/redrive-position';
import type { LiveTopic } from '@relevo/controller/image';
import { NO_GROUP_MEMBERSHIP } from '@relevo/groups/group-service';
import type { GroupCoordinatorAccess } from '@relevo/node/coordinators/group-host';
import type { PartitionSearchRange } from '@relevo/node/peers/calls/search';
import type { RecordPager } from '../stateless/record-pager.ts';
import type { PartitionScanRange } from './throttled-partition-scanner.ts';

export interface RedrivePositionsDeps {
  readonly groups: GroupCoordinatorAccess;
  readonly pages: RecordPager;
}

/**
 * The offset range of a dead-letter partition whose records may not have been redriven (sent back
 * for another attempt) or discarded yet.
 */
export interface RedriveBacklog {
  readonly position: RedrivePosition;
  readonly scan: PartitionScanRange;
}

/**
 * The id of the consumer group whose committed offsets record how far a dead-letter topic has been
 * redriven (sent back for another attempt). `relevo queue redrive` uses the same group id.
 */
export const redriveProgressGroupId = (topic: LiveTopic, group: string): string =>
  redriveGroupId(topic.name, group);

/**
 * Returns, for each partition of a dead-letter topic, the offset up to which the group's dead
 * letters were redriven (sent back for another attempt), and the remaining range up to the log end.
 */
export async function redriveBacklogs(
  { groups, pages }: RedrivePositionsDeps,
  topic: LiveTopic,
  group: string,
  { requireStable = false }: { readonly requireStable?: boolean } = {},
): Promise<RedriveBacklog[]> {
  const offsets = await groups.call('fetchOffsets', {
    ...NO_GROUP_MEMBERSHIP,
    group: redriveProgressGroupId(topic, group),
    topics: [{ topic: topic.name, partitions: [...topic.partitions.keys()] }],
    requireStable,
  });
  if (offsets.some(({ isUnstable }) => isUnstable))
    throw new ApiError('UNSTABLE_OFFSET_COMMIT', 'another redrive is under way: try again later');
  const stored = new Map(offsets.map((at) => [at.partition, at]));
  return (await pages.ranges(topic, 'earliest')).map(({ partition, from, end }) => {
    const position = new RedrivePosition(topic.id, stored.get(partition), topic.history.timeline);
    const to = Math.max(from, position.offset);
    return { position, scan: { topicId: topic.id, partition, to, end, bytes: 0 } };
  });
}

/**
 * Returns a warning for the user if an open transaction hides records of a dead-letter partition:
 * that is, if a scan's end offset is below the high watermark in `written`. Fetch the high
 * watermarks before the scans' end offsets, or records appended in between would seem hidden.
 */
export function hiddenDeadLettersWarning(
  scans: readonly PartitionScanRange[],
  written: readonly PartitionSearchRange[],
): string | undefined {
  const scan = scans.find(({ partition, end }) => end < (written[partition]?.end ?? 0));
  return scan && `an open transaction hides partition ${scan.partition} from offset ${scan.end} on`;
}
