/** Reads one partition of an input topic for a task: decodes its records, and tracks its event time. */
import type { Buffer } from 'node:buffer';
import { errorMessageOf } from '@relevo/base/errors';
import { RelevoError } from '@relevo/client';
import { isSchemaPending, partitionForKey, withoutSchemaIdHeaders } from '@relevo/client/internal';
import { PartitionDeserializer } from '../deserialization.ts';
import { NO_EVENT_TIME, createResultEvent, requireNonThenable } from '../operators/operator.ts';
import type { StreamEvent } from '../operators/operator.ts';
import { topologyError, upstreamStepsOf } from '../topology/graph.ts';
import type { InputTopic } from '../topology/graph.ts';
import type { TopologyPlan } from '../topology/plan.ts';
import { decodeRecordKeyAndValue } from '../typed-topics.ts';
import { checkedEventTime } from '../values.ts';
import { RECORD_HOLD_BACK_MAX_MS } from './input.ts';
import type { TaskInput, RawRecord, StreamInputPartitionReader } from './input.ts';
import {
  TIMESTAMP_OUTLIER_RUN_MAX,
  TIMESTAMP_LOOK_AHEAD_RECORDS,
  EventTimeLookAheadQueue,
} from './look-ahead.ts';
import { PartitionEventTimeClock } from './partition-clock.ts';
import type { TopologyStepNode } from './step-node.ts';

/** A report that a partition ends at `endOffset`, and has had no new record since the wall-clock time `sinceMs`. */
export interface IdlePartitionReport {
  readonly endOffset: number;
  readonly sinceMs: number;
  readonly peersDelayMs: number;
}

/** A record that was read ahead. It has no effect until it reaches the front of the queue. */
interface Entry {
  readonly offset: number;
  readonly timeMs: number;
  readonly readMs: number;
  /** The decoded event, or undefined for a tombstone that is skipped. */
  event: StreamEvent | undefined;
  readonly failure: RelevoError | undefined;
}

/** A record that misses the grace period by more than this is no evidence that earlier timestamps were too high. */
const STALE_MS = 60_000;
/** At a partition's start, timestamps this far below the median are taken as mistakes, such as seconds for ms. */
const STALE_AT_START_MS = 365 * 86_400_000;

export class TopicInput implements TaskInput {
  readonly source: StreamInputPartitionReader;
  readonly isTable: boolean;
  readonly clock: PartitionEventTimeClock;
  /** A report that the partition is idle. It takes effect when the task has read up to its `endOffset`. */
  quiet: IdlePartitionReport | undefined;
  orderMs: number = NO_EVENT_TIME;
  isAhead = false;
  hasTaken = false;
  readonly #node: TopologyStepNode;
  readonly #topic: InputTopic;
  readonly #partitions: number;
  readonly #deserializer: PartitionDeserializer;
  readonly #entries = new EventTimeLookAheadQueue<Entry>();
  readonly #entriesMax: number;
  /** The shortest and the longest non-zero grace period among the steps that this input feeds. */
  readonly #graceMinMs: number;
  readonly #graceMaxMs: number;
  /** The lowest timestamp among the next few records. Event time follows it, so one outlier closes no window. */
  #lowestUpcomingMs = NO_EVENT_TIME;
  #waitsForSchema = false;

  constructor(
    source: StreamInputPartitionReader,
    node: TopologyStepNode,
    topic: InputTopic,
    plan: TopologyPlan,
  ) {
    const stage = plan.subTopologyOf(node.step);
    const fed = plan.graph.steps.filter((step) => upstreamStepsOf(step).includes(node.step));
    const graces = fed.flatMap(({ graceMs }) => graceMs || []);
    const usesTime =
      stage.sources.length > 1 ||
      fed.some(({ hasTimers, reads }) => hasTimers || reads?.kind === 'repartition');
    const { timeJumpMaxMs, lateness } = node.task.settings;
    this.source = source;
    this.isTable = plan.tableTopics.has(source.topic);
    this.clock = new PartitionEventTimeClock(source.metadata, timeJumpMaxMs, lateness);
    this.#node = node;
    this.#topic = topic;
    this.#partitions = stage.partitions;
    this.#deserializer = new PartitionDeserializer(topic.options, node.task);
    // Read ahead to detect timestamp outliers, but not with `lateness: 'plain'`. That mode must be
    // repeatable, and how many later records have already arrived differs from run to run.
    this.#entriesMax = usesTime && lateness === 'lenient' ? TIMESTAMP_LOOK_AHEAD_RECORDS : 1;
    this.#graceMaxMs = Math.max(0, ...graces);
    this.#graceMinMs = Math.min(this.#graceMaxMs, ...graces);
  }

