/**
 * Erases deleted and expired records from this broker's disk within `erasure.deadline.ms`; see
 * docs/operating/erasure.md. Each task starts twenty times in that period, and is retried until it succeeds:
 *
 *     expiry        a leader moves its log start past the expired batches (`per-batch-retention-enforcer.ts`)
 *     rewrite       a replica erases the records below its log start (`deleted-records-eraser.ts` in the log)
 *     compaction    a compacted replica has the cleaner compact all that it has so far
 *     journal       the journal's present files are deleted
 *     leftovers     the directories of deleted topics are removed
 *
 * A task is reported as overdue if its last successful run began more than a quarter of the
 * deadline ago. Those times are kept only in memory, so after a restart each task counts as overdue
 * until it has succeeded once.
 */
import { createRateLimiter } from '@relevo/archive/rate-limit';
import { ApiError } from '@relevo/base/errors';
import type { Offset } from '@relevo/base/ids';
import { StoreError } from '@relevo/base/object-store';
import { DiskError } from '@relevo/base/ports';
import type { Disk, TimerHandle, Timers } from '@relevo/base/ports';
import { Semaphore } from '@relevo/base/semaphore';
import type { ClusterImage } from '@relevo/controller/image';
import type { LogDirectory } from '@relevo/log/directory/log-directory';
import { DELETED_SUFFIX } from '@relevo/log/files/file-names';
import { LogError } from '@relevo/log/files/log-error';
import type { PartitionLog } from '@relevo/log/partition/partition-log';
import { BatchError } from '@relevo/record/batch-error';
import type { CompressionCodecs } from '@relevo/record/compression';
import type { LocalReplicaRegistry } from '../local-replica-registry.ts';
import type { Partition } from '../partition.ts';
import type { ReplicaBackgroundWork } from '../idle-replica-suspender.ts';
import { TimeSlicer } from '../time-slicer.ts';
import { CLEANER_SLICE_MS } from './log-cleaner.ts';
import type { LogCleaner } from './log-cleaner.ts';
import { PerBatchRetentionEnforcer } from './per-batch-retention-enforcer.ts';
import type {
  ErasureBlocker,
  PerBatchRetentionEnforcerDeps,
} from './per-batch-retention-enforcer.ts';
import type { DeletedTopicDirectoryRemover } from './deleted-topic-directory-remover.ts';

const TASKS_PER_DEADLINE = 20;
const ROUNDS_PER_DEADLINE = 80;
const ROUND_INTERVAL_MAX_MS = 10_000;
/** The fraction of `erasure.deadline.ms` for erasing from local disks. The rest is for the object store. */
const DISK_SHARE = 1 / 4;
const LOGS_AT_ONCE = 8;
const HOLDS_MAX = 10;
const BEHIND: ErasureBlocker = {
  why: 'the broker has not caught up: if this lasts, check its disk and log.cleaner.io.max.bytes.per.second',
};

export interface DeletedRecordEraserOptions {
  /** `erasure.deadline.ms`; -1 if it is off. */
  readonly deadlineMs: number;
  /** The rate limit for reading logs in order to erase deleted and expired records. */
  readonly bytesPerSecond: number;
}

export interface DeletedRecordEraserDeps extends Omit<PerBatchRetentionEnforcerDeps, 'pace'> {
  readonly codecs: CompressionCodecs;
  readonly timers: Timers;
  readonly disk: Disk;
  readonly image: () => ClusterImage;
  readonly directory: LogDirectory;
  readonly table: LocalReplicaRegistry;
  readonly cleaner: LogCleaner;
  readonly strays: DeletedTopicDirectoryRemover;
  /** Whether the broker has opened its logs after a start. */
  readonly isReady: () => boolean;
}

interface Task {
  /** When this erasure task's last successful run began, in monotonic ms. Data deleted before then is off the disk. */
  cleanMs: number;
  /** The unfinished run, if any. `target` is where it stops, such as the log end offset at the time it began. */
  run?: { readonly beganMs: number; readonly target: number } | undefined;
  obstacle?: ErasureBlocker | undefined;
}

