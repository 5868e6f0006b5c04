/** Files in HDFS, through WebHDFS. The name node answers CREATE and OPEN with the address of a data node. */
import { Buffer } from 'node:buffer';
import { randomUUID } from 'node:crypto';
import * as http from 'node:http';
import * as https from 'node:https';
import { posix } from 'node:path';
import { Readable } from 'node:stream';
import { buffer } from 'node:stream/consumers';
import { pipeline } from 'node:stream/promises';
import { errorMessageOf } from '@relevo/base/errors';
import { z } from 'zod';
import type { ConnectorFactory, Sink } from '../../connector.ts';
import { FatalError } from '../../errors.ts';
import {
  parseConnectorSettings,
  durationSetting,
  oneOrMoreSetting,
} from '../../pipeline/settings.ts';
import { decode } from '../../values.ts';
import { FILE_SINK_SETTINGS, FILE_SINK_TEMPLATE, fileSink } from './sink.ts';
import { coalesceChunks, withProgressTimeout } from './store.ts';
import type { ByteChunkStream, SinkFileStore, SinkFileEntry } from './store.ts';

const SETTINGS = z.strictObject({
  url: oneOrMoreSetting(
    z.url({
      protocol: /^https?$/,
      error: "use the name node's HTTP address, such as http://namenode:9870",
    }),
  ),
  path: z.string().regex(/^\/[^:]*$/, 'use an absolute path without ":", such as /data/archive'),
  user: z.string().min(1).optional(),
  delegationToken: z.string().min(1).optional(),
  timeout: durationSetting.default(60_000),
  ...FILE_SINK_SETTINGS,
});

type Settings = z.infer<typeof SETTINGS>;

const FAILURE = z.object({
  RemoteException: z.object({ exception: z.string(), message: z.string() }),
});
const OUTCOME = z.object({ boolean: z.boolean() });
const LOCATION = z.object({ Location: z.string() });
const LISTING = z.object({
  FileStatuses: z.object({
    FileStatus: z.array(z.object({ pathSuffix: z.string(), type: z.string(), length: z.number() })),
  }),
});

export const TEMPLATE: string = `# Writes topics to HDFS, through WebHDFS. Each record is in exactly one file.
name: logs-to-hdfs
topics: [logs]
sink:
  kind: hdfs
  # The name node's HTTP address, or a list of them. Workers must reach the data nodes too.
  url: \${HDFS_URL:-http://localhost:9870}
  path: /data/archive
  user: relevo
${FILE_SINK_TEMPLATE}`;

export const create: ConnectorFactory<Sink> = (given, context) => {
  const settings = parseConnectorSettings(SETTINGS, given);
  return fileSink(new HdfsStore(settings), settings, context);
};

class NotFoundError extends Error {}

class HdfsStore implements SinkFileStore {
  readonly name: string;
  readonly urls: readonly string[];
  readonly #settings: Settings;
  /** The URLs of the name nodes, beginning with the one that answered last. */
  #nameNodes: readonly string[];
  /** While calls fail, no connection is kept, because it would stay with a standby after its address has moved. */
  #isFailing = false;

  constructor(settings: Settings) {
    this.name = `${settings.path} in HDFS`;
    this.#settings = settings;
    this.#nameNodes = settings.url.map((url) => url.replace(/(\/webhdfs\/v1)?\/*$/, ''));
    this.urls = this.#nameNodes;
  }

  async put(path: string, content: ByteChunkStream, signal: AbortSignal): Promise<void> {
    const query = { op: 'CREATE', noredirect: 'true', createflag: 'create,sync_block' };
    const { Location } = parsed(LOCATION, await this.#callWebHdfs('PUT', path, query, signal));
    // A data node sends "100 Continue" without being asked, which `fetch` takes for an error.
    const { request } = Location.startsWith('https:') ? https : http;
    await withProgressTimeout(this.#settings.timeout, signal, async (signal, progress) => {
      const headers = { 'content-type': 'application/octet-stream' };
      const upload = request(Location, { method: 'PUT', headers, signal });
      try {
        const response = await new Promise<http.IncomingMessage>((resolve, reject) => {
          // Copy each chunk, because `content` reuses its buffer while the stream may still hold
          // it.
          const body = Readable.from(coalesceChunks(content, 1), { objectMode: false });
          pipeline(body, upload.on('response', resolve).on('error', reject)).catch(reject);
          body.on('data', progress);
        });
        this.#bodyOrThrow(Location, response.statusCode ?? 0, await buffer(response));
      } finally {
        upload.destroy();
      }
    });
  }

