/**
 * Runs an application's real tasks on in-memory topics, in a fixed order. After an injected fault,
 * a task redoes its lost work before the next task runs, so faults must not change the output.
 */
import { assert } from '@relevo/base/assert';
import type { KeyLocation } from '../api.ts';
import { StreamsWorkCounters, addStreamsCounters } from '../metrics.ts';
import type { StateStoreQuerySource } from '../queries.ts';
import type { GlobalTableStore } from '../state/global-store.ts';
import type { LocalStateStore } from '../state/local-store.ts';
import { InMemoryStateStoreBackend } from '../state/in-memory-state-store-backend.ts';
import { freshestPeerEventTimeLagMs, idleInputPartitions } from '../task/idle-inputs.ts';
import { DEFAULT_OUTPUT_TOPIC_LIMITS } from '../task/task-state.ts';
import type { StreamTaskHost, OutputTopicLimits } from '../task/task-state.ts';
import { StreamTask } from '../task/task.ts';
import type { StreamTaskCheckpoint } from '../task/task.ts';
import { topologyError } from '../topology/graph.ts';
import type { TopologyPlan, SubTopology } from '../topology/plan.ts';
import type { FaultPicker } from './faults.ts';
import { TestDriverGlobalTables } from './test-driver-global-tables.ts';
import { InMemoryPartitionReader, MemoryTopic } from './memory-topics.ts';

interface Slot {
  readonly stageIndex: number;
  readonly partition: number;
  /** The local stores of the task's current instance. `earlierStorage` is that of its previous instance. */
  storage: InMemoryStateStoreBackend;
  earlierStorage: InMemoryStateStoreBackend;
  running?: Running | undefined;
}

interface Running {
  readonly task: StreamTask;
  readonly sources: readonly InMemoryPartitionReader[];
}

const ROUNDS_MAX = 10_000;
/** After a restart, tasks run in random order about this many times each, so that they catch up unevenly. */
const UNEVEN_TURNS = 8;
const WRITTEN_MAX = 2_000_000;
const BYTES_MAX = 4 * 1024 * 1024;
/** Buffer limits for runs with injected faults. They are tiny, so that tasks commit, and can crash, very often. */
const FAULTY = { bytesMax: 4_096, keysInMemoryMax: 64, recordsMax: 20 };

export class TopologySimulation implements StreamTaskHost, StateStoreQuerySource {
  readonly plan: TopologyPlan;
  readonly isRealTime = false;
  readonly topics: Map<string, MemoryTopic> = new Map();
  readonly counters: StreamsWorkCounters = new StreamsWorkCounters();
  tracing: StreamTaskHost['tracing'];
  readonly #globals: TestDriverGlobalTables;
  readonly #newPlan: () => TopologyPlan;
  readonly #faults: FaultPicker | undefined;
  readonly #slots: Slot[] = [];
  #startedMs: number;
  #wallMs: number;
  /** The topology for newly started tasks. It is rebuilt after each injected fault, as a new process would do. */
  #currentPlan: TopologyPlan;
  #woken = Promise.withResolvers<void>();

