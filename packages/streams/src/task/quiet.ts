/** Helpers with which instances and the test driver advance the event time of idle partitions. */
import type { Plan } from '../topology/plan.ts';
import { PartitionClock } from './partition-clock.ts';
import type { Task } from './task.ts';
import { TopicInput } from './topic-input.ts';

export interface CommittedMetadata {
  readonly topic: string;
  readonly metadata?: string | undefined;
}

/** The inputs that some timer waits for, and that have read no record after `sinceMs`. */
export const quietInputs = (plan: Plan, tasks: readonly Task[], sinceMs: number): TopicInput[] =>
  tasks
    .flatMap(({ inputs }) => inputs)
    .filter((input) => input instanceof TopicInput)
    .filter(({ source, clock }) => plan.timePeers.has(source.topic) && clock.lastReadMs <= sinceMs);

/** The least lag of event time behind the wall clock, among the partitions that a topic is combined with. */
export const peersDelayMs = (
  plan: Plan,
  topic: string,
  committed: readonly CommittedMetadata[],
): number =>
  committed
    .filter((each) => plan.timePeers.get(topic)?.has(each.topic))
    .reduce(
      (least, { metadata }) => Math.min(least, new PartitionClock(metadata, 0).delayMs),
      Infinity,
    );
