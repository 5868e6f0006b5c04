/**
 * What a connector implements. It only talks to the other system: the worker shares the work, stores positions, retries,
 * and writes dead letters. After any error except those of `errors.ts`, the worker waits and begins again at the last commit.
 */
import type { ClientLogger } from '@relevo/client';

/** The default export of a connector's file. It checks its settings, and does not connect yet. */
export type ConnectorFactory<Made extends Source | Sink> = (
  settings: Readonly<Record<string, unknown>>,
  context: ConnectorContext,
) => Made | Promise<Made>;

export interface ConnectorContext {
  /** The pipeline's name. */
  readonly name: string;
  /** The folder of the pipeline file. Relative paths begin here. */
  readonly directory: string;
  /** A logger that redacts secrets. Warnings also appear in `relevo connect status`. */
  readonly logger: ClientLogger;
  /** Whether the pipeline's `encode` setting serializes record keys with a schema. */
  readonly encodesKeys?: boolean;
}

/** Something that may be a mistake, but lets the pipeline start. */
export interface CheckWarning {
  readonly warning: string;
}

export interface Connector {
  /** Tests the connection and the rights, and leaves nothing behind. Returns what it has found, or throws what is wrong. */
  check?(signal: AbortSignal): Promise<readonly (string | CheckWarning)[]>;
  /** Releases connections. */
  close?(): Promise<void>;
}

export type Headers = readonly (readonly [name: string, value: string | Uint8Array | null])[];

// --------------------------------------------------------------------------------------- sources

/** A connector that reads another system, on one worker at a time. `Position` must survive `JSON.stringify`. */
export interface Source<Position = unknown> extends Connector {
  /** If set, the source runs only on the machine with this name, and its positions belong to that machine. */
  readonly host?: string;
  /**
   * A promise that `read` yields a batch at least this often, an empty one if there is nothing new. A much
   * longer silence is then reported as a stall. Without it, a poll that hangs looks like an idle source.
   */
  readonly pollIntervalMs?: number;
  /**
   * Yields batches of records, resuming after the committed `positions`. It must return soon after
   * `signal` is aborted. Returning without an abort means that all data is read, and ends the
   * pipeline.
   */
  read(
    positions: ReadonlyMap<string, Position>,
    signal: AbortSignal,
    topics?: SourceTopics,
  ): AsyncIterable<SourceBatch<Position>>;
  /** Like `Connector.check`. It also gets the source's committed positions, if the user is allowed to read them. */
  check?(
    signal: AbortSignal,
    positions?: ReadonlyMap<string, Position>,
  ): Promise<readonly (string | CheckWarning)[]>;
  /** Reads up to `count` records without changing anything in the other system. */
  sample?(count: number, signal: AbortSignal): Promise<readonly SourceRecord[]>;
  /** Removes the state that the source keeps in the other system, so that the pipeline can start over. */
  reset?(): Promise<void>;
  verify?(verification: SourceVerification): Promise<void>;
}

/** Lets a source ask about its output topics. `topic` is the name that the source gives in `SourceRecord.topic`. */
export interface SourceTopics {
  /** Returns the topic's number of partitions, or 0 if it does not exist. */
  partitionCount(topic: string): Promise<number>;
  /** Whether this source has ever written to the topic. `isOwn` tests if a record came from this source. */
  hasWritten(topic: string, isOwn: (record: SinkRecord) => boolean): Promise<boolean>;
}

export interface SourceRecord {
  /** The topic to write to if the pipeline names none. Default: the pipeline's name. */
  readonly topic?: string;
  /** Records with the same key keep their order. */
  readonly key?: string | Uint8Array | null;
  /** Chooses the partition in place of the key, unless a transform changes the key. */
  readonly partitionKey?: string;
  /** Used if the record has no key and its topic is compacted, because such a topic needs one. */
  readonly compactionKey?: string;
  readonly value: string | Uint8Array | null;
  readonly headers?: Headers;
  /** A Date or ms since 1970 UTC. A number that looks like seconds is refused. Default: now. */
  readonly timestamp?: number | Date;
  /** Set this to a message if the input is invalid. The pipeline's `onError` setting then applies to the record. */
  readonly error?: string;
}

/** Records and positions that are committed together. About 1 MiB is a good size. */
export interface SourceBatch<Position = unknown> {
  readonly records: readonly SourceRecord[];
  /** The positions that have changed, under names that the source chooses. `null` deletes a position. */
  readonly positions?: Readonly<Record<string, Position | null>>;
  /** Called once this batch's records and positions are committed. It must not throw. */
  readonly committed?: () => void;
  /** A readable position for the status, such as "orders.log, byte 1200". */
  readonly position?: string;
  readonly lag?: { readonly amount: number; readonly unit: 'records' | 'bytes' | 'ms' };
  /** The progress of the initial copy, in rows. The total may be an estimate. */
  readonly progress?: { readonly done: number; readonly total: number };
}

