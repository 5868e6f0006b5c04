/** What a pipeline of `relevo connect` keeps in the cluster. All names begin with its id. */

export const GROUP_SUFFIX = '.connect';
/** A compacted topic with the positions of a source. */
export const POSITIONS_SUFFIX = '.connect-positions';
/** A compacted topic with a `TaskStatus` as JSON for each task. The key is its `task`. */
export const STATUS_SUFFIX = '.connect-status';
/** A live worker repeats a status at least this often. */
export const STATUS_REPEAT_MS = 15_000;

/** A source has one task, and a sink one for each partition. */
export interface TaskStatus {
  readonly direction: 'source' | 'sink';
  readonly kind: string;
  /** `source`, or the name of the partition. */
  readonly task: string;
  /** Host and process id. */
  readonly worker: string;
  readonly state: 'running' | 'retrying' | 'failed' | 'stopped' | 'done';
  readonly position?: string | undefined;
  readonly lag?: { readonly amount: number; readonly unit: 'records' | 'bytes' | 'ms' } | undefined;
  readonly progress?: { readonly done: number; readonly total: number } | undefined;
  /** Since this worker has the task. */
  readonly records: number;
  readonly deadLetters: number;
  /** Of the pipeline on this worker. */
  readonly lastError?: { readonly message: string; readonly atMs: number } | undefined;
  readonly atMs: number;
}
