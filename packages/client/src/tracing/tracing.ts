/** What the client tells a tracer. It has no types of OpenTelemetry, so applications need none. */
import type { PreparedRecord, RecordTracing } from '../producer/prepared-record.ts';
import type { TopicPartition } from '../topic-partition.ts';

/** A consumed record, or a job. */
export interface TracedRecord extends TopicPartition {
  readonly offset: number;
  readonly headers: readonly (readonly [name: string, value: Uint8Array | null])[];
}

export type Work<Result> = () => Result | PromiseLike<Result>;

/** The span of a consumed record. It is the parent of the spans of that record's outputs. */
export interface RecordSpan extends RecordTracing {
  run(work: () => void): void;
  fail(error: unknown): void;
  end(): void;
}

export interface Tracing extends RecordTracing {
  /** Starts the span for processing a consumed record. Unlike with `handle`, the caller must end it. */
  begin(group: string, record: TracedRecord): RecordSpan;
  /** Adds tracing to an outgoing record, without making the active span its parent. */
  preparedAsRoot(record: PreparedRecord): PreparedRecord;
  /** Runs a handler that the client calls. */
  handle<Result>(
    group: string,
    records: readonly TracedRecord[],
    work: Work<Result>,
  ): Promise<Result>;
  /** Runs the body of a loop of the application, which may have a span of its own. */
  process<Result>(records: readonly TracedRecord[], work: Work<Result>): Promise<Result>;
  transaction<Result>(work: Work<Result>): Promise<Result>;
}
