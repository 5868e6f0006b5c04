/** Reads the bodies of requests, within limits for each and for all together. */
import { Buffer } from 'node:buffer';
import type { IncomingMessage, ServerResponse } from 'node:http';
import { ApiError, messageOf } from '@relevo/base/errors';
import { excessIn } from '@relevo/http-api/json-text';
import { BODIES_BYTES_MAX } from '@relevo/http-api/limits';
import { HttpError, invalid } from './problems.ts';

export class Bodies {
  #heldBytes = 0;

  /** The bytes count until the response has ended. */
  read(request: IncomingMessage, response: ServerResponse, bytesMax: number): Promise<Uint8Array> {
    const { 'content-encoding': encoding = 'identity', 'content-length': length } = request.headers;
    const tooLarge = (): ApiError =>
      new ApiError(
        'MESSAGE_TOO_LARGE',
        `the body has more than ${bytesMax} bytes: send less at a time`,
      );
    const gone = (): ApiError => invalid('the connection has ended before the body');
    return new Promise((resolve, reject) => {
      if (encoding !== 'identity')
        throw new HttpError(415, 'send the body without Content-Encoding');
      if (Number(length) > bytesMax) throw tooLarge();
      if (request.destroyed) throw gone();
      const chunks: Uint8Array[] = [];
      let bytes = 0;
      const take = (chunk: Uint8Array): void => {
        chunks.push(chunk);
        bytes += chunk.length;
        this.#heldBytes += chunk.length;
        if (bytes <= bytesMax && this.#heldBytes <= BODIES_BYTES_MAX) return;
        request.off('data', take);
        chunks.length = 0;
        reject(
          bytes > bytesMax
            ? tooLarge()
            : new ApiError(
                'THROTTLED',
                'this broker has too many large requests: nothing was done, try again later',
              ),
        );
      };
      request.on('data', take).once('end', () => resolve(Buffer.concat(chunks.splice(0))));
      response.once('close', () => {
        this.#heldBytes -= bytes;
        request.off('data', take);
        if (!request.readableEnded) reject(gone());
      });
    });
  }
}

/** The text of JSON or JSON lines: UTF-8, or UTF-16 with a byte order mark, as PowerShell saves it. */
export function jsonText(body: Uint8Array): string {
  const encoding = body[0] === 0xff ? 'utf-16le' : body[0] === 0xfe ? 'utf-16be' : 'utf-8';
  let text: string;
  try {
    text = new TextDecoder(encoding, { fatal: true }).decode(body);
  } catch {
    throw invalid('the body is not JSON, because it is not UTF-8 text: convert it');
  }
  const excess = excessIn(text);
  if (excess !== undefined)
    throw invalid(
      `the JSON is too large, because ${excess}: send less at a time, or send values as strings`,
    );
  return text;
}

/** `advice`: what the body should be. */
export function jsonObject(
  text: string,
  advice = 'send a JSON object',
): Readonly<Record<string, unknown>> {
  let parsed: unknown;
  try {
    parsed = text.trim() === '' ? {} : JSON.parse(text);
  } catch (error) {
    throw invalid(`the body is not JSON (${messageOf(error)}): ${advice}`);
  }
  if (typeof parsed === 'object' && parsed !== null && !Array.isArray(parsed))
    return parsed as Record<string, unknown>;
  throw invalid(`the body is not an object: ${advice}`);
}
