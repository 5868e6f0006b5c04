/** The client's tracing interface. It uses no OpenTelemetry types, so applications need not install them. */
import type { TopicPartition } from '@relevo/client-connection/topic-partition';
import type { PreparedRecord, RecordTracing } from '../producer/prepared-record.ts';

/** A consumed record, or a job. */
export interface TracedRecord extends TopicPartition {
  readonly offset: number;
  readonly headers: readonly (readonly [name: string, value: Uint8Array | null])[];
}

export type TracedWork<Result> = () => Result | PromiseLike<Result>;

/** The span of a consumed record. It is the parent of the spans of that record's outputs. */
export interface RecordSpan extends RecordTracing {
  run(work: () => void): void;
  fail(error: unknown): void;
  end(): void;
}

export interface Tracing extends RecordTracing {
  /** Starts the span for processing a consumed record. Unlike with `handle`, the caller must end it. */
  begin(group: string, record: TracedRecord): RecordSpan;
  /** Prepares an outgoing record for tracing. Its span will not be a child of the currently active span. */
  preparedAsRoot(record: PreparedRecord): PreparedRecord;
  /** Runs a record handler in a new span, ignoring the currently active span. */
  handle<Result>(
    group: string,
    records: readonly TracedRecord[],
    work: TracedWork<Result>,
  ): Promise<Result>;
  /** Implements `Relevo.traced`: runs `work` in a new span for these records, within the caller's trace context. */
  process<Result>(records: readonly TracedRecord[], work: TracedWork<Result>): Promise<Result>;
  transaction<Result>(work: TracedWork<Result>): Promise<Result>;
}
