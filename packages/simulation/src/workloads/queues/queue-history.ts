/**
 * The history of a queue's jobs, as seen by the workers, by the partition leaders, and in the logs.
 * A job's name has its partition and offset, as in `jobs-0@17`. Times are simulated milliseconds.
 */

export interface QueueDeliverySettings {
  readonly attempts: number;
  readonly lockMs: number;
  /** The most jobs of one partition that may be locked at once. */
  readonly locksMax: number;
  readonly backoffMs: number;
  readonly isOrdered: boolean;
  /** How far the wall clock of one broker jumps during a fault, in either direction. */
  readonly clockJumpMs: number;
}

export type AcknowledgementAction =
  | 'accept'
  | 'release'
  | 'reject'
  | 'renew'
  | 'giveBack'
  | 'postpone';

/** The result of a job's acknowledgement. It is `unknown` if the response was lost or reported a timeout. */
export type AcknowledgementOutcome = 'confirmed' | 'refused' | 'unknown';

export interface WorkerDecision {
  readonly action: AcknowledgementAction;
  /** How long a released job waits before it is delivered again. Default: the queue's back-off. */
  readonly delayMs?: number | undefined;
  /** The result that is stored with an accepted job. It is unique in the run. */
  readonly result?: string | undefined;
}

export interface Acknowledgement extends WorkerDecision {
  readonly job: string;
  readonly holder: string;
  readonly atMs: number;
  outcome: AcknowledgementOutcome;
  answeredMs: number;
}

export interface ReceivedJob {
  readonly job: string;
  readonly value: string;
  readonly attempt: number;
}

export interface JobDeliveryEvent {
  readonly action: 'deliver';
  readonly job: string;
  readonly holder: string;
  readonly atMs: number;
  readonly attempt: number;
  readonly leaderEpoch: number;
  /** True if the leader has not sent the job, but lets a worker keep it from an earlier leader. */
  readonly isClaim?: boolean;
}

export interface JobCancellationEvent {
  readonly job: string;
  outcome: 'cancelled' | 'running' | 'finished' | 'unknown';
  answeredMs: number;
}

/** A worker has left a partition, so the leader releases all jobs that the worker had locked there. */
interface Departure extends Pick<JobDeliveryEvent, 'holder' | 'atMs' | 'leaderEpoch'> {
  readonly action: 'leave';
  readonly partition: string;
}

export type JobEvent = JobDeliveryEvent | (Acknowledgement & { readonly leaderEpoch: number });
export type QueueLeaderEvent = JobEvent | Departure;

export interface QueueHistory {
  /** The values whose send or transaction was confirmed. */
  readonly sent: string[];
  /** The jobs that the workers have received. */
  readonly received: ReceivedJob[];
  readonly acknowledgements: Acknowledgement[];
  readonly cancellations: JobCancellationEvent[];
  /** The deliveries and acknowledgements as the partition leaders saw them, in the order in which they happened. */
  readonly atLeaders: QueueLeaderEvent[];
  /** The result that the cluster has stored for each job, read at the end for jobs accepted with a result. */
  readonly results: Map<string, string | undefined>;
}

export interface LoggedJob {
  readonly key: string;
  readonly value: string;
  /** When the record or its commit marker was replicated. Infinity: its transaction is aborted or open. */
  readonly committedMs: number;
  readonly deliverAtMs: number | undefined;
}

export interface DeadLetter {
  readonly job: string;
  readonly value: string;
  readonly attempts: number;
  readonly reason: string;
}

/** A ShareSnapshot or ShareUpdate. */
export interface StoredShareState {
  readonly partition: string;
  readonly startOffset: number;
  readonly leaderEpoch: number;
  /** The state epoch of a ShareSnapshot record. A ShareUpdate has none. */
  readonly stateEpoch: number | undefined;
  readonly writtenMs: number;
  readonly replicatedMs: number;
}

export interface QueueLogContentsForCheck {
  readonly jobs: ReadonlyMap<string, LoggedJob>;
  readonly deadLetters: readonly DeadLetter[];
  /** The share coordinator's records in log order, including those that compaction has removed. */
  readonly states: readonly StoredShareState[];
}

/** The input of the queue checkers: what clients and leaders did, the logs, and the queue's settings. */
export interface QueueCheckerInput extends QueueHistory, QueueLogContentsForCheck {
  readonly rules: QueueDeliverySettings;
}

export const partitionOfJobPosition = (job: string): string => job.slice(0, job.indexOf('@'));
export const offsetOfJobPosition = (job: string): number => Number(job.slice(job.indexOf('@') + 1));

/** The deliveries, and the acknowledgements that a leader has not refused. */
export const unrefusedJobEvents = (evidence: QueueCheckerInput): JobEvent[] =>
  evidence.atLeaders
    .filter((event) => event.action !== 'leave')
    .filter((event) => event.action === 'deliver' || event.outcome !== 'refused');

/** The worker behind the holder of a lock. The SDK adds "/" and a number for each stream. */
export const workerOfLockHolder = ({ holder }: JobDeliveryEvent): string =>
  holder.replace(/\/\d+$/, '');

export const isFinalJobAction = ({ action }: Pick<QueueLeaderEvent, 'action'>): boolean =>
  action === 'accept' || action === 'reject';

export const describeJobEvent = ({
  action,
  job,
  holder,
  atMs,
}: Acknowledgement | JobDeliveryEvent): string =>
  `${action} ${job} (${holder}, ${atMs.toFixed(1)} ms)`;
