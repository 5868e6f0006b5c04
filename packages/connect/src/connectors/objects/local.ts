/** Files in a folder of this machine, or in one that all workers have mounted. */
import { Buffer } from 'node:buffer';
import { constants, existsSync, fdatasync, fsync } from 'node:fs';
import { access, mkdir, open, readdir, rename, rm, stat } from 'node:fs/promises';
import type { FileHandle } from 'node:fs/promises';
import { dirname, join, resolve } from 'node:path';
import { promisify } from 'node:util';
import { PRIVATE_DIRECTORY_MODE, PRIVATE_FILE_MODE } from '@relevo/base/file-modes';
import { z } from 'zod';
import type { ConnectorFactory, Sink } from '../../connector.ts';
import { FatalError } from '../../errors.ts';
import { parseConnectorSettings } from '../../pipeline/settings.ts';
import { FILE_SINK_SETTINGS, FILE_SINK_TEMPLATE, fileSink } from './sink.ts';
import type { ByteChunkStream, SinkFileStore, SinkFileEntry } from './store.ts';

const SETTINGS = z.strictObject({ path: z.string().min(1), ...FILE_SINK_SETTINGS });

export const TEMPLATE: string = `# Writes topics to files. Each record is in exactly one file.
name: logs-to-files
topics: [logs]
sink:
  kind: files
  # From the folder of this file. All workers must see the same folder.
  path: archive
${FILE_SINK_TEMPLATE}`;

export const create: ConnectorFactory<Sink> = (given, context) => {
  const settings = parseConnectorSettings(SETTINGS, given);
  return fileSink(new LocalStore(resolve(context.directory, settings.path)), settings, context);
};

/** The file handles of Yarn's Plug'n'Play neither take streams nor sync, so this writes chunks, and syncs descriptors. */
class LocalStore implements SinkFileStore {
  readonly name: string;

  constructor(root: string) {
    this.name = root;
  }

  put(path: string, content: ByteChunkStream, signal: AbortSignal): Promise<void> {
    return this.#create(path, (file) =>
      withFile(file, 'wx', async (handle) => {
        for await (const chunk of content) await handle.writeFile(chunk, { signal });
        await promisify(fdatasync)(handle.fd);
      }),
    );
  }

  move(from: string, to: string): Promise<void> {
    const source = join(this.name, from);
    return this.#create(to, (file) =>
      rename(source, file).catch((error: NodeJS.ErrnoException) => {
        if (error.code !== 'ENOENT' || existsSync(source)) throw error;
      }),
    );
  }

  remove(path: string): Promise<void> {
    return rm(join(this.name, path), { force: true });
  }

  async *list(folder: string): AsyncIterable<SinkFileEntry> {
    for (const name of (await readdir(join(this.name, folder)).catch(unlessMissing)) ?? []) {
      const path = `${folder}/${name}`;
      const stats = await stat(join(this.name, path)).catch(unlessMissing);
      if (stats?.isDirectory()) yield* this.list(path);
      else if (stats) yield { path, size: stats.size };
    }
  }

  read(path: string, from: number, to: number): Promise<Uint8Array> {
    return withFile(join(this.name, path), 'r', async (handle) => {
      const { buffer, bytesRead } = await handle.read({
        buffer: Buffer.alloc(to - from),
        position: from,
      });
      return buffer.subarray(0, bytesRead);
    });
  }

  async check(): Promise<void> {
    let folder = this.name;
    while (!existsSync(folder) && folder !== dirname(folder)) folder = dirname(folder);
    await access(`${folder}/.`, constants.R_OK | constants.W_OK).catch(explain);
  }

  /** Creates a file with `make`. Syncs its folder and the parents, which may be new, to make the name durable. */
  async #create(path: string, make: (file: string) => Promise<void>): Promise<void> {
    const file = join(this.name, path);
    const mode = PRIVATE_DIRECTORY_MODE;
    const firstNew = await mkdir(dirname(file), { recursive: true, mode }).catch(explain);
    await make(file).catch(explain);
    if (process.platform === 'win32') return;
    const top = firstNew && firstNew.length <= this.name.length ? dirname(firstNew) : this.name;
    for (let below = file; below.length > top.length; below = dirname(below))
      await withFile(dirname(below), 'r', (handle) => promisify(fsync)(handle.fd));
  }
}

async function withFile<Result>(
  path: string,
  flags: string,
  use: (handle: FileHandle) => Promise<Result>,
): Promise<Result> {
  const handle = await open(path, flags, PRIVATE_FILE_MODE);
  try {
    return await use(handle);
  } finally {
    await handle.close();
  }
}

const unlessMissing = (error: NodeJS.ErrnoException): undefined =>
  error.code === 'ENOENT' ? undefined : explain(error);

function explain(error: NodeJS.ErrnoException): never {
  if (!['EACCES', 'EPERM', 'EROFS', 'ENOTDIR', 'EXDEV'].includes(error.code ?? '')) throw error;
  throw new FatalError(
    `${error.message}; "path" must be a folder on one file system that this user can write to (chown -R USER FOLDER)`,
  );
}
