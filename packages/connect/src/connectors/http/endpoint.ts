/** The HTTP client of the HTTP sink. Error messages omit the URL's path, because a webhook's path is a secret. */
import * as http from 'node:http';
import * as https from 'node:https';
import { setTimeout as sleep } from 'node:timers/promises';
import { VERSION } from '@relevo/base/version';
import type { CheckWarning } from '../../connector.ts';
import { HTTP_BUSY_STATUSES, FatalError, RefusedError } from '../../errors.ts';
import { closeIdleSockets } from '../keep-alive.ts';
import type { ConnectorTlsSettings } from '../tls.ts';

export interface HttpSinkRequest {
  readonly headers: http.OutgoingHttpHeaders;
  readonly body: Uint8Array | string;
}

interface Settings {
  readonly url: string;
  readonly method: string;
  readonly headers: Readonly<Record<string, string>>;
  readonly timeout: number;
  readonly deliveredStatuses: readonly number[];
  readonly refusedStatuses: readonly number[];
  readonly tls?: ConnectorTlsSettings | undefined;
}

interface Answer {
  readonly status: number;
  readonly headers: http.IncomingHttpHeaders;
  readonly text: string;
}

const REFUSED = new Set([400, 413, 422, 431]);
const TEMPORARY = new Set([408, 425]);
const DEFAULT_HEADERS = {
  'content-type': 'application/json',
  'user-agent': `relevo-connect/${VERSION}`,
};
const NO_HEAD = new Set([405, 501]);
const ADVICE = new Map([
  [401, 'check the credentials in "headers"'],
  [403, 'check the credentials in "headers", and their rights'],
  [405, 'check "url" and "method"'],
  [415, 'set Content-Type in "headers"'],
]);
const ANSWER_CHARACTERS_MAX = 64 * 1024;
const EXCERPT_CHARACTERS = 200;
const RETRY_AFTER_MS_MAX = 3_600_000;
/** The longest `Retry-After` to sleep through. A longer one throws, so that the wait cannot block a rebalance. */
const SLEEP_MS_MAX = 2_000;

/** A request that has reached the receiver and has failed there. An outage or a rate limit is no such error. */
export class RequestFailedError extends Error {
  /** Whether no answer came on a kept connection, which a server that has vanished would explain too. */
  readonly isDoubtful: boolean;

  constructor(message: string, isDoubtful = false) {
    super(message);
    this.isDoubtful = isDoubtful;
  }
}

export class HttpSinkClient {
  readonly #settings: Settings;
  readonly #url: URL;
  readonly #agent: http.Agent;
  /** The earliest time for the next request of any partition, set by `Retry-After`. It goes by `performance.now()`. */
  #notBeforeMs = 0;

  constructor(settings: Settings) {
    this.#settings = settings;
    this.#url = new URL(settings.url);
    const isSecure = this.#url.protocol === 'https:';
    if (settings.tls && !isSecure) throw new FatalError('tls: it needs a url with https://');
    const { tls, timeout } = settings;
    this.#agent = new (isSecure ? https : http).Agent({ keepAlive: true, timeout, ...tls });
  }

