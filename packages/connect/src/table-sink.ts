/**
 * The extra methods of a sink that writes to a database table. Partitions only keep the records of
 * one key in order, but a TRUNCATE, a unique index or a foreign key depends on the order across
 * keys. The worker uses these methods to coordinate the partitions in those cases.
 */
import type { Buffer } from 'node:buffer';
import { z } from 'zod';
import type { SinkRowChange, SinkTableTruncatePolicy } from './changes.ts';
import type { Sink, SinkPartition, SinkWriter } from './connector.ts';
import { RefusedError } from './errors.ts';
import { durationSetting } from './pipeline/settings.ts';

export const ON_TRUNCATE_SETTING: z.ZodType<SinkTableTruncatePolicy> = z
  .enum(['refuse', 'apply', 'ignore'])
  .default('refuse');
export const CONSTRAINT_CONFLICT_TIMEOUT_SETTING: z.ZodType<number> =
  durationSetting.default(15_000);

/** A row breaks a constraint because another row exists or is missing. Later records may resolve that. */
export class ConflictError extends RefusedError {}

export interface TableSinkOptions {
  readonly onTruncate: SinkTableTruncatePolicy;
  readonly hasTablePerTopic?: boolean;
  readonly conflictTimeoutMs?: number;
}

export interface TableSink<Row extends SinkRowChange = SinkRowChange> extends Sink<Row> {
  readonly tableOptions: TableSinkOptions;
  open(partition: SinkPartition): Promise<TableWriter<Row>>;
}

export const isTableSink = (sink: Sink): sink is TableSink => 'tableOptions' in sink;

/** The next offset for each partition of one topic. */
export type PartitionOffsets = ReadonlyMap<number, number>;

export interface TableWriter<Row extends SinkRowChange = SinkRowChange> extends SinkWriter<Row> {
  readonly offset: number;
  /** Holds records that violate a unique index or foreign key, for a later retry. Only some targets need it. */
  readonly deferred?: ConstraintDeferredRecordStore<Row> | undefined;
  storedOffsets(): Promise<PartitionOffsets>;
  /**
   * Empties the table, drops the records that await a retry, and sets all partitions' offsets. That
   * fences the writers whose offsets changed. Returns false if it must be called again.
   */
  truncate(offsets: PartitionOffsets): Promise<boolean>;
}

export interface StoredDeferredRecord {
  /** A random id, which is new each time that the record is set aside for a retry. */
  readonly id: string;
  readonly bytes: Buffer;
}

/** The records of one key that were set aside after a constraint violation, oldest first. */
export interface DeferredRecordsOfKey<Row = SinkRowChange> {
  readonly ids: readonly string[];
  readonly rows: readonly Row[];
}

export interface TableApplyOptions {
  /** Whether to clear the rows' old unique values first, so that two rows can swap their values. */
  readonly vacate: boolean;
  /** When to stop trying rows one by one, in `performance.now()` time. Rows not tried by then count as failed. */
  readonly endMs?: number;
}

/** Stores, in the target database, a topic's records that violate a constraint for now. Each write is atomic. */
export interface ConstraintDeferredRecordStore<Row = SinkRowChange> {
  /** The batch size, in distinct keys, for retrying records that violated a constraint. */
  readonly chunkKeys: number;
  ids(): Promise<string[]>;
  read(ids: readonly string[]): Promise<StoredDeferredRecord[]>;
  /** Returns an id for each row. Two rows get the same id if the target considers their keys equal. */
  identify(rows: readonly Row[]): Promise<unknown[]>;
  write(
    rows: readonly Row[],
    deferred: readonly StoredDeferredRecord[],
    nextOffset: number,
  ): Promise<void>;
  /**
   * Retries stored records, grouped by key: writes their rows to the table and removes them from
   * this store, atomically. Returns an error for each rejected group, by index; if there are any,
   * nothing was written. Returns undefined if another worker has already written one of the
   * records.
   */
  apply(
    groups: readonly DeferredRecordsOfKey<Row>[],
    options: TableApplyOptions,
  ): Promise<ReadonlyMap<number, unknown> | undefined>;
}
