/**
 * A task from its assignment to this instance until its end.
 *
 *   waiting for its offsets --> checking --> restoring --> running --revoked--> finishing --last commit--> ended
 *   any state --lost | a commit fails--> ended
 */
import { setTimeout as sleep } from 'node:timers/promises';
import { RelevoError } from '@relevo/client';
import {
  SLOW_CALL_MS,
  slowCallProblem,
  addUnfinishedWorkToActivity,
} from '@relevo/client/internal';
import type {
  RawClientHealth,
  OwnedPartition,
  CommittableOffset,
  TransactionalMember,
} from '@relevo/client/internal';
import type { StreamsMetrics } from '../metrics.ts';
import { activityWithRunningCallbacks } from '../task/running-calls.ts';
import { StreamTask } from '../task/task.ts';
import type { StreamTaskCheckpoint } from '../task/task.ts';
import type { StreamTaskHost } from '../task/task-state.ts';
import { topologyError } from '../topology/graph.ts';
import type { TopologyPlan, SubTopology } from '../topology/plan.ts';
import type { OffsetsMatchStateStoresCheck } from './continuity.ts';
import type { StoreRestorer } from './restorer.ts';

const POLL_MS = 5;
const RETRY_MS = 500;
const LASTING = new Set(['UNKNOWN_TOPIC_OR_PARTITION', 'STORAGE_ERROR']);

interface TaskDeps {
  readonly plan: TopologyPlan;
  readonly member: TransactionalMember;
  readonly continuity: OffsetsMatchStateStoresCheck;
  readonly restorer: StoreRestorer;
  readonly host: StreamTaskHost;
  readonly hasTakenOver: () => boolean;
}

export class AssignedTask {
  readonly stage: SubTopology;
  readonly partition: number;
  readonly sources: readonly OwnedPartition[];
  /** The task itself, which exists only in the states running and finishing. */
  task: StreamTask | undefined;
  /** Settles when `open` does not write to the local stores any more. */
  opened: Promise<void> = Promise.resolve();
  /** Since when the task's checkpoint has been waiting for asynchronous calls. */
  blockedSinceMs: number | undefined;
  /** The end offset of each input partition, by topic. It keeps the lag metric current while the task is stuck. */
  readonly endOffsets: Map<string, number> = new Map();
  readonly #committed = new Map<string, number | undefined>();
  /** The topics from which the task had processed events by its last checkpoint. */
  readonly #processedTopics = new Set<string>();
  /** When a sample first saw the task check or restore its stores, in monotonic ms. */
  #restoringSinceMs: number | undefined;
  readonly #abort = new AbortController();
  readonly #ended = Promise.withResolvers<void>();

  constructor(stage: SubTopology, partition: number, sources: readonly OwnedPartition[]) {
    this.stage = stage;
    this.partition = partition;
    this.sources = sources;
  }

  get isRevoked(): boolean {
    return this.sources.some(({ isOpen }) => !isOpen);
  }

  get ended(): Promise<void> {
    return this.#ended.promise;
  }

