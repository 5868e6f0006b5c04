/**
 * Joins two streams. Records are stored in time buckets as wide as the join window, so all matches
 * of a record are in two buckets. In the store's keys below, SIDE is 0 (left) or 1 (right), and
 * INDEX numbers the records that have the same side, bucket and key:
 *
 *   SIDE INDEX : BUCKET : KEY    a record
 *   timer `b` KEY                a bucket's record counts; fires when the bucket can be deleted
 *   timer SIDE INDEX : KEY       a record without a match so far; fires when its window closes
 *
 * Say B matches A, but the event time of B's partition was already past A's window when B was read.
 * Then an outer join still emits A as unmatched, whichever of the two it happened to read first.
 */
import { assert } from '@relevo/base/assert';
import { applyStoreSerializer, applyStoreDeserializer } from '../codec.ts';
import type { StateStoreCodec } from '../codec.ts';
import { DeepCopiedValueSnapshot } from '../copy.ts';
import { timerKey } from '../state/timers.ts';
import type { JoinWindow } from '../windows.ts';
import type { CombineValues } from './aggregation.ts';
import { createResultEvent, requireSynchronous, currentEventTime } from './operator.ts';
import type { StreamEvent, StreamOperator, OperatorContext } from './operator.ts';
import { joinKeepsUnmatched } from './tables.ts';
import type { JoinKind } from './tables.ts';

/** A record in the join's store. `isUnmatched` marks one without a match so far, for the metric `recordsUnmatched`. */
type Stored = readonly [
  timestamp: number,
  partitionTimeMs: number,
  value: unknown,
  isUnmatched?: 1,
];
type Counts = readonly number[];

const EMPTY: Counts = [0, 0];
/** The most expired records of one key and join side to delete at once. It keeps transactions small. */
const DELETIONS_MAX = 1_000;

export class WindowJoin implements StreamOperator {
  readonly graceMs: number;
  readonly #context: OperatorContext;
  readonly #kind: JoinKind;
  readonly #window: JoinWindow;
  readonly #join: CombineValues;
  readonly #codecs: readonly StateStoreCodec[];
  readonly #bucketMs: number;

  constructor(
    context: OperatorContext,
    kind: JoinKind,
    window: JoinWindow,
    join: CombineValues,
    codecs: readonly StateStoreCodec[],
  ) {
    this.graceMs = window.graceMs;
    this.#context = context;
    this.#kind = kind;
    this.#window = window;
    this.#join = join;
    this.#codecs = codecs;
    this.#bucketMs = window.beforeMs + window.afterMs + 1;
  }

