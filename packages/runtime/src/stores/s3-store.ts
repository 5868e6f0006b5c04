/**
 * Objects in S3, or in a store with its API. The four requests are made with `node:http`, which sends the parts of an
 * object without joining them. A body is covered by its signed Content-MD5, the one checksum that all vendors check.
 */
import { createHash } from 'node:crypto';
import http from 'node:http';
import https from 'node:https';
import { setImmediate, setTimeout } from 'node:timers/promises';
import { concatBytes, utf8Decode } from '@relevo/base/bytes';
import { StoreError } from '@relevo/base/object-store';
import type { ByteRange, ObjectStore } from '@relevo/base/object-store';
import { backoffMs } from '@relevo/base/retry';
import type { RetryPolicy } from '@relevo/base/retry';
import { isKey, lengthOf, notFound, storeCall, tooShort } from './calls.ts';
import type { CallOptions, Operation } from './calls.ts';
import type { Signer } from './s3-signer.ts';

/** The deadline of a call with all its attempts. It allows the largest range at 2 Mbit/s. */
const TIMEOUT_MS = 300_000;
const IDLE_TIMEOUT_MS = 15_000;
const ATTEMPTS_MAX = 3;
const RETRY: RetryPolicy = { initialMs: 100, maxMs: 1000 };
const CONNECTIONS_MAX = 64;
/** Hashing this much holds the event loop for about a millisecond. */
const HASHED_BYTES_PER_TURN = 512 * 1024;

const METHODS = { write: 'PUT', read: 'GET', list: 'GET', delete: 'DELETE' } as const;
const RIGHTS = {
  write: 'PutObject',
  read: 'GetObject',
  list: 'ListBucket',
  delete: 'DeleteObject',
};
const TRANSIENT_CODES = new Set(['RequestTimeout', 'BadDigest', 'IncompleteBody']);
const RENEW = 'set a current AWS_SESSION_TOKEN, or use a role';
const CREDENTIAL_ADVICE = new Map([
  ['InvalidAccessKeyId', 'correct AWS_ACCESS_KEY_ID; a temporary key also needs AWS_SESSION_TOKEN'],
  ['SignatureDoesNotMatch', 'correct AWS_SECRET_ACCESS_KEY'],
  ['ExpiredToken', RENEW],
  ['InvalidToken', RENEW],
  ['InvalidTokenId', RENEW],
]);
const ENTITIES: Readonly<Record<string, string>> = {
  amp: '&',
  lt: '<',
  gt: '>',
  quot: '"',
  apos: "'",
};

export interface S3Options {
  readonly region: string;
  /** The URL of another vendor's server. Empty: Amazon's. */
  readonly endpoint: string;
  /** An attempt fails if no byte moves for this long. */
  readonly idleTimeoutMs?: number;
  readonly signal?: AbortSignal | undefined;
}

interface Request {
  readonly query?: Record<string, string>;
  readonly headers?: Record<string, string>;
  readonly parts?: readonly Uint8Array[];
}

interface Response {
  readonly status: number;
  readonly headers: http.IncomingHttpHeaders;
  readonly body: Uint8Array;
}

export class S3Store implements ObjectStore {
  readonly location: string;
  readonly #options: Required<Omit<S3Options, 'signal'>> & CallOptions;
  readonly #bucket: string;
  /** Empty, or with `/` at its end. */
  readonly #prefix: string;
  readonly #url: URL;
  readonly #agent: http.Agent;
  #signer: Promise<Signer> | undefined;