  constructor(newPlan: () => TopologyPlan, wallMs: number, faults?: FaultPicker) {
    this.plan = this.#currentPlan = newPlan();
    this.#newPlan = newPlan;
    this.#faults = faults;
    this.#startedMs = this.#wallMs = wallMs;
    for (const [topic, { partitions }] of this.plan.topics)
      this.topics.set(topic, new MemoryTopic(topic, partitions));
    for (const [stageIndex, { sources, partitions }] of writersFirst(this.plan)) {
      for (const { topic } of sources) this.topics.set(topic, new MemoryTopic(topic, partitions));
      for (let partition = 0; partition < partitions; partition++) {
        this.#slots.push({
          stageIndex,
          partition,
          storage: this.#newStorage(),
          earlierStorage: this.#newStorage(),
        });
      }
    }
    this.#globals = new TestDriverGlobalTables(this.plan, this.topics, this.counters);
  }

  /** Moves the clock, and runs until nothing is left to do. */
  async run(elapsedMs: number): Promise<void> {
    this.#wallMs += elapsedMs;
    for (let round = 0; round < ROUNDS_MAX; round++) {
      let hasProgressed = false;
      for (const slot of this.#slots) hasProgressed = (await this.#runTask(slot)) || hasProgressed;
      if (!hasProgressed) return;
    }
    throw topologyError(
      'the topology does not come to rest; does it write to a topic that it reads?',
    );
  }

  /** Restarts all tasks with the clock at `wallMs`. They then run in random order, to mimic separate instances. */
  async restart(wallMs: number, choices: FaultPicker): Promise<void> {
    const slots = this.#slots;
    for (const slot of slots) {
      const { running } = slot;
      if (running === undefined) continue;
      running.task.announce({ isLeaving: true });
      const checkpoint = await this.#drain(running.task);
      if (checkpoint !== undefined) await this.#commit(slot, running, checkpoint);
      slot.running = undefined;
    }
    this.#startedMs = this.#wallMs = wallMs;
    for (let turn = 0; turn < slots.length * UNEVEN_TURNS; turn++) {
      const slot = slots[choices.randomBelow(slots.length)];
      if (slot !== undefined) await this.#runTask(slot, (lag) => choices.randomBelow(lag + 1));
    }
    await this.run(0);
  }

  topic(name: string): MemoryTopic {
    const topic = this.topics.get(name);
    assert(topic !== undefined, 'the plan has all topics');
    return topic;
  }

  globalStore(name: string): GlobalTableStore {
    return this.#globals.store(name);
  }

  wallMs(): number {
    return this.#wallMs;
  }

  bytesMax(): number {
    return this.#faults ? FAULTY.bytesMax : BYTES_MAX;
  }

  limitsOf(): OutputTopicLimits {
    return DEFAULT_OUTPUT_TOPIC_LIMITS;
  }

  wake(): void {
    this.#woken.resolve();
  }

  warn(): void {}

  partitionsOf({ partitions }: SubTopology): readonly number[] {
    return Array.from({ length: partitions }, (_, partition) => partition);
  }

  currentStore(
    stage: SubTopology,
    changelog: string,
    partition: number,
  ): LocalStateStore | undefined {
    return this.#slots
      .find((slot) => this.plan.stages[slot.stageIndex] === stage && slot.partition === partition)
      ?.storage.open(changelog, partition);
  }

  async locate(_: SubTopology, partition: number): Promise<KeyLocation> {
    return { partition, isLocal: true, address: this.plan.graph.settings.address || undefined };
  }

  /** Runs a task, and returns whether it committed. `unfetched` says how many of the newest records to hide. */
  async #runTask(slot: Slot, unfetched: (lag: number) => number = () => 0): Promise<boolean> {
    await this.#globals.catchUp();
    const { commits, recordsWritten } = this.counters;
    let ends: readonly number[] | undefined;
    for (let isDone = false; !isDone;) {
      const running = (slot.running ??= await this.#start(slot));
      const { task, sources } = running;
      ends ??= sources.map(({ log }) => log.records.length);
      for (const [index, source] of sources.entries()) {
        source.end = ends[index] ?? 0;
        source.fetchedEnd = source.end - unfetched(source.lag);
      }
      isDone = await this.#runToCheckpoint(task);
      const checkpoint = await this.#drain(task);
      if (checkpoint !== undefined) await this.#commit(slot, running, checkpoint);
      isDone &&= slot.running === running;
      if (this.counters.recordsWritten - recordsWritten > WRITTEN_MAX)
        throw topologyError(
          `one call has written more than ${WRITTEN_MAX} records; does a timer repeat for years?`,
        );
    }
    return this.counters.commits > commits;
  }

  /** Runs the task up to its next checkpoint, and returns whether it has done all that it can. */
  async #runToCheckpoint(task: StreamTask): Promise<boolean> {
    let recordsLeft =
      this.#faults?.randomBelow(this.#faults.isOpening ? 1 : FAULTY.recordsMax) ?? Infinity;
    for (const isLast of [false, true]) {
      if (isLast) this.#reportIdleInputs(task);
      for (;;) {
        if (task.run(() => recordsLeft-- > 0) || task.state.isFull) return false;
        if (!task.isWaiting) break;
        await (this.#woken = Promise.withResolvers()).promise;
      }
    }
    task.announce({ isLeaving: false });
    return true;
  }

  async #drain(task: StreamTask): Promise<StreamTaskCheckpoint | undefined> {
    for (;;) {
      const checkpoint = task.checkpoint();
      if (!task.state.isDraining) return checkpoint;
      await (this.#woken = Promise.withResolvers()).promise;
    }
  }

  #reportIdleInputs(task: StreamTask): void {
    const sinceMs = this.#wallMs - this.plan.graph.settings.idleMs;
    if (sinceMs < this.#startedMs) return;
    const committed = [...this.topics.values()].flatMap(({ partitions }) => partitions);
    for (const input of idleInputPartitions(this.plan, [task], sinceMs)) {
      const { topic, partition } = input.source;
      const endOffset = this.topic(topic).partition(partition).records.length;
      input.quiet = {
        endOffset,
        sinceMs,
        peersDelayMs: freshestPeerEventTimeLagMs(this.plan, topic, committed),
      };
    }
  }

  async #commit(
    slot: Slot,
    { task, sources }: Running,
    checkpoint: StreamTaskCheckpoint,
  ): Promise<void> {
    // Inject a fault only if records were read or written. A restarted task always commits its
    // watermark again, so crashing on that commit could go on for ever.
    const hasWorked =
      sources.some(({ log }) => (checkpoint.offsets.get(log.topic) ?? 0) > log.committedOffset) ||
      checkpoint.counters.recordsWritten > 0;
    const fault = hasWorked ? this.#faults?.next() : undefined;
    if (fault !== 'crashesBeforeCommit') {
      const lastOffsets = checkpoint.lists.map((records) =>
        records.reduce((_, record) => this.topic(record.topic).send(record), -1),
      );
      for (const { log } of sources) {
        log.committedOffset = checkpoint.offsets.get(log.topic) ?? 0;
        log.metadata = checkpoint.metadata.get(log.topic);
      }
      addStreamsCounters(this.counters, checkpoint.counters);
      this.counters.commits++;
      if (fault !== 'crashesAfterCommit') await checkpoint.apply(lastOffsets);
    }
    if (fault === undefined) return;
    task.state.end();
    slot.running = undefined;
    this.#currentPlan = this.#newPlan();
    if (fault === 'rebalances')
      [slot.storage, slot.earlierStorage] = [slot.earlierStorage, slot.storage];
    if (fault === 'lostStateDirectories') slot.storage = this.#newStorage();
  }

  async #start({ stageIndex, partition, storage }: Slot): Promise<Running> {
    const plan = this.#currentPlan;
    const stage = plan.stages[stageIndex];
    if (stage === undefined || [...plan.topics.keys()].some((topic) => !this.topics.has(topic)))
      throw topologyError('the function must build the same topology each time, with the same id');
    const localStore = (changelog: string): LocalStateStore => storage.open(changelog, partition);
    for (const changelog of stage.changelogs) {
      const { records } = this.topic(changelog).partition(partition);
      const tail = records.slice(localStore(changelog).position()?.offset);
      const changes = tail.map(({ key, value }) => ({
        key: String(key),
        value: value && String(value),
      }));
      await localStore(changelog).write(changes, {
        offset: records.length,
        currentMs: this.#wallMs,
      });
    }
    const sources = stage.sources.map(
      ({ topic }) => new InMemoryPartitionReader(this.topic(topic).partition(partition)),
    );
    return { sources, task: new StreamTask(plan, { stage, partition, sources, localStore }, this) };
  }

  #newStorage(): InMemoryStateStoreBackend {
    return new InMemoryStateStoreBackend(this.#faults && FAULTY.keysInMemoryMax);
  }
}

/** Sorts the sub-topologies so that the one that writes a repartition topic runs before the one that reads it. */
function writersFirst(plan: TopologyPlan): (readonly [number, SubTopology])[] {
  const depthOf = (stage: SubTopology): number => {
    const found = new Set([stage]);
    for (const { sources } of found)
      for (const source of sources)
        if (source.kind === 'repartition') found.add(plan.subTopologyOf(source.writer));
    return found.size;
  };
  return [...plan.stages.entries()].sort(([, a], [, b]) => depthOf(a) - depthOf(b));
}
