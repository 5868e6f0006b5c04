/**
 * A task processes one partition of a sub-topology. It reads its inputs in timestamp order, and
 * buffers outputs and state changes until the next commit. It has no rollback: if a commit fails,
 * the task is replaced by a new one.
 */
import { assert } from '@relevo/base/assert';
import type { PreparedRecord } from '@relevo/client/internal';
import { StreamsWorkCounters } from '../metrics.ts';
import { NO_EVENT_TIME } from '../operators/operator.ts';
import type { StreamEvent } from '../operators/operator.ts';
import type { LocalStateStore } from '../state/local-store.ts';
import { TaskStateStore } from '../state/store.ts';
import { parentStepsOf } from '../topology/graph.ts';
import type { TopologyStep } from '../topology/graph.ts';
import type { TopologyPlan, SubTopology } from '../topology/plan.ts';
import { WatermarkAnnouncer } from './watermark-announcer.ts';
import { RECORD_HOLD_BACK_MAX_MS } from './input.ts';
import type { TaskInput, StreamInputPartitionReader } from './input.ts';
import { RepartitionInput } from './repartition-input.ts';
import { TopologyStepNode } from './step-node.ts';
import { StreamTaskSharedContext } from './task-state.ts';
import type { StreamTaskHost } from './task-state.ts';
import { TopicInput } from './topic-input.ts';

export interface StreamTaskParts {
  readonly stage: SubTopology;
  readonly partition: number;
  /** The input partitions, positioned at their committed offsets. */
  readonly sources: readonly StreamInputPartitionReader[];
  /** Returns the local store for a changelog topic, already restored to match the committed input offsets. */
  localStore(changelog: string): LocalStateStore;
}

/** A task's outputs, state changes and offsets, to be committed in one transaction. */
export interface StreamTaskCheckpoint {
  /** One list of changelog records for each store, and then one list of all other records. */
  readonly lists: readonly (readonly PreparedRecord[])[];
  /** The metadata to commit with each source's offset, by topic. */
  readonly metadata: ReadonlyMap<string, string>;
  readonly offsets: ReadonlyMap<string, number>;
  readonly counters: StreamsWorkCounters;
  /** Updates the local stores after the commit. `lastOffsets` has each changelog's last written offset, or -1. */
  apply(lastOffsets: readonly number[]): Promise<void>;
}

export class StreamTask {
  readonly state: StreamTaskSharedContext;
  /** The task's inputs. Tables come first, so that their updates are processed before events with the same time. */
  readonly inputs: TaskInput[] = [];
  /** Records of input topics with a later time than this are not taken. It is set while the instance closes. */
  holdAfterMs: number = Infinity;
  readonly #plan: TopologyPlan;
  readonly #nodes = new Map<TopologyStep, TopologyStepNode>();
  readonly #stores = new Map<string, TaskStateStore>();
  readonly #announcers: WatermarkAnnouncer[] = [];
  /**
   * Whether to delay table updates briefly. Stream events arrive later if they pass through a
   * repartition topic, and should not be joined with a row that is newer than they are.
   */
  readonly #delaysTableUpdates: boolean;
  readonly #mayOvertake: boolean;
  #checkpointed: string;
  #lastTaken: TaskInput | undefined;
  /** The time of the last record that `holdAfterMs` has held back. No input had an older one. */
  #heldMs = NO_EVENT_TIME;

  constructor(plan: TopologyPlan, parts: StreamTaskParts, host: StreamTaskHost) {
    this.#plan = plan;
    this.state = new StreamTaskSharedContext(plan.graph.settings, host, parts.partition);
    for (const step of parts.stage.steps) this.#addNode(step, parts);
    for (const stage of plan.stages) {
      for (const source of stage.sources) {
        if (source.kind !== 'repartition') continue;
        const writer = this.#nodes.get(source.writer);
        if (writer)
          this.#announcers.push(new WatermarkAnnouncer(writer, source, stage, plan, this.inputs));
      }
    }
    this.#mayOvertake = plan.mayReorder(parts.stage);
    this.#delaysTableUpdates =
      host.isRealTime &&
      this.inputs.some(
        (input) => input instanceof RepartitionInput && !input.isTable && !input.isLoop,
      );
    this.#checkpointed = this.#progress();
    this.#advanceTime(NO_EVENT_TIME);
  }

