/** Objects in S3, or in a store with its API. It cannot rename, so a move is a copy on the server and a deletion. */
import { Buffer } from 'node:buffer';
import { createHash, randomUUID } from 'node:crypto';
import * as http from 'node:http';
import * as https from 'node:https';
import type { CompletedPart, CreateMultipartUploadRequest, S3 } from '@aws-sdk/client-s3';
import { z } from 'zod';
import type { ConnectorFactory, Sink } from '../../connector.ts';
import { driver } from '../../drivers.ts';
import { FatalError } from '../../errors.ts';
import {
  parseConnectorSettings,
  durationSetting,
  booleanSetting,
} from '../../pipeline/settings.ts';
import { closeIdleSockets } from '../keep-alive.ts';
import { FILE_SINK_SETTINGS, FILE_SINK_TEMPLATE, fileSink } from './sink.ts';
import { withProgressTimeout } from './store.ts';
import type { ByteChunkStream, SinkFileStore, SinkFileEntry } from './store.ts';

/** The AWS SDK's own defaults. */
const AGENT = { keepAlive: true, maxSockets: 50 };
/** The part size of multipart uploads, which is S3's minimum. */
const PART_BYTES = 5 * 1024 * 1024;
/** Copying a large object is slow, so the timeout of a copy is multiplied by `maxSize` / COPY_BYTES. */
const COPY_BYTES = 256 * 1024 * 1024;
const CLEAN_UP_MS = 5_000;

const SETTINGS = z
  .strictObject({
    bucket: z.string().regex(/^[\w.-]+$/, 'use the bare name, and put a folder into "prefix"'),
    prefix: z
      .string()
      .refine((text) => !/(^|\/)\.\.?(\/|$)/.test(text), 'use no "." or ".." as a folder')
      .default(''),
    region: z.string().min(1).optional(),
    endpoint: z
      .url({ protocol: /^https?$/, error: 'use http://HOST:PORT or https://HOST' })
      .optional(),
    pathStyle: booleanSetting.optional(),
    accessKeyId: z.string().min(1).optional(),
    secretAccessKey: z.string().min(1).optional(),
    sessionToken: z.string().optional(),
    encryption: z.enum(['AES256', 'aws:kms', 'aws:kms:dsse']).optional(),
    kmsKeyId: z.string().min(1).optional(),
    timeout: durationSetting.default(60_000),
    ...FILE_SINK_SETTINGS,
  })
  .refine(
    (given) => !given.accessKeyId === !given.secretAccessKey,
    'set both accessKeyId and secretAccessKey, or neither',
  )
  .refine(
    (given) => !given.kmsKeyId || given.encryption !== 'AES256',
    'kmsKeyId needs "encryption: aws:kms"',
  );

type Settings = z.infer<typeof SETTINGS>;

export const TEMPLATE: string = `# Writes topics to S3. Each record is in exactly one object.
# It needs: npm install @aws-sdk/client-s3
name: logs-to-s3
topics: [logs]
sink:
  kind: s3
  bucket: \${S3_BUCKET}
  prefix: archive
  region: us-east-1
  # endpoint: http://localhost:9000 # for MinIO and others
  # Without keys, the AWS SDK looks for a profile or a role.
  accessKeyId: \${AWS_ACCESS_KEY_ID}
  secretAccessKey: \${AWS_SECRET_ACCESS_KEY}
  sessionToken: \${AWS_SESSION_TOKEN:-}
  # encryption: aws:kms # if the bucket's policy asks for it
${FILE_SINK_TEMPLATE}`;

export const create: ConnectorFactory<Sink> = (given, context) => {
  const settings = parseConnectorSettings(SETTINGS, given);
  const {
    endpoint,
    region = endpoint && 'us-east-1',
    accessKeyId,
    secretAccessKey,
    sessionToken,
  } = settings;
  const agents = { httpAgent: new http.Agent(AGENT), httpsAgent: new https.Agent(AGENT) };
  const client = new (driver('@aws-sdk/client-s3', context).S3)({
    ...(region && { region }),
    ...(endpoint && { endpoint }),
    ...(accessKeyId &&
      secretAccessKey && {
        credentials: { accessKeyId, secretAccessKey, ...(sessionToken && { sessionToken }) },
      }),
    requestHandler: agents,
    forcePathStyle: settings.pathStyle ?? endpoint !== undefined,
    // Many other stores lack the newer checksums. Content-MD5 covers the content.
    requestChecksumCalculation: 'WHEN_REQUIRED',
    responseChecksumValidation: 'WHEN_REQUIRED',
  });
  return fileSink(new S3Store(client, Object.values(agents), settings), settings, context);
};

