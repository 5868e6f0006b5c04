/** Helpers with which instances and the test driver advance the event time of idle partitions. */
import type { TopologyPlan } from '../topology/plan.ts';
import { PartitionEventTimeClock } from './partition-clock.ts';
import type { StreamTask } from './task.ts';
import { TopicInput } from './topic-input.ts';

export interface InputTopicCommitMetadata {
  readonly topic: string;
  readonly metadata?: string | undefined;
}

/** Returns the input partitions that feed a window or timer, and have had no record since `sinceMs`. */
export const idleInputPartitions = (
  plan: TopologyPlan,
  tasks: readonly StreamTask[],
  sinceMs: number,
): TopicInput[] =>
  tasks
    .flatMap(({ inputs }) => inputs)
    .filter((input) => input instanceof TopicInput)
    .filter(({ source, clock }) => plan.timePeers.has(source.topic) && clock.lastReadMs <= sinceMs);

/**
 * Among the partitions that feed the same windows or timers as `topic`, finds the one whose event
 * time is closest to the wall clock. Returns how many ms it is behind.
 */
export const freshestPeerEventTimeLagMs = (
  plan: TopologyPlan,
  topic: string,
  committed: readonly InputTopicCommitMetadata[],
): number =>
  committed
    .filter((each) => plan.timePeers.get(topic)?.has(each.topic))
    .reduce(
      (least, { metadata }) => Math.min(least, new PartitionEventTimeClock(metadata, 0).delayMs),
      Infinity,
    );
