/** Objects in S3, or in a store with its API. It cannot rename, so a move is a copy on the server and a deletion. */
import { Buffer } from 'node:buffer';
import { randomUUID } from 'node:crypto';
import type { CompletedPart, S3 } from '@aws-sdk/client-s3';
import { z } from 'zod';
import type { ConnectorFactory, Sink } from '../../connector.ts';
import { driver } from '../../drivers.ts';
import { FatalError } from '../../errors.ts';
import { checked, duration, flag } from '../../pipeline/settings.ts';
import { FILE_SETTINGS, FILE_TEMPLATE, fileSink } from './sink.ts';
import { joined, timed } from './store.ts';
import type { Bytes, Store, StoredFile } from './store.ts';

/** The least that S3 takes. */
const PART_BYTES = 5 * 1024 * 1024;
/** A copy answers at its end, so it gets `timeout` once for each such amount of `maxSize`. */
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
    pathStyle: flag.optional(),
    accessKeyId: z.string().min(1).optional(),
    secretAccessKey: z.string().min(1).optional(),
    sessionToken: z.string().min(1).optional(),
    timeout: duration.default(60_000),
    ...FILE_SETTINGS,
  })
  .refine(
    (given) => !given.accessKeyId === !given.secretAccessKey,
    'set both accessKeyId and secretAccessKey, or neither',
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
${FILE_TEMPLATE}`;

export const create: ConnectorFactory<Sink> = (given, context) => {
  const settings = checked(SETTINGS, given);
  const {
    endpoint,
    region = endpoint && 'us-east-1',
    accessKeyId,
    secretAccessKey,
    sessionToken,
  } = settings;
  const client = new (driver('@aws-sdk/client-s3', context).S3)({
    ...(region && { region }),
    ...(endpoint && { endpoint }),
    ...(accessKeyId &&
      secretAccessKey && {
        credentials: { accessKeyId, secretAccessKey, ...(sessionToken && { sessionToken }) },
      }),
    forcePathStyle: settings.pathStyle ?? endpoint !== undefined,
    // Many other stores lack the newer checksums. The signature covers the content.
    requestChecksumCalculation: 'WHEN_REQUIRED',
    responseChecksumValidation: 'WHEN_REQUIRED',
  });
  return fileSink(new S3Store(client, settings), settings, context);
};

class S3Store implements Store {
  readonly name: string;
  readonly #s3: S3;
  readonly #settings: Settings;
  /** Empty, or with "/" at its end. */
  readonly #prefix: string;

  constructor(client: S3, settings: Settings) {
    this.#s3 = client;
    this.#settings = settings;
    this.#prefix = [...settings.prefix.split('/').filter(Boolean), ''].join('/');
    this.name = `s3://${settings.bucket}/${this.#prefix}`;
  }

  async put(path: string, content: Bytes, signal: AbortSignal): Promise<void> {
    const [s3, object] = [this.#s3, this.#object(path)];
    const Parts: CompletedPart[] = [];
    let UploadId: string | undefined;
    try {
      for await (const Body of joined(content, PART_BYTES)) {
        if (UploadId === undefined && Body.length < PART_BYTES) {
          await this.#call(signal, (options) => s3.putObject({ ...object, Body }, options));
          return;
        }
        UploadId ??= (
          await this.#call(signal, (options) => s3.createMultipartUpload(object, options))
        ).UploadId;
        const part = { ...object, UploadId, Body, PartNumber: Parts.length + 1 };
        const { ETag } = await this.#call(signal, (options) => s3.uploadPart(part, options));
        Parts.push({ ETag, PartNumber: part.PartNumber });
      }
      const upload = { ...object, UploadId, MultipartUpload: { Parts } };
      await this.#call(signal, (options) => s3.completeMultipartUpload(upload, options));
    } catch (error) {
      // Also after `signal`, because S3 keeps and bills the parts.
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
      ...this.#object(to),
      CopySource: [Bucket, ...Key.split('/')].map(encodeURIComponent).join('/'),
    };
    try {
      await this.#call(
        signal,
        (options) => this.#s3.copyObject(copy, options),
        Math.ceil(this.#settings.maxSize / COPY_BYTES),
      );
    } catch (error) {
      if (error instanceof Error && error.name === 'NoSuchKey') return;
      throw error;
    }
    await this.remove(from, signal);
  }

  async remove(path: string, signal: AbortSignal): Promise<void> {
    await this.#call(signal, (options) => this.#s3.deleteObject(this.#object(path), options));
  }

  async *list(folder: string, signal: AbortSignal): AsyncIterable<StoredFile> {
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
    // The rights to clean up come first.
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

  #call<Result>(
    signal: AbortSignal,
    send: (options: { abortSignal: AbortSignal }) => Promise<Result>,
    timeouts = 1,
  ): Promise<Result> {
    const { timeout, bucket } = this.#settings;
    return timed(timeout * timeouts, signal, (abortSignal) => send({ abortSignal })).catch(
      (error: Error) => {
        const arn = `arn:aws:s3:::${bucket}`;
        const advice = {
          NoSuchBucket: `create it: aws s3 mb s3://${bucket}`,
          InvalidAccessKeyId: 'correct "accessKeyId"',
          SignatureDoesNotMatch: 'correct "secretAccessKey"',
          PermanentRedirect: 'correct "region"',
          AuthorizationHeaderMalformed: 'correct "region"',
          AccessDenied: `allow s3:ListBucket on ${arn}, and s3:GetObject, s3:PutObject, s3:DeleteObject and s3:AbortMultipartUpload on ${arn}/${this.#prefix}*`,
        }[error.name];
        throw advice ? new FatalError(`${this.name} answers ${error.name}; ${advice}`) : error;
      },
    );
  }
}