class S3Store implements SinkFileStore {
  readonly name: string;
  readonly urls: readonly string[];
  readonly #s3: S3;
  readonly #agents: readonly http.Agent[];
  readonly #settings: Settings;
  /** The prefix of all object keys. It is empty or ends with "/". */
  readonly #prefix: string;

  constructor(client: S3, agents: readonly http.Agent[], settings: Settings) {
    this.#agents = agents;
    this.#s3 = client;
    this.#settings = settings;
    this.#prefix = [...settings.prefix.split('/').filter(Boolean), ''].join('/');
    this.name = `s3://${settings.bucket}/${this.#prefix}`;
    this.urls = settings.endpoint === undefined ? [] : [settings.endpoint];
  }

  async put(path: string, content: ByteChunkStream, signal: AbortSignal): Promise<void> {
    const [s3, object, created] = [this.#s3, this.#object(path), this.#newObject(path)];
    const Parts: CompletedPart[] = [];
    let UploadId: string | undefined;
    try {
      for await (const Body of partsOf(content)) {
        // A bucket with Object Lock refuses uploads without Content-MD5.
        const ContentMD5 = createHash('md5').update(Body).digest('base64');
        if (UploadId === undefined && Body.length < PART_BYTES) {
          await this.#call(signal, (options) =>
            s3.putObject({ ...created, Body, ContentMD5 }, options),
          );
          return;
        }
        UploadId ??= (
          await this.#call(signal, (options) => s3.createMultipartUpload(created, options))
        ).UploadId;
        const part = { ...object, UploadId, Body, ContentMD5, PartNumber: Parts.length + 1 };
        const { ETag } = await this.#call(signal, (options) => s3.uploadPart(part, options));
        Parts.push({ ETag, PartNumber: part.PartNumber });
      }
      const upload = { ...object, UploadId, MultipartUpload: { Parts } };
      await this.#call(signal, (options) => s3.completeMultipartUpload(upload, options));
    } catch (error) {
      // Abort the upload even if `signal` has fired, because S3 keeps and bills the parts.
      if (UploadId !== undefined)
        await this.#call(AbortSignal.timeout(CLEAN_UP_MS), (options) =>
          s3.abortMultipartUpload({ ...object, UploadId }, options),
        ).catch(() => undefined);
      throw error;
    }
  }

  async move(from: string, to: string, signal: AbortSignal): Promise<void> {
    const { Bucket, Key } = this.#object(from);
    const copy = {
      ...this.#newObject(to),
      CopySource: [Bucket, ...Key.split('/')].map(encodeURIComponent).join('/'),
    };
    try {
      await this.#call(
        signal,
        (options) => this.#s3.copyObject(copy, options),
        Math.ceil(this.#settings.maxSize / COPY_BYTES),
      );
    } catch (error) {
      if (isMissingKey(error)) return;
      throw error;
    }
    await this.remove(from, signal);
  }

  async remove(path: string, signal: AbortSignal): Promise<void> {
    try {
      await this.#call(signal, (options) => this.#s3.deleteObject(this.#object(path), options));
    } catch (error) {
      // Deleting a missing object succeeds on Amazon S3, but gives 404 on Google Cloud Storage.
      if (!isMissingKey(error)) throw error;
    }
  }

  async *list(folder: string, signal: AbortSignal): AsyncIterable<SinkFileEntry> {
    const { Bucket, Key: Prefix } = this.#object(`${folder}/`);
    let ContinuationToken: string | undefined;
    do {
      const page = await this.#call(signal, (options) =>
        this.#s3.listObjectsV2({ Bucket, Prefix, ContinuationToken }, options),
      );
      for (const { Key = '', Size: size = 0 } of page.Contents ?? [])
        if (!Key.endsWith('/')) yield { path: Key.slice(this.#prefix.length), size };
      ContinuationToken = page.NextContinuationToken;
    } while (ContinuationToken);
  }

  read(path: string, from: number, to: number, signal: AbortSignal): Promise<Uint8Array> {
    return this.#call(signal, async (options) => {
      const { Body } = await this.#s3.getObject(
        { ...this.#object(path), Range: `bytes=${from}-${to - 1}` },
        options,
      );
      return Body?.transformToByteArray() ?? Buffer.alloc(0);
    });
  }

  async check(signal: AbortSignal): Promise<void> {
    const folder = `_staging/check-${randomUUID()}`;
    // Test listing and deleting first, so that the test object can be cleaned up.
    await this.list(folder, signal)[Symbol.asyncIterator]().next();
    await this.remove(`${folder}/a.tmp`, signal);
    await this.put(`${folder}/a.tmp`, [Buffer.from('check')], signal);
    try {
      await this.move(`${folder}/a.tmp`, `${folder}/b.tmp`, signal);
    } finally {
      for await (const { path } of this.list(folder, signal)) await this.remove(path, signal);
    }
  }

  close(): void {
    this.#s3.destroy();
  }

  #object(path: string): { Bucket: string; Key: string } {
    return { Bucket: this.#settings.bucket, Key: this.#prefix + path };
  }

  /** The location and encryption of a new object. A copy needs them too, as it does not inherit encryption. */
  #newObject(
    path: string,
  ): Pick<CreateMultipartUploadRequest, 'Bucket' | 'Key' | 'ServerSideEncryption' | 'SSEKMSKeyId'> {
    const { kmsKeyId, encryption = kmsKeyId ? 'aws:kms' : undefined } = this.#settings;
    return { ...this.#object(path), ServerSideEncryption: encryption, SSEKMSKeyId: kmsKeyId };
  }

  #call<Result>(
    signal: AbortSignal,
    send: (options: { abortSignal: AbortSignal }) => Promise<Result>,
    timeouts = 1,
  ): Promise<Result> {
    const { timeout, bucket, accessKeyId } = this.#settings;
    return withProgressTimeout(timeout * timeouts, signal, (abortSignal) =>
      send({ abortSignal }),
    ).catch((error: Error) => {
      if (!isMissingKey(error)) this.#agents.forEach(closeIdleSockets);
      const arn = `arn:aws:s3:::${bucket}`;
      // An expired token is fatal only if it comes from the settings. The AWS SDK renews the
      // token of an IAM role by itself.
      const renewal =
        accessKeyId &&
        'set the keys and "sessionToken" of a current session, or remove them to use a role';
      const advice = {
        NoSuchBucket: `create it: aws s3 mb s3://${bucket}`,
        InvalidAccessKeyId: 'correct "accessKeyId"; a temporary key also needs "sessionToken"',
        ExpiredToken: renewal,
        InvalidToken: renewal,
        InvalidTokenId: renewal,
        SignatureDoesNotMatch: 'correct "secretAccessKey"',
        PermanentRedirect: 'correct "region"',
        AuthorizationHeaderMalformed: 'correct "region"',
        AccessDenied: `allow s3:ListBucket on ${arn}, and s3:GetObject, s3:PutObject, s3:DeleteObject and s3:AbortMultipartUpload on ${arn}/${this.#prefix}*; if a policy asks for encryption, set "encryption" or "kmsKeyId"`,
      }[error.name];
      if (!advice) throw error;
      throw new FatalError(
        `${this.name} answers ${error.name} ${JSON.stringify(error.message)}; ${advice}`,
      );
    });
  }
}

const isMissingKey = (error: unknown): boolean =>
  error instanceof Error && error.name === 'NoSuchKey';

/** Splits the content into parts of `PART_BYTES` and a remainder. Cloudflare R2 requires equal part sizes. */
async function* partsOf(content: ByteChunkStream): AsyncIterable<Buffer> {
  let part = Buffer.allocUnsafe(PART_BYTES);
  let filled = 0;
  for await (let piece of content) {
    while (piece.length > 0) {
      const fitting = piece.subarray(0, PART_BYTES - filled);
      part.set(fitting, filled);
      filled += fitting.length;
      piece = piece.subarray(fitting.length);
      if (filled < PART_BYTES) break;
      yield part;
      [part, filled] = [Buffer.allocUnsafe(PART_BYTES), 0];
    }
  }
  if (filled > 0) yield part.subarray(0, filled);
}