interface Replica {
  readonly partition: Partition;
  readonly log: PartitionLog;
  readonly tasks: Record<'expiry' | 'late' | 'rewrite' | 'compaction', Task>;
  /** The replica's leader state as last seen, to detect that it has gained or lost the leadership. */
  leader: Partition['leader'];
  expiry: PerBatchRetentionEnforcer;
}

type Outcome = ErasureBlocker | undefined;

export class DeletedRecordEraser implements ReplicaBackgroundWork {
  readonly #deps: DeletedRecordEraserDeps & PerBatchRetentionEnforcerDeps;
  readonly #options: DeletedRecordEraserOptions;
  readonly #replicas = new WeakMap<PartitionLog, Replica>();
  readonly #journal: Task = { cleanMs: -Infinity };
  readonly #leftovers: Task = { cleanMs: -Infinity };
  readonly #checkpoint: Task = { cleanMs: -Infinity };
  /** When the latest pass over all logs began, on the monotonic clock. */
  #roundMs = -Infinity;
  #scheduledFor = -1;
  #timer: TimerHandle | undefined;
  #isBusy = false;
  #closed = false;

  constructor(deps: DeletedRecordEraserDeps, options: DeletedRecordEraserOptions) {
    const turns = new TimeSlicer(deps, CLEANER_SLICE_MS);
    const untilAllowed = createRateLimiter(deps, () => options.bytesPerSecond);
    const pace = async (bytes: number): Promise<void> => {
      if (bytes > 0) await untilAllowed(bytes);
      await turns.yieldIfDue();
    };
    this.#deps = { ...deps, pace };
    this.#options = options;
  }

  /** The time within which deleted records must be gone from the disk (`erasure.deadline.ms`); -1 if disabled. */
  get deadlineMs(): number {
    return this.#closed ? -1 : this.#options.deadlineMs;
  }

