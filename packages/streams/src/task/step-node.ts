/**
 * Connects an operator to its upstream and downstream operators, and fires its timers.
 *
 * A watermark goes downstream once all timers up to it have fired. Millions can be due at once, so
 * firing pauses when the task's output buffer is full, and resumes after the next checkpoint.
 */
import { Buffer } from 'node:buffer';
import { AssertionError, assert } from '@relevo/base/assert';
import { jsonBeforeSchemaTransform } from '../codec.ts';
import { DeepCopiedValueSnapshot } from '../copy.ts';
import { checkKeyOrder } from '../key-orders.ts';
import { NO_EVENT_TIME, eventWithPreservedValue } from '../operators/operator.ts';
import type { StreamEvent, StreamOperator, OperatorContext } from '../operators/operator.ts';
import { serializeOutput } from '../output-format.ts';
import type { TaskStateStore } from '../state/store.ts';
import {
  CLOSED_WINDOW_PREFIX,
  StateStoreTimers,
  nameOfTimerKey,
  timeOfTimerKey,
} from '../state/timers.ts';
import type { TopologyStep } from '../topology/graph.ts';
import type { StreamTaskSharedContext } from './task-state.ts';

export class TopologyStepNode implements OperatorContext {
  readonly step: TopologyStep;
  readonly task: StreamTaskSharedContext;
  readonly isInterleaved: boolean;
  watermarkMs: number = NO_EVENT_TIME;
  isLoading = false;
  readonly #state:
    | {
        readonly store: TaskStateStore;
        readonly timers: StateStoreTimers;
        readonly closedWindows: StateStoreTimers;
      }
    | undefined;
  readonly #operator: StreamOperator;
  /** A copy of `step.hasTimers`, for speed: `step` objects have many shapes, so V8 reads their fields slowly. */
  readonly #hasTimers: boolean;
  readonly #hooks: {
    [Name in 'onEvent' | 'onWatermark' | 'graceMs' | 'retentionMs']: StreamOperator[Name];
  };
  readonly #parents: readonly TopologyStepNode[];
  readonly #inputs: readonly TopologyStepNode[];
  readonly #children: { readonly node: TopologyStepNode; readonly side: number }[] = [];
  #emittedMs = NO_EVENT_TIME;
  #isBehind = false;
  #hasSampledKey = false;

  constructor(
    step: TopologyStep,
    task: StreamTaskSharedContext,
    parents: readonly TopologyStepNode[],
    store: TaskStateStore | undefined,
  ) {
    this.step = step;
    this.task = task;
    this.#state = store && {
      store,
      timers: new StateStoreTimers(store),
      closedWindows: new StateStoreTimers(store, CLOSED_WINDOW_PREFIX),
    };
    this.#parents = parents;
    this.#inputs = parents.slice(0, step.inputs.length);
    for (const [side, input] of this.#inputs.entries()) input.#children.push({ node: this, side });
    this.isInterleaved =
      step.reads?.kind === 'repartition' ||
      this.#inputs.length > 1 ||
      this.#inputs.some((input) => input.isInterleaved);
    const operator = step.create(this);
    this.#operator = operator;
    this.#hasTimers = step.hasTimers === true;
    this.#hooks = {
      onEvent: operator.onEvent.bind(operator),
      onWatermark: operator.onWatermark?.bind(operator),
      graceMs: operator.graceMs,
      retentionMs: operator.retentionMs,
    };
  }

  get store(): TaskStateStore {
    assert(this.#state !== undefined, 'a step with state has a name');
    return this.#state.store;
  }

  get timers(): StateStoreTimers {
    assert(this.#state !== undefined, 'a step with timers has a name');
    return this.#state.timers;
  }

  get closedWindows(): StateStoreTimers {
    assert(this.#state !== undefined, 'a step with windows has a name');
    return this.#state.closedWindows;
  }

  /** Processes an event of the topic that this step reads. */
  read(event: StreamEvent): void {
    const { spans, partition } = this.task;
    if (spans === undefined) return this.#receive(event, 0);
    const topic = this.step.reads?.topic ?? '';
    const record = event.origin ?? { topic, partition, offset: -1, headers: event.headers };
    spans.process(record, this.#receive.bind(this, event, 0));
  }

  emit(event: StreamEvent): void {
    if (this.#children.length > 1) return this.#fanOut(event);
    this.emitTo(0, event);
  }

  emitTo(index: number, event: StreamEvent): void {
    const child = this.#children[index];
    if (child !== undefined) child.node.#receive(event, child.side);
  }

  emitWatermark(timeMs: number): void {
    if (timeMs <= this.#emittedMs) return;
    this.#emittedMs = timeMs;
    for (const { node } of this.#children) {
      let leastMs = timeMs;
      for (const input of node.#inputs) leastMs = Math.min(leastMs, input.#emittedMs);
      node.watermarkMs = leastMs;
      node.catchUp();
    }
  }

  lookUp(side: number, key: string): unknown {
    const table = this.#parents[side];
    if (table) table.#checkKey(key);
    return table && table.#operator.lookUp?.(key);
  }

  hasKey(event: StreamEvent): event is StreamEvent<string> {
    if (event.key !== null) {
      this.#checkKey(event.key);
      return true;
    }
    this.task.counters.recordsWithoutKey++;
    this.task.host.warn('leaving out records without a key', { step: this.#name });
    return false;
  }

  /** Stops the task if JSON record keys, new or stored, list the same properties in different orders, and so never match. */
  #checkKey(key: string): void {
    checkKeyOrder(this.step, key);
    if (key[0] !== '{' || this.#hasSampledKey || this.step.layout?.kind !== 'rows') return;
    this.#hasSampledKey = true;
    const { prefix } = this.step.layout;
    this.store.local
      .keys({ after: `${prefix}{`, before: `${prefix}|` }, 1)
      .then(([stored = '']) => checkKeyOrder(this.step, stored.slice(prefix.length)))
      .catch((error: unknown) => this.task.stop(error));
  }

  late(event: StreamEvent): void {
    const { writes } = this.step;
    this.task.counters.recordsLate++;
    const fate = writes === undefined ? 'are dropped' : 'go to the topic of the option late';
    this.task.host.warn(
      `records are late, and ${fate}; see the options grace, late, lateness and idle`,
      {
        step: this.#name,
      },
    );
    if (writes === undefined) return;
    this.task.write(writes, event.key, serializeOutput(jsonBeforeSchemaTransform(event)), {
      timestamp: this.task.wallMs,
      headers: [...event.headers, ['late.timestamp', Buffer.from(String(event.timestamp))]],
    });
  }

  unmatched(): void {
    this.task.counters.recordsUnmatched++;
  }

  warn(event: string, why: string, error?: unknown): void {
    this.task.host.warn(event, { step: this.#name, why }, error);
  }

  failedAgain(event: StreamEvent, error: unknown): void {
    this.task.failedAgain(this.#name, event, error);
  }

  failed(event: StreamEvent, error: unknown): void {
    if (error instanceof AssertionError) this.task.stop(error);
    else this.task.failed(this.#name, event, error);
  }

  /** Fires the due timers until the task's buffer is full. Once all have fired, emits the watermark downstream. */
  catchUp(): void {
    const { onWatermark, graceMs = 0, retentionMs } = this.#hooks;
    const dueMs = this.watermarkMs - graceMs;
    if (this.#hasTimers) {
      const isBehind =
        !this.#fireTimers(this.timers, dueMs) ||
        (retentionMs !== undefined && !this.#fireTimers(this.closedWindows, dueMs - retentionMs));
      this.task.stepsWithDueTimers += Number(isBehind) - Number(this.#isBehind);
      this.#isBehind = isBehind;
      if (isBehind) return;
    }
    if (onWatermark === undefined) this.emitWatermark(dueMs);
    else onWatermark(dueMs);
  }

  get #name(): string {
    return this.step.store ?? this.step.label;
  }

  /**
   * Sends an event to each downstream operator. If one mutates the value, or hands it to an
   * asynchronous call, the rest get copies of the original.
   */
  #fanOut(event: StreamEvent): void {
    const kept = new DeepCopiedValueSnapshot(event.value);
    const { eventsInFlight } = this.task;
    for (const [index, { node, side }] of this.#children.entries()) {
      const isInUse = this.task.eventsInFlight > eventsInFlight;
      const value = index === 0 ? event.value : isInUse ? kept.copy() : kept.get();
      node.#receive(eventWithPreservedValue(event, value), side);
    }
  }

  #receive(event: StreamEvent, side: number): void {
    try {
      this.#hooks.onEvent(event, side);
    } catch (error) {
      this.failed(event, error);
    }
    // The operator may just have set a timer that is already due, so fire it now.
    if (this.#hasTimers) this.catchUp();
  }

  /** Fires the timers up to `dueMs`. Returns false if it had to stop while more may be due. */
  #fireTimers(timers: StateStoreTimers, dueMs: number): boolean {
    const { store, task } = this;
    try {
      for (let key = timers.next(dueMs); key !== undefined; key = timers.next(dueMs)) {
        if (!task.hasRoom) return false;
        const value = store.get(key);
        store.set(key, undefined);
        if (timers === this.closedWindows)
          this.#operator.onExpired?.(timeOfTimerKey(key), nameOfTimerKey(key));
        else this.#operator.onTimer?.(timeOfTimerKey(key), nameOfTimerKey(key), value);
      }
    } catch (error) {
      task.stop(error);
    }
    if (!timers.needsLoad) return true;
    if (!this.isLoading) void this.#load(timers);
    return false;
  }

  async #load(timers: StateStoreTimers): Promise<void> {
    this.isLoading = true;
    await timers.load().catch((error: unknown) => this.task.stop(error));
    this.isLoading = false;
    this.task.host.wake();
  }
}