  /** Sends a request. Resolves with the HTTP status if it counts as delivered, and rejects otherwise. */
  async send(message: HttpSinkRequest, signal: AbortSignal): Promise<number> {
    for (let waitMs; (waitMs = this.#notBeforeMs - performance.now()) > 0;) {
      if (waitMs > SLEEP_MS_MAX)
        throw new Error(`${this.#url.origin} has asked to wait ${Math.ceil(waitMs / 1000)} s more`);
      await sleep(waitMs, undefined, { signal });
    }
    const answer = await this.#request(this.#settings.method, message, signal);
    const { deliveredStatuses, refusedStatuses } = this.#settings;
    if (refusedStatuses.includes(answer.status)) throw new RefusedError(this.#describe(answer));
    if (answer.status < 300 || deliveredStatuses.includes(answer.status)) return answer.status;
    const after = answer.headers['retry-after'] ?? '';
    const waitMs = /^[\d.]+$/.test(after) ? Number(after) * 1000 : Date.parse(after) - Date.now();
    if (Number.isNaN(waitMs) || answer.status < 400) throw this.#errorOf(answer);
    const untilMs = performance.now() + Math.min(waitMs, RETRY_AFTER_MS_MAX);
    this.#notBeforeMs = Math.max(this.#notBeforeMs, untilMs);
    // A 403 with Retry-After is a rate limit, so throw a retriable error instead of a fatal one.
    throw answer.status === 403 ? new Error(this.#describe(answer)) : this.#errorOf(answer);
  }

  /** Probes the URL with HEAD. Many receivers do not support HEAD, so most error statuses are only warnings. */
  async check(signal: AbortSignal): Promise<string | CheckWarning> {
    const answer = await this.#request('HEAD', { headers: {}, body: '' }, signal);
    if ([301, 308, 401].includes(answer.status)) throw this.#errorOf(answer);
    const what = `${this.#describe(answer)} to HEAD`;
    if (answer.status < 300 || NO_HEAD.has(answer.status)) return `${what}; no record was sent`;
    return {
      warning: `${what}; check "url" and "headers", unless the receiver answers only ${this.#settings.method}`,
    };
  }

  /** Makes the next request open a new connection. */
  reconnect(): void {
    closeIdleSockets(this.#agent);
  }

  close(): void {
    this.#agent.destroy();
  }

  #request(method: string, message: HttpSinkRequest, signal: AbortSignal): Promise<Answer> {
    const { timeout, headers: own } = this.#settings;
    const headers = { ...DEFAULT_HEADERS, ...own, ...message.headers };
    signal.throwIfAborted();
    const request = http.request(this.#url, { method, headers, signal, agent: this.#agent });
    let isConnected = false;
    const connected = this.#url.protocol === 'https:' ? 'secureConnect' : 'connect';
    request.on('socket', (socket) => {
      if (request.reusedSocket) isConnected = true;
      else socket.once(connected, () => (isConnected = true));
    });
    const timer = setTimeout(() => {
      const what = `${this.#url.origin} has not answered in ${timeout} ms`;
      request.destroy(
        isConnected ? new RequestFailedError(what, request.reusedSocket) : new Error(what),
      );
    }, timeout);
    return new Promise<Answer>((resolve, reject) => {
      request.on('error', reject).on('response', (response) => {
        let text = '';
        response.setEncoding('utf8').on('data', (chunk: string) => {
          text += chunk;
          if (text.length > ANSWER_CHARACTERS_MAX) response.destroy();
        });
        response.on('close', () =>
          resolve({ status: response.statusCode ?? 500, headers: response.headers, text }),
        );
      });
      request.end(message.body);
    }).finally(() => clearTimeout(timer));
  }

  #errorOf(answer: Answer): Error {
    const what = this.#describe(answer);
    if (REFUSED.has(answer.status)) return new RefusedError(what);
    const advice =
      answer.status < 400
        ? 'redirects are not followed, so set "url" to the final address'
        : ADVICE.get(answer.status);
    if (advice !== undefined) return new FatalError(`${what}; ${advice}`);
    if (HTTP_BUSY_STATUSES.has(answer.status)) return new Error(what);
    if (answer.status >= 500 || TEMPORARY.has(answer.status)) return new RequestFailedError(what);
    return new RequestFailedError(
      `${what}; if that answer is final, add it to "deliveredStatuses" or "refusedStatuses"`,
    );
  }

  /** Describes a response for a message. Secrets are masked, because the response may quote the request. */
  #describe({ status, text }: Answer): string {
    const { origin, pathname, search } = this.#url;
    const excerpt = [pathname, search, ...Object.values(this.#settings.headers)]
      .map((secret) => secret.replace(/^(Bearer|Basic) /i, ''))
      .filter((secret) => secret.length > 1)
      .reduce((rest, secret) => rest.replaceAll(secret, '***'), text)
      .slice(0, EXCERPT_CHARACTERS);
    return `${origin} answered ${status}${excerpt && ` ${JSON.stringify(excerpt)}`}`;
  }
}