// ----------------------------------------------------------------------------------------- sinks

/**
 * A connector that writes records to another system. Beware that a stalled worker may still finish
 * a write after its partition has been reassigned to another worker.
 */
export interface Sink<Row = unknown> extends Connector {
  /** The maximum number of records in one `write`. A batch also ends after about 1 MiB. Default: 2,000. */
  readonly batchRecords?: number;
  /** Converts a record to the target's format. If this throws, the pipeline's `onError` setting applies. */
  convert(record: SinkRecord): Row;
  /** For `check`: rejects if the target would refuse the row, as far as it can tell without writing. */
  checkRow?(row: Row, signal: AbortSignal): Promise<void>;
  open(partition: SinkPartition): SinkWriter<Row> | Promise<SinkWriter<Row>>;
  /** Removes the positions that the sink keeps in the target. */
  reset?(): Promise<void>;
  verify?(verification: SinkVerification<Row>): Promise<void>;
}

export interface SinkRecord {
  readonly topic: string;
  readonly partition: number;
  readonly offset: number;
  readonly timestamp: number;
  readonly key: Uint8Array | null;
  /** `null`: a tombstone. */
  readonly value: Uint8Array | null;
  readonly headers: readonly (readonly [name: string, value: Uint8Array | null])[];
}

export interface SinkPartition {
  readonly topic: string;
  /**
   * The id under which a target should store this topic's offsets. It changes when the topic is
   * recreated, promoted from a mirror or restored, each of which starts a new "timeline". The
   * worker then opens a writer for each earlier id, only to learn its `offset`.
   */
  readonly topicId: string;
  /** Returns the `topicId` that was current when this offset was written, even after a failover or restore. */
  readonly timelineAt?: (offset: number) => string;
  readonly partition: number;
  /** The committed offset. All earlier records are committed. */
  readonly offset: number;
  /** The result of `SinkWriter.checkpoint` that was committed with `offset`, or an empty string. */
  readonly checkpoint: string;
  /** Aborted when the sink must cancel its running calls for this partition. */
  readonly signal: AbortSignal;
}

/** Writes one partition. Its calls do not overlap. */
export interface SinkWriter<Row = unknown> {
  /** The next offset that the target needs, if it stores offsets with its rows. Reading begins there. */
  readonly offset?: number | undefined;
  /**
   * Writes a batch, which may be empty. `nextOffset` is the offset after it. After a
   * `RefusedError`, the worker retries each half to find the bad rows, so a refused call must write
   * nothing, or be safe to repeat.
   */
  write(rows: readonly Row[], nextOffset: number): Promise<void>;
  /** Whether to commit now. Default: every second. */
  isDue?(): boolean;
  /** Before each commit: makes all rows durable. The result, at most 1,000 characters, is committed with the offset. */
  checkpoint?(): Promise<string>;
  /** Called after each offset commit. If a crash prevents the call, the next `open` receives that checkpoint. */
  committed?(checkpoint: string): Promise<void>;
  /** After a failover or restore, searches the target for the offset to resume at. Not called if `offset` is set. */
  recover?(): Promise<number>;
  /**
   * Called after a failover or restore, on a writer for the topic's previous `topicId`, to fence
   * off the old cluster's workers. It must block further writes under that id, and store the number
   * `mark` in the target. Writers opened for that id must then report `mark` as their `offset`.
   */
  seal?(mark: number): Promise<void>;
  close?(): Promise<void>;
}

// ---------------------------------------------------------------------------------- verification

export interface Verification {
  readonly signal: AbortSignal;
  /** Reports that `count` more records or rows are identical in the topic and in the other system. */
  equal(count: number): void;
  /** Reports a difference in the record or row `what`. `missing` means that the pipeline should have written it. */
  differs(kind: 'missing' | 'extra' | 'different' | 'duplicate', what: string): void;
}

export interface SourceVerification extends Verification {
  /** Reads a whole output topic, each partition in order. `topic` is the name given in `SourceRecord.topic`. */
  read(topic: string): AsyncIterable<readonly SinkRecord[]>;
}

export interface DeliveredRange extends Pick<SinkPartition, 'topic' | 'topicId' | 'partition'> {
  /** The first offset that the topic still has. */
  readonly from: number;
  /** The committed offset. */
  readonly until: number;
  /** For each earlier `topicId`, the offset at which the partition was cut off by a failover or restore. */
  readonly timelineEnds?: ReadonlyMap<string, number>;
}

export interface SinkVerification<Row> extends Verification {
  readonly ranges: readonly DeliveredRange[];
  /** Reads a range of the topic as the rows that the target should have. Skips filtered and dead-lettered records. */
  read(range: DeliveredRange): AsyncIterable<readonly Row[]>;
}