  get offset(): number {
    return this.#entries.first?.offset ?? this.source.position ?? 0;
  }

  get metadata(): string {
    return this.clock.metadata;
  }

  get reachedMs(): number {
    return this.mayBring() ? this.clock.orderMs : Infinity;
  }

  mayBring(): boolean {
    return this.#entries.size > 0 || this.source.lag !== 0;
  }

  peek(): StreamEvent | 'skipped' | undefined {
    const first = this.#readAhead() ? this.#entries.first : undefined;
    if (first === undefined) return undefined;
    if (first.event === undefined || first.failure !== undefined) {
      this.#entries.shift();
      if (first.event !== undefined) this.#node.failed(first.event, first.failure);
      this.#node.task.counters.recordsRead++;
      return 'skipped';
    }
    if (first.timeMs === NO_EVENT_TIME)
      first.event = { ...first.event, timestamp: Math.max(0, this.clock.timeMs) };
    this.#classifyTimestamp(
      first.event.timestamp,
      first.timeMs === NO_EVENT_TIME || this.#entries.isInOrder,
    );
    return this.#shouldHoldBack(first) ? undefined : first.event;
  }

  advanceTime(_untilMs: number, next?: StreamEvent): void {
    const { clock, quiet } = this;
    const { wallMs } = this.#node.task;
    if (next === undefined) {
      if (!this.mayBring()) clock.reachEnd();
      if (quiet !== undefined && this.offset >= quiet.endOffset) {
        this.quiet = undefined;
        if (clock.lastReadMs <= quiet.sinceMs)
          clock.advanceWhileIdle(quiet.sinceMs, quiet.peersDelayMs);
      }
    } else if (this.#lowestUpcomingMs > wallMs || this.#needsPrevious(next))
      clock.observeRecord(this.#lowestUpcomingMs, wallMs);
    else clock.advanceTo(Math.min(this.#lowestUpcomingMs, this.orderMs));
    this.#node.emitWatermark(clock.timeMs);
  }

  /** Whether the previous record must confirm this one's time. A partition's first has none, so a full look-ahead does. */
  #needsPrevious({ timestamp }: StreamEvent): boolean {
    const isConfirmedStart =
      this.clock.timeMs === NO_EVENT_TIME && this.#entries.size > TIMESTAMP_OUTLIER_RUN_MAX;
    return this.#lowestUpcomingMs === timestamp && !isConfirmedStart;
  }

  take({ key, value, timestamp, headers, origin, read }: StreamEvent): void {
    const { clock } = this;
    const { wallMs, counters } = this.#node.task;
    const excessMs = timestamp - this.#lowestUpcomingMs;
    if (timestamp <= wallMs) {
      if (!this.isAhead) clock.orderMs = timestamp;
      if (excessMs > 0 && excessMs <= this.#graceMinMs)
        clock.highestMs = Math.max(clock.highestMs, timestamp);
    }
    clock.read(this.#lowestUpcomingMs, wallMs);
    counters.recordsRead++;
    this.#entries.shift();
    this.hasTaken = true;
    this.#node.read({
      key,
      value,
      timestamp,
      headers,
      partitionTimeMs: clock.timeMs,
      origin,
      read,
    });
  }

  /** Fills the look-ahead queue. Returns false if it must wait for more records to be fetched or decoded. */
  #readAhead(): boolean {
    const { source } = this;
    while (this.#entries.size < this.#entriesMax) {
      const record = source.peek();
      const entry = record && this.#decode(record);
      if (entry === undefined) return record === undefined && source.lag === 0;
      this.#entries.push(entry);
      source.advance();
    }
    return true;
  }

  #classifyTimestamp(timestamp: number, isInOrder: boolean): void {
    const { timeMs, orderMs } = this.clock;
    const { wallMs } = this.#node.task;
    const entries = this.#entries;
    const previousMs = Math.max(timeMs, orderMs);
    this.#lowestUpcomingMs = timestamp;
    this.isAhead = false;
    if (!isInOrder && timestamp > timeMs) {
      const floorMs = Math.max(
        0,
        timeMs === NO_EVENT_TIME
          ? Math.min(wallMs, entries.medianMs) - STALE_AT_START_MS
          : timeMs - this.#graceMaxMs - STALE_MS,
      );
      this.#lowestUpcomingMs = Math.min(timestamp, entries.lowestUpcomingMs(floorMs));
      this.isAhead =
        this.#lowestUpcomingMs < timestamp &&
        ((timestamp > wallMs && this.#lowestUpcomingMs <= wallMs) ||
          entries.beginsOutlierRun(previousMs, floorMs));
    }
    // Choose the time by which this record is ordered among the task's inputs. If its timestamp is
    // wrongly high, a table update uses the previous record's time, and a stream event that of the
    // following records. This errs towards updating the table first, so that a join finds the row.
    if (this.isTable && (this.isAhead || timestamp > wallMs)) this.orderMs = previousMs;
    else this.orderMs = Math.min(wallMs, this.isAhead ? this.#lowestUpcomingMs : timestamp);
  }

  /**
   * Whether to wait briefly for more records before processing this one. We do so if its timestamp
   * jumps forward but is still in the past, as when a producer replays old data. Only the following
   * records can show whether that timestamp is an outlier.
   */
  #shouldHoldBack({ readMs }: Entry): boolean {
    const { host, wallMs } = this.#node.task;
    if (
      this.#entries.size > TIMESTAMP_OUTLIER_RUN_MAX ||
      this.#entriesMax === 1 ||
      !host.isRealTime
    )
      return false;
    const delayMs = readMs - this.#lowestUpcomingMs;
    return (
      delayMs > RECORD_HOLD_BACK_MAX_MS &&
      delayMs < this.clock.delayMs - RECORD_HOLD_BACK_MAX_MS &&
      Math.abs(wallMs - readMs) < RECORD_HOLD_BACK_MAX_MS
    );
  }

  /** Decodes a record. Returns undefined while an asynchronous serializer runs, or a schema is being loaded. */
  #decode(record: RawRecord): Entry | undefined {
    if (this.#waitsForSchema) return undefined;
    const { topic, partition } = this.source;
    const { offset, timestamp, headers } = record;
    // The casts are safe, because the key and value are slices of the fetched Buffer.
    const origin = {
      topic,
      partition,
      offset,
      timestamp,
      headers,
      key: record.key as Buffer | null,
      value: record.value as Buffer | null,
    };
    if (this.#topic.isKeyed && origin.key !== null) this.#checkKeyPartition(origin.key, offset);
    const readMs = this.#node.task.wallMs;
    try {
      const decoded = this.#eventOf(origin);
      if (decoded === 'pending') return undefined;
      const event = decoded.value !== null || this.#topic.options.tombstones ? decoded : undefined;
      return {
        offset,
        timeMs: event?.timestamp ?? NO_EVENT_TIME,
        readMs,
        event,
        failure: undefined,
      };
    } catch (cause) {
      if (isSchemaPending(cause)) {
        void this.#waitFor(cause.loading);
        return undefined;
      }
      const event = {
        ...createResultEvent(origin.key && String(origin.key), origin.value, timestamp),
        headers,
        origin,
      };
      const failure = new RelevoError('SERIALIZATION_FAILED', errorMessageOf(cause), { cause });
      return { offset, timeMs: NO_EVENT_TIME, readMs, event, failure };
    }
  }

  async #waitFor(loading: Promise<void>): Promise<void> {
    const { task } = this.#node;
    this.#waitsForSchema = true;
    await loading.catch((error: unknown) => task.stop(error));
    this.#waitsForSchema = false;
    task.host.wake();
  }

  #eventOf(origin: NonNullable<StreamEvent['origin']>): StreamEvent | 'pending' {
    const { definition } = this.#topic;
    const fields = definition
      ? decodeRecordKeyAndValue(definition, origin, this.#node.task.host.registry)
      : this.#deserializer.deserializeFields(origin);
    if (fields === 'pending') return fields;
    const { key, value } = fields;
    const { timestamp: extract } = this.#topic.options;
    // The user's timestamp function needs a value, so a tombstone gets no timestamp here. It later
    // gets the partition's current event time.
    const timestamp =
      extract && value === null
        ? NO_EVENT_TIME
        : checkedEventTime(
            extract ? requireNonThenable(extract(value)) : origin.timestamp,
            origin.timestamp,
            this.#node.task.wallMs,
          );
    return {
      key,
      value,
      timestamp,
      headers: definition ? withoutSchemaIdHeaders(definition, origin.headers) : origin.headers,
      partitionTimeMs: NO_EVENT_TIME,
      origin,
      read: fields.read,
    };
  }

  #checkKeyPartition(key: Buffer, offset: number): void {
    const { topic, partition } = this.source;
    const expected = partitionForKey(key, this.#partitions);
    if (expected === partition) return;
    const message =
      `the key at offset ${offset} of ${topic}-${partition} belongs in partition ${expected}: its producer uses another hash, ` +
      `as librdkafka does by default, or partitions were added; read "${topic}" with { repartition: true }`;
    this.#node.task.stop(topologyError(message));
  }
}
