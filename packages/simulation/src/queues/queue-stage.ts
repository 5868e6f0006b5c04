/** What the clients of the scenario `queues` share. */
import type { Actor, Stage } from '../stage/stage.ts';
import type { QueueHistory, QueueRules } from './queue-history.ts';

export const QUEUE = 'crew';
export const JOBS = 'jobs';
export const DEAD_LETTERS = 'failed';

export interface QueueStage extends Stage {
  readonly rules: QueueRules;
  readonly history: QueueHistory;
}

export type QueueActor = Actor<QueueStage>;

export const jobName = (partition: number, offset: number): string =>
  `${JOBS}-${partition}@${offset}`;

export const offsetsIn = (range: {
  readonly firstOffset: number;
  readonly lastOffset: number;
}): number[] =>
  Array.from(
    { length: range.lastOffset - range.firstOffset + 1 },
    (_, at) => range.firstOffset + at,
  );
