/** Reports the progress of running reassignments, their remaining time, and why any is stalled. */
import { NO_BROKER } from '@relevo/base/ids';
import type { BrokerId } from '@relevo/base/ids';
import { describeRackShortage, keepsMinRacks } from '@relevo/base/in-sync';
import type { ClusterLoad, ReplicaCopyObstacle } from '../brokers/cluster-load.ts';
import { isBrokerEligibleToLead } from '../image.ts';
import type { ClusterImage } from '../image.ts';
import { addingReplicasOf } from './moves.ts';
import { movingPartitions } from '../metadata/moving-partitions.ts';
import type { MovingPartition } from '../metadata/moving-partitions.ts';
import { rackPolicyOf } from '../topics/racks.ts';
import { topicSettings } from '../settings/topic-config.ts';
import type { TopicSettings } from '../settings/topic-config.ts';
import { topicLabelOf } from '../metadata/topic-image.ts';

const UNKNOWN_MS = -1;
/** A reassignment is reported as blocked by a full disk if the target broker can store fewer bytes than this. */
const ROOM_BYTES_MIN = 2 ** 20;
const OR_CANCEL = 'or cancel the move';

export interface PartitionReassignmentProgress extends MovingPartition {
  /** The bytes copied so far, summed over the new replicas. 0 until the brokers have reported. */
  readonly copiedBytes: number;
  readonly totalBytes: number;
  /** The estimated time until the move is done; -1 if unknown. */
  readonly remainingMs: number;
  /** Why the reassignment is stalled, and what the operator can do. Empty if it makes progress. */
  readonly stalled: string;
}

export interface OverallReassignmentProgress {
  readonly moves: readonly PartitionReassignmentProgress[];
  /** The estimated time until all moves are done; -1 if unknown. */
  readonly remainingMs: number;
}

interface Backlog {
  bytes: number;
  bytesPerSecond: number;
}

/**
 * Reports the progress of the running moves in `topics`, or in all topics if that is empty.
 * `waitingBytes` is the size of the planned moves that have not started.
 */
export function progressOfReassignments(
  image: ClusterImage,
  load: ClusterLoad,
  defaults: TopicSettings,
  { waitingBytes = 0, topics = [] }: { waitingBytes?: number; topics?: readonly string[] } = {},
): OverallReassignmentProgress {
  // Also sum the bytes left to copy per leader. A leader's reassignments share its bandwidth, so
  // the remaining time of each depends on that sum.
  const byLeader = new Map<BrokerId, Backlog>();
  const all: Backlog = { bytes: waitingBytes, bytesPerSecond: 0 };
  const measured = [...movingPartitions(image)].map((moving) => {
    const { own, totalBytes } = backlogOf(moving, load);
    const ofLeader = byLeader.get(moving.placement.leader) ?? { bytes: 0, bytesPerSecond: 0 };
    byLeader.set(moving.placement.leader, ofLeader);
    for (const sum of [ofLeader, all]) {
      sum.bytes += own.bytes;
      sum.bytesPerSecond += own.bytesPerSecond;
    }
    return { moving, own, ofLeader, totalBytes };
  });
  const wanted = new Set(topics);
  let longestMs = waitingBytes > 0 && wanted.size === 0 ? timeFor(all) : 0;
  const moves = measured
    .filter(({ moving }) => wanted.size === 0 || wanted.has(topicLabelOf(moving.topic)))
    .map(({ moving, own, ofLeader, totalBytes = -1 }) => {
      const stalled = stallOf(moving, image, load, defaults);
      const isKnown = stalled === '' && totalBytes >= 0;
      const leftMs = isKnown ? Math.min(timeFor(own), timeFor(ofLeader)) : Infinity;
      longestMs = Math.max(longestMs, leftMs);
      const total = Math.max(totalBytes, 0);
      const bytes = { copiedBytes: total - own.bytes, totalBytes: total };
      return { ...moving, ...bytes, remainingMs: known(leftMs), stalled };
    });
  return { moves, remainingMs: known(longestMs) };
}

const known = (ms: number): number => (ms === Infinity ? UNKNOWN_MS : ms);

