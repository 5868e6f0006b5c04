/**
 * Reads one partition of a repartition topic. It merges the events of the upstream tasks by time,
 * and keeps each task's order. Its watermark is the lowest of theirs.
 *
 * The oldest queued event is processed once no upstream task can still send an older one: each has
 * either passed that time, or reported that it has no more input. That report expires unless it is
 * repeated, because a task that has crashed cannot tell us about new input.
 */
import { NO_EVENT_TIME, createResultEvent } from '../operators/operator.ts';
import type { StreamEvent } from '../operators/operator.ts';
import type { RepartitionTopic } from '../topology/graph.ts';
import { MERGED_UPSTREAM_TASKS_MAX } from '../topology/plan.ts';
import type { TopologyPlan } from '../topology/plan.ts';
import { watermarkResendIntervalMs } from './watermark-announcer.ts';
import type { TaskInput, StreamInputPartitionReader } from './input.ts';
import { decodeRepartitionValue, foreignRepartitionRecordError } from './repartition-format.ts';
import { decodeUpstreamProgress, encodeUpstreamProgress } from './repartition-metadata.ts';
import type { TopologyStepNode } from './step-node.ts';
import { UpstreamQueues } from './upstream-queues.ts';
import type { QueuedRepartitionEvent, UpstreamTask } from './upstream-queues.ts';

const RENEWALS_PER_LEASE = 3;
/** `peek` returns after reading this many records without finding an event, so that other tasks can run. */
const READS_MAX = 256;

export class RepartitionInput implements TaskInput {
  readonly source: StreamInputPartitionReader;
  readonly isTable: boolean;
  /** Whether this task's own output flows back into the topic, so that waiting for upstream tasks would deadlock. */
  readonly isLoop: boolean;
  orderMs: number = NO_EVENT_TIME;
  isAhead = false;
  hasTaken = false;
  readonly #node: TopologyStepNode;
  readonly #queues: UpstreamQueues;
  readonly #planned: ReadonlySet<UpstreamTask>;
  readonly #leaseMs: number;
  #timeMs: number;
  #next: { readonly writer: UpstreamTask; readonly event: StreamEvent } | undefined;

  constructor(
    source: StreamInputPartitionReader,
    node: TopologyStepNode,
    topic: RepartitionTopic,
    plan: TopologyPlan,
  ) {
    const { task, step } = node;
    const stage = plan.subTopologyOf(step);
    const count = plan.subTopologyOf(topic.writer).partitions;
    const { timeMs, writers } = decodeUpstreamProgress(
      source.metadata,
      source.position ?? 0,
      count,
    );
    this.source = source;
    this.isTable = plan.tableTopics.has(source.topic);
    this.isLoop = plan.isLoop(stage, topic);
    this.#node = node;
    this.#queues = new UpstreamQueues(source, task, writers);
    this.#planned = new Set(writers.slice(0, count));
    this.#leaseMs = RENEWALS_PER_LEASE * watermarkResendIntervalMs(task, count, stage.partitions);
    this.#timeMs = timeMs;
    if (count > MERGED_UPSTREAM_TASKS_MAX)
      task.host.warn(`more than ${MERGED_UPSTREAM_TASKS_MAX} partitions cannot be merged by time`, {
        step: source.topic,
      });
  }

  get offset(): number {
    return this.#queues.offset;
  }

  get newestMs(): number {
    return this.#queues.newestMs;
  }

