/**
 * Queues the partition reassignments that the balancer has planned but not started, so that each
 * broker sends and receives only a few replicas at a time.
 */
import type { BrokerId, Uuid } from '@relevo/base/ids';
import type { ClusterLoad } from '../brokers/cluster-load.ts';
import { isBrokerEligibleToLead } from '../image.ts';
import type { ClusterImage, PartitionImage } from '../image.ts';
import { addingReplicasOf, targetReplicasOf } from '../moves/moves.ts';
import { fullMetadataDelta } from '../replay.ts';
import type { MetadataDelta } from '../replay.ts';
import { topicLabelOf } from '../metadata/topic-image.ts';
import { DISK_USAGE_THRESHOLDS, spareDiskBytesOf } from './layout.ts';
import { canReassignmentProceed, isEvacuationMove, isBalancerMove } from './plan.ts';
import type { PlannedMove } from './plan.ts';

/**
 * The most partition moves that the balancer starts at once. This limits the size of the metadata
 * log entry, and how many clients look for new leaders at the same time.
 */
const ROUND_MAX = 250;

export interface RunningMove {
  readonly topicId: Uuid;
  readonly topic: string;
  readonly partition: number;
  readonly state: PartitionImage;
}

export class MoveQueue {
  waiting: readonly PlannedMove[] = [];
  /** The reassignments in progress that the balancer has started, on this controller or a previous one. */
  readonly running: Map<string, RunningMove> = new Map();

  constructor(image: ClusterImage) {
    this.observe(fullMetadataDelta(image));
  }

  observe(delta: MetadataDelta): void {
    for (const { topic, partition, before, after } of delta.partitions) {
      if (before?.move === undefined && after.move === undefined) continue;
      const key = `${topic.id} ${partition}`;
      if (after.move === undefined || !isBalancerMove(after.move)) this.running.delete(key);
      else
        this.running.set(key, {
          topicId: topic.id,
          topic: topicLabelOf(topic),
          partition,
          state: after,
        });
    }
    for (const { id, partitions } of delta.purgedTopics) {
      partitions.forEach((_, partition) => this.running.delete(`${id} ${partition}`));
    }
  }

  /**
   * Dequeues and returns the planned moves that can start now. Moves that the cluster's changes
   * have made obsolete are dropped; the next plan replaces them.
   */
  take(image: ClusterImage, load: ClusterLoad, perBroker: number): PlannedMove[] {
    const all = new Map<BrokerId, number>();
    // Counts, per broker, the running reassignments that empty a decommissioned or lost broker.
    // They have their own concurrency limit, so that they need not wait hours behind a rebalance.
    const urgent = new Map<BrokerId, number>();
    const occupy = (ids: readonly BrokerId[], isUrgent: boolean): void => {
      for (const busy of isUrgent ? [all, urgent] : [all]) {
        for (const id of ids) busy.set(id, (busy.get(id) ?? 0) + 1);
      }
    };
    for (const { state } of this.running.values()) {
      const targets = addingReplicasOf(state).filter(
        (id) => isBrokerEligibleToLead(image, id) && !state.isr.includes(id),
      );
      // A reassignment that copies nothing now, for example because it waits for a broker that is
      // down, does not count against the limit of concurrent reassignments per broker.
      if (targets.length === 0 || !canReassignmentProceed(state)) continue;
      occupy([state.leader, ...targets], state.move !== undefined && isEvacuationMove(state.move));
    }
    const taken: PlannedMove[] = [];
    this.waiting = this.waiting.filter((move) => {
      if (taken.length === ROUND_MAX) return true;
      const state = image.storedTopics.get(move.topicId)?.partitions[move.partition];
      if (state === undefined) return false;
      if (image.hiddenTopics.has(move.topicId) && !isEvacuationMove(move)) return false;
      const targets = move.to.filter((id) => !state.replicas.includes(id));
      const involved = targets.length === 0 ? [] : [state.leader, ...targets];
      const busy = isEvacuationMove(move) ? urgent : all;
      if (involved.some((id) => (busy.get(id) ?? 0) >= perBroker)) return true;
      const canTake = (id: BrokerId): boolean =>
        isBrokerEligibleToLead(image, id) &&
        move.bytes / targets.length <= spareDiskBytesOf(load.broker(id), DISK_USAGE_THRESHOLDS.max);
      if (canReassignmentProceed(state) && isAsPlanned(state, move) && targets.every(canTake)) {
        occupy(involved, isEvacuationMove(move));
        taken.push(move);
      }
      return false;
    });
    return taken;
  }
}

/** Whether the partition is still as the plan assumed. A user may have moved it since. */
function isAsPlanned(state: PartitionImage, move: PlannedMove): boolean {
  const isFixed = state.placedByHand === true || state.move !== undefined;
  return (
    targetReplicasOf(state).join() === move.from.join() && (isEvacuationMove(move) || !isFixed)
  );
}
