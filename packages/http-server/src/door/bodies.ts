/** Reads HTTP request bodies, with a size limit per body and a memory limit for all of them. */
import { Buffer } from 'node:buffer';
import type { IncomingMessage, ServerResponse } from 'node:http';
import { ApiError, errorMessageOf } from '@relevo/base/errors';
import { Semaphore } from '@relevo/base/semaphore';
import type { EventLoopClient } from '@relevo/base/event-loop-usage-tracker';
import { whyJsonTooComplex } from '@relevo/http-api/json-text';
import { IN_FLIGHT_BODIES_BYTES_MAX } from '@relevo/http-api/limits';
import type { CompressionCodecs } from '@relevo/record/compression';
import {
  LIGHT_PRODUCER_BYTES_MAX,
  produceBufferFillLimit,
} from '@relevo/services/core/producer-backpressure';
import { sniffContentCoding, parseContentEncoding, decompressHttpBody } from './content-codings.ts';
import { invalidRequestError } from './problems.ts';
import { tooManyLargeRequestsError } from './large-produce-request-limiter.ts';
import type { LargeProduceRequestLimiter } from './large-produce-request-limiter.ts';
import { whenResponseClosed } from './when-closed.ts';

export class RequestBodyReader {
  readonly #codecs: CompressionCodecs;
  readonly #uploads: LargeProduceRequestLimiter;
  /**
   * Lets only one body be decompressed at a time: the resulting size is not known in advance, and
   * fsyncs need the same thread pool.
   */
  readonly #decompressing = new Semaphore(1);
  #heldBytes = 0;

  constructor(codecs: CompressionCodecs, uploads: LargeProduceRequestLimiter) {
    this.#uploads = uploads;
    this.#codecs = codecs;
  }