  /** `location` is `s3://bucket/prefix`, without characters that a URL would escape. */
  constructor(location: string, options: S3Options) {
    const [, bucket = '', ...folders] = location.split('/').filter(Boolean);
    this.location = `s3://${[bucket, ...folders].join('/')}`;
    const timeouts = { timeoutMs: TIMEOUT_MS, idleTimeoutMs: IDLE_TIMEOUT_MS };
    this.#options = { ...timeouts, ...options, location: this.location };
    this.#bucket = bucket;
    this.#prefix = [...folders, ''].join('/');
    this.#url = new URL(bucketUrl(bucket, options));
    this.#agent = new (this.#url.protocol === 'https:' ? https : http).Agent({
      keepAlive: true,
      maxSockets: CONNECTIONS_MAX,
      timeout: this.#options.idleTimeoutMs,
    });
    options.signal?.addEventListener('abort', () => this.#agent.destroy());
  }

  async put(key: string, parts: readonly Uint8Array[]): Promise<void> {
    const headers = { 'content-length': `${lengthOf(parts)}`, 'content-md5': await md5(parts) };
    await this.#call('write', key, { headers, parts }, (response) =>
      response.status === 200 ? response.headers.etag : undefined,
    );
  }

  get(key: string, range?: ByteRange): Promise<Uint8Array> {
    const headers = range && {
      range: `bytes=${range.position}-${range.position + range.length - 1}`,
    };
    return this.#call('read', key, { headers: headers ?? {} }, (response) => {
      const { status, body } = response;
      if (isMissing(response)) throw notFound();
      if (range === undefined) return status === 200 ? body : undefined;
      if (![200, 206, 416].includes(status)) return undefined;
      // A proxy may ignore the range.
      const bytes = body.subarray(status === 200 ? range.position : 0).subarray(0, range.length);
      if (status === 416 || bytes.length < range.length) throw tooShort(range);
      return bytes.length < body.length ? bytes.slice() : bytes;
    });
  }

  async *list(folder: string): AsyncIterable<readonly string[]> {
    let token: string | undefined;
    do {
      const query: Record<string, string> = { 'list-type': '2', prefix: this.#prefix + folder };
      if (token) query['continuation-token'] = token;
      const xml = await this.#call('list', folder, { query }, ({ status, body }) => {
        const text = utf8Decode(body);
        return status === 200 && text.includes('</ListBucketResult>') ? text : undefined;
      });
      yield textsOf(xml, 'Key')
        .map((key) => key.slice(this.#prefix.length))
        .filter(isKey);
      [token] = textsOf(xml, 'NextContinuationToken');
    } while (token);
  }

  async delete(key: string): Promise<void> {
    // Amazon answers 204 for a missing key, and Google 404.
    await this.#call('delete', key, {}, (response) =>
      response.status < 300 || isMissing(response) ? true : undefined,
    );
  }

  /** `resultOf` returns undefined for a response that is a failure. */
  #call<Result>(
    operation: Operation,
    key: string,
    request: Request,
    resultOf: (response: Response) => Result | undefined,
  ): Promise<Result> {
    const path = this.#url.pathname + (operation === 'list' ? '' : this.#prefix + key);
    return storeCall(this.#options, operation, key, async (signal) => {
      for (let attempt = 0; ; attempt++) {
        try {
          const response = await this.#send(
            { ...request, method: METHODS[operation], path },
            signal,
          );
          const result = resultOf(response);
          if (result === undefined) throw this.#errorOf(operation, response);
          return result;
        } catch (error) {
          const isTransient = error instanceof StoreError && error.code === 'UNAVAILABLE';
          if (!isTransient || attempt + 1 === ATTEMPTS_MAX) throw error;
        }
        await setTimeout(backoffMs(RETRY, attempt, { float: Math.random }), undefined, { signal });
      }
    });
  }

  async #send(
    {
      method,
      path,
      query = {},
      parts = [],
      ...request
    }: Request & { method: string; path: string },
    signal: AbortSignal,
  ): Promise<Response> {
    const { protocol, hostname, host, origin } = this.#url;
    const { region, idleTimeoutMs } = this.#options;
    this.#signer ??= import('./s3-signer.ts').then(({ createSigner }) => createSigner(region));
    const unsigned = { ...request.headers, host, 'x-amz-content-sha256': 'UNSIGNED-PAYLOAD' };
    const signer = await this.#signer;
    const { headers } = await signer.sign({
      method,
      protocol,
      hostname,
      path,
      query,
      headers: unsigned,
    });
    const url = new URL(path, origin);
    url.search = new URLSearchParams(query).toString().replaceAll('+', '%20');
    return new Promise((resolve, reject) => {
      const fail = ({ code = '', message }: NodeJS.ErrnoException): void => {
        const isRefused = /CERT|SIGNATURE|EPROTO/.test(code);
        const advice = isRefused
          ? 'correct archive.s3.endpoint, or name its authority in NODE_EXTRA_CA_CERTS'
          : 'check the store, the network and archive.s3.endpoint';
        const text = `the connection to ${origin} failed (${message.trim() || code}); ${advice}`;
        reject(new StoreError(isRefused ? 'REFUSED' : 'UNAVAILABLE', text));
      };
      const sent = http.request(url, {
        method,
        headers,
        agent: this.#agent,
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
          // A refusal can come before the whole body is sent.
          if (!sent.writableFinished) sent.destroy();
        });
      });
      for (const part of parts) sent.write(part);
      sent.end();
    });
  }

  #errorOf(operation: Operation, { status, headers, body }: Response): StoreError {
    const xml = utf8Decode(body);
    const [code = ''] = textsOf(xml, 'Code');
    const answer = `${this.#url.origin} answers ${status} ${code}`.trim();
    if (status >= 500 || [408, 409, 429].includes(status) || TRANSIENT_CODES.has(code))
      return new StoreError('UNAVAILABLE', `${answer}; check the store if this goes on`);
    const refusal = (advice: string): StoreError =>
      new StoreError('REFUSED', `${answer}; ${advice}`);
    const ofCredentials = CREDENTIAL_ADVICE.get(code);
    if (ofCredentials !== undefined) {
      // The file with the credentials may have changed.
      this.#signer = undefined;
      return refusal(ofCredentials);
    }
    if (code === '') return refusal('that is no answer of S3: correct archive.s3.endpoint');
    if (code === 'NoSuchBucket')
      return refusal(`create the bucket ${this.#bucket}, or correct archive.store`);
    if (code === 'RequestTimeTooSkewed') return refusal("set this machine's clock");
    if (/Redirect|Region|LocationConstraint|AuthorizationHeaderMalformed/.test(code)) {
      const region = headers['x-amz-bucket-region'] ?? textsOf(xml, 'Region')[0] ?? "the bucket's";
      return refusal(`change archive.s3.region from ${this.#options.region} to ${String(region)}`);
    }
    const said = JSON.stringify(textsOf(xml, 'Message')[0] ?? '');
    if (code !== 'AccessDenied')
      return refusal(`${said}: check archive.store and archive.s3.endpoint`);
    const objects = operation === 'list' ? '' : `/${this.#prefix}*`;
    return refusal(
      `${said}: allow s3:${RIGHTS[operation]} on arn:aws:s3:::${this.#bucket}${objects}`,
    );
  }
}

/** The URL to which a key is appended. Amazon's certificates do not cover a bucket with a dot as a host name. */
export function bucketUrl(bucket: string, { endpoint, region }: S3Options): string {
  if (endpoint !== '') return `${endpoint.replace(/\/+$/, '')}/${bucket}/`;
  const host = `s3.${region}.amazonaws.com${region.startsWith('cn-') ? '.cn' : ''}`;
  return /^[a-z\d-]+$/.test(bucket) ? `https://${bucket}.${host}/` : `https://${host}/${bucket}/`;
}

const isMissing = ({ status, body }: Response): boolean =>
  status === 404 && textsOf(utf8Decode(body), 'Code')[0] === 'NoSuchKey';

/** The texts of all elements with this name. Those that are read here have neither attributes nor children. */
const textsOf = (xml: string, name: string): string[] =>
  [...xml.matchAll(new RegExp(`<${name}>([^<]*)<`, 'g'))].map(([, text = '']) =>
    text.replaceAll(/&(#?)(\w+);/g, (all, isNumber: string, entity: string) =>
      isNumber ? String.fromCodePoint(Number(`0${entity}`)) : (ENTITIES[entity] ?? all),
    ),
  );

async function md5(parts: readonly Uint8Array[]): Promise<string> {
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
