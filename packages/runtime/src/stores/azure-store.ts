/** Objects in Azure Blob Storage. Each is a block blob, written in one request with its MD5, which Azure checks. */
import { Readable } from 'node:stream';
import type { ContainerClient, ContainerListBlobFlatSegmentResponse } from '@azure/storage-blob';
import { defined } from '@relevo/base/assert';
import { concatBytes } from '@relevo/base/bytes';
import { StoreError } from '@relevo/base/object-store';
import type { ByteRange, ObjectStore, StoredObject } from '@relevo/base/object-store';
import { resolveAzureAccount, type AzureAccountOptions } from './azure-account.ts';
import { openAzureBlobContainer } from './azure-client.ts';
import {
  isValidObjectKey,
  totalLengthOfParts,
  runObjectStoreCall,
  objectTooShortError,
} from './calls.ts';
import type { ObjectStoreCallOptions, ObjectStoreOperation } from './calls.ts';
import {
  ObjectStoreHttpClient,
  OBJECT_STORE_CALL_TIMEOUT_MS,
  md5,
  rethrowTransientStoreError,
} from './store-http.ts';
import type { StoreHttpOptions } from './store-http.ts';

/** The page size of listings. Azure allows 5,000, but parsing such a page would block the event loop. */
const PAGE_OBJECTS_MAX = 250;

export type AzureStoreOptions = AzureAccountOptions &
  Pick<StoreHttpOptions, 'idleTimeoutMs' | 'signal'>;

export class AzureStore implements ObjectStore {
  readonly location: string;
  readonly #options: AzureStoreOptions & ObjectStoreCallOptions;
  readonly #container: string;
  /** The start of all blob names: empty, or with `/` at its end. */
  readonly #prefix: string;
  readonly #http: ObjectStoreHttpClient;
  #client: Promise<ContainerClient> | undefined;

  /** `location` is `azure://container/prefix`. */
  constructor(location: string, options: AzureStoreOptions) {
    const [, container = '', ...folders] = location.split('/').filter(Boolean);
    this.location = `azure://${[container, ...folders].join('/')}`;
    this.#options = {
      ...options,
      timeoutMs: OBJECT_STORE_CALL_TIMEOUT_MS,
      location: this.location,
    };
    this.#container = container;
    this.#prefix = [...folders, ''].join('/');
    this.#http = new ObjectStoreHttpClient({
      ...options,
      endpointSetting: 'archive.azure.endpoint',
      authorityVariable: 'NODE_EXTRA_CA_CERTS',
    });
  }

  put(key: string, parts: readonly Uint8Array[]): Promise<void> {
    return this.#call('write', key, async (client, abortSignal) => {
      const digest = await md5(parts);
      const blobHTTPHeaders = { blobContentMD5: Buffer.from(digest, 'base64') };
      const blob = client.getBlockBlobClient(this.#prefix + key);
      try {
        await blob.upload(Readable.from(parts), totalLengthOfParts(parts), {
          abortSignal,
          blobHTTPHeaders,
        });
      } catch (error) {
        if (!(error instanceof StoreError && error.isLocked)) throw error;
        // The blob exists and is immutable. If it has our content, an earlier attempt succeeded.
        const stored = await this.get(key).catch(rethrowTransientStoreError);
        if (stored === undefined || (await md5([stored])) !== digest) throw error;
      }
    });
  }

  get(key: string, range?: ByteRange): Promise<Uint8Array> {
    return this.#call('read', key, async (client, abortSignal) => {
      const { readableStreamBody, contentRange } = await client
        .getBlobClient(this.#prefix + key)
        .download(range?.position, range?.length, { abortSignal, maxRetryRequests: 0 })
        .catch((error: unknown) => {
          throw range && error instanceof StoreError && error.code === 'DAMAGED'
            ? objectTooShortError(range)
            : error;
        });
      const chunks: Uint8Array[] = [];
      for await (const chunk of defined(readableStreamBody, 'a download has a body'))
        chunks.push(chunk as Buffer);
      const body = concatBytes(chunks);
      if (range === undefined) return body;
      // If a proxy ignored the Range header and sent the whole blob, cut out the range here.
      const bytes = body.subarray(contentRange ? 0 : range.position).subarray(0, range.length);
      if (bytes.length < range.length) throw objectTooShortError(range);
      return bytes.length < body.length ? bytes.slice() : bytes;
    });
  }

  async *list(folder: string): AsyncIterable<readonly StoredObject[]> {
    let token = '';
    do {
      const { segment, continuationToken = '' } = await this.#listPage(folder, token);
      yield segment.blobItems
        // An account with a hierarchical namespace also lists its directories.
        .filter(({ metadata }) => metadata?.['hdi_isfolder'] !== 'true')
        .map(({ name, properties }) => ({
          key: name.slice(this.#prefix.length),
          bytes: properties.contentLength ?? 0,
        }))
        .filter(({ key }) => isValidObjectKey(key));
      token = continuationToken;
    } while (token);
  }

  delete(key: string): Promise<void> {
    return this.#call('delete', key, async (client, abortSignal) => {
      await client.deleteBlob(this.#prefix + key, { abortSignal }).catch((error: unknown) => {
        if (!(error instanceof StoreError && error.code === 'NOT_FOUND')) throw error;
      });
    });
  }

  #listPage(folder: string, token: string): Promise<ContainerListBlobFlatSegmentResponse> {
    return this.#call('list', folder, async (client, abortSignal) => {
      const page = await client
        .listBlobsFlat({ prefix: this.#prefix + folder, includeMetadata: true, abortSignal })
        .byPage({ maxPageSize: PAGE_OBJECTS_MAX, ...(token && { continuationToken: token }) })
        .next();
      return defined(page.done ? undefined : page.value, 'a listing has a page');
    });
  }

  #call<Result>(
    operation: ObjectStoreOperation,
    key: string,
    run: (client: ContainerClient, signal: AbortSignal) => Promise<Result>,
  ): Promise<Result> {
    return runObjectStoreCall(this.#options, operation, key, async (signal) => {
      this.#client ??= openAzureBlobContainer(
        this.#container,
        resolveAzureAccount(this.#options),
        this.#http,
      );
      const client = await this.#client;
      return run(client, signal).catch((error: unknown) => {
        if (error instanceof StoreError) throw error;
        // Report only the error's name: its message may contain a URL with the secret SAS token.
        const kind = error instanceof Error ? error.name : 'unknown';
        throw new StoreError(
          'UNAVAILABLE',
          `the answer cannot be read (${kind}); check the store and any proxy in front of it`,
        );
      });
    });
  }
}