  /** Validates the offsets, restores the stores, and starts the task. Stops early if the task has ended. */
  async open(deps: TaskDeps): Promise<void> {
    const { plan, continuity, restorer, host } = deps;
    const { stage, partition, sources } = this;
    const { signal } = this.#abort;
    const localStore = (changelog: string): ReturnType<StoreRestorer['localStore']> =>
      restorer.localStore(changelog, partition);
    try {
      await this.#until(() => sources.every(({ position }) => position !== undefined));
      await this.#until(deps.hasTakenOver);
      await this.#retrying(host, async () => {
        await this.#validateOffsets(deps);
        for (const changelog of stage.changelogs)
          await restorer.restore(changelog, partition, signal);
      });
      signal.throwIfAborted();
      for (const { topic, position } of sources) this.#committed.set(topic, position);
      this.task = new StreamTask(plan, { stage, partition, sources, localStore }, host);
      continuity.markAsRead(sources, this.task.state);
      host.wake();
    } catch (error) {
      if (!signal.aborted && !this.isRevoked) throw error;
    }
  }

  /** Returns nothing if the task has nothing to commit now. */
  checkpoint(
    continuity: OffsetsMatchStateStoresCheck,
  ): { checkpoint: StreamTaskCheckpoint; progress: CommittableOffset[] } | undefined {
    const { task, sources } = this;
    if (task === undefined) return undefined;
    for (const source of sources.filter(({ topic }) => !this.#processedTopics.has(topic))) {
      if (!task.inputs.some((input) => input.hasTaken && input.source.topic === source.topic))
        continue;
      this.#processedTopics.add(source.topic);
      continuity.markAsFeeding(source, task.state);
    }
    const checkpoint = task.checkpoint();
    this.blockedSinceMs = task.state.isDraining ? (this.blockedSinceMs ?? Date.now()) : undefined;
    if (checkpoint === undefined) return undefined;
    // Commit unchanged offsets too, because the coordinator uses them to fence a former owner.
    const progress = sources.map((source) => {
      const metadata = checkpoint.metadata.get(source.topic) ?? '';
      return source.progress(
        continuity.withStores(metadata, source, this.#processedTopics.has(source.topic)),
        checkpoint.offsets.get(source.topic),
      );
    });
    return { checkpoint, progress };
  }

  committed(progress: readonly CommittableOffset[]): void {
    for (const { offset } of progress) this.#committed.set(offset.topic, offset.offset);
  }

  /** Returns each input partition's lag. Records that were read but are not committed yet count as lag. */
  lag(): StreamsMetrics['lag'] {
    return this.sources.flatMap(({ topic, partition, position, lag, blocked = 0, isOpen }) => {
      if (!isOpen || position === undefined || lag === undefined) return [];
      const end = Math.max(position + lag + blocked, this.endOffsets.get(topic) ?? 0);
      return { topic, partition, records: end - (this.#committed.get(topic) ?? position) };
    });
  }

  /** The records that were read, but are not committed yet. */
  uncommitted(): NonNullable<RawClientHealth['inProgress']> {
    return this.sources.map(({ topic, partition, position = 0 }) => {
      const records = position - (this.#committed.get(topic) ?? position);
      return { topic, partition, records };
    });
  }

  /** Adds the task's work to `activity`. Restores take turns, so one is stalled only if none has moved since `movedMs`. */
  addTo(activity: RawClientHealth, nowMs: number, movedMs: number): RawClientHealth {
    const { task, stage, partition, sources } = this;
    const [only] = sources.length === 1 ? sources : [];
    if (task !== undefined) {
      const { calls, stepsWithDueTimers: stepsBehind } = task.state;
      const place = { partition, ...(only && { topic: only.topic }) };
      return activityWithRunningCallbacks(
        addUnfinishedWorkToActivity(activity, stepsBehind > 0 ? 0 : undefined),
        calls,
        place,
        nowMs,
      );
    }
    // The member itself reports a wait for committed offsets.
    if (sources.some(({ position }) => position === undefined))
      return addUnfinishedWorkToActivity(activity, 0);
    const forMs = nowMs - Math.max((this.#restoringSinceMs ??= nowMs), movedMs);
    const topic = stage.changelogs[0] ?? sources[0]?.topic ?? '';
    const at = {
      call: 'the restore of the state',
      cause: 'unavailable',
      topic,
      partition,
    } as const;
    return addUnfinishedWorkToActivity(
      activity,
      forMs,
      forMs < SLOW_CALL_MS ? [] : [slowCallProblem(at, forMs)],
    );
  }

  end(): void {
    this.task?.state.end();
    this.task = undefined;
    this.#abort.abort();
    this.#ended.resolve();
  }

  async #validateOffsets({ continuity, member }: TaskDeps): Promise<void> {
    const { signal } = this.#abort;
    const read = this.sources.map((each) => ({
      topic: each.topic,
      topicId: member.topicIdOf(each),
    }));
    await continuity.checkTopics(this.stage, read, signal);
    const problem = await continuity.offsetProblem(this.sources, signal);
    if (problem === undefined) return;
    // Throw only once we know that we still own the partitions. If this process was paused, the
    // mismatch may just come from their new owner's commits.
    await this.#until(() => member.mayRead());
    throw topologyError(problem);
  }

  async #until(condition: () => boolean): Promise<void> {
    while (!condition()) await sleep(POLL_MS, undefined, { signal: this.#abort.signal });
  }

  /** Runs `work`, and retries through cluster outages without a time limit, as a consumer does. */
  async #retrying(host: StreamTaskHost, work: () => Promise<void>): Promise<void> {
    const { signal } = this.#abort;
    for (;;) {
      try {
        return await work();
      } catch (error) {
        const mayPass = error instanceof RelevoError && error.retriable && !LASTING.has(error.code);
        if (!mayPass) throw error;
        host.warn('cannot restore yet, trying again', {
          step: this.stage.changelogs.join(),
          why: error.message,
        });
        await sleep(RETRY_MS, undefined, { signal });
      }
    }
  }
}
