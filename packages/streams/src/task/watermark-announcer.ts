/** Writes a task's event-time progress ("announcements") to all partitions of a repartition topic. */
import { NO_EVENT_TIME } from '../operators/operator.ts';
import type { RepartitionTopic } from '../topology/graph.ts';
import { upstreamStepsOf } from '../topology/graph.ts';
import type { TopologyPlan, SubTopology } from '../topology/plan.ts';
import type { TaskInput } from './input.ts';
import { encodeWatermarkAnnouncement } from './repartition-format.ts';
import type { TopologyStepNode } from './step-node.ts';
import type { StreamTaskSharedContext } from './task-state.ts';

/** The minimum time between a task's watermark records. They go to every partition, so they are expensive. */
const INTERVAL_MS = 250;
const RENEWAL_MS_MIN = 1_000;

/**
 * How often a task resends an unchanged watermark to all partitions of a repartition topic. The
 * interval grows with the number of tasks and partitions, to cap the total at 1,000 records a
 * second.
 */
export const watermarkResendIntervalMs = (
  { host, settings }: StreamTaskSharedContext,
  writers: number,
  readers: number,
): number =>
  host.isRealTime
    ? Math.max(RENEWAL_MS_MIN, settings.commitIntervalMs, writers * readers)
    : Infinity;

export class WatermarkAnnouncer {
  readonly #node: TopologyStepNode;
  readonly #topic: string;
  readonly #readers: number;
  /** The task's inputs whose events reach the repartition topic. */
  readonly #inputs: readonly TaskInput[];
  readonly #needsWatermark: boolean;
  /** Whether a window or timer feeds the repartition topic. Its results can be older than the last input read. */
  readonly #followsTimers: boolean;
  readonly #renewalMs: number;
  #last:
    | { readonly message: string; readonly isCaughtUp: boolean; readonly wallMs: number }
    | undefined;

  constructor(
    node: TopologyStepNode,
    { topic }: RepartitionTopic,
    reader: SubTopology,
    plan: TopologyPlan,
    inputs: readonly TaskInput[],
  ) {
    const stage = plan.subTopologyOf(node.step);
    const upstream = upstreamStepsOf(node.step).filter((step) => stage.steps.includes(step));
    this.#node = node;
    this.#topic = topic;
    this.#readers = reader.partitions;
    this.#inputs = inputs.filter(({ source }) =>
      upstream.some(({ reads }) => reads?.topic === source.topic),
    );
    this.#followsTimers = upstream.some(({ hasTimers }) => hasTimers);
    this.#needsWatermark =
      plan.timePeers.has(topic) || reader.sources.length > 1 || this.#followsTimers;
    this.#renewalMs = watermarkResendIntervalMs(node.task, stage.partitions, reader.partitions);
  }

  /**
   * Writes the task's watermark to all partitions, if due. `isLeaving` says that the task is being
   * revoked, and `heldMs` is the time of the next record if a closing task holds it back.
   */
  announce(isLeaving: boolean, heldMs: number): void {
    const { task, watermarkMs } = this.#node;
    const reachedMs =
      isLeaving || task.stepsWithDueTimers > 0
        ? NO_EVENT_TIME
        : Math.max(heldMs, Math.min(...this.#inputs.map((input) => input.reachedMs)));
    const isCaughtUp = reachedMs === Infinity;
    const message = encodeWatermarkAnnouncement(
      task.partition,
      this.#needsWatermark ? watermarkMs : NO_EVENT_TIME,
      this.#followsTimers && !isCaughtUp ? NO_EVENT_TIME : reachedMs,
    );
    const wallMs = task.host.wallMs();
    if (this.#last?.isCaughtUp === isCaughtUp) {
      const intervalMs = task.host.isRealTime ? INTERVAL_MS : 0;
      // Use the absolute value, in case the system clock was set back.
      const elapsedMs = Math.abs(wallMs - this.#last.wallMs);
      if (elapsedMs < (message === this.#last.message ? this.#renewalMs : intervalMs)) return;
    }
    this.#last = { message, isCaughtUp, wallMs };
    for (let partition = 0; partition < this.#readers; partition++)
      task.records.push(task.internalRecord(this.#topic, partition, null, message));
  }
}