  onEvent(event: StreamEvent, side: number): void {
    const context = this.#context;
    const { timestamp, value } = event;
    const isKept = joinKeepsUnmatched(this.#kind, side);
    if (isKept && event.key === null) return this.#emitUnmatched(event, side);
    if (!context.hasKey(event)) return;
    const { key } = event;
    const timeMs = currentEventTime(event, context);
    if (!this.#isOpen(side, timestamp, timeMs)) return context.late(event);
    const partners = this.#matchingRecords(side, key, timestamp);
    const packed = applyStoreSerializer(this.#codecs[side], value);
    const isMarked = this.#kind === 'join' && partners.length === 0;
    const index = this.#add(
      side,
      key,
      isMarked ? [timestamp, timeMs, packed, 1] : [timestamp, timeMs, packed],
    );
    const other = 1 - side;
    const kept = partners.length > 1 ? new DeepCopiedValueSnapshot(value) : undefined;
    let isMatched = false;
    for (const [at, [itsTimestamp, itsTimeMs, itsValue, wasUnmatched]] of partners) {
      if (wasUnmatched) {
        const entry = recordKey(other, at, this.#bucketOf(itsTimestamp), key);
        context.store.set(entry, [itsTimestamp, itsTimeMs, itsValue]);
      }
      isMatched ||= this.#isOpen(side, timestamp, itsTimeMs);
      if (joinKeepsUnmatched(this.#kind, other) && this.#isOpen(other, itsTimestamp, timeMs)) {
        context.store.set(this.#unmatchedKey(other, at, key, itsTimestamp), undefined);
      }
      this.#emit(
        createResultEvent(key, kept ? kept.get() : value, Math.max(timestamp, itsTimestamp)),
        side,
        applyStoreDeserializer(this.#codecs[other], itsValue),
      );
    }
    if (isKept && !isMatched)
      context.timers.set(this.#unmatchedKey(side, index, key, timestamp), index);
  }

  onTimer(timeMs: number, name: string, value: unknown): void {
    if (Array.isArray(value))
      return this.#expire(timeMs / this.#bucketMs - 2, name.slice(1), value);
    const side = Number(name[0]);
    const key = name.slice(name.indexOf(':') + 1);
    const timestamp = timeMs - this.#matchWindowMs(side) - 1;
    const [, , own] = this.#read(side, Number(value), this.#bucketOf(timestamp), key);
    this.#emitUnmatched(
      createResultEvent(key, applyStoreDeserializer(this.#codecs[side], own), timestamp),
      side,
    );
  }

  /** Holds the output watermark back by the join window, as stored records can still yield results that old. */
  onWatermark(timeMs: number): void {
    this.#context.emitWatermark(timeMs - Math.max(this.#window.beforeMs, this.#window.afterMs));
  }

  #add(side: number, key: string, record: Stored): number {
    const { store, timers } = this.#context;
    const bucket = this.#bucketOf(record[0]);
    const entry = this.#bucketKey(bucket, key);
    const counts = store.get<Counts>(entry) ?? EMPTY;
    const index = counts[side] ?? 0;
    store.set(recordKey(side, index, bucket, key), record);
    timers.set(entry, counts.with(side, index + 1));
    return index;
  }

  /** Returns the other side's records within the window, with their indexes, sorted by timestamp. */
  #matchingRecords(side: number, key: string, timestamp: number): (readonly [number, Stored])[] {
    const other = 1 - side;
    const fromMs = Math.max(0, timestamp - this.#matchWindowMs(other));
    const toMs = timestamp + this.#matchWindowMs(side);
    const found: (readonly [number, Stored])[] = [];
    for (let bucket = this.#bucketOf(fromMs); bucket <= this.#bucketOf(toMs); bucket++) {
      const count = this.#context.store.get<Counts>(this.#bucketKey(bucket, key))?.[other] ?? 0;
      for (let index = 0; index < count; index++) {
        const record = this.#read(other, index, bucket, key);
        if (record[0] >= fromMs && record[0] <= toMs) found.push([index, record]);
      }
    }
    return found.sort(([, [a]], [, [b]]) => a - b);
  }

  #expire(bucket: number, key: string, counts: Counts): void {
    const { store, timers } = this.#context;
    const left = counts.map((count, side) => {
      const kept = Math.max(0, count - DELETIONS_MAX);
      for (let index = kept; index < count; index++) {
        const entry = recordKey(side, index, bucket, key);
        if (this.#kind === 'join' && store.get<Stored>(entry)?.[3]) this.#context.unmatched();
        store.set(entry, undefined);
      }
      return kept;
    });
    if (left.some((count) => count > 0)) timers.set(this.#bucketKey(bucket, key), left);
  }

  #emitUnmatched(event: StreamEvent, side: number): void {
    this.#context.unmatched();
    this.#emit(event, side, undefined);
  }

  /** Joins and emits one pair. A failure affects only this pair, not the other pairs of its records. */
  #emit({ key, value, timestamp }: StreamEvent, side: number, partner: unknown): void {
    const pair = side === 0 ? ([value, partner] as const) : ([partner, value] as const);
    try {
      this.#context.emit(
        createResultEvent(key, requireSynchronous(this.#join(...pair)), timestamp),
      );
    } catch (error) {
      this.#context.failed(createResultEvent(key, pair, timestamp), error);
    }
  }

  #read(side: number, index: number, bucket: number, key: string): Stored {
    const record = this.#context.store.get<Stored>(recordKey(side, index, bucket, key));
    assert(record !== undefined, 'a bucket has all the records that it counts');
    return record;
  }

  /** How many ms after a record of this side (0 is left, 1 is right) a matching record may be timestamped. */
  #matchWindowMs(side: number): number {
    return side === 0 ? this.#window.afterMs : this.#window.beforeMs;
  }

  #isOpen(side: number, timestamp: number, timeMs: number): boolean {
    return timeMs <= timestamp + this.#matchWindowMs(side) + this.graceMs;
  }

  #bucketOf(timestamp: number): number {
    return Math.floor(timestamp / this.#bucketMs);
  }

  #bucketKey(bucket: number, key: string): string {
    return timerKey((bucket + 2) * this.#bucketMs, `b${key}`);
  }

  #unmatchedKey(side: number, index: number, key: string, timestamp: number): string {
    return timerKey(timestamp + this.#matchWindowMs(side) + 1, `${side}${index}:${key}`);
  }
}

const recordKey = (side: number, index: number, bucket: number, key: string): string =>
  `${side}${index}:${bucket}:${key}`;