  /** Whether the task is waiting for asynchronous work, after which it wakes its host. */
  get isWaiting(): boolean {
    return (
      this.state.eventsInFlight > 0 || [...this.#nodes.values()].some(({ isLoading }) => isLoading)
    );
  }

  get needsCheckpoint(): boolean {
    return this.state.isFull && this.state.eventsInFlight === 0;
  }

  /** Processes records while `mayGoOn` allows it. True: there may be more to do. Throws if the task has failed. */
  run(mayGoOn: () => boolean): boolean {
    const { state } = this;
    state.wallMs = state.host.wallMs();
    if (state.stepsWithDueTimers > 0) for (const node of this.#nodes.values()) node.catchUp();
    let hasMore: boolean;
    do hasMore = state.hasRoom && state.stepsWithDueTimers === 0 && this.#processOldestEvent();
    while (hasMore && mayGoOn());
    if (!hasMore) this.#advanceTime(NO_EVENT_TIME);
    if (state.failure !== undefined) throw state.failure;
    return hasMore;
  }

  /** Announces the task's progress to the readers of its repartition topics, if due. Call it before `checkpoint`. */
  announce({ isLeaving }: { readonly isLeaving: boolean }): void {
    if (this.state.eventsInFlight > 0) return;
    for (const announcer of this.#announcers) announcer.announce(isLeaving, this.#heldMs);
  }

  /**
   * Collects the work to commit. Returns undefined if nothing is new or if events are in flight; in
   * the latter case, the task takes no records until the next call. Throws like `run`.
   */
  checkpoint(): StreamTaskCheckpoint | undefined {
    const { state } = this;
    if (state.failure !== undefined) throw state.failure;
    state.isDraining = state.eventsInFlight > 0;
    if (state.isDraining) return undefined;
    const progress = this.#progress();
    if (state.bytes === 0 && state.records.length === 0 && progress === this.#checkpointed)
      return undefined;
    const { records, counters, partition } = state;
    const currentMs = state.host.wallMs();
    const sealed = [...this.#stores].map(([topic, store]) => ({
      topic,
      store,
      changes: store.seal(),
    }));
    this.#checkpointed = progress;
    state.records = [];
    state.counters = new StreamsWorkCounters();
    state.bytes = 0;
    return {
      counters,
      metadata: new Map(this.inputs.map(({ source, metadata }) => [source.topic, metadata])),
      offsets: new Map(this.inputs.map(({ source, offset }) => [source.topic, offset])),
      lists: [
        ...sealed.map(({ topic, changes }) =>
          changes.map(({ key, value }) => state.internalRecord(topic, partition, key, value)),
        ),
        records,
      ],
      async apply(lastOffsets) {
        for (const [index, { store, changes }] of sealed.entries()) {
          if (changes.length > 0) {
            const offset = Math.max(
              (lastOffsets[index] ?? -1) + 1,
              store.local.position()?.offset ?? 0,
            );
            await store.local.write(changes, { offset, currentMs });
          }
          store.applied();
        }
      },
    };
  }

  /** Processes the oldest event of all inputs. Returns false if no record can be taken now. */
  #processOldestEvent(): boolean {
    const { state, inputs } = this;
    let oldest: TaskInput | undefined;
    let oldestMs = Infinity;
    let event: StreamEvent | undefined;
    let empty: TaskInput[] | undefined;
    let hasOnlyRows = true;
    for (const input of inputs) {
      const head = input.peek();
      if (head === 'skipped') return true;
      if (head === undefined) {
        (empty ??= []).push(input);
        continue;
      }
      hasOnlyRows &&= input.isTable;
      if (input.orderMs >= oldestMs) continue;
      oldest = input;
      oldestMs = input.orderMs;
      event = head;
    }
    if (state.isOver) return false;
    if (oldest === undefined || event === undefined) return this.#advanceToSlowestInput();
    if (empty !== undefined)
      for (const input of empty) if (input.mayBring(oldestMs)) return this.#advanceToSlowestInput();
    if (
      this.#delaysTableUpdates &&
      hasOnlyRows &&
      Math.abs(state.wallMs - oldestMs) < RECORD_HOLD_BACK_MAX_MS
    )
      return this.#advanceToSlowestInput();
    if (oldestMs > this.holdAfterMs && oldest instanceof TopicInput) {
      this.#heldMs = oldestMs;
      return this.#advanceToSlowestInput();
    }
    // Advance the other inputs first, so that timers fire in time order with all events.
    for (const input of inputs) if (input !== oldest) input.advanceTime(oldestMs);
    // Before switching to another input, wait for running async calls. Otherwise their events could
    // be overtaken, or be joined with a table row that is newer than they are.
    if (
      state.eventsInFlight > 0 &&
      oldest !== this.#lastTaken &&
      (this.#mayOvertake || oldest.isTable || this.#lastTaken?.isTable)
    )
      return false;
    oldest.advanceTime(oldestMs, event);
    if (state.stepsWithDueTimers > 0) return false;
    this.#lastTaken = oldest;
    state.isEventAhead = oldest.isAhead;
    oldest.take(event);
    state.isEventAhead = false;
    return true;
  }

  /** Advances event time to that of the slowest input. It is called when there is no event to process. */
  #advanceToSlowestInput(): false {
    this.#advanceTime(Math.min(...this.inputs.map(({ reachedMs }) => reachedMs)));
    return false;
  }

  #advanceTime(untilMs: number): void {
    for (const input of this.inputs) input.advanceTime(untilMs);
  }

  #progress(): string {
    return this.inputs.map(({ offset, metadata }) => `${offset}${metadata}`).join();
  }

  #addNode(step: TopologyStep, parts: StreamTaskParts): void {
    const plan = this.#plan;
    let store: TaskStateStore | undefined;
    if (step.store !== undefined) {
      const changelog = plan.graph.internalTopic(step.store, 'changelog');
      store = new TaskStateStore(parts.localStore(changelog), this.state);
      this.#stores.set(changelog, store);
    }
    const node = new TopologyStepNode(
      step,
      this.state,
      parentStepsOf(step).flatMap((parent) => this.#nodes.get(parent) ?? []),
      store,
    );
    this.#nodes.set(step, node);
    const { reads } = step;
    if (reads === undefined) return;
    const source = parts.sources.find(({ topic }) => topic === reads.topic);
    assert(source !== undefined, 'a task has its partition of each topic');
    const input =
      reads.kind === 'input'
        ? new TopicInput(source, node, reads, plan)
        : new RepartitionInput(source, node, reads, plan);
    if (input.isTable) this.inputs.unshift(input);
    else this.inputs.push(input);
  }
}
