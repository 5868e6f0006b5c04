/**
 * Objects in S3, or in a store with its API. The four requests are made with `node:http`, which sends the parts of an
 * object without joining them. A body is covered by its signed Content-MD5, the one checksum that all vendors check.
 */
import { createHash } from 'node:crypto';
import http from 'node:http';
import { setImmediate, setTimeout } from 'node:timers/promises';
import { concatBytes, utf8Decode } from '@relevo/base/bytes';
import { StoreError } from '@relevo/base/object-store';
import type { ByteRange, ObjectStore, StoredObject } from '@relevo/base/object-store';
import { backoffMs } from '@relevo/base/retry';
import type { RetryPolicy } from '@relevo/base/retry';
import { isKey, lengthOf, notFound, storeCall, tooShort } from './calls.ts';
import type { CallOptions, Operation } from './calls.ts';
import type { Signer } from './s3-signer.ts';
import { StoreAgent } from './store-agent.ts';

/** The deadline of a call with all its attempts. It allows the largest range at 2 Mbit/s. */
const TIMEOUT_MS = 300_000;
const IDLE_TIMEOUT_MS = 15_000;
const ATTEMPTS_MAX = 3;
const RETRY: RetryPolicy = { initialMs: 100, maxMs: 1000 };
/** For this long, a slow-down (503 or 429) does not count as a failed attempt. */
const SLOW_DOWN_MS_MAX = 15_000;
const SLOW_DOWN_RETRY: RetryPolicy = { initialMs: 100, maxMs: 3000 };
const RETRY_AFTER_MS_MAX = 5000;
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
/** How vendors say, in an error's code or message, that an object is locked. */
const LOCKED = /ObjectLocked|RetentionPolicyNotMet|UnderActiveHold|WORM protected|by object lock/i;
/** The endpoints of Alibaba and Tencent, which refuse a bucket in the path. */
const VIRTUAL_HOSTS = /^((s3\.)?oss-[\w-]+\.aliyuncs|cos\.[\w-]+\.myqcloud)\.com$/;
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
  /** Whether the bucket is in the path or in the host name. Default: `auto`, by the endpoint. */
  readonly addressingStyle?: 'auto' | 'path' | 'virtual';
  /** Empty, the default: new objects get the bucket's own encryption. */
  readonly kmsKeyId?: string;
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
  readonly #options: S3Options & CallOptions & { readonly idleTimeoutMs: number };
  readonly #bucket: string;
  /** Empty, or with `/` at its end. */
  readonly #prefix: string;
  readonly #url: URL;
  readonly #agent: http.Agent;
  /** It also fetches the credentials of a role, so even a store without TLS has one. */
  readonly #tlsAgent: StoreAgent;
  #signer: Promise<Signer> | undefined;
  /** When the store began to answer only with slow-downs, and when it last did. */
  #slowDown: { readonly firstMs: number; readonly lastMs: number } | undefined;

  /** `location` is `s3://bucket/prefix`, without characters that a URL would escape. */
  constructor(location: string, options: S3Options) {
    const [, bucket = '', ...folders] = location.split('/').filter(Boolean);
    this.location = `s3://${[bucket, ...folders].join('/')}`;
    const timeouts = { timeoutMs: TIMEOUT_MS, idleTimeoutMs: IDLE_TIMEOUT_MS };
    this.#options = { ...timeouts, ...options, location: this.location };
    this.#bucket = bucket;
    this.#prefix = [...folders, ''].join('/');
    this.#url = new URL(bucketUrl(bucket, options));
    const pool = {
      keepAlive: true,
      maxSockets: CONNECTIONS_MAX,
      timeout: this.#options.idleTimeoutMs,
    };
    this.#tlsAgent = new StoreAgent(pool);
    this.#agent = this.#url.protocol === 'https:' ? this.#tlsAgent : new http.Agent(pool);
    options.signal?.addEventListener('abort', () => this.#agent.destroy());
  }

  async put(key: string, parts: readonly Uint8Array[]): Promise<void> {
    const { kmsKeyId = '' } = this.#options;
    const digest = await md5(parts);
    const headers = {
      'content-length': `${lengthOf(parts)}`,
      'content-md5': digest,
      ...(kmsKeyId !== '' && {
        'x-amz-server-side-encryption': 'aws:kms',
        'x-amz-server-side-encryption-aws-kms-key-id': kmsKeyId,
      }),
    };
    await this.#call('write', key, { headers, parts }, async (response, isRetry) => {
      if (response.status === 200 && response.headers.etag !== undefined) return true;
      if (!isRetry || isTransient(this.#errorOf('write', response))) return undefined;
      // An earlier attempt may have arrived, and a locked bucket refuses to replace its object.
      const stored = await this.get(key).catch(rethrowTransient);
      return stored && (await md5([stored])) === digest ? true : undefined;
    });
  }

  get(key: string, range?: ByteRange): Promise<Uint8Array> {
    const headers = range && {
      range: `bytes=${range.position}-${range.position + range.length - 1}`,
    };
    return this.#call('read', key, { headers: headers ?? {} }, async (response) => {
      const { status, body } = response;
      if (isMissing(response)) throw notFound();
      // Older Ceph denies access to a missing key if the right to list is limited to a prefix.
      if (status === 403 && codeOf(response) === 'AccessDenied' && (await this.#isUnlisted(key)))
        throw notFound();
      if (range === undefined) return status === 200 ? body : undefined;
      if (![200, 206, 416].includes(status)) return undefined;
      // A proxy may ignore the range.
      const bytes = body.subarray(status === 200 ? range.position : 0).subarray(0, range.length);
      if (status === 416 || bytes.length < range.length) throw tooShort(range);
      return bytes.length < body.length ? bytes.slice() : bytes;
    });
  }

  async *list(folder: string): AsyncIterable<readonly StoredObject[]> {
    let token: string | undefined;
    do {
      const xml = await this.#listPage(folder, token);
      const sizes = textsOf(xml, 'Size');
      yield textsOf(xml, 'Key')
        .map((key, at) => ({ key: key.slice(this.#prefix.length), bytes: Number(sizes[at] ?? 0) }))
        .filter(({ key }) => isKey(key));
      [token] = textsOf(xml, 'NextContinuationToken');
    } while (token);
  }

  async delete(key: string): Promise<void> {
    // Amazon answers 204 for a missing key, and Google 404.
    await this.#call('delete', key, {}, async (response) =>
      response.status < 300 || isMissing(response) ? true : undefined,
    );
  }

  /** The XML of one page of the keys that begin with `start`. */
  #listPage(start: string, token?: string): Promise<string> {
    const query: Record<string, string> = { 'list-type': '2', prefix: this.#prefix + start };
    if (token) query['continuation-token'] = token;
    return this.#call('list', start, { query }, async ({ status, body }) => {
      const text = utf8Decode(body);
      return status === 200 && text.includes('</ListBucketResult>') ? text : undefined;
    });
  }

  /** Whether a complete listing proves that there is no such object. */
  async #isUnlisted(key: string): Promise<boolean> {
    const xml = await this.#listPage(key).catch(rethrowTransient);
    if (xml === undefined || textsOf(xml, 'IsTruncated')[0] === 'true') return false;
    return !textsOf(xml, 'Key').includes(this.#prefix + key);
  }

  /** `resultOf` returns undefined for a response that is a failure. */
  #call<Result>(
    operation: Operation,
    key: string,
    request: Request,
    resultOf: (response: Response, isRetry: boolean) => Promise<Result | undefined>,
  ): Promise<Result> {
    const path = this.#url.pathname + (operation === 'list' ? '' : this.#prefix + key);
    const random = { float: Math.random };
    return storeCall(this.#options, operation, key, async (signal) => {
      let slowSinceMs = Infinity;
      for (let attempt = 0, failures = 0; ; attempt++) {
        let waitMs: number;
        try {
          const response = await this.#send(
            { ...request, method: METHODS[operation], path },
            signal,
          );
          slowSinceMs = Math.min(slowSinceMs, this.#trackSlowDown(response));
          if (!isSlowDown(response) || performance.now() - slowSinceMs > SLOW_DOWN_MS_MAX) {
            const result = await resultOf(response, attempt > 0);
            if (result === undefined) throw this.#errorOf(operation, response);
            return result;
          }
          waitMs = Math.max(backoffMs(SLOW_DOWN_RETRY, attempt, random), retryAfterMs(response));
        } catch (error) {
          if (!isTransient(error) || failures + 1 === ATTEMPTS_MAX) throw error;
          waitMs = backoffMs(RETRY, failures++, random);
        }
        await setTimeout(waitMs, undefined, { signal });
      }
    });
  }

  /**
   * Returns since when all answers were slow-downs, or Infinity. Calls share that time, so they fail
   * fast behind a load balancer that answers 503 for a store that is down.
   */
  #trackSlowDown(response: Response): number {
    const [nowMs, known] = [performance.now(), this.#slowDown];
    const firstMs = known && nowMs - known.lastMs < SLOW_DOWN_MS_MAX ? known.firstMs : nowMs;
    this.#slowDown = isSlowDown(response) ? { firstMs, lastMs: nowMs } : undefined;
    return this.#slowDown?.firstMs ?? Infinity;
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
    this.#signer ??= import('./s3-signer.ts').then(({ createSigner }) =>
      createSigner(region, this.#tlsAgent),
    );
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
          ? 'correct archive.s3.endpoint, or name its authority in AWS_CA_BUNDLE'
          : 'check the store, the network and archive.s3.endpoint';
        const text = `the connection to ${origin} failed (${message.trim() || code}); ${advice}`;
        const problems = [...this.#tlsAgent.problems].map(([name, why]) => `; ${name} ${why}`);
        reject(new StoreError(isRefused ? 'REFUSED' : 'UNAVAILABLE', text + problems.join('')));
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
    const said = JSON.stringify(textsOf(xml, 'Message')[0] ?? '');
    if (LOCKED.test(code + said)) {
      const advice = "the object is locked until the bucket's retention or hold ends";
      return new StoreError('REFUSED', `${answer}; ${advice}`, { isLocked: true });
    }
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
    if (/(SecondLevel|PathStyle)DomainForbidden/.test(code))
      return refusal('set archive.s3.addressing.style to virtual');
    if (/^kms|\bkms:/i.test(`${code} ${said}`))
      return refusal(
        `${said}: check archive.s3.kms.key.id, and allow kms:GenerateDataKey and kms:Decrypt`,
      );
    if (code !== 'AccessDenied')
      return refusal(`${said}: check archive.store and archive.s3.endpoint`);
    const objects = operation === 'list' ? '' : `/${this.#prefix}*`;
    return refusal(
      `${said}: allow s3:${RIGHTS[operation]} on arn:aws:s3:::${this.#bucket}${objects}`,
    );
  }
}

