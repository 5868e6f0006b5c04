/** Decides how a queue is doing, so that the console, HTTP and the command line say the same. */
import type { ReaderReport } from './reader-report.ts';

/** The first status that applies is the queue's. docs/reference/queues.md explains them. */
export const QUEUE_STATUSES = [
  'unknown',
  'paused',
  'stalled',
  'unavailable',
  'no-workers',
  'stable',
] as const;

export interface QueueSummary {
  readonly status: (typeof QUEUE_STATUSES)[number];
  /** The jobs of all partitions. Undefined if the status is `unknown`. */
  readonly backlog?: {
    /** The sum of the other three counts. */
    readonly unfinished: number;
    readonly waiting: number;
    readonly held: number;
    readonly delayed: number;
    /** False: a leader did not answer, so there may be more. */
    readonly isComplete: boolean;
  };
}

interface QueueFacts {
  readonly isPaused: boolean;
  readonly workers: readonly { readonly report?: ReaderReport | undefined }[];
  readonly partitions: readonly {
    /** Negative or undefined if the leader did not answer. */
    readonly lag?: number | undefined;
    readonly held: number;
    readonly delayed: number;
    readonly stall?: object | undefined;
  }[];
}

/** Sums up all partitions and workers of a queue. `queue` is undefined if it could not be described. */
export function summarizeQueue(queue: QueueFacts | undefined): QueueSummary {
  if (queue === undefined) return { status: 'unknown' };
  const backlog = { unfinished: 0, waiting: 0, held: 0, delayed: 0, isComplete: true };
  for (const { lag = -1, held, delayed } of queue.partitions) {
    backlog.isComplete &&= lag >= 0;
    backlog.unfinished += Math.max(0, lag);
    backlog.waiting += Math.max(0, lag - held - delayed);
    backlog.held += held;
    backlog.delayed += delayed;
  }
  return { status: statusOf(queue, backlog.isComplete), backlog };
}

function statusOf(
  { isPaused, workers, partitions }: QueueFacts,
  isComplete: boolean,
): QueueSummary['status'] {
  if (isPaused) return 'paused';
  if (partitions.some(({ stall }) => stall) || workers.some(({ report }) => report?.problems[0]))
    return 'stalled';
  if (!isComplete) return 'unavailable';
  return workers.length === 0 ? 'no-workers' : 'stable';
}
