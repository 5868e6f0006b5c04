/** Writes server-sent events, as fast as the client reads them. */
import { Buffer } from 'node:buffer';
import { once } from 'node:events';
import { ApiError } from '@relevo/base/errors';
import { sleepOrYield } from '@relevo/base/sleep';
import { stringifyWithRawJson } from '@relevo/http-api/json-text';
import { HTTP_EVENT_STREAMS_MAX } from '@relevo/http-api/limits';
import type { FastifyReply } from 'fastify';
import type { HttpRequestContext, HttpApiServerDeps, ServerSentStreamEvent } from './call.ts';
import { toProblemDetails } from './problems.ts';

/** How long a browser waits before it reconnects a broken event stream. */
const RETRY_MS = 500;
const MEDIA_TYPE = 'text/event-stream';
/** Characters that JSON need not escape, but at which some clients, such as Python's, split lines. */
const LINE_SEPARATORS = /[\u0085\u2028\u2029]/g;

export class ServerSentEventStreams {
  readonly #deps: HttpApiServerDeps;
  #open = 0;

  constructor(deps: HttpApiServerDeps) {
    this.#deps = deps;
  }

  /**
   * Streams the events to the client. An error before the first event rejects the promise; a later
   * error is sent as a final `problem` event.
   */
  async send(
    events: AsyncIterable<ServerSentStreamEvent<unknown>>,
    reply: FastifyReply,
    { caller, signal, reservation }: HttpRequestContext,
  ): Promise<void> {
    const { quotas, timers, logger } = this.#deps;
    const { raw } = reply;
    if (this.#open >= HTTP_EVENT_STREAMS_MAX)
      throw new ApiError(
        'THROTTLED',
        `this broker has ${HTTP_EVENT_STREAMS_MAX} event streams already: use another one`,
      );
    this.#open++;
    try {
      for await (const event of events) {
        signal.throwIfAborted();
        if (!raw.headersSent) begin(reply);
        const bytes = Buffer.from(textOf(event));
        const hasRoom = raw.write(bytes);
        const waitMs = quotas.charge(caller, 'consumer_byte_rate', bytes.length);
        if (hasRoom && waitMs === 0) continue;
        const pageBytes = reservation.bytes;
        // Reserve the event's size twice: it is in memory both as a value and as encoded bytes.
        reservation.set(pageBytes + 2 * bytes.length);
        reservation.stalled(() => raw.destroy());
        if (!hasRoom) await once(raw, 'drain', { signal });
        // Yield even if `waitMs` is 0. Otherwise a fast client could make this loop starve other
        // work.
        await sleepOrYield(timers, waitMs);
        reservation.resumed();
        reservation.set(pageBytes);
      }
      signal.throwIfAborted();
    } catch (thrown) {
      const error: unknown = signal.aborted ? signal.reason : thrown;
      if (!raw.headersSent) throw error;
      raw.end(textOf({ event: 'problem', data: toProblemDetails(error, logger) }));
    } finally {
      this.#open--;
    }
  }

  /**
   * Answers an EventSource whose stream cannot begin now with a `problem` event, after which it
   * reconnects. Any status but 200 would end it for good (HTML, "Server-sent events"). For other
   * clients and for lasting errors, it throws the error again.
   */
  askToReconnect(error: unknown, reply: FastifyReply): void {
    const { accept, 'last-event-id': id = '' } = reply.request.headers;
    if (accept !== MEDIA_TYPE || !(error instanceof ApiError)) throw error;
    const problem = toProblemDetails(error, this.#deps.logger);
    if (!problem.retriable) throw error;
    // A new connection lets a load balancer choose another broker.
    begin(reply.header('connection', 'close'));
    // Repeat the id: by the standard, a stream's first event without one clears the client's.
    reply.raw.end(textOf({ event: 'problem', id: String(id), data: problem }));
  }
}

function begin(reply: FastifyReply): void {
  const headers = reply
    .hijack()
    .headers({ 'content-type': `${MEDIA_TYPE}; charset=utf-8`, 'x-accel-buffering': 'no' })
    // A proxy that compresses the stream would hold events back until its buffer is full.
    .header('cache-control', 'no-store, no-transform')
    .getHeaders();
  for (const [name, value = ''] of Object.entries(headers)) reply.raw.setHeader(name, value);
  reply.raw.write(`retry: ${RETRY_MS}\n`);
}

function textOf({ event, id, data }: ServerSentStreamEvent<unknown>): string {
  if (data === undefined) return ':\n\n';
  // Stored JSON may have line breaks between its values, which would end the `data:` line.
  const json = stringifyWithRawJson(data)
    .replaceAll(/[\r\n]/g, ' ')
    .replaceAll(LINE_SEPARATORS, (one) => `\\u${one.charCodeAt(0).toString(16).padStart(4, '0')}`);
  return `${event ? `event: ${event}\n` : ''}${id ? `id: ${id}\n` : ''}data: ${json}\n\n`;
}
