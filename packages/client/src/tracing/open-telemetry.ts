/**
 * Creates spans that follow OpenTelemetry's conventions for messaging, if `tracing` is on.
 *
 * An outgoing record captures its parent span when it is serialized, but its own span starts only
 * when it is handed to the producer. So a record that is dropped in between, such as the output of
 * a failed handler, leaves no unfinished span.
 */
import {
  INVALID_SPAN_CONTEXT,
  ROOT_CONTEXT,
  SpanKind,
  SpanStatusCode,
  context,
  isSpanContextValid,
  trace,
} from '@opentelemetry/api';
import type { Attributes, Context, Span, SpanOptions } from '@opentelemetry/api';
import { errorMessageOf } from '@relevo/base/errors';
import { RelevoError } from '@relevo/client-connection/errors';
import type { PreparedRecord } from '../producer/prepared-record.ts';
import type { SendHandle } from '../producer/producer-batch.ts';
import { extractTraceContext, withTraceContext, withoutTraceContext } from './trace-headers.ts';
import type { RecordSpan, TracedRecord, Tracing, TracedWork } from './tracing.ts';

const GROUP = 'messaging.consumer.group.name';

export class OpenTelemetry implements Tracing {
  readonly #common: Attributes;

  constructor(clientId: string) {
    this.#common = { 'messaging.system': 'relevo', 'messaging.client.id': clientId };
  }

  prepared(record: PreparedRecord, parent: Context = context.active()): PreparedRecord {
    const active = trace.getSpanContext(parent) ?? INVALID_SPAN_CONTEXT;
    const given = extractTraceContext(record.headers);
    // Keep a trace header from a different trace: the application set it on purpose. A header from
    // the active trace was just copied from a consumed record, and is replaced.
    const isKept = given !== undefined && given.traceId !== active.traceId;
    const options = isKept
      ? { kind: SpanKind.CLIENT, links: [{ context: given }] }
      : { kind: SpanKind.PRODUCER };
    return {
      ...record,
      headers: isKept ? record.headers : withTraceContext(record.headers, active),
      trace: (checked, handle, accumulator) => {
        const span = this.#start(handle ? 'send' : 'create', checked.topic, options, parent);
        const headers = isKept ? checked.headers : withSpan(checked.headers, span);
        if (handle !== undefined) endWith(handle, span);
        try {
          accumulator.submit({ ...checked, headers, trace: undefined }, handle);
        } catch (error) {
          // `send` records errors on the span through its promise. `enqueue` has no promise, so do
          // it here.
          if (handle === undefined) noteError(span, error);
          throw error;
        } finally {
          if (handle === undefined) span.end();
        }
      },
    };
  }

  preparedAsRoot(record: PreparedRecord): PreparedRecord {
    return this.prepared(record, ROOT_CONTEXT);
  }

  begin(group: string, record: TracedRecord): RecordSpan {
    const span = this.#startProcessSpan([record], ROOT_CONTEXT, { [GROUP]: group });
    const inside = trace.setSpan(ROOT_CONTEXT, span);
    return {
      prepared: (output) => this.prepared(output, inside),
      run: (work) => context.with(inside, work),
      fail: (error) => noteError(span, error),
      end: () => span.end(),
    };
  }

  handle<Result>(
    group: string,
    records: readonly TracedRecord[],
    work: TracedWork<Result>,
  ): Promise<Result> {
    // Use the root context: the active one may be that of unrelated code that triggered this fetch.
    return runIn(
      this.#startProcessSpan(records, ROOT_CONTEXT, { [GROUP]: group }),
      ROOT_CONTEXT,
      work,
    );
  }

  process<Result>(records: readonly TracedRecord[], work: TracedWork<Result>): Promise<Result> {
    return runIn(this.#startProcessSpan(records, context.active(), {}), context.active(), work);
  }

  transaction<Result>(work: TracedWork<Result>): Promise<Result> {
    const parent = context.active();
    return runIn(startSpan('transaction', { attributes: this.#common }, parent), parent, work);
  }

  #startProcessSpan(records: readonly TracedRecord[], ambient: Context, more: Attributes): Span {
    const [first] = records;
    const only = records.length === 1 ? first : undefined;
    const senders = records.map(({ headers }) => extractTraceContext(headers));
    const sender = only && senders[0];
    const parent = sender ? trace.setSpanContext(ambient, sender) : ambient;
    const linked = sender ? [sender, trace.getSpanContext(ambient)] : senders;
    const options = {
      kind: SpanKind.CONSUMER,
      links: linked.flatMap((one) => (one ? [{ context: one }] : [])),
      attributes: {
        ...more,
        ...(only ? placeOf(only) : { 'messaging.batch.message_count': records.length }),
      },
    };
    const topic = records.every((one) => one.topic === first?.topic) ? first?.topic : undefined;
    return this.#start('process', topic, options, parent);
  }

  #start(
    operation: 'create' | 'send' | 'process',
    topic: string | undefined,
    options: SpanOptions,
    parent: Context,
  ): Span {
    const attributes = {
      ...this.#common,
      'messaging.operation.name': operation,
      'messaging.operation.type': operation,
      'messaging.destination.name': topic,
      ...options.attributes,
    };
    const name = topic === undefined ? operation : `${operation} ${topic}`;
    return startSpan(name, { ...options, attributes }, parent);
  }
}

/** Does not cache the tracer, because the application may register its OpenTelemetry provider later. */
const startSpan = (name: string, options: SpanOptions, parent: Context): Span =>
  trace.getTracer('@relevo/client').startSpan(name, options, parent);

/** Sets the trace headers from `span`. If that is a no-op span (no tracer provider), it removes them instead. */
const withSpan = (headers: PreparedRecord['headers'], span: Span): PreparedRecord['headers'] =>
  isSpanContextValid(span.spanContext())
    ? withTraceContext(headers, span.spanContext())
    : withoutTraceContext(headers);

async function runIn<Result>(
  span: Span,
  parent: Context,
  work: TracedWork<Result>,
): Promise<Result> {
  try {
    return await context.with(trace.setSpan(parent, span), work);
  } catch (error) {
    noteError(span, error);
    throw error;
  } finally {
    span.end();
  }
}

function endWith(handle: SendHandle, span: Span): void {
  const { resolve, reject } = handle;
  handle.resolve = (receipt) => {
    span.setAttributes(placeOf(receipt)).end();
    resolve(receipt);
  };
  handle.reject = (error) => {
    noteError(span, error);
    span.end();
    reject(error);
  };
}

function noteError(span: Span, error: unknown): void {
  const message = errorMessageOf(error);
  const name = error instanceof Error ? error.name : '_OTHER';
  span.setAttribute('error.type', error instanceof RelevoError ? error.code : name);
  span.setStatus({ code: SpanStatusCode.ERROR, message });
  span.recordException(error instanceof Error ? error : message);
}

const placeOf = ({
  partition,
  offset,
}: Pick<TracedRecord, 'partition' | 'offset'>): Attributes => ({
  'messaging.destination.partition.id': String(partition),
  ...(offset >= 0 && { 'messaging.relevo.offset': offset }),
});