  /**
   * Reads and decompresses a request's body. Its bytes count towards the memory limit for all
   * bodies until the response has ended. For a produce request, `writer` is the client, to which
   * back-pressure then applies.
   */
  async read(
    request: IncomingMessage,
    response: ServerResponse,
    bytesMax: number,
    writer?: EventLoopClient,
  ): Promise<Uint8Array> {
    const codings = parseContentEncoding(request.headers['content-encoding']);
    let body = await this.#receive(request, response, bytesMax, writer);
    if (codings.length === 0 || body.length === 0) return body;
    const { socket } = request;
    await this.#decompressing.acquire();
    try {
      if (socket.destroyed) throw gone();
      for (const coding of codings)
        body = await decompressHttpBody(coding, body, bytesMax, this.#codecs);
    } finally {
      this.#decompressing.release();
    }
    const { length } = body;
    if (socket.destroyed) throw gone();
    if (this.#heldBytes + length > produceBufferFillLimit(length, IN_FLIGHT_BODIES_BYTES_MAX))
      throw tooManyLargeRequestsError();
    this.#heldBytes += length;
    whenResponseClosed(response, socket, () => (this.#heldBytes -= length));
    return body;
  }

  #receive(
    request: IncomingMessage,
    response: ServerResponse,
    bytesMax: number,
    writer: EventLoopClient | undefined,
  ): Promise<Uint8Array> {
    const length = request.headers['content-length'];
    const tooLarge = (): ApiError =>
      new ApiError(
        'MESSAGE_TOO_LARGE',
        `the body has more than ${bytesMax} bytes: send less at a time`,
      );
    return new Promise((resolve, reject: (error: unknown) => void) => {
      if (Number(length) > bytesMax) throw tooLarge();
      if (request.destroyed || response.writableEnded) throw gone();
      const chunks: Uint8Array[] = [];
      let bytes = 0;
      let turn: Promise<() => void> | undefined;
      const refuse = (error: unknown): void => {
        request.off('data', take).off('end', end).resume();
        chunks.length = 0;
        reject(error);
      };
      const take = (chunk: Uint8Array): void => {
        chunks.push(chunk);
        bytes += chunk.length;
        this.#heldBytes += chunk.length;
        const heldMax = produceBufferFillLimit(Number(length ?? bytes), IN_FLIGHT_BODIES_BYTES_MAX);
        if (bytes > bytesMax) return refuse(tooLarge());
        if (this.#heldBytes > heldMax) return refuse(tooManyLargeRequestsError());
        if (!writer || turn || Number(length ?? bytes) <= LIGHT_PRODUCER_BYTES_MAX) return;
        request.pause();
        turn = this.#uploads.awaitTurn(writer);
        turn.then(() => request.resume(), refuse);
      };
      const end = (): void => {
        // The server has refused the request, because the body went on after its announced end.
        if (response.writableEnded) return refuse(gone());
        const body = Buffer.concat(chunks.splice(0));
        if (turn === undefined) return resolve(body);
        turn.then((endTurn) => {
          whenResponseClosed(response, request.socket, this.#uploads.count(bytes));
          endTurn();
          resolve(body);
        }, reject);
      };
      request.on('data', take).once('end', end);
      response.once('close', () => {
        this.#heldBytes -= bytes;
        request.off('data', take);
        if (!request.readableEnded) reject(gone());
      });
    });
  }
}

const gone = (): ApiError => invalidRequestError('the connection has ended before the body');

/** The text of JSON or JSON lines: UTF-8, or UTF-16 with a byte order mark, as PowerShell saves it. */
export function jsonBodyBytesToString(body: Uint8Array): string {
  let text: string;
  try {
    text = new TextDecoder(charsetFromByteOrderMark(body), { fatal: true }).decode(body);
  } catch {
    checkNoUndeclaredBodyCompression(body);
    throw invalidRequestError('the body is not JSON, because it is not UTF-8 text: convert it');
  }
  const excess = whyJsonTooComplex(text);
  if (excess !== undefined)
    throw invalidRequestError(
      `the JSON is too large, because ${excess}: send less at a time, or send values as strings`,
    );
  return text;
}

/** Refuses a body that should be text, but is compressed without saying so. */
export function checkNoUndeclaredBodyCompression(body: Uint8Array): void {
  const coding = sniffContentCoding(body);
  if (coding !== undefined)
    throw invalidRequestError(
      `the body is compressed: send the header "Content-Encoding: ${coding}"`,
    );
}

export const charsetFromByteOrderMark = (body: Uint8Array): string =>
  body[0] === 0xff ? 'utf-16le' : body[0] === 0xfe ? 'utf-16be' : 'utf-8';

/** Whether a body says nothing. Some clients send `{}` or `null` when they are given no body. */
export const isEmptyBody = (body: Uint8Array): boolean =>
  body.length === 0 ||
  /^(\{\s*\}|\[\s*\]|null|"")?$/.test(
    new TextDecoder(charsetFromByteOrderMark(body)).decode(body).trim(),
  );

/** Refuses a DELETE with a body. No route reads one, and it may be meant to limit what is deleted. */
export function checkNoBodyOnDelete(method: string, body: Uint8Array, advice = ''): void {
  if (method === 'DELETE' && !isEmptyBody(body))
    throw invalidRequestError(
      `nothing was deleted, because the body would be ignored: a DELETE takes its options from the query${advice}`,
    );
}

/** Parses a body as a JSON object. On failure, `advice` tells the client what to send instead. */
export function parseJsonObject(
  text: string,
  advice = 'send a JSON object',
): Readonly<Record<string, unknown>> {
  const parsed = parseJsonBody(text, advice);
  if (typeof parsed === 'object' && parsed !== null && !Array.isArray(parsed))
    return parsed as Record<string, unknown>;
  throw invalidRequestError(`the body is not an object: ${advice}`);
}

/** Parses a body as JSON of any kind. An empty body counts as `{}`. */
export function parseJsonBody(text: string, advice: string): unknown {
  try {
    return text.trim() === '' ? {} : JSON.parse(text);
  } catch (error) {
    throw invalidRequestError(`the body is not JSON (${errorMessageOf(error)}): ${advice}`);
  }
}