  async move(from: string, to: string, signal: AbortSignal): Promise<void> {
    await this.#callWebHdfs('PUT', posix.dirname(to), { op: 'MKDIRS' }, signal);
    const destination = posix.join(this.#settings.path, to);
    // A rename that fails answers 200 too, and gives no reason.
    const renamed = parsed(
      OUTCOME,
      await this.#callWebHdfs('PUT', from, { op: 'RENAME', destination }, signal),
    );
    if (!renamed.boolean && (await this.#exists(from, signal)))
      throw new Error(
        `HDFS does not rename a file to ${destination}; if that exists, move it away`,
      );
  }

  async remove(path: string, signal: AbortSignal): Promise<void> {
    await this.#callWebHdfs('DELETE', path, { op: 'DELETE' }, signal);
  }

  async *list(folder: string, signal: AbortSignal): AsyncIterable<SinkFileEntry> {
    const answer = await this.#callWebHdfs('GET', folder, { op: 'LISTSTATUS' }, signal).catch(
      unlessMissing,
    );
    for (const { pathSuffix, type, length } of answer
      ? parsed(LISTING, answer).FileStatuses.FileStatus
      : []) {
      const path = posix.join(folder, pathSuffix);
      if (type === 'DIRECTORY') yield* this.list(path, signal);
      else yield { path, size: length };
    }
  }

  read(path: string, from: number, to: number, signal: AbortSignal): Promise<Uint8Array> {
    return this.#callWebHdfs(
      'GET',
      path,
      { op: 'OPEN', offset: `${from}`, length: `${to - from}` },
      signal,
    );
  }

  /** Writes a test file in the nearest existing folder. Only a real write shows that a data node is reachable. */
  async check(signal: AbortSignal): Promise<void> {
    let folder = '.';
    while (posix.join(this.#settings.path, folder) !== '/' && !(await this.#exists(folder, signal)))
      folder += '/..';
    const path = `${folder}/_check-${randomUUID()}.tmp`;
    try {
      await this.put(path, [Buffer.from('check')], signal);
    } finally {
      await this.remove(path, signal);
    }
  }

  async #exists(path: string, signal: AbortSignal): Promise<boolean> {
    return (
      (await this.#callWebHdfs('GET', path, { op: 'GETFILESTATUS' }, signal).catch(
        unlessMissing,
      )) !== undefined
    );
  }

  async #callWebHdfs(
    method: string,
    path: string,
    query: Record<string, string>,
    signal: AbortSignal,
  ): Promise<Uint8Array> {
    const { path: root, user, delegationToken, timeout } = this.#settings;
    const login = delegationToken ? { delegation: delegationToken } : user && { 'user.name': user };
    const encoded = posix.join(root, path).split('/').map(encodeURIComponent).join('/');
    const search = new URLSearchParams({ ...query, ...login }).toString().replaceAll('+', '%20');
    const failures: unknown[] = [];
    for (const node of this.#nameNodes) {
      try {
        const url = `${node}/webhdfs/v1${encoded}?${search}`;
        const headers = this.#isFailing ? { connection: 'close' } : {};
        const answer = await withProgressTimeout(timeout, signal, (signal) =>
          this.#fetch(url, { method, headers, signal }),
        );
        this.#nameNodes = [...new Set([node, ...this.#nameNodes])];
        this.#isFailing = false;
        return answer;
      } catch (error) {
        if (error instanceof FatalError || error instanceof NotFoundError) throw error;
        this.#isFailing = true;
        failures.push(error);
      }
    }
    // Report every name node's error: the first may be a standby or down, and hide the cause.
    if (failures.length === 1) throw failures[0];
    throw new Error(failures.map(errorMessageOf).join('; '), { cause: failures[0] });
  }

  async #fetch(url: string, request: RequestInit): Promise<Uint8Array> {
    const response = await fetch(url, request);
    return this.#bodyOrThrow(url, response.status, new Uint8Array(await response.arrayBuffer()));
  }

  #bodyOrThrow(url: string, status: number, body: Uint8Array): Uint8Array {
    if (status === 200 || status === 201) return body;
    const { exception, message = http.STATUS_CODES[status] ?? '' } =
      FAILURE.safeParse(decode(body)).data?.RemoteException ?? {};
    const problem = `${new URL(url).host} answers ${exception ?? status}: ${message.split('\n', 1).join()}`;
    const { path, user = 'USER' } = this.#settings;
    if (exception === 'FileNotFoundException') throw new NotFoundError(problem);
    if (exception === 'AccessControlException')
      throw new FatalError(
        `${problem}; set "user", or run: hdfs dfs -mkdir -p '${path}' && hdfs dfs -chown -R ${user} '${path}'`,
      );
    if (status === 401) throw new FatalError(`${problem}; set "user" or "delegationToken"`);
    throw new Error(problem);
  }
}

function parsed<Answer>(schema: z.ZodType<Answer>, body: Uint8Array): Answer {
  const { data } = schema.safeParse(decode(body));
  if (data === undefined)
    throw new Error('the answer is not one of WebHDFS; is "url" that of a name node?');
  return data;
}

function unlessMissing(error: unknown): undefined {
  if (!(error instanceof NotFoundError)) throw error;
}