function timeFor({ bytes, bytesPerSecond }: Backlog): number {
  if (bytes === 0) return 0;
  return bytesPerSecond > 0 ? Math.ceil((1000 * bytes) / bytesPerSecond) : Infinity;
}

/**
 * The bytes that a move still has to copy, its rate, and its total size. `totalBytes` is undefined
 * if no replica has reported its size.
 */
function backlogOf(
  { topic, partition, placement }: MovingPartition,
  load: ClusterLoad,
): { readonly own: Backlog; readonly totalBytes: number | undefined } {
  const size = load.partition(topic.id, partition)?.bytes;
  const copies = load.broker(placement.leader)?.copies(topic.id, partition);
  const adding = addingReplicasOf(placement);
  const own = { bytes: 0, bytesPerSecond: 0 };
  if (size === undefined) return { own, totalBytes: undefined };
  for (const id of adding) {
    if (placement.isr.includes(id)) continue;
    const copy = copies?.find(({ target }) => target === id);
    const held = load.broker(id)?.replica(topic.id, partition)?.bytes ?? 0;
    own.bytes += Math.min(size, copy?.remainingBytes ?? Math.max(0, size - held));
    own.bytesPerSecond += copy?.bytesPerSecond ?? 0;
  }
  return { own, totalBytes: size * adding.length };
}

function stallOf(
  moving: MovingPartition,
  image: ClusterImage,
  load: ClusterLoad,
  defaults: TopicSettings,
): string {
  const { topic, partition, placement, move } = moving;
  const { leader, isr, elr, offline } = placement;
  if (leader === NO_BROKER) {
    const holders = [...isr, ...elr];
    const which = (holders.length > 0 ? holders : move.from).join(' or ');
    return `the partition has no leader to copy from: start broker ${which}, or see "relevo doctor"`;
  }
  const racks = rackPolicyOf(image, topicSettings(topic.config, defaults));
  if (!keepsMinRacks([...isr, ...elr], move.to, racks))
    return `the target spans ${describeRackShortage(move.to, racks)}: choose another, ${OR_CANCEL}`;
  const adding = addingReplicasOf(placement);
  const isServing = (id: BrokerId): boolean =>
    isr.includes(id) && isBrokerEligibleToLead(image, id);
  // Find the replicas that the reassignment waits for: the added replicas that are not in sync. If
  // all added replicas are in sync, look at the whole target assignment instead.
  const lacking = (adding.every(isServing) ? move.to : adding).filter((id) => !isServing(id));
  for (const id of lacking) {
    if (!isBrokerEligibleToLead(image, id)) return `broker ${id} is down: start it, ${OR_CANCEL}`;
    const disk = load.broker(id);
    if (disk !== undefined && disk.freeBytes - disk.reserveBytes < ROOM_BYTES_MIN)
      return `the disk of broker ${id} is full: free space there, ${OR_CANCEL}`;
    if (offline.includes(id))
      return `broker ${id} cannot use its replica: check its log and its disk, ${OR_CANCEL}`;
    const copies = load.broker(leader)?.copies(topic.id, partition);
    const obstacle = copies?.find(({ target }) => target === id)?.obstacle ?? '';
    if (isObstacle(obstacle)) return OBSTACLES[obstacle](leader, id);
  }
  return '';
}

const isObstacle = (text: string): text is ReplicaCopyObstacle => Object.hasOwn(OBSTACLES, text);

const OBSTACLES: Record<ReplicaCopyObstacle, (leader: BrokerId, target: BrokerId) => string> = {
  unconnected: (leader, target) =>
    `broker ${target} does not ask broker ${leader} for the records: check its log, and the network between them`,
  unconfirmed: (leader, target) =>
    `broker ${target} does not confirm what broker ${leader} has sent: check its disk, ${OR_CANCEL}`,
  damaged: (leader) =>
    `the log on broker ${leader} is damaged: bring back another replica to repair it from; see "relevo doctor"`,
  paused: (leader, target) =>
    `leader.replication.throttled.rate of broker ${leader} or follower.replication.throttled.rate of broker ${target} is 0: ` +
    'raise or unset it with "relevo config"',
  outrun: (leader, target) =>
    `producers write faster than broker ${target} can copy from broker ${leader}: check its disk and network, ${OR_CANCEL}`,
};
