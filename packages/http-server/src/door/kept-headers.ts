/** Chooses the headers of a request that `?keepHeaders` makes headers of its records. */
import { Buffer, isUtf8 } from 'node:buffer';
import type { IncomingHttpHeaders } from 'node:http';
import { ApiError } from '@relevo/base/errors';
import {
  RECORD_HEADERS_PER_REQUEST_MAX,
  COPIED_HTTP_HEADER_BYTES_MAX,
  RECORDS_BODY_BYTES_MAX,
} from '@relevo/http-api/limits';
import { invalidRequestError } from './problems.ts';

/** Matches the names of logins and cookies, also those that proxies and webhooks add. */
const SECRET = /authorization|cookie|api[-_]?key|token|secret|password|jwt/;
/** Matches the headers that belong to a webhook's or a CloudEvent's message, not to its transport. */
const OF_MESSAGE = /^(ce|webhook|svix)-|signature|hmac|-(event|delivery)(-|$)/;
/** `trace-headers.ts` stores these. */
const TRACE = /^trace(parent|state)$/;

export type CopiedHttpHeaders = readonly (readonly [name: string, value: string])[];

/** `wanted` has names with commas between them. A name that ends in `*` is a prefix. */
export function copiedHttpHeaders(
  headers: IncomingHttpHeaders,
  wanted: string | undefined,
  warnings: string[],
): CopiedHttpHeaders {
  const names = Object.keys(headers);
  if (wanted === undefined) {
    const dropped = names.filter((name) => OF_MESSAGE.test(name) && !SECRET.test(name));
    if (dropped.length > 0)
      warnings.push(`headers are stored only on request: add ?keepHeaders=${dropped.join()}`);
    return [];
  }
  const kept = new Set<string>();
  for (const pattern of wanted.toLowerCase().match(/[^\s,]+/g) ?? []) {
    if (SECRET.test(pattern)) throw invalidRequestError(neverStored(pattern));
    const found = names.filter((name) =>
      pattern.endsWith('*') ? name.startsWith(pattern.slice(0, -1)) : name === pattern,
    );
    if (found.length === 0) warnings.push(`keepHeaders: the request has no header ${pattern}`);
    for (const name of found) {
      if (SECRET.test(name)) warnings.push(neverStored(name));
      else if (!TRACE.test(name)) kept.add(name);
    }
  }
  return [...kept].map((name) => [name, textOf(String(headers[name]))]);
}

/** Returns the bytes that the headers add to a request's records. Throws if they are too many. */
export function checkedCopiedHttpHeaderBytes(kept: CopiedHttpHeaders, records: number): number {
  const each = Buffer.byteLength(kept.flat().join(''));
  const all = each * records;
  if (
    each <= COPIED_HTTP_HEADER_BYTES_MAX &&
    all <= RECORDS_BODY_BYTES_MAX &&
    kept.length * records <= RECORD_HEADERS_PER_REQUEST_MAX
  )
    return all;
  throw new ApiError(
    'MESSAGE_TOO_LARGE',
    `keepHeaders can add ${COPIED_HTTP_HEADER_BYTES_MAX} bytes to a record, and ${RECORDS_BODY_BYTES_MAX} bytes in ${RECORD_HEADERS_PER_REQUEST_MAX} headers to a request: keep fewer headers, or send fewer records`,
  );
}

const neverStored = (name: string): string =>
  `keepHeaders: ${name} may hold a login or cookie, which is never stored`;

/** Node.js reads a header as Latin-1, but most clients send UTF-8. */
function textOf(value: string): string {
  const bytes = Buffer.from(value, 'latin1');
  return isUtf8(bytes) ? bytes.toString() : value;
}
