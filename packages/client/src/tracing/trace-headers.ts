/** W3C Trace Context in the headers of a record. `traceparent` is VERSION-TRACE-SPAN-FLAGS, in hex. */
import { createTraceState, isSpanContextValid } from '@opentelemetry/api';
import type { SpanContext } from '@opentelemetry/api';
import { utf8Decode, utf8Encode } from '@relevo/base/bytes';
import type { HeaderInput } from '@relevo/record/batch-builder';

const PARENT = 'traceparent';
const STATE = 'tracestate';
/** Matches a W3C `traceparent` header. Format versions after 00 may append further fields. */
const PARENT_FORMAT = /^(?!ff)([\da-f]{2})-([\da-f]{32})-([\da-f]{16})-([\da-f]{2})(-.*)?$/;

/** Reads the trace context from record headers. Returns undefined if there is no valid one. */
export function extractTraceContext(headers: readonly HeaderInput[]): SpanContext | undefined {
  const [, version, traceId = '', spanId = '', flags = '', more] =
    PARENT_FORMAT.exec(textOf(headers, PARENT)) ?? [];
  const found = { traceId, spanId, traceFlags: Number.parseInt(flags, 16), isRemote: true };
  if (!isSpanContextValid(found) || (version === '00' && more !== undefined)) return undefined;
  const state = textOf(headers, STATE);
  return state === '' ? found : { ...found, traceState: createTraceState(state) };
}

/** Returns the headers with this trace context in place of any earlier one. */
export function withTraceContext(
  headers: readonly HeaderInput[],
  { traceId, spanId, traceFlags, traceState }: SpanContext,
): readonly HeaderInput[] {
  const all = withoutTraceContext(headers);
  const flags = traceFlags.toString(16).padStart(2, '0');
  all.push([PARENT, utf8Encode(`00-${traceId}-${spanId}-${flags}`)]);
  const state = traceState?.serialize() ?? '';
  if (state !== '') all.push([STATE, utf8Encode(state)]);
  return all;
}

export const withoutTraceContext = (headers: readonly HeaderInput[]): HeaderInput[] =>
  headers.filter(([name]) => name !== PARENT && name !== STATE);

function textOf(headers: readonly HeaderInput[], wanted: string): string {
  const value = headers.findLast(([name]) => name === wanted)?.[1];
  return value ? utf8Decode(value) : '';
}
