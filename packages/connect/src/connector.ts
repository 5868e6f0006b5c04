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
  /** Removes secrets. Warnings also appear in `relevo connect status`. */
  readonly logger: ClientLogger;
  /** The pipeline has `encode` for keys, so their bytes depend on a schema's version. */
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

/** Runs on one worker at a time. `Position` must survive `JSON.stringify`. */
export interface Source<Position = unknown> extends Connector {
  /** It runs only on the machine with this name, and its positions belong to that machine. */
  readonly host?: string;
  /** Continues after the committed positions. It must end soon after `signal` is aborted. If it ends earlier, the pipeline is done. */
  read(
    positions: ReadonlyMap<string, Position>,
    signal: AbortSignal,
    topics?: SourceTopics,
  ): AsyncIterable<SourceBatch<Position>>;
  /** A source's check also gets the committed positions, if it may read them. */
  check?(
    signal: AbortSignal,
    positions?: ReadonlyMap<string, Position>,
  ): Promise<readonly (string | CheckWarning)[]>;
  /** Up to `count` records, without a change in the other system. */
  sample?(count: number, signal: AbortSignal): Promise<readonly SourceRecord[]>;
  /** Removes what it keeps in the other system, so that the pipeline can begin anew. */
  reset?(): Promise<void>;
  verify?(verification: SourceVerification): Promise<void>;
}

/** What the worker knows about the topic to which records for `topic` go. */
export interface SourceTopics {
  /** It is 0 for a topic that does not exist. */
  partitionCount(topic: string): Promise<number>;
  /** Whether the source has written there, also before a reset. In a topic that may be shared, `isOwn` tells its records. */
  hasWritten(topic: string, isOwn: (record: SinkRecord) => boolean): Promise<boolean>;
}

export interface SourceRecord {
  /** Used if the pipeline names no topic. Default: the pipeline's name. */
  readonly topic?: string;
  /** Records with the same key keep their order. */
  readonly key?: string | Uint8Array | null;
  /** Chooses the partition in place of the key, unless a transform changes the key. */
  readonly partitionKey?: string;
  /** Used if the record has no key and its topic is compacted, because such a topic needs one. */
  readonly compactionKey?: string;
  readonly value: string | Uint8Array | null;
  readonly headers?: Headers;
  /** Ms since 1970 UTC. Default: now. */
  readonly timestamp?: number;
  /** Where and why the input is not valid. The record then follows `onError`. */
  readonly error?: string;
}

/** Its records and positions are committed together. About 1 MiB is a good size. */
export interface SourceBatch<Position = unknown> {
  readonly records: readonly SourceRecord[];
  /** Those that have changed, by any name. `null` deletes one. */
  readonly positions?: Readonly<Record<string, Position | null>>;
  /** Called after the commit. It must not throw. */
  readonly committed?: () => void;
  /** For people: "orders.log, byte 1200". */
  readonly position?: string;
  readonly lag?: { readonly amount: number; readonly unit: 'records' | 'bytes' | 'ms' };
  /** How far a first copy is, in rows. The total may be an estimate. */
  readonly progress?: { readonly done: number; readonly total: number };
}

// ----------------------------------------------------------------------------------------- sinks

/** The workers share the partitions. A worker that was frozen may go on with a call after another one has taken over. */
export interface Sink<Row = unknown> extends Connector {
  /** The most records in one `write`. Default: 2,000. They also end after about 1 MiB. */
  readonly batchRecords?: number;
  /** The record as the target needs it. If this throws, the record follows `onError`. */
  convert(record: SinkRecord): Row;
  /** For `check`: rejects if the target would refuse the row, as far as it can tell without writing. */
  checkRow?(row: Row, signal: AbortSignal): Promise<void>;
  open(partition: SinkPartition): SinkWriter<Row> | Promise<SinkWriter<Row>>;
  /** Removes the positions that it keeps in the target. */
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
   * The id of the topic's timeline, under which a target stores its offsets. It changes when the topic is created again,
   * promoted or restored. The worker then opens the earlier timelines once, without writing, to learn their `offset`.
   */
  readonly topicId: string;
  /** Returns the id of the timeline on which a record was written. It names the record alike in every cluster. */
  readonly timelineAt?: (offset: number) => string;
  readonly partition: number;
  /** All records before it are committed. */
  readonly offset: number;
  /** What was committed with `offset`, see `checkpoint`. Empty: nothing. */
  readonly checkpoint: string;
  /** Aborted when the writer must give up its calls. */
  readonly signal: AbortSignal;
}

/** Writes one partition. Its calls do not overlap. */
export interface SinkWriter<Row = unknown> {
  /** If the target stores offsets with its rows: the next one that it needs. Reading begins there. */
  readonly offset?: number | undefined;
  /**
   * `rows` are all that is left to write before `nextOffset`, and may be empty. After a `RefusedError`, they come again in
   * halves until the refused ones are found; so that call must have written nothing, or be harmless to repeat.
   */
  write(rows: readonly Row[], nextOffset: number): Promise<void>;
  /** Whether to commit now. Default: every second. */
  isDue?(): boolean;
  /** Before each commit: makes all rows durable. The result, at most 1,000 characters, is committed with the offset. */
  checkpoint?(): Promise<string>;
  /** After each commit. If the worker dies before, the next `open` gets the same checkpoint. */
  committed?(checkpoint: string): Promise<void>;
  /** For an earlier timeline, if the target stores no `offset`: finds the offset after the last record that it has. */
  recover?(): Promise<number>;
  /** For an earlier timeline: makes its other writers fail. From now on, each `open` of it gives `mark` as its `offset`. */
  seal?(mark: number): Promise<void>;
  close?(): Promise<void>;
}

// ---------------------------------------------------------------------------------- verification

export interface Verification {
  readonly signal: AbortSignal;
  /** Counts records or rows that are the same on both sides. */
  equal(count: number): void;
  /** `missing`: the pipeline should have written it. `what` names the record or the row. */
  differs(kind: 'missing' | 'extra' | 'different' | 'duplicate', what: string): void;
}

export interface SourceVerification extends Verification {
  /** All that is in the topic to which records for `topic` go, in the order of each partition. */
  read(topic: string): AsyncIterable<readonly SinkRecord[]>;
}

export interface DeliveredRange extends Pick<SinkPartition, 'topic' | 'topicId' | 'partition'> {
  /** The first offset that the topic still has. */
  readonly from: number;
  /** The committed offset. */
  readonly until: number;
  /** Each `topicId` under which records may have been delivered, with the offset from which the topic lacks them. */
  readonly timelineEnds?: ReadonlyMap<string, number>;
}

export interface SinkVerification<Row> extends Verification {
  readonly ranges: readonly DeliveredRange[];
  /** The rows that the target should have got: without filtered records and dead letters. */
  read(range: DeliveredRange): AsyncIterable<readonly Row[]>;
}
