/**
 * Creates a tracing span for each record that a task reads, and ends it when the record's last
 * async call is done. We track the current span ourselves, because the tracing library's active
 * context may belong to unrelated code that woke the task.
 */
import type { PreparedRecord, RecordSpan, TracedRecord, Tracing } from '@relevo/client/internal';

interface OpenSpan {
  readonly span: RecordSpan;
  holders: number;
}

export class StreamsTraceSpans {
  readonly #tracing: Tracing;
  readonly #group: string;
  #current: OpenSpan | undefined;

  constructor(tracing: Tracing, group: string) {
    this.#tracing = tracing;
    this.#group = group;
  }

  process(record: TracedRecord, work: () => void): void {
    this.#runIn({ span: this.#tracing.begin(this.#group, record), holders: 1 }, work);
  }

  /** Keeps the current span open during an async call, until the returned function has run its callback. */
  hold(): ((work: () => void) => void) | undefined {
    const open = this.#current;
    if (open === undefined) return undefined;
    open.holders++;
    return (work) => this.#runIn(open, work);
  }

  /** Adds the current span's trace context to an output record, or starts a new trace if there is no span. */
  traced(record: PreparedRecord): PreparedRecord {
    return this.#current?.span.prepared(record) ?? this.#tracing.preparedAsRoot(record);
  }

  /** Marks the current span as failed. A record that could not be deserialized gets a span here. */
  failed(record: TracedRecord | undefined, error: unknown): void {
    if (this.#current !== undefined) this.#current.span.fail(error);
    else if (record !== undefined) this.process(record, () => this.failed(record, error));
  }

  #runIn(open: OpenSpan, work: () => void): void {
    this.#current = open;
    try {
      open.span.run(work);
    } finally {
      this.#current = undefined;
      if (--open.holders === 0) open.span.end();
    }
  }
}