  /** Starts or stops the periodic erasure as needed. Call it at startup and after each metadata change. */
  review(): void {
    if (this.#scheduledFor !== this.deadlineMs) this.#schedule();
  }

  close(): void {
    this.#closed = true;
    this.#timer?.cancel();
  }

  dueInMs(partition: Partition): number {
    if (this.deadlineMs < 0 || !isInUse(partition)) return Infinity;
    const replica = this.#replicas.get(partition.log);
    if (replica === undefined || replica.leader !== partition.leader) return 0;
    const cleanMs = Object.values(replica.tasks).map((task) =>
      task.run ? -Infinity : task.cleanMs,
    );
    const dueMs = Math.min(...cleanMs) + this.deadlineMs / TASKS_PER_DEADLINE;
    return dueMs - this.#deps.clock.monotonicMs();
  }

  /** Lists the reasons why deleted records may stay on this broker's disk longer than `erasure.deadline.ms`. */
  holds(): string[] {
    if (this.deadlineMs < 0) return [];
    const { clock, table } = this.#deps;
    const overdueBeforeMs = clock.monotonicMs() - this.#graceMs;
    const found = new Set<string>();
    const check = (prefix: string, { cleanMs, obstacle = BEHIND }: Task): void => {
      if (cleanMs < overdueBeforeMs || obstacle.isUrgent) found.add(prefix + obstacle.why);
    };
    for (const task of [this.#journal, this.#leftovers, this.#checkpoint]) check('', task);
    for (const partition of table.values()) {
      const name = `${partition.topic}-${partition.number}`;
      if (partition.failure !== undefined) found.add(`${name} is offline: see "relevo doctor"`);
      else if (isInUse(partition))
        for (const task of Object.values(this.#replicas.get(partition.log)?.tasks ?? {}))
          check(`${name}: `, task);
    }
    const more = found.size > HOLDS_MAX ? [`and ${found.size - HOLDS_MAX} more`] : [];
    return [...[...found].slice(0, HOLDS_MAX), ...more];
  }

  get #graceMs(): number {
    return this.deadlineMs * DISK_SHARE;
  }

  get #intervalMs(): number {
    return Math.min(this.deadlineMs / ROUNDS_PER_DEADLINE, ROUND_INTERVAL_MAX_MS);
  }

  #schedule(): void {
    this.#timer?.cancel();
    this.#scheduledFor = this.deadlineMs;
    if (this.deadlineMs < 0) return;
    this.#timer = this.#deps.timers.after(this.#intervalMs, () => {
      this.#schedule();
      if (!this.#isBusy && this.#deps.isReady()) void this.#round();
    });
  }

  async #round(): Promise<void> {
    const { table, clock, directory } = this.#deps;
    this.#isBusy = true;
    const replicas = table
      .awake()
      .filter(isInUse)
      .map((each) => this.#replicaOf(each));
    this.#roundMs = clock.monotonicMs();
    await this.#runIfDue(
      this.#journal,
      (below) => this.#checkJournal(below),
      () => directory.retireJournal(),
    );
    await this.#runIfDue(this.#leftovers, () => this.#removeLeftovers());
    await this.#runTaskOnReplicas(replicas, 'expiry', ({ expiry }) => expiry.expire(this.#graceMs));
    await this.#runTaskOnReplicas(replicas, 'rewrite', (each, below) => this.#rewrite(each, below));
    await this.#runTaskOnReplicas(replicas, 'compaction', (each, upTo) =>
      this.#compact(each, upTo),
    );
    this.#begin(this.#checkpoint);
    await this.#runIfDue(this.#checkpoint, () => this.#writeCheckpoint(replicas));
    const untilMs = clock.monotonicMs() + this.#intervalMs;
    await this.#runTaskOnReplicas(replicas, 'late', ({ expiry }) =>
      expiry.findOverdueRecords(this.#graceMs, untilMs),
    );
    this.#isBusy = false;
  }

  #replicaOf(partition: Partition): Replica {
    const { log, leader } = partition;
    const task = (): Task => ({ cleanMs: this.#roundMs });
    const replica = this.#replicas.get(log) ?? {
      partition,
      log,
      leader,
      expiry: new PerBatchRetentionEnforcer(partition, this.#deps),
      tasks: { expiry: task(), late: task(), rewrite: task(), compaction: task() },
    };
    this.#replicas.set(log, replica);
    if (replica.leader !== leader) {
      replica.leader = leader;
      replica.expiry = new PerBatchRetentionEnforcer(partition, this.#deps);
      this.#begin(replica.tasks.expiry);
    }
    // Look for records with out-of-order timestamps in every pass. That reads all new records,
    // which is cheapest while they are still in the page cache.
    this.#begin(replica.tasks.late);
    return replica;
  }

  async #runTaskOnReplicas(
    replicas: readonly Replica[],
    name: keyof Replica['tasks'],
    attempt: (replica: Replica, target: Offset) => Promise<Outcome>,
  ): Promise<void> {
    // Rewrite only one log at a time, because a rewrite needs free disk space for a whole segment.
    const slots = new Semaphore(name === 'rewrite' ? 1 : LOGS_AT_ONCE);
    const run = async (replica: Replica): Promise<void> => {
      const { partition, log, tasks } = replica;
      await this.#deps.pace(0);
      if (!isInUse(partition) || partition.log !== log) return;
      const limit = name === 'rewrite' ? log.localLogStartOffset : log.logEndOffset;
      // Cap the offset up to which this task erases, in case the log was truncated after it began.
      const upTo = (target: number): Offset => Math.min(target, limit) as Offset;
      await this.#runIfDue(
        tasks[name],
        (target) => attempt(replica, upTo(target)),
        () => limit,
      );
    };
    const due = replicas.filter(({ tasks }) => this.#isDue(tasks[name]));
    await Promise.all(due.map((replica) => slots.run(() => run(replica))));
  }

  #isDue({ run, cleanMs }: Task): boolean {
    const { deadlineMs } = this;
    const ageMs = this.#deps.clock.monotonicMs() - cleanMs;
    return deadlineMs >= 0 && (run !== undefined || ageMs >= deadlineMs / TASKS_PER_DEADLINE);
  }

  #begin(task: Task, target = 0): NonNullable<Task['run']> {
    return (task.run = { beganMs: this.#deps.clock.monotonicMs(), target });
  }

  /** Runs an erasure task once, if it is due. If it cannot finish, the reason is stored in `task.obstacle`. */
  async #runIfDue(
    task: Task,
    attempt: (target: number) => Outcome | Promise<Outcome>,
    targetNow?: () => number,
  ): Promise<void> {
    if (!this.#isDue(task)) return;
    try {
      const { beganMs, target } = task.run ?? this.#begin(task, targetNow?.());
      task.obstacle = await attempt(target);
      if (task.obstacle !== undefined) return;
      task.cleanMs = beganMs;
      task.run = undefined;
    } catch (error) {
      const kinds = [LogError, DiskError, StoreError, BatchError, ApiError];
      if (!(error instanceof Error && kinds.some((kind) => error instanceof kind))) throw error;
      task.obstacle = { why: error.message };
    }
  }

  #checkJournal(below: number): Outcome {
    if (this.#deps.directory.oldestJournalFile >= below) return undefined;
    return {
      why: 'the journal still has old files: if this lasts, look for offline logs or a full disk',
    };
  }

  #removeLeftovers(): Outcome {
    const { directory, disk, strays, table } = this.#deps;
    strays.removeNow();
    const placed = new Set([...table.values()].map(({ name }) => name));
    const unused = directory.leftovers().filter(({ name = '' }) => !placed.has(name));
    const halfDeleted = disk
      .list(directory.root)
      .filter(({ name }) => name.endsWith(DELETED_SUFFIX));
    const names = [...unused.map((each) => each.directory), ...halfDeleted.map(({ name }) => name)];
    if (names.length === 0) return undefined;
    const listed = names.slice(0, HOLDS_MAX).join(', ');
    return {
      why: `${directory.root} has directories that no replica uses (${listed}): remove them when you are sure that they are not needed`,
    };
  }

  async #rewrite({ partition, log }: Replica, below: Offset): Promise<Outcome> {
    const { retention, directory, clock } = this.#deps;
    retention.applyTo(partition);
    if (log.erasure.erasedBelow >= below) return undefined;
    await log.erasure.sealBelow(below);
    await log.erasure.run(directory.savedStart(partition.name), clock.wallMs(), this.#deps);
    return log.erasure.erasedBelow >= below ? undefined : BEHIND;
  }

  async #compact({ partition, log }: Replica, upTo: Offset): Promise<Outcome> {
    const { isCompacted, minCompactionLagMs } = log.config;
    if (!isCompacted || log.compaction.compactedTo >= upTo) return undefined;
    const { highWatermark } = partition;
    await log.erasure.sealBelow(upTo);
    this.#deps.cleaner.demand(log, upTo, this.deadlineMs / TASKS_PER_DEADLINE);
    if (log.transactions.lastStableOffset(highWatermark) < Math.min(upTo, highWatermark))
      return { why: 'an open transaction stops compaction: commit or abort it' };
    const { mirror } = this.#deps.image().mirroredTopics.get(partition.topicId) ?? {};
    if (partition.rewindFloor < upTo)
      return {
        why: `compaction waits at the moment of its mirror: see "relevo mirror status ${mirror}"`,
      };
    if (minCompactionLagMs === 0) return BEHIND;
    return { why: `min.compaction.lag.ms (${minCompactionLagMs}) delays compaction: lower it` };
  }

  /** Checkpoints the log start offsets and recovery points, which must be durable before records are erased. */
  async #writeCheckpoint(replicas: readonly Replica[]): Promise<undefined> {
    const waiting = replicas
      .filter(
        ({ partition, tasks }) => isInUse(partition) && (tasks.rewrite.run ?? tasks.compaction.run),
      )
      .map(({ partition }) => [partition.name, partition.highWatermark] as const);
    if (waiting.length > 0) await this.#deps.directory.checkpoint(new Map(waiting));
  }
}

/**
 * Whether records may be erased from this replica. Deleted topics are skipped, because they are
 * removed whole before the deadline. So are logs that are still being restored from a backup.
 */
const isInUse = (partition: Partition): boolean =>
  partition.isOpen &&
  partition.failure === undefined &&
  !partition.isHidden &&
  partition.pointer.seed === undefined;
