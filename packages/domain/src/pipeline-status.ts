/** The status and position topics of a `relevo connect` pipeline. Their names begin with the pipeline's id. */
import { compareStallCauses, type StallCause } from '@relevo/base/stall-causes';

export const PIPELINE_GROUP_SUFFIX = '.connect';
/** The name suffix of the compacted topic in which a source connector saves how far it has read. */
export const PIPELINE_POSITIONS_SUFFIX = '.connect-positions';
/** A compacted topic with a `TaskStatus` as JSON for each task. The key is its `task`. */
export const PIPELINE_STATUS_TOPIC_SUFFIX = '.connect-status';
/** A running worker rewrites each task's status at least this often, even if it has not changed. */
export const PIPELINE_STATUS_REPEAT_MS = 15_000;

/** The status of one task of a connector pipeline. A source has a single task, and a sink one per partition. */
export interface TaskStatus {
  readonly direction: 'source' | 'sink';
  readonly kind: string;
  /** The task's name: `source` in a source pipeline, or the partition's name, such as `orders-0`, in a sink. */
  readonly task: string;
  /** The host name and process id of the worker that runs the task. */
  readonly worker: string;
  /** A stalled task stays `running` here, because earlier versions drop a status whose state they do not know. */
  readonly state: 'running' | 'retrying' | 'failed' | 'stopped' | 'done';
  readonly position?: string | undefined;
  readonly lag?:
    | {
        readonly amount: number;
        readonly unit: 'records' | 'bytes' | 'ms';
        /** Set if `amount` is only an upper bound. */
        readonly isBound?: boolean;
      }
    | undefined;
  readonly progress?: { readonly done: number; readonly total: number } | undefined;
  /** How long the task's oldest unfinished work had been waiting at `atMs`. Missing if there is none. */
  readonly oldestUnfinishedMs?: number | undefined;
  /** Why the task does not move, as in the SDK's `health()`. It never quotes a key or a value. */
  readonly problem?:
    | {
        readonly cause: StallCause;
        readonly message: string;
        readonly forMs?: number;
        readonly call?: string;
        readonly topic?: string;
        readonly partition?: number;
        readonly offset?: number;
      }
    | undefined;
  /** The number of records that this worker has processed since it took over the task. */
  readonly records: number;
  readonly deadLetters: number;
  /** The last error of the whole pipeline on this worker. */
  readonly lastError?: { readonly message: string; readonly atMs: number } | undefined;
  readonly atMs: number;
}

/**
 * The task states, in order of precedence for the state of the whole pipeline. `lost` means that
 * the task's worker has died or hangs, and no other has taken over. `stalled` means that it
 * is running, but has a `problem`.
 */
const STATES = ['retrying', 'stalled', 'running', 'failed', 'lost', 'stopped', 'done'] as const;

export interface CurrentPipelineTaskStatus extends Omit<TaskStatus, 'state'> {
  readonly state: (typeof STATES)[number];
}

export interface PipelineStatus extends Pick<
  TaskStatus,
  'lag' | 'progress' | 'lastError' | 'oldestUnfinishedMs' | 'problem'
> {
  readonly id: string;
  /** The pipeline's connector and direction, such as `postgres-in`. Undefined until a task has reported its status. */
  readonly kind: string | undefined;
  /** The pipeline's overall state. `waiting` means that workers are running, but no task has reported a status. */
  readonly state: CurrentPipelineTaskStatus['state'] | 'waiting';
  readonly workers: number;
  readonly tasks: readonly CurrentPipelineTaskStatus[];
}

interface Group {
  readonly members: readonly {
    memberId: string;
    silentMs: number;
    isDisconnected: boolean;
    report?: { problems: readonly { cause: string; topic?: string | undefined }[] } | undefined;
  }[];
  readonly partitions: readonly {
    topic: string;
    partition: number;
    lag?: number | undefined;
    maxLag?: number | undefined;
    memberId?: string | undefined;
  }[];
}

export const pipelineIdsFromTopicNames = (topics: readonly string[]): string[] =>
  topics
    .filter((topic) => topic.endsWith(PIPELINE_STATUS_TOPIC_SUFFIX))
    .map((topic) => topic.slice(0, -PIPELINE_STATUS_TOPIC_SUFFIX.length));

/**
 * Computes a connector pipeline's status from the record values in its status topic, given oldest
 * first. The members of the pipeline's consumer group show which workers are alive.
 */
