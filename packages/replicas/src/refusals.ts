/** Explains to clients why this broker cannot serve a partition. */
import { ApiError } from '@relevo/base/errors';
import { NO_BROKER } from '@relevo/base/ids';
import type { Uuid } from '@relevo/base/ids';
import type { ClusterImage } from '@relevo/controller/image';
import { whyNoLeader } from '@relevo/controller/leaders/no-leader';
import type { PartitionAddress, RecordError, Refusal } from './partition-io.ts';
import type { Partition } from './partition.ts';

/**
 * Returns the error for a client's request, or undefined if this broker leads the partition in
 * `askedEpoch` (-1: any epoch). Requests for a soft-deleted topic fail too, except for writes of
 * transaction markers (`isMarker`).
 */
export function leadershipError(
  image: ClusterImage,
  at: PartitionAddress,
  askedEpoch: number,
  replica: Partition | undefined,
  isMarker = false,
): Refusal | undefined {
  const leader = replica?.isHidden === true && !isMarker ? undefined : replica?.leader;
  if (replica === undefined || leader === undefined) return notLeaderRefusal(image, at, replica);
  const { leaderEpoch } = leader.replica;
  if (askedEpoch < 0 || askedEpoch === leaderEpoch) return undefined;
  const what = `leader epoch ${askedEpoch} of ${replica.name}`;
  return askedEpoch < leaderEpoch
    ? {
        code: 'FENCED_LEADER_EPOCH',
        message: `${what} is outdated, the current one is ${leaderEpoch}: refresh the metadata`,
      }
    : {
        code: 'UNKNOWN_LEADER_EPOCH',
        message: `this broker does not know ${what} yet, only epoch ${leaderEpoch}: try again shortly`,
      };
}

/** The refusal for a request about a partition that this broker does not lead. */
export function notLeaderRefusal(
  image: ClusterImage,
  at: PartitionAddress,
  replica: Partition | undefined,
): Refusal {
  const topic = image.topicsById.get(at.topicId as Uuid);
  if (topic === undefined) {
    const message = `no topic has the id "${at.topicId}": it was deleted, or this broker does not know it yet`;
    return { code: 'UNKNOWN_TOPIC_ID', message };
  }
  const known = topic.partitions[at.partition];
  if (known === undefined) {
    const message = `"${topic.name}" has partitions 0 to ${topic.partitions.length - 1}, not ${at.partition}`;
    return { code: 'UNKNOWN_TOPIC_OR_PARTITION', message };
  }
  const name = `${topic.name}-${at.partition}`;
  if (replica?.failure !== undefined) {
    return { code: 'STORAGE_ERROR', message: `${name} is offline here: ${replica.failure}` };
  }
  if (known.leader === NO_BROKER) {
    const message = `${name} has no leader: ${whyNoLeader(known)}`;
    return { code: 'LEADER_NOT_AVAILABLE', message };
  }
  const { leader, leaderEpoch } = known;
  const message = `${name} is led by broker ${leader} (epoch ${leaderEpoch}): send the request there`;
  return { code: 'NOT_LEADER_OR_FOLLOWER', message };
}

/** Records do not fit the schemas of their topic. */
export class InvalidRecordsError extends ApiError {
  readonly errors: readonly RecordError[];

  constructor(topic: string, errors: readonly RecordError[]) {
    const [first, ...others] = errors;
    const more = others.length === 0 ? '' : ` (and ${others.length} more)`;
    super(
      'INVALID_RECORD',
      `topic "${topic}" refuses record ${first?.index}${more}: ${first?.message}`,
    );
    this.errors = errors;
  }
}
