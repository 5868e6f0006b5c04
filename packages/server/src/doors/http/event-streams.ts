/** Writes server-sent events, as fast as the client reads them. */
import { Buffer } from 'node:buffer';
import { once } from 'node:events';
import { ApiError } from '@relevo/base/errors';
import { sleepOrYield } from '@relevo/base/sleep';
import { jsonWithRaw } from '@relevo/http-api/json-text';
import { STREAMS_MAX } from '@relevo/http-api/limits';
import type { FastifyReply } from 'fastify';
import type { Call, HttpDoorDeps, StreamEvent } from './call.ts';
import { problemOf } from './problems.ts';

/** How soon a browser connects again. */
const RETRY_MS = 500;

export class EventStreams {
  readonly #deps: HttpDoorDeps;
  #open = 0;

  constructor(deps: HttpDoorDeps) {
    this.#deps = deps;
  }

  /** Rejects with an error from before the first event. A later one becomes the last event. */
  async send(
    events: AsyncIterable<StreamEvent<unknown>>,
    reply: FastifyReply,
    { caller, signal, reservation }: Call,
  ): Promise<void> {
    const { quotas, timers, logger } = this.#deps;
    const { raw } = reply;
    if (this.#open >= STREAMS_MAX)
      throw new ApiError(
        'THROTTLED',
        `this broker has ${STREAMS_MAX} event streams already: use another one`,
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
        // The event is in memory as a value, and as bytes.
        reservation.set(pageBytes + 2 * bytes.length);
        reservation.stalled(() => raw.destroy());
        if (!hasRoom) await once(raw, 'drain', { signal });
        // A socket can drain without a turn of the event loop.
        await sleepOrYield(timers, waitMs);
        reservation.resumed();
        reservation.set(pageBytes);
      }
      signal.throwIfAborted();
    } catch (thrown) {
      const error: unknown = signal.aborted ? signal.reason : thrown;
      if (!raw.headersSent) throw error;
      raw.end(textOf({ event: 'problem', data: problemOf(error, logger) }));
    } finally {
      this.#open--;
    }
  }
}

function begin(reply: FastifyReply): void {
  const headers = reply
    .hijack()
    .headers({ 'content-type': 'text/event-stream', 'x-accel-buffering': 'no' })
    .getHeaders();
  for (const [name, value = ''] of Object.entries(headers)) reply.raw.setHeader(name, value);
  reply.raw.write(`retry: ${RETRY_MS}\n`);
}

function textOf({ event, id, data }: StreamEvent<unknown>): string {
  if (data === undefined) return ':\n\n';
  // Stored JSON may have line breaks between its values.
  return `${event ? `event: ${event}\n` : ''}${id ? `id: ${id}\n` : ''}data: ${jsonWithRaw(data).replaceAll(/[\r\n]/g, ' ')}\n\n`;
}