export function pipelineStatus(
  id: string,
  values: Iterable<string>,
  { members, partitions }: Group = { members: [], partitions: [] },
): PipelineStatus {
  const live = members.filter(
    (each) => !each.isDisconnected && each.silentMs < PIPELINE_STATUS_REPEAT_MS,
  );
  const latest = new Map([...values].flatMap(parseStatus).map((status) => [status.task, status]));
  const tasks = [...latest.values()].map((stored): CurrentPipelineTaskStatus => {
    const isSink = stored.direction === 'sink';
    const place = partitions.find(
      ({ topic, partition }) => !isSink || `${topic}-${partition}` === stored.task,
    );
    const isOwned = live.some(({ memberId }) => memberId === place?.memberId);
    const status = isOwned
      ? stored
      : { ...stored, oldestUnfinishedMs: undefined, problem: undefined };
    const reported = status.state === 'running' && status.problem ? 'stalled' : status.state;
    const state = !isOwned && ['running', 'retrying'].includes(reported) ? 'lost' : reported;
    // Prefer the lag that the brokers report for a sink, even if it is only an upper bound. But if
    // a running worker has not committed an offset yet, use the more accurate lag that it reports.
    if (isSink && place?.maxLag && (place.lag !== undefined || !isOwned))
      return { ...status, state, lag: { amount: place.maxLag, unit: 'records', isBound: true } };
    if (isSink && place?.lag !== undefined)
      return { ...status, state, lag: { amount: place.lag, unit: 'records' } };
    return { ...status, state, lag: isOwned ? status.lag : undefined };
  });
  const [first] = tasks.sort((a, b) => a.task.localeCompare(b.task, 'en', { numeric: true }));
  const lags = tasks.flatMap(({ lag }) => lag ?? []);
  // A topic that does not exist has no task, so only the group knows of it.
  const missing = live
    .flatMap(({ report }) => report?.problems ?? [])
    .flatMap(({ cause, topic = '' }): NonNullable<TaskStatus['problem']>[] =>
      cause === 'missing-topic'
        ? [{ cause, topic, message: `topic "${topic}" does not exist` }]
        : [],
    );
  const ages = tasks.flatMap(({ oldestUnfinishedMs }) => oldestUnfinishedMs ?? []);
  return {
    id,
    kind:
      first &&
      `${first.kind.includes('.') ? 'own' : first.kind}-${first.direction === 'sink' ? 'out' : 'in'}`,
    state:
      STATES.find((each) => tasks.some(({ state }) => state === each)) ??
      (live.length > 0 ? 'waiting' : 'stopped'),
    workers: live.length,
    lag: lags[0] && {
      ...(lags.find(({ isBound }) => isBound) ?? lags[0]),
      amount: lags.reduce((sum, { amount }) => sum + amount, 0),
    },
    progress: first?.progress,
    oldestUnfinishedMs: ages.length > 0 ? Math.max(...ages) : undefined,
    problem:
      tasks.flatMap(({ problem }) => problem ?? []).sort(compareStallCauses)[0] ?? missing[0],
    lastError: tasks.flatMap(({ lastError }) => lastError ?? []).sort((a, b) => b.atMs - a.atMs)[0],
    tasks,
  };
}

/** Parses a record of the status topic. Returns an empty list if it is not a valid task status. */
function parseStatus(json: string): TaskStatus[] {
  try {
    const status: TaskStatus = JSON.parse(json);
    const { kind, task, worker, state, position = '', records, deadLetters, atMs } = status;
    const {
      lag = { amount: 0, unit: 'ms' },
      progress = { done: 0, total: 0 },
      lastError = { message: '', atMs },
      oldestUnfinishedMs = 0,
      problem = { cause: '', message: '', forMs: 0 },
    } = status;
    const isValid =
      STATES.includes(state) &&
      ['records', 'bytes', 'ms'].includes(lag.unit) &&
      [kind, task, worker, position, lastError.message].every((each) => typeof each === 'string') &&
      [records, deadLetters, lag.amount, progress.done, progress.total].every(Number.isFinite) &&
      [problem.cause, problem.message].every((each) => typeof each === 'string') &&
      [oldestUnfinishedMs, problem.forMs ?? 0].every(Number.isFinite) &&
      [atMs, lastError.atMs].every((ms) => Number.isFinite(ms) && ms < 8e15);
    return isValid ? [status] : [];
  } catch {
    return [];
  }
}
