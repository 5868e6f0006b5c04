/**
 * An object store on S3 or a compatible server. Uploads carry Content-MD5, which all vendors verify.
 *
 * Amazon's libraries find the credentials and sign. Their client would only build the URLs and read
 * the XML, and costs more CPU for each request, and more memory.
 */
import { utf8Decode } from '@relevo/base/bytes';
import { StoreError } from '@relevo/base/object-store';
import type { ByteRange, ObjectStore, StoredObject } from '@relevo/base/object-store';
import {
  isValidObjectKey,
  totalLengthOfParts,
  objectNotFoundError,
  runObjectStoreCall,
  objectTooShortError,
} from './calls.ts';
import type { ObjectStoreCallOptions, ObjectStoreOperation } from './calls.ts';
import type { S3RequestSigner } from './s3-signer.ts';
import {
  ObjectStoreHttpClient,
  OBJECT_STORE_CALL_TIMEOUT_MS,
  isTransientStoreError,
  md5,
  rethrowTransientStoreError,
} from './store-http.ts';
import type { ObjectStoreResponse } from './store-http.ts';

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
  /** The KMS key that encrypts new objects. Default: empty, which means the bucket's own encryption. */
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

export class S3Store implements ObjectStore {
  readonly location: string;
  readonly #options: S3Options & ObjectStoreCallOptions;
  readonly #bucket: string;
  /** The prefix of all object keys. It is empty, or ends with `/`. */
  readonly #prefix: string;
  readonly #url: URL;
  readonly #http: ObjectStoreHttpClient;
  #signer: Promise<S3RequestSigner> | undefined;

