/**
 * One partition of a stage. It reads its inputs in the order of their timestamps, and collects outputs and changes of state
 * for a checkpoint. It never takes anything back: if a checkpoint is not committed, the task is replaced by a new one.
 */
import { assert } from '@relevo/base/assert';
import type { PreparedRecord } from '@relevo/client/producer/prepared-record';
import { Counters } from '../metrics.ts';
import { NO_TIME } from '../operators/operator.ts';
import type { Event } from '../operators/operator.ts';
import type { LocalStore } from '../state/local-store.ts';
import { Store } from '../state/store.ts';
import { parentsOf } from '../topology/graph.ts';
import type { Step } from '../topology/graph.ts';
import type { Plan, Stage } from '../topology/plan.ts';
import type { Input, RecordSource } from './input.ts';
import { encodeWatermark } from './repartition-format.ts';
import { RepartitionInput } from './repartition-input.ts';
import { StepNode } from './step-node.ts';
import { TaskState } from './task-state.ts';
import type { TaskHost } from './task-state.ts';
import { TopicInput } from './topic-input.ts';

export interface TaskParts {
  readonly stage: Stage;
  readonly partition: number;
  /** At their committed offsets. */
  readonly sources: readonly RecordSource[];
  /** Restored up to the same transaction. */
  localStore(changelog: string): LocalStore;
}

/** To be committed in one transaction, with the sources' positions at the time of the checkpoint. */
export interface Checkpoint {
  /** The changes of each store, and last all other records. */
  readonly lists: readonly (readonly PreparedRecord[])[];
  /** Of each source's offset, by topic. */
  readonly metadata: ReadonlyMap<string, string>;
  readonly counters: Counters;
  /** Only after the commit: writes the local stores. It gets the offset of each list's last record; -1: not known. */
  apply(lastOffsets: readonly number[]): Promise<void>;
}

export class Task {
  readonly state: TaskState;
  /** Those of tables come first, so that they win when timestamps are equal. */
  readonly inputs: Input[] = [];
  readonly #plan: Plan;
  readonly #nodes = new Map<Step, StepNode>();
  readonly #stores = new Map<string, Store>();
  /** The last watermark that was written to each repartition topic. */
  readonly #announced = new Map<string, string>();
  #checkpointed: string;
  #lastTaken: Input | undefined;

  constructor(plan: Plan, parts: TaskParts, host: TaskHost) {
    this.#plan = plan;
    this.state = new TaskState(plan.graph.settings, host, parts.partition);
    for (const step of parts.stage.steps) this.#addNode(step, parts);
    this.#checkpointed = this.#progress();
    this.#advanceTime();
  }

  /** It goes on by itself, and then wakes its host. */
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
    if (state.stepsBehind > 0) for (const node of this.#nodes.values()) node.catchUp();
    let hasMore: boolean;
    do hasMore = state.hasRoom && state.stepsBehind === 0 && this.#step();
    while (hasMore && mayGoOn());
    if (!hasMore) this.#advanceTime();
    if (state.failure !== undefined) throw state.failure;
    return hasMore;
  }

  /** Writes its watermark to all partitions of its repartition topics, if their readers need it and it has changed. */
  announce(): void {
    const { state } = this;
    const { stages, timePeers } = this.#plan;
    const isIdle = state.stepsBehind === 0 && state.eventsInFlight === 0;
    const isCaughtUp = isIdle && this.inputs.every((input) => !input.mayBring(Infinity));
    for (const { sources, partitions } of stages) {
      for (const source of sources) {
        const writer = source.kind === 'repartition' ? this.#nodes.get(source.writer) : undefined;
        if (writer === undefined) continue;
        const watermarkMs =
          timePeers.has(source.topic) || sources.length > 1 ? writer.watermarkMs : NO_TIME;
        const message = encodeWatermark(state.partition, watermarkMs, isCaughtUp);
        if (this.#announced.get(source.topic) === message) continue;
        this.#announced.set(source.topic, message);
        for (let partition = 0; partition < partitions; partition++)
          state.records.push(state.internalRecord(source.topic, partition, null, message));
      }
    }
  }

  /** Undefined: there is nothing new, or events are in flight. Then it takes no more until it is asked again. Throws like `run`. */
  checkpoint(): Checkpoint | undefined {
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
    state.counters = new Counters();
    state.bytes = 0;
    return {
      counters,
      metadata: new Map(this.inputs.map(({ source, metadata }) => [source.topic, metadata])),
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

  /** False: no record can be taken now. */
  #step(): boolean {
    const { state, inputs } = this;
    let oldest: Input | undefined;
    let oldestMs = Infinity;
    let event: Event | undefined;
    let empty: Input[] | undefined;
    for (const input of inputs) {
      const head = input.peek();
      if (head === 'skipped') return true;
      if (head === undefined) {
        (empty ??= []).push(input);
        continue;
      }
      // A row from the future would hold back all rows behind it.
      const isWrong =
        head.timestamp > state.wallMs && this.#plan.tableTopics.has(input.source.topic);
      const turnMs = isWrong ? NO_TIME : head.timestamp;
      if (turnMs >= oldestMs) continue;
      oldest = input;
      oldestMs = turnMs;
      event = head;
    }
    if (oldest === undefined || event === undefined || state.isOver) return false;
    if (empty !== undefined) for (const input of empty) if (input.mayBring(oldestMs)) return false;
    // Events in an asynchronous step must meet the table as it is now.
    if (state.eventsInFlight > 0 && oldest !== this.#lastTaken && this.#isTableInvolved(oldest))
      return false;
    oldest.advanceTime(event);
    if (state.stepsBehind > 0) return false;
    this.#lastTaken = oldest;
    oldest.take(event);
    return true;
  }

  #isTableInvolved(next: Input): boolean {
    return [next, this.#lastTaken].some(
      (input) => input && this.#plan.tableTopics.has(input.source.topic),
    );
  }

  #advanceTime(): void {
    for (const input of this.inputs) input.advanceTime();
  }

  #progress(): string {
    return this.inputs.map(({ source, metadata }) => `${source.position}${metadata}`).join();
  }

  #addNode(step: Step, parts: TaskParts): void {
    const plan = this.#plan;
    let store: Store | undefined;
    if (step.store !== undefined) {
      const changelog = plan.graph.internalTopic(step.store, 'changelog');
      store = new Store(parts.localStore(changelog), this.state);
      this.#stores.set(changelog, store);
    }
    const node = new StepNode(
      step,
      this.state,
      parentsOf(step).flatMap((parent) => this.#nodes.get(parent) ?? []),
      store,
    );
    this.#nodes.set(step, node);
    const { reads } = step;
    if (reads === undefined) return;
    const source = parts.sources.find(({ topic }) => topic === reads.topic);
    assert(source !== undefined, 'a task has its partition of each topic');
    const input =
      reads.kind === 'input'
        ? new TopicInput(source, node, reads, parts.stage.partitions)
        : new RepartitionInput(
            source,
            node,
            plan.stageOf(reads.writer).partitions,
            plan.isLoop(parts.stage, reads),
          );
    if (plan.tableTopics.has(reads.topic)) this.inputs.unshift(input);
    else this.inputs.push(input);
  }
}
