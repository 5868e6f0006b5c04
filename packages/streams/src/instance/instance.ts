/**
 * One running instance of an application. Its tasks take turns on the event loop. Their results are
 * committed in one shared transaction while processing continues, and then written to local stores.
 */
import { setImmediate as nextTurn, setTimeout as sleep } from 'node:timers/promises';
import { assert } from '@relevo/base/assert';
import { partitionName } from '@relevo/base/ids';
import type { Clock } from '@relevo/base/ports';
import type { Gap, Relevo, RelevoError } from '@relevo/client';
import {
  StackDeduplicator,
  TransactionCommitStallTracker,
  HangingCallTracker,
  toRelevoError,
  transactionalMemberFactoryOf,
  ioPortsOfClient,
  retryUntilAvailable,
} from '@relevo/client/internal';
import type {
  RawClientHealth,
  SchemaRegistryClient,
  TransactionalMember,
} from '@relevo/client/internal';
import { streamMemberAddressOf, streamMemberIdPrefix } from '@relevo/domain/stream-topology';
import type { KeyLocation } from '../api.ts';
import { StreamsWorkCounters, addStreamsCounters } from '../metrics.ts';
import type { StreamsMetrics } from '../metrics.ts';
import type { StateStoreQuerySource } from '../queries.ts';
import type { GlobalTableStore } from '../state/global-store.ts';
import type { LocalStateStore, StateStoreBackend } from '../state/local-store.ts';
import { DEFAULT_OUTPUT_TOPIC_LIMITS } from '../task/task-state.ts';
import { isBackingOff } from '../task/running-calls.ts';
import type { StreamTaskHost, OutputTopicLimits } from '../task/task-state.ts';
import { topologyError } from '../topology/graph.ts';
import type { TopologyPlan, SubTopology } from '../topology/plan.ts';
import { AssignedTask } from './assigned-task.ts';
import { OffsetsMatchStateStoresCheck, startOf } from './continuity.ts';
import { reportRefusedDeployment, saveTopologyUnlessSuperseded } from './deployment.ts';
import type { TopologyDeployment } from './deployment.ts';
import { drainRepartitionTopics } from './drain.ts';
import { GlobalTableReader } from './global-reader.ts';
import { StoreRestorer } from './restorer.ts';
import { topologyRevisionOf } from './revisions.ts';
import { StreamsStallWatch } from './stall-watch.ts';
import { NewerTopologyWatch } from './newer-version-watch.ts';
import { purgeRepartitionTopics, advanceIdlePartitionEventTime } from './maintenance.ts';
import type { StreamsMaintenanceDeps } from './maintenance.ts';

/** How long tasks run before they yield the event loop to heartbeats and commits. */
const TURN_MS = 10;
/** The memory that all tasks share for outputs and state changes that are not in a checkpoint yet. */
const UNCOMMITTED_BYTES = 12 * 1024 * 1024;
const TASK_BYTES_MIN = 256 * 1024;
const POLL_MS = 100;
const WARN_INTERVAL_MS = 60_000;
const FAILED_COMMIT_PAUSE_MS = 100;

export class StreamsInstance implements StreamTaskHost, StateStoreQuerySource {
  readonly plan: TopologyPlan;
  readonly isRealTime = true;
  readonly #relevo: Relevo;
  readonly #deployment: TopologyDeployment;
  readonly #clock: Clock;
  readonly #commitWait: TransactionCommitStallTracker;
  readonly #member: TransactionalMember;
  readonly #continuity: OffsetsMatchStateStoresCheck;
  readonly #restorer: StoreRestorer;
  readonly #globals: readonly GlobalTableReader[];
  /** The batches that are being applied to global tables. */
  readonly #globalCalls: HangingCallTracker;
  readonly #stacks = new StackDeduplicator();
  readonly #counters = new StreamsWorkCounters();
  /** The assigned tasks, in the order in which they will run next. */
  readonly #assigned = new Set<AssignedTask>();
  readonly #warnedMs = new Map<string, number>();
  /** The end of each partition's last gap of expired records, so that a retry does not count the gap twice. */
  readonly #gapEnds = new Map<string, number>();
  readonly #closed = new AbortController();
  #due = Promise.withResolvers<void>();
  #committing: Promise<void> = Promise.resolve();
  /** Resolves when no task that has ended writes to a local store any more. */
  #endedSettled: Promise<void> = Promise.resolve();
  #standstill: StreamsStallWatch | undefined;
  #supersession: NewerTopologyWatch | undefined;
  #activationsRunning = 0;
  #isAwake = false;
  #hasJoined = false;
  #failure: RelevoError | undefined;