  /** `location` is `s3://bucket/prefix`, without characters that a URL would escape. */
  constructor(location: string, options: S3Options) {
    const [, bucket = '', ...folders] = location.split('/').filter(Boolean);
    this.location = `s3://${[bucket, ...folders].join('/')}`;
    this.#options = {
      timeoutMs: OBJECT_STORE_CALL_TIMEOUT_MS,
      ...options,
      location: this.location,
    };
    this.#bucket = bucket;
    this.#prefix = [...folders, ''].join('/');
    this.#url = new URL(bucketUrl(bucket, options));
    this.#http = new ObjectStoreHttpClient({
      ...options,
      endpointSetting: 'archive.s3.endpoint',
      authorityVariable: 'AWS_CA_BUNDLE',
    });
  }

  async put(key: string, parts: readonly Uint8Array[]): Promise<void> {
    const { kmsKeyId = '' } = this.#options;
    const digest = await md5(parts);
    const headers = {
      'content-length': `${totalLengthOfParts(parts)}`,
      'content-md5': digest,
      ...(kmsKeyId !== '' && {
        'x-amz-server-side-encryption': 'aws:kms',
        'x-amz-server-side-encryption-aws-kms-key-id': kmsKeyId,
      }),
    };
    await this.#call('write', key, { headers, parts }, async (response, isRetry) => {
      if (response.status === 200 && response.headers.etag !== undefined) return true;
      // MinIO may deny a write while a deletion removes its folder, so one denial proves nothing.
      if (!isRetry && response.headers['server'] === 'MinIO' && codeOf(response) === 'AccessDenied')
        throw new StoreError('UNAVAILABLE', 'the write was denied');
      if (!isRetry || isTransientStoreError(this.#errorOf('write', response))) return undefined;
      // The retry was refused. With object lock, that happens if an earlier attempt did store the
      // object. So count the write as successful if the stored content matches.
      const stored = await this.get(key).catch(rethrowTransientStoreError);
      return stored && (await md5([stored])) === digest ? true : undefined;
    });
  }

  get(key: string, range?: ByteRange): Promise<Uint8Array> {
    const headers = range && {
      range: `bytes=${range.position}-${range.position + range.length - 1}`,
    };
    return this.#call('read', key, { headers: headers ?? {} }, async (response) => {
      const { status, body } = response;
      if (isMissing(response)) throw objectNotFoundError();
      // Older Ceph answers 403 instead of 404 for a missing key, if the user may list only a prefix
      // of the bucket. Use a listing to find out whether the key exists.
      if (status === 403 && codeOf(response) === 'AccessDenied' && (await this.#isUnlisted(key)))
        throw objectNotFoundError();
      if (range === undefined) return status === 200 ? body : undefined;
      if (![200, 206, 416].includes(status)) return undefined;
      // If a proxy ignored the Range header and sent the whole object, cut out the range here.
      const bytes = body.subarray(status === 200 ? range.position : 0).subarray(0, range.length);
      if (status === 416 || bytes.length < range.length) throw objectTooShortError(range);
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
        .filter(({ key }) => isValidObjectKey(key));
      [token] = textsOf(xml, 'NextContinuationToken');
    } while (token);
  }

  async delete(key: string): Promise<void> {
    // Deleting a missing key counts as success. Amazon answers it with 204, but Google with 404.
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
    const xml = await this.#listPage(key).catch(rethrowTransientStoreError);
    if (xml === undefined || textsOf(xml, 'IsTruncated')[0] === 'true') return false;
    return !textsOf(xml, 'Key').includes(this.#prefix + key);
  }

  /** Sends an S3 request with retries. `resultOf` returns undefined if the response is a failure. */
  #call<Result>(
    operation: ObjectStoreOperation,
    key: string,
    request: Request,
    resultOf: (response: ObjectStoreResponse, isRetry: boolean) => Promise<Result | undefined>,
  ): Promise<Result> {
    const path = this.#url.pathname + (operation === 'list' ? '' : this.#prefix + key);
    return runObjectStoreCall(this.#options, operation, key, (signal) =>
      this.#http.withRetries(
        signal,
        () => this.#send({ ...request, method: METHODS[operation], path }, signal),
        async (response, isRetry) => {
          const result = await resultOf(response, isRetry);
          if (result === undefined) throw this.#errorOf(operation, response);
          return result;
        },
      ),
    );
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
  ): Promise<ObjectStoreResponse> {
    const { protocol, hostname, host, origin } = this.#url;
    const { region } = this.#options;
    this.#signer ??= import('./s3-signer.ts').then(({ createS3RequestSigner: createSigner }) =>
      createSigner(region, this.#http.tlsAgent),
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
    return this.#http.send({ url, method, headers, parts }, signal);
  }

  #errorOf(
    operation: ObjectStoreOperation,
    { status, headers, body }: ObjectStoreResponse,
  ): StoreError {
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
      // Reload the credentials for the next request, because their file may have changed.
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
  // Virtual-hosted style puts the bucket into the host name. `auto` avoids it if the bucket's name
  // has a dot, because the server's wildcard certificate would not match.
  const isVirtual =
    addressingStyle === 'auto'
      ? /^[a-z\d-]+$/.test(bucket) &&
        (endpoint === '' || VIRTUAL_HOSTS.test(new URL(server).hostname))
      : addressingStyle === 'virtual';
  const virtual = `${server.replace('://', `://${bucket}.`)}/`;
  // Fall back to path style if the endpoint is an IP address: `bucket.10.0.0.1` is no valid host.
  return isVirtual && URL.canParse(virtual) ? virtual : `${server}/${bucket}/`;
}

const codeOf = ({ body }: ObjectStoreResponse): string | undefined =>
  textsOf(utf8Decode(body), 'Code')[0];

const isMissing = (response: ObjectStoreResponse): boolean =>
  response.status === 404 && codeOf(response) === 'NoSuchKey';

/** Returns the text of each `<name>` element in the XML. Attributes and child elements are not supported. */
const textsOf = (xml: string, name: string): string[] =>
  [...xml.matchAll(new RegExp(`<${name}>([^<]*)<`, 'g'))].map(([, text = '']) =>
    text.replaceAll(/&(#?)(\w+);/g, (all, isNumber: string, entity: string) =>
      isNumber ? String.fromCodePoint(Number(`0${entity}`)) : (ENTITIES[entity] ?? all),
    ),
  );
