/** The HTTP client of the S3 and Azure object stores: connection pools, timeouts and retries. */
import { createHash } from 'node:crypto';
import http from 'node:http';
import { setImmediate, setTimeout } from 'node:timers/promises';
import { concatBytes } from '@relevo/base/bytes';
import { StoreError } from '@relevo/base/object-store';
import { backoffMs } from '@relevo/base/retry';
import type { RetryPolicy } from '@relevo/base/retry';
import { ObjectStoreHttpsAgent } from './store-agent.ts';

/** The timeout of an object store call with its retries. It is enough for the largest upload at 2 Mbit/s. */
export const OBJECT_STORE_CALL_TIMEOUT_MS = 300_000;
const IDLE_TIMEOUT_MS = 15_000;
const ATTEMPTS_MAX = 3;
const RETRY: RetryPolicy = { initialMs: 100, maxMs: 1000 };
/** For this long, a slow-down (503 or 429) does not count as a failed attempt. */
const SLOW_DOWN_MS_MAX = 15_000;
const SLOW_DOWN_RETRY: RetryPolicy = { initialMs: 100, maxMs: 3000 };
const RETRY_AFTER_MS_MAX = 5000;
const CONNECTIONS_MAX = 64;
/** Computing an MD5 yields to the event loop after this many bytes, which take about a millisecond. */
const HASHED_BYTES_PER_TURN = 512 * 1024;

export interface StoreHttpOptions {
  /** The name of the setting with the store's URL, such as `archive.s3.endpoint`. Error messages mention it. */
  readonly endpointSetting: string;
  /** The environment variable that adds trusted CAs, such as AWS_CA_BUNDLE. Error messages mention it. */
  readonly authorityVariable: string;
  /** An attempt fails if no byte moves for this long. */
  readonly idleTimeoutMs?: number;
  /** When this signal fires, all connections to the object store are closed. */
  readonly signal?: AbortSignal | undefined;
}

export interface SignedRequest {
  readonly url: URL;
  readonly method: string;
  readonly headers: Record<string, string>;
  readonly parts: readonly Uint8Array[];
}

export interface ObjectStoreResponse {
  readonly status: number;
  readonly headers: http.IncomingHttpHeaders;
  readonly body: Uint8Array;
}

export class ObjectStoreHttpClient {
  /** The pool of HTTPS connections. The AWS and Azure SDKs also use it to fetch credentials. */
  readonly tlsAgent: ObjectStoreHttpsAgent;
  readonly #plainAgent: http.Agent;
  readonly #options: StoreHttpOptions & { readonly idleTimeoutMs: number };
  /** The times of the first and the latest response in the current streak of 503 or 429 responses. */
  #slowDown: { readonly firstMs: number; readonly lastMs: number } | undefined;

  constructor(options: StoreHttpOptions) {
    this.#options = { idleTimeoutMs: IDLE_TIMEOUT_MS, ...options };
    const pool = {
      keepAlive: true,
      maxSockets: CONNECTIONS_MAX,
      timeout: this.#options.idleTimeoutMs,
    };
    this.tlsAgent = new ObjectStoreHttpsAgent(pool);
    this.#plainAgent = new http.Agent(pool);
    options.signal?.addEventListener('abort', () => {
      this.tlsAgent.destroy();
      this.#plainAgent.destroy();
    });
  }

