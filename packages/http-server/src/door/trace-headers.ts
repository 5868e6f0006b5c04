/** Reads W3C Trace Context from the headers of a request. */
import type { IncomingHttpHeaders } from 'node:http';
import { TRACE_STATE_LENGTH_MAX } from '@relevo/http-api/limits';
import type { TraceContext } from '@relevo/services/relay/records';

/**
 * Matches a `traceparent` header: version, trace id, span id and flags. Versions after 00 may have
 * more fields.
 */
const PARENT =
  /^(?!ff|00.{54})[\da-f]{2}(-(?!0{32})[\da-f]{32}-(?!0{16})[\da-f]{16}-[\da-f]{2})(-|$)/;

export function parseTraceHeaders(
  headers: IncomingHttpHeaders,
  warn: (warning: string) => void,
): TraceContext | undefined {
  const { traceparent, tracestate = '' } = headers;
  if (traceparent === undefined) return undefined;
  const [, ids] = PARENT.exec(traceparent.toString()) ?? [];
  if (ids === undefined) {
    warn(
      'the header traceparent is not valid, and was not stored: send 00-TRACE-SPAN-FLAGS, with 32, 16 and 2 lowercase hex digits',
    );
    return undefined;
  }
  let state = tracestate.toString();
  if (state.length > TRACE_STATE_LENGTH_MAX) {
    state = state.slice(0, Math.max(0, state.lastIndexOf(',', TRACE_STATE_LENGTH_MAX)));
    warn(`the entries of tracestate beyond ${TRACE_STATE_LENGTH_MAX} characters were not stored`);
  }
  return {
    headers: { traceparent: `00${ids}`, ...(state !== '' && { tracestate: state }) },
    onNoRoom: () =>
      warn(
        "traceparent was not stored in all records, because the topic's max.message.bytes leaves no room: send fewer or smaller records",
      ),
  };
}
