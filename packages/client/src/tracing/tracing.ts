/** What the client tells a tracer. It has no types of OpenTelemetry, so applications need none. */
import type { ConsumedRecord } from '../consumer/consumer-options.ts';
import type { PreparedRecord } from '../producer/prepared-record.ts';

export type TracedRecord = Pick<
  ConsumedRecord<unknown, unknown>,
  'topic' | 'partition' | 'offset' | 'headers'
>;

export type Work<Result> = () => Result | PromiseLike<Result>;

export interface Tracing {
  /** The record with `trace`, and with room for its context, so that checks of its size hold. */
  prepared(record: PreparedRecord): PreparedRecord;
  /** Runs a handler that the client calls. */
  handle<Result>(group: string, records: readonly TracedRecord[], work: Work<Result>): Promise<Result>;
  /** Runs the body of a loop of the application, which may have a span of its own. */
  process<Result>(records: readonly TracedRecord[], work: Work<Result>): Promise<Result>;
  transaction<Result>(work: Work<Result>): Promise<Result>;
}