/** The URL to which a key is appended. */
export function bucketUrl(bucket: string, options: S3Options): string {
  const { endpoint, region, addressingStyle = 'auto' } = options;
  const amazon = `https://s3.${region}.amazonaws.com${region.startsWith('cn-') ? '.cn' : ''}`;
  const server = endpoint.replace(/\/+$/, '') || amazon;
  // Certificates do not cover a host name with a bucket that has a dot.
  const isVirtual =
    addressingStyle === 'auto'
      ? /^[a-z\d-]+$/.test(bucket) &&
        (endpoint === '' || VIRTUAL_HOSTS.test(new URL(server).hostname))
      : addressingStyle === 'virtual';
  const virtual = `${server.replace('://', `://${bucket}.`)}/`;
  // A bucket in front of an IP address makes no valid URL.
  return isVirtual && URL.canParse(virtual) ? virtual : `${server}/${bucket}/`;
}

const codeOf = ({ body }: Response): string | undefined => textsOf(utf8Decode(body), 'Code')[0];

const isMissing = (response: Response): boolean =>
  response.status === 404 && codeOf(response) === 'NoSuchKey';

const isSlowDown = ({ status }: Response): boolean => status === 503 || status === 429;

/** The header has seconds or a date. */
function retryAfterMs({ headers: { 'retry-after': text = '' } }: Response): number {
  const askedMs = /^[\d.]*$/.test(text) ? 1000 * Number(text) : Date.parse(text) - Date.now();
  return Math.min(askedMs || 0, RETRY_AFTER_MS_MAX);
}

const isTransient = (error: unknown): boolean =>
  error instanceof StoreError && error.code === 'UNAVAILABLE';

function rethrowTransient(error: unknown): undefined {
  if (isTransient(error)) throw error;
}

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