  get metadata(): string {
    return encodeUpstreamProgress(this.#timeMs, this.offset, this.#queues.writers);
  }

  get reachedMs(): number {
    const isRead = this.isLoop || this.source.lag === 0;
    let leastMs = Infinity;
    for (const writer of this.#queues.writers) {
      const isDone = isRead && !writer.isPaused && !this.#isAwaited(writer);
      leastMs = Math.min(
        leastMs,
        writer.queue.peek()?.orderMs ?? (isDone ? Infinity : boundOf(writer)),
      );
    }
    return leastMs;
  }

  peek(): StreamEvent | 'skipped' | undefined {
    if (this.#next !== undefined) return this.#next.event;
    const queues = this.#queues;
    // The events of more upstream tasks are taken in the order of their offsets.
    const isMerged = queues.writers.length <= MERGED_UPSTREAM_TASKS_MAX;
    for (let reads = 0; reads < READS_MAX; reads++) {
      const oldest = this.#oldest(isMerged);
      const first = oldest?.queue.peek();
      let needed: UpstreamTask | undefined;
      for (const writer of queues.writers) {
        if (writer.queue.size > 0 || (first && !this.#mayPrecede(writer, first, isMerged)))
          continue;
        if (!needed || queues.positionOf(writer) < queues.positionOf(needed)) needed = writer;
      }
      if (needed === undefined) return oldest && first && this.#decode(oldest, first);
      if (!queues.readFor(needed)) return undefined;
    }
    return 'skipped';
  }

  take(event: StreamEvent): void {
    if (this.#next !== undefined) this.#queues.shift(this.#next.writer);
    this.#next = undefined;
    this.hasTaken = true;
    this.#node.read(event);
  }

  mayBring(timestamp: number): boolean {
    return !this.isLoop && (this.source.lag !== 0 || this.reachedMs <= timestamp);
  }

  advanceTime(untilMs: number): void {
    let leastMs = untilMs;
    for (const { timeMs } of this.#queues.writers) leastMs = Math.min(leastMs, timeMs);
    this.#timeMs = Math.max(this.#timeMs, leastMs);
    this.#node.emitWatermark(this.#timeMs);
  }

  #isAwaited(writer: UpstreamTask): boolean {
    if (this.isLoop) return false;
    const isCurrent = this.#node.task.wallMs - writer.heardMs <= this.#leaseMs;
    // If the upstream task has reported its progress recently, wait for it unless it has caught up.
    // Without a recent report, wait for it as long as it is part of the current topology.
    return isCurrent ? !writer.isCaughtUp : this.#planned.has(writer);
  }

  /** Returns the upstream task whose next event comes first: by time if `isMerged`, and then by offset. */
  #oldest(isMerged: boolean): UpstreamTask | undefined {
    let oldest: UpstreamTask | undefined;
    let least: QueuedRepartitionEvent | undefined;
    for (const writer of this.#queues.writers) {
      const first = writer.queue.peek();
      if (first === undefined) continue;
      if (least && ((isMerged && first.orderMs - least.orderMs) || first.offset - least.offset) > 0)
        continue;
      oldest = writer;
      least = first;
    }
    return oldest;
  }

  /** Whether an upstream task with no queued events may still deliver one that must be processed before this one. */
  #mayPrecede(
    writer: UpstreamTask,
    { orderMs, offset }: QueuedRepartitionEvent,
    isMerged: boolean,
  ): boolean {
    const position = this.#queues.positionOf(writer);
    if (!isMerged || boundOf(writer) === orderMs) return position < offset;
    if (boundOf(writer) > orderMs) return false;
    const { endOffset } = this.#queues;
    return endOffset < 0 || position < endOffset || this.#isAwaited(writer);
  }

  #decode(
    writer: UpstreamTask,
    { key, headers, text, message, orderMs }: QueuedRepartitionEvent,
  ): StreamEvent | 'skipped' {
    try {
      if (message === undefined) throw foreignRepartitionRecordError();
      const { timestamp, partitionTimeMs } = message;
      const value = decodeRepartitionValue(text, message);
      const event = { key, value, timestamp, headers, partitionTimeMs, origin: undefined };
      this.orderMs = orderMs;
      this.isAhead = message.isAhead;
      this.#next = { writer, event };
      return event;
    } catch (error) {
      this.#queues.shift(writer);
      this.#node.failed(createResultEvent(key, text, 0), error);
      return 'skipped';
    }
  }
}

/** The earliest event time that we still expect from this upstream task. */
const boundOf = ({ watermarkMs, reachedMs }: UpstreamTask): number =>
  Math.max(watermarkMs, reachedMs);
