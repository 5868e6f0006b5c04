/** Finds the first dead letter of a partition that nobody has retried or discarded, so that retention can keep it. */
import { ApiError } from '@relevo/base/errors';
import { nextTurn } from '@relevo/base/sleep';
import { isDeadLetter, parseDeadLetterHeaders } from '@relevo/client-core/work/dead-letter';
import { redriveGroupId } from '@relevo/client-core/work/redrive-id';
import { RedrivePosition } from '@relevo/client-core/work/redrive-position';
import type { ClusterImage, LiveTopic } from '@relevo/controller/image';
import { NO_GROUP_MEMBERSHIP } from '@relevo/groups/group-service';
import type { GroupCoordinatorAccess } from '@relevo/node/coordinators/group-host';
import type { ConsumedRecord } from '@relevo/node/peers/calls/records';
import type { OpenDeadLetter, PartitionAddress, PartitionIo } from '@relevo/replicas/partition-io';
import { BatchDecoder } from '@relevo/services/relay/decoded-batches';
import type { BatchDecoderDeps } from '@relevo/services/relay/decoded-batches';
import { findTopicOfPartition } from '../shares/partition-leaders.ts';
import { deadLetterTopicOfSettings } from './queue-checks.ts';

const READ = {
  maxBytes: 256 * 1024,
  atLeastOne: true,
  leaderEpoch: -1,
  upTo: 'stable',
} as const;

export interface OpenDeadLettersDeps extends BatchDecoderDeps {
  readonly image: () => ClusterImage;
  readonly partitions: Pick<PartitionIo, 'read'>;
  readonly groups: Pick<GroupCoordinatorAccess, 'call'>;
}

/** See `DeadLetterFinder`. */
export async function findOpenDeadLetter(
  deps: OpenDeadLettersDeps,
  at: PartitionAddress,
  from: number,
): Promise<OpenDeadLetter | undefined> {
  const topic = findTopicOfPartition(deps.image(), at);
  if (topic === undefined) return undefined;
  const positions = new Map<string, RedrivePosition>();
  for (let offset = from; ;) {
    const { records, next, isLast } = await read(deps, at, offset);
    for (const record of records.filter(isDeadLetter)) {
      const letter = parseDeadLetterHeaders(record);
      // An application has sent this one back with all its headers.
      if (letter?.topic === topic.name) continue;
      const group = redriveGroupId(topic.name, letter?.group ?? '');
      // No redrive can settle a letter without an origin, such as that of a source connector.
      if (letter === undefined) return { offset: record.offset, group };
      const position = positions.get(group) ?? (await positionOf(deps, topic, at, group));
      positions.set(group, position);
      if (!position.isSettled(record.offset, letter)) return { offset: record.offset, group };
    }
    if (isLast) return { offset: next, group: '' };
    if (next <= offset) return undefined;
    if (records.length > 0 && positions.size === 0) {
      if (!isNamedByQueue(deps.image(), topic)) return undefined;
      // Retention asks again while expired records lie beyond, so a busy topic is read no further.
      await nextTurn(deps.timers);
      return { offset: next, group: '' };
    }
    offset = next;
  }
}

const isNamedByQueue = ({ groupSettings }: ClusterImage, { name }: LiveTopic): boolean =>
  groupSettings.values().some((settings) => deadLetterTopicOfSettings(settings) === name);

/** Reads committed records. A damaged batch is passed over, so that it does not stop retention. */
async function read(
  deps: OpenDeadLettersDeps,
  at: PartitionAddress,
  offset: number,
): Promise<{ records: readonly ConsumedRecord[]; next: number; isLast: boolean }> {
  const outcome = await deps.partitions.read(at, { ...READ, offset });
  if (outcome.kind === 'refused') throw new ApiError(outcome.code, outcome.message);
  if (outcome.kind !== 'records') return { records: [], next: offset, isLast: true };
  const decoded = await new BatchDecoder(deps).decode({ ...at, ...outcome }, offset);
  const next = decoded.afterDamage ?? decoded.batches.at(-1)?.nextOffset ?? offset;
  const records = decoded.batches.flatMap((batch) => batch.records);
  return { records, next, isLast: next >= outcome.lastStableOffset };
}

async function positionOf(
  { groups }: OpenDeadLettersDeps,
  { id, name: topic, history }: LiveTopic,
  { partition }: PartitionAddress,
  group: string,
): Promise<RedrivePosition> {
  const topics = [{ topic, partitions: [partition] }];
  const [stored] = await groups.call('fetchOffsets', { ...NO_GROUP_MEMBERSHIP, group, topics });
  return new RedrivePosition(id, stored, history.timeline);
}