  /** Sends a request, and retries it after HTTP 429 or 503, or if a callback throws a StoreError UNAVAILABLE. */
  async withRetries<Result>(
    signal: AbortSignal,
    send: () => Promise<ObjectStoreResponse>,
    resultOf: (response: ObjectStoreResponse, isRetry: boolean) => Promise<Result>,
  ): Promise<Result> {
    const random = { float: Math.random };
    let slowSinceMs = Infinity;
    for (let attempt = 0, failures = 0; ; attempt++) {
      let waitMs: number;
      try {
        const response = await send();
        slowSinceMs = Math.min(slowSinceMs, this.#trackSlowDown(response));
        if (!isSlowDown(response) || performance.now() - slowSinceMs > SLOW_DOWN_MS_MAX)
          return await resultOf(response, attempt > 0);
        waitMs = Math.max(backoffMs(SLOW_DOWN_RETRY, attempt, random), retryAfterMs(response));
      } catch (error) {
        if (!isTransientStoreError(error) || failures + 1 === ATTEMPTS_MAX) throw error;
        waitMs = backoffMs(RETRY, failures++, random);
      }
      await setTimeout(waitMs, undefined, { signal });
    }
  }

  /** Makes one attempt, and reads the whole response. */
  send(
    { url, method, headers, parts }: SignedRequest,
    signal: AbortSignal,
  ): Promise<ObjectStoreResponse> {
    const { endpointSetting, authorityVariable, idleTimeoutMs } = this.#options;
    return new Promise((resolve, reject) => {
      const fail = ({ code = '', message }: NodeJS.ErrnoException): void => {
        const isRefused = /CERT|SIGNATURE|EPROTO/.test(code);
        const advice = isRefused
          ? `correct ${endpointSetting}, or name its authority in ${authorityVariable}`
          : `check the store, the network and ${endpointSetting}`;
        const text = `the connection to ${url.origin} failed (${message.trim() || code}); ${advice}`;
        const problems = [...this.tlsAgent.problems].map(([name, why]) => `; ${name} ${why}`);
        reject(new StoreError(isRefused ? 'REFUSED' : 'UNAVAILABLE', text + problems.join('')));
      };
      const sent = http.request(url, {
        method,
        headers,
        agent: url.protocol === 'https:' ? this.tlsAgent : this.#plainAgent,
        signal,
        timeout: idleTimeoutMs,
      });
      sent.on('error', fail);
      sent.on('timeout', () => sent.destroy(new Error(`no answer in ${idleTimeoutMs} ms`)));
      sent.on('response', (response) => {
        const chunks: Uint8Array[] = [];
        response.on('error', fail);
        response.on('data', (chunk: Uint8Array) => chunks.push(chunk));
        response.on('end', () => {
          resolve({
            status: response.statusCode ?? 0,
            headers: response.headers,
            body: concatBytes(chunks),
          });
          // If the server has responded early, as with an error, stop sending the request's body.
          if (!sent.writableFinished) sent.destroy();
        });
      });
      for (const part of parts) sent.write(part);
      sent.end();
    });
  }

  /**
   * Returns since when the store has answered only with 503 or 429, or Infinity if this response is
   * neither. It is tracked across requests, so that during a long outage new requests give up
   * quickly.
   */
  #trackSlowDown(response: ObjectStoreResponse): number {
    const [nowMs, known] = [performance.now(), this.#slowDown];
    const firstMs = known && nowMs - known.lastMs < SLOW_DOWN_MS_MAX ? known.firstMs : nowMs;
    this.#slowDown = isSlowDown(response) ? { firstMs, lastMs: nowMs } : undefined;
    return this.#slowDown?.firstMs ?? Infinity;
  }
}

const isSlowDown = ({ status }: ObjectStoreResponse): boolean => status === 503 || status === 429;

/** Returns the delay that a Retry-After header asks for, in seconds or as a date, up to a limit. */
function retryAfterMs({ headers: { 'retry-after': text = '' } }: ObjectStoreResponse): number {
  const askedMs = /^[\d.]*$/.test(text) ? 1000 * Number(text) : Date.parse(text) - Date.now();
  return Math.min(askedMs || 0, RETRY_AFTER_MS_MAX);
}

export const isTransientStoreError = (error: unknown): boolean =>
  error instanceof StoreError && error.code === 'UNAVAILABLE';

export function rethrowTransientStoreError(error: unknown): undefined {
  if (isTransientStoreError(error)) throw error;
}

/** The digest in base64. */
export async function md5(parts: readonly Uint8Array[]): Promise<string> {
  const hash = createHash('md5');
  let hashedBytes = 0;
  for (const part of parts) {
    for (let at = 0; at < part.length; at += HASHED_BYTES_PER_TURN) {
      const piece = part.subarray(at, at + HASHED_BYTES_PER_TURN);
      hash.update(piece);
      hashedBytes += piece.length;
      if (hashedBytes < HASHED_BYTES_PER_TURN) continue;
      hashedBytes = 0;
      await setImmediate();
    }
  }
  return hash.digest('base64');
}
