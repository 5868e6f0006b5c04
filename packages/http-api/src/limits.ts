/** The limits of the HTTP API. docs/reference/http.md lists them. */
const MIB = 1024 * 1024;

/** The size limit of a request body with records. `BODY_BYTES_MAX` applies to all other bodies. */
export const RECORDS_BODY_BYTES_MAX: number = 16 * MIB;
export const BODY_BYTES_MAX: number = MIB;
/** The total size of the bodies of all requests in flight on one broker. */
export const IN_FLIGHT_BODIES_BYTES_MAX: number = 256 * MIB;
/** The accepted `Content-Encoding` values. The body size limit applies both before and after decompression. */
export const CONTENT_CODINGS = ['gzip', 'deflate', 'br', 'zstd'] as const;
export const CONTENT_CODINGS_MAX = 2;
/** W3C Trace Context asks to pass on this much of `tracestate`. */
export const TRACE_STATE_LENGTH_MAX = 512;
export const JSON_VALUES_MAX = 1_000_000;
export const IDEMPOTENCY_KEY_LENGTH_MAX = 255;
/** The deepest nesting of objects and arrays in JSON. */
export const JSON_NESTING_MAX = 256;
export const HTTP_RECORDS_PER_REQUEST_MAX = 10_000;
/** The most headers in one record. `RECORD_HEADERS_PER_REQUEST_MAX` limits those of all records in a request. */
export const RECORD_HEADERS_MAX = 1_000;
export const RECORD_HEADERS_PER_REQUEST_MAX = 100_000;
/** The total size of the request headers that `keepHeaders` adds to one record. */
export const COPIED_HTTP_HEADER_BYTES_MAX: number = 8 * 1024;
export const HTTP_LONG_POLL_MAX_MS = 60_000;
/** The most partitions in a read cursor (a client's offsets in a topic), which must fit into an HTTP header. */
export const CURSOR_PARTITIONS_MAX = 2_000;
/** The most event streams that one broker serves at a time. */
export const HTTP_EVENT_STREAMS_MAX = 1_000;
export const RECORD_SEARCH_BUDGET_MAX_MS = 10_000;
