/** Refusals of requests that never reach the HTTP API, in the API's format: `application/problem+json`. */
import { STATUS_CODES } from 'node:http';
import type { IncomingMessage, ServerResponse } from 'node:http';
import type { Socket } from 'node:net';
import type { ErrorCode } from '@relevo/base/errors';

/** The size limit for a request's URL and headers. It is high, as a read cursor has an offset for each partition. */
export const HTTP_HEADER_BYTES_MAX: number = 64 * 1024;
/** How long a refused client may go on sending. Closing at once would reset the connection, and lose the response. */
const LINGER_MS = 2_000;
const PROBLEM_TYPE = 'application/problem+json';

type Refusal = readonly [status: number, detail: string, code?: ErrorCode];

const TIMED_OUT: Refusal = [
  408,
  'the request did not arrive in time: check its Content-Length',
  'REQUEST_TIMED_OUT',
];
const EXCESS: Refusal = [
  400,
  'nothing was done, because the body is longer than its Content-Length, or no valid request follows it: count bytes, not characters',
];

/** An error of a server's `clientError` event. */
interface ClientError {
  readonly code?: string;
  readonly reason?: string;
  readonly rawPacket?: unknown;
}

/** Answers a request with a problem, and closes its connection. */
export function rejectHttpRequest(response: ServerResponse, ...refusal: Refusal): void {
  const [status] = refusal;
  if (status === 503) response.setHeader('retry-after', '1');
  response.statusCode = status;
  response.setHeader('content-type', PROBLEM_TYPE).setHeader('connection', 'close');
  response.end(problemText(refusal));
}

/** The response to each connection's latest request. */
const lastResponses = new WeakMap<Socket, ServerResponse>();
/** The connections whose parser has failed. It fails again for each further chunk. */
const failed = new WeakSet<Socket>();

/** A listener of a server's `request` event, which `rejectUnparsableRequest` needs. */
export function noteHttpRequest({ socket }: IncomingMessage, response: ServerResponse): void {
  lastResponses.set(socket, response);
}

/**
 * Answers bytes that Node.js cannot parse as a request, and closes their connection. They may be the rest of the
 * last request's body, so that request is refused if its body has not been read yet: a handler must not act on a
 * request whose response has ended. Otherwise the request may have had its effect, and gets its own answer first.
 */
export function rejectUnparsableRequest(error: ClientError, socket: Socket): void {
  const last = lastResponses.get(socket);
  const open = last?.writableFinished === false ? last : undefined;
  if (error.code?.startsWith('HPE_') !== true) {
    if (error.code === 'ERR_HTTP_REQUEST_TIMEOUT' && !open?.req.readableEnded)
      endWith(socket, TIMED_OUT);
    // Only a parser that has failed is sure to make no request of the bytes that follow.
    return void socket.destroy();
  }
  if (failed.has(socket)) return;
  failed.add(socket);
  const refusal = refusalOf(error);
  if (open === undefined) endWith(socket, refusal);
  else if (open.headersSent || open.req.readableEnded)
    open.once('close', () => endWith(socket, refusal));
  else rejectHttpRequest(open, ...(open.req.complete ? EXCESS : refusal));
}

function endWith(socket: Socket, refusal: Refusal): void {
  if (!socket.writable) return;
  const body = problemText(refusal);
  socket.end(
    `HTTP/1.1 ${refusal[0]} ${STATUS_CODES[refusal[0]]}\r\ncontent-type: ${PROBLEM_TYPE}\r\n` +
      `content-length: ${Buffer.byteLength(body)}\r\nconnection: close\r\n\r\n${body}`,
  );
  setTimeout(() => socket.destroy(), LINGER_MS).unref();
}

function refusalOf({ code, reason, rawPacket }: ClientError): Refusal {
  if (code === 'HPE_HEADER_OVERFLOW')
    return [
      431,
      `the URL and the headers have more than ${HTTP_HEADER_BYTES_MAX} bytes: send less`,
    ];
  const start = Buffer.isBuffer(rawPacket) ? rawPacket.toString('utf8', 0, 1_000) : '';
  const [, url = ''] = /^[A-Z]+ (.*) HTTP\/1\.[01]\r/.exec(start) ?? [];
  const encoded = url.replaceAll(/[^!-~]+/g, encodeURIComponent);
  if (encoded === url && code !== 'HPE_INVALID_URL')
    return [400, `the request is not valid HTTP/1.1: ${reason}`];
  const advice = encoded === url ? '' : `, as in ${encoded}`;
  return [400, `a URL can have only ASCII, and no spaces: percent-encode the rest${advice}`];
}

function problemText([status, detail, code = 'INVALID_REQUEST']: Refusal): string {
  const retriable = status === 503 || status === 408;
  return `${JSON.stringify({ title: STATUS_CODES[status], status, code, detail, retriable })}\n`;
}