  constructor(relevo: Relevo, deployment: TopologyDeployment, storage: StateStoreBackend) {
    const { plan, topology } = deployment;
    const { id, address, transactionTimeoutMs } = plan.graph.settings;
    this.plan = plan;
    this.#relevo = relevo;
    this.#deployment = deployment;
    this.#clock = ioPortsOfClient(relevo).clock;
    this.#commitWait = new TransactionCommitStallTracker(this.#clock);
    this.#globalCalls = new HangingCallTracker(this.#clock);
    this.#continuity = new OffsetsMatchStateStoresCheck(relevo, deployment);
    this.#restorer = new StoreRestorer(relevo, deployment, storage, this.#counters);
    const sources = plan.stages.flatMap((stage) => stage.sources);
    this.#member = transactionalMemberFactoryOf(relevo)({
      group: id,
      // With a stable name, a restarted instance gets the partitions whose state it has on disk.
      name: streamMemberIdPrefix(
        storage.id,
        address,
        topology.epoch,
        topologyRevisionOf(topology).id,
      ),
      topics: new Map(sources.map((source) => [source.topic, startOf(plan, source)])),
      transactionTimeoutMs,
      activity: () => this.#activity(),
      ...(plan.graph.settings.onExpired === 'skip' && { onOutOfRange: 'earliest' }),
      explainGap: (gap) => this.#continuity.explainGap(gap),
      onGap: (gap) => this.#onGap(gap),
      onAssigned: () => {
        void this.#activateTopology();
        this.#openTasks();
      },
      beforeClose: (signal) => this.#drain(signal),
      onRevoked: () => this.#finishRevoked(),
      onLost: () => this.#end([...this.#assigned]),
      onData: () => this.wake(),
      onClosed: (error) => {
        this.#failure ??= error;
        this.#closed.abort();
        this.#due.resolve();
      },
    });
    this.#globals = plan.graph.globalTables.map(
      (source) =>
        new GlobalTableReader(source, {
          relevo,
          registry: this.registry,
          settings: plan.graph.settings,
          counters: this.#counters,
          calls: this.#globalCalls,
          signal: this.#closed.signal,
          warn: (event, fields) => this.warn(event, fields),
          fail: (error) => this.#fail(error),
        }),
    );
  }

  /** Runs the instance. Resolves when it is closed and no longer uses its storage. */
  async run(): Promise<void> {
    const { signal } = this.#closed;
    // The rejection is ignored here: a failure closes the member, and `onClosed` reports it.
    this.#join().then(
      () => (this.#hasJoined = true),
      () => undefined,
    );
    const deps = this.#maintenanceDeps(signal);
    advanceIdlePartitionEventTime(deps);
    purgeRepartitionTopics(deps);
    this.#supersession = new NewerTopologyWatch(deps);
    this.#standstill = new StreamsStallWatch({
      ...deps,
      assigned: this.#assigned,
      warn: (event, fields) => this.warn(event, fields),
    });
    // Poll too, because no event signals some of what tasks wait for, such as a partition's end.
    const poll = setInterval(() => this.wake(), POLL_MS);
    const interval = setInterval(
      () => this.#due.resolve(),
      this.plan.graph.settings.commitIntervalMs,
    );
    for (await this.#due.promise; !signal.aborted; await this.#due.promise) {
      this.#due = Promise.withResolvers();
      interval.refresh();
      this.#committing = this.#commit().catch((error: unknown) => this.#fail(error));
      await this.#committing;
    }
    clearInterval(poll);
    clearInterval(interval);
    this.#end([...this.#assigned]);
    await this.#endedSettled;
    if (this.#failure !== undefined) throw this.#failure;
  }

  close(): Promise<void> {
    return this.#member.close();
  }

  /** Whether the instance has all partitions of its target assignment, and has restored their state. */
  async isReady(): Promise<boolean> {
    const isRestored = (): boolean =>
      this.#hasJoined &&
      this.#failure === undefined &&
      [...this.#assigned].every(({ task }) => task !== undefined);
    if (!isRestored()) return false;
    const group = await this.#relevo.admin
      .describeGroup(this.plan.graph.settings.id)
      .catch(() => undefined);
    const planned = group?.members.find(({ memberId }) => memberId === this.#member.id)?.target;
    return (
      group?.state === 'Stable' &&
      planned?.length === this.#member.assignment().length &&
      isRestored()
    );
  }

  metrics(): StreamsMetrics {
    const lag = [...this.#assigned]
      .flatMap((assigned) => assigned.lag())
      .concat(this.#globals.flatMap((reader) => reader.lag))
      .sort((a, b) => a.topic.localeCompare(b.topic) || a.partition - b.partition);
    const times = this.#standstill?.times ?? [];
    return Object.assign(
      { restoreRemaining: this.#restorer.remaining, lag, times },
      this.#counters,
    );
  }

  #maintenanceDeps(signal: AbortSignal): StreamsMaintenanceDeps {
    return {
      plan: this.plan,
      admin: this.#relevo.admin,
      member: this.#member,
      signal,
      tasks: () => [...this.#assigned].flatMap(({ task }) => task ?? []),
    };
  }

  #activity(): RawClientHealth {
    const nowMs = this.#clock.monotonicMs();
    const tasks = [...this.#assigned];
    const problems = this.#supersession?.problems ?? [];
    let activity = this.#globalCalls.addTo({ state: 'idle', problems });
    for (const task of tasks) activity = task.addTo(activity, nowMs, this.#restorer.lastProgressMs);
    const inProgress = tasks.flatMap((task) => task.uncommitted());
    return this.#commitWait.addTo({ ...activity, inProgress });
  }

  // ------------------------------------------------------------------------------ for tasks and queries

  get tracing(): StreamTaskHost['tracing'] {
    return this.#member.tracing;
  }

  get registry(): SchemaRegistryClient {
    return this.#member.registry;
  }

  globalStore(name: string): GlobalTableStore {
    const reader = this.#globals.find(({ store }) => store.source.name === name);
    assert(reader !== undefined, 'each global table has a reader');
    return reader.store;
  }

  wallMs(): number {
    return Date.now();
  }

  bytesMax(): number {
    return Math.max(TASK_BYTES_MIN, UNCOMMITTED_BYTES / this.#assigned.size);
  }

  limitsOf(topic: string): OutputTopicLimits {
    return this.#deployment.topics.get(topic) ?? DEFAULT_OUTPUT_TOPIC_LIMITS;
  }

  wake(): void {
    if (this.#isAwake) return;
    this.#isAwake = true;
    setImmediate(() => this.#workLoop());
  }

  warn(event: string, fields: { readonly step: string }, error?: unknown): void {
    const name = event + fields.step;
    const stack = this.#stacks.stackIfNew(error);
    if (!stack && Date.now() - (this.#warnedMs.get(name) ?? 0) < WARN_INTERVAL_MS) return;
    this.#warnedMs.set(name, Date.now());
    this.#member.logger.warn(event, { ...fields, ...stack });
  }

  partitionsOf(stage: SubTopology): readonly number[] {
    return [...this.#assigned]
      .flatMap((each) => (each.stage === stage ? each.partition : []))
      .sort((a, b) => a - b);
  }

  currentStore(
    stage: SubTopology,
    changelog: string,
    partition: number,
  ): LocalStateStore | undefined {
    const isCurrent = this.#member.mayRead() && this.#find(stage, partition)?.task !== undefined;
    return isCurrent ? this.#restorer.localStore(changelog, partition) : undefined;
  }

  async locate(stage: SubTopology, partition: number): Promise<KeyLocation> {
    const { id, address } = this.plan.graph.settings;
    if (this.#find(stage, partition))
      return { partition, isLocal: true, address: address || undefined };
    const { members } = await this.#relevo.admin.describeGroup(id);
    const owner = members.find(({ owned }) =>
      owned.some((each) => each.topic === stage.sources[0]?.topic && each.partition === partition),
    );
    return {
      partition,
      isLocal: owner?.memberId === this.#member.id,
      address: owner && streamMemberAddressOf(owner.memberId),
    };
  }

  // ---------------------------------------------------------------------------------- work and commits

  #workLoop(): void {
    this.#isAwake = false;
    if (!this.#member.mayRead() || this.#member.isCommitUrgent) return;
    const endMs = performance.now() + TURN_MS;
    const mayGoOn = (): boolean => performance.now() < endMs;
    try {
      for (const assigned of [...this.#assigned]) {
        const { task } = assigned;
        if (task === undefined) continue;
        this.#assigned.delete(assigned);
        this.#assigned.add(assigned);
        const hasMore = !assigned.isRevoked && task.run(mayGoOn);
        if (task.needsCheckpoint) this.#due.resolve();
        if (hasMore) return this.wake();
      }
    } catch (error) {
      this.#fail(error);
    }
  }

  #drain(signal: AbortSignal): Promise<void> {
    const commit = async (): Promise<void> => {
      await this.#committing;
      this.#due.resolve();
      // Let the loop in `run` begin the commit.
      await nextTurn();
      await this.#committing;
    };
    return drainRepartitionTopics({ ...this.#maintenanceDeps(signal), commit });
  }

  async #commit(): Promise<void> {
    // A closing instance writes no watermarks to repartition topics: unread, they would show as
    // lag.
    const isClosing = [...this.#assigned].every(({ isRevoked }) => isRevoked);
    const finished: AssignedTask[] = [];
    const taken = [...this.#assigned].flatMap((assigned) => {
      const { task, isRevoked } = assigned;
      if (task === undefined) return [];
      if (!isClosing) task.announce({ isLeaving: isRevoked });
      const news = assigned.checkpoint(this.#continuity);
      if (isRevoked && (!task.state.isDraining || isBackingOff(task.state.calls)))
        finished.push(assigned);
      return news === undefined ? [] : { assigned, ...news };
    });
    this.wake();
    if (taken.length > 0 || this.#member.isUnsettled) {
      this.#commitWait.began();
      const lastOffsets = await this.#member.commit(
        taken.flatMap(({ checkpoint }) => checkpoint.lists),
        taken.flatMap(({ progress }) => progress),
      );
      this.wake();
      if (lastOffsets === undefined) {
        this.#counters.commitsFailed++;
        this.#commitWait.failed();
        this.#end(taken.map(({ assigned }) => assigned));
        await sleep(FAILED_COMMIT_PAUSE_MS);
      } else {
        this.#commitWait.succeeded();
        const rest = [...lastOffsets];
        await Promise.all(
          taken.map(({ checkpoint }) => checkpoint.apply(rest.splice(0, checkpoint.lists.length))),
        );
        for (const { checkpoint } of taken) addStreamsCounters(this.#counters, checkpoint.counters);
        for (const { assigned, progress } of taken) assigned.committed(progress);
        this.#counters.commits++;
      }
    } else if ([...this.#assigned].every(({ task }) => task !== undefined))
      this.#commitWait.skipped();
    this.#end(finished);
  }

  // ---------------------------------------------------------------------------------------- assignment

  /** Loads the global tables, and only then joins the group, so other instances keep the partitions meanwhile. */
  async #join(): Promise<void> {
    await Promise.all(this.#globals.map((reader) => reader.start()));
    this.#closed.signal.throwIfAborted();
    if (this.#failure === undefined) await this.#member.start();
  }

  async #activateTopology(): Promise<void> {
    const { signal } = this.#closed;
    this.#activationsRunning++;
    try {
      await retryUntilAvailable(this.#relevo, { signal }, () =>
        saveTopologyUnlessSuperseded(this.#deployment, this.#relevo, this.#member.id),
      );
    } catch (error) {
      // Ignore the error if the instance has no partitions any more, as when it is closing.
      if (this.#member.assignment().length > 0) this.#fail(error);
    } finally {
      this.#activationsRunning--;
    }
  }

  #onGap(gap: Gap): void {
    const { topic, partition, from, to } = gap;
    const problem = this.#continuity.gapProblem(gap);
    if (problem === undefined) {
      const name = partitionName(topic, partition);
      this.#counters.recordsExpired += Math.max(
        0,
        to - Math.max(from, this.#gapEnds.get(name) ?? 0),
      );
      this.#gapEnds.set(name, to);
      return;
    }
    // Fail only if we still own the partition. If this process was paused, a new owner may have
    // processed the missing records before they were deleted.
    if (this.#member.mayRead() || this.#member.topicIdOf(gap) !== undefined)
      this.#fail(topologyError(problem));
  }

  /** Starts a task for each partition number that this instance owns in all input topics of a sub-topology. */
  #openTasks(): void {
    if (this.#failure !== undefined) return;
    const deps = {
      plan: this.plan,
      member: this.#member,
      continuity: this.#continuity,
      restorer: this.#restorer,
      host: this,
      hasTakenOver: () => this.#activationsRunning === 0,
    };
    const owned = this.#member.assignment();
    for (const stage of this.plan.stages) {
      const ofStage = owned.filter(({ topic }) =>
        stage.sources.some((source) => source.topic === topic),
      );
      for (const { topic, partition } of ofStage) {
        if (
          partition >= stage.partitions &&
          (stage.changelogs.length > 0 || stage.sources.length > 1)
        ) {
          return this.#fail(
            topologyError(
              `partitions were added to "${topic}", so its keys have moved; read it with { repartition: true }`,
            ),
          );
        }
        const sources = ofStage.filter((each) => each.partition === partition);
        if (sources.length < stage.sources.length || this.#find(stage, partition)) continue;
        const assigned = new AssignedTask(stage, partition, sources);
        this.#assigned.add(assigned);
        assigned.opened = this.#endedSettled
          .then(() => assigned.open(deps))
          .catch((error: unknown) => this.#fail(error));
      }
    }
  }

  async #finishRevoked(): Promise<void> {
    const revoked = [...this.#assigned].filter(({ isRevoked }) => isRevoked);
    this.#end(revoked.filter(({ task }) => task === undefined));
    this.#due.resolve();
    await Promise.all(revoked.map(({ ended }) => ended));
  }

  /** Ends tasks and drops their uncommitted work. A task whose partitions are still assigned restarts. */
  #end(tasks: readonly AssignedTask[]): void {
    const ended = tasks.filter((assigned) => this.#assigned.delete(assigned));
    if (ended.length === 0) return;
    for (const assigned of ended) {
      const { task, sources, stage, partition, isRevoked } = assigned;
      assigned.end();
      if (task !== undefined) this.#member.rewind(sources);
      if (isRevoked)
        for (const changelog of stage.changelogs) this.#restorer.release(changelog, partition);
    }
    this.#endedSettled = Promise.all([
      this.#endedSettled,
      this.#committing,
      ...ended.map(({ opened }) => opened),
    ]).then(() => undefined);
    this.#openTasks();
  }

  #find(stage: SubTopology, partition: number): AssignedTask | undefined {
    return [...this.#assigned].find((each) => each.stage === stage && each.partition === partition);
  }

  #fail(error: unknown): void {
    if (this.#failure === undefined) {
      this.#failure = toRelevoError('the application failed', error);
      if (this.#failure.code === 'INVALID_ARGUMENT')
        reportRefusedDeployment(this.#failure, this.plan.graph.settings.id, this.#relevo);
    }
    void this.#member.close(this.#failure);
    this.#end([...this.#assigned]);
  }
}
