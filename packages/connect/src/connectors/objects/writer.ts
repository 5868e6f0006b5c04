/**
 * Writes each record of a partition to exactly one file, with a two-phase commit:
 *
 * 1. `checkpoint` uploads files to a staging folder, under an id that includes their start offset.
 * 2. The worker commits that id with the group's offset. This fails if the worker was replaced.
 * 3. `publish` moves the files to their final paths. After a crash, the next writer does it.
 *
 * Other staged files that start below the committed offset are leftovers, and are deleted. A stalled
 * worker only knows an old committed offset, so it never deletes its successor's files.
 */
import { randomBytes } from 'node:crypto';
import { posix } from 'node:path';
import type { SinkPartition, SinkWriter } from '../../connector.ts';
import type { ObjectSinkFileFormat } from './formats.ts';
import {
  SINK_SEAL_FILE_PREFIX,
  formatSinkFileName,
  sinkFileOriginHash,
  parseSinkFileName,
  parseStagedSinkFileName,
  stagedSinkFileName,
  sinkStagingFolderPath,
} from './names.ts';
import { SpoolFile } from './spool.ts';
import type { SpoolRow } from './spool.ts';
import type { SinkFileStore } from './store.ts';

export interface FileSinkTarget {
  readonly pipeline: string;
  readonly store: SinkFileStore;
  readonly format: ObjectSinkFileFormat;
  readonly maxSize: number;
  readonly maxAge: number;
  /** Queues an upload, to limit the concurrent uploads of all partitions and so their memory. */
  readonly inTurn: (upload: () => Promise<void>) => Promise<void>;
}

export class FileSinkWriter implements SinkWriter<SpoolRow> {
  /** Set only if this writer was fenced after a failover or restore. It is then a marker, not a real offset. */
  offset: number | undefined;
  readonly #target: FileSinkTarget;
  readonly #partition: SinkPartition;
  readonly #origin: string;
  readonly #staging: string;
  #committedOffset: number;
  #nextOffset: number;
  #pending: { readonly spool: SpoolFile; readonly dueMs: number } | undefined;

  constructor(target: FileSinkTarget, partition: SinkPartition) {
    this.#target = target;
    this.#partition = partition;
    this.#origin = sinkFileOriginHash(target.pipeline, partition.topicId);
    this.#staging = sinkStagingFolderPath(this.#origin, partition.partition);
    this.#committedOffset = this.#nextOffset = partition.offset;
  }

  async write(rows: readonly SpoolRow[], nextOffset: number): Promise<void> {
    this.#pending ??= { spool: new SpoolFile(), dueMs: performance.now() + this.#target.maxAge };
    this.#pending.spool.add(rows);
    this.#nextOffset = nextOffset;
  }

  isDue(): boolean {
    if (this.#pending === undefined) return false;
    const { spool, dueMs } = this.#pending;
    return spool.bytes >= this.#target.maxSize || spool.isFull || performance.now() >= dueMs;
  }

  async checkpoint(): Promise<string> {
    const { store, format, inTurn } = this.#target;
    const { partition, signal } = this.#partition;
    const unique = randomBytes(6).toString('hex');
    const id = `${this.#committedOffset}-${unique}`;
    if (this.#pending === undefined) return id;
    const { spool } = this.#pending;
    const staged: string[] = [];
    try {
      for (const [folder, { first, last }] of spool.folders) {
        const name = `${formatSinkFileName({ partition, first, last, origin: this.#origin }, unique)}.${format.extension}`;
        const path = `${this.#staging}/${stagedSinkFileName(id, posix.join(folder, name))}`;
        staged.push(path);
        await inTurn(() => store.put(path, format.encode(spool.read(folder)), signal));
      }
    } catch (error) {
      // Remove the staged files, or repeated attempts would keep a full disk full.
      await Promise.allSettled(staged.map((path) => store.remove(path, signal)));
      throw error;
    }
    await this.close();
    return id;
  }

  async committed(checkpoint: string): Promise<void> {
    this.#committedOffset = this.#nextOffset;
    await this.publish(checkpoint);
    if (this.offset !== undefined) throw new Error('another cluster has taken the partition over');
  }

  async publish(committed: string): Promise<void> {
    const { store } = this.#target;
    const { topic, signal } = this.#partition;
    const names = await this.#staged();
    const seal = names.find((name) => name.startsWith(SINK_SEAL_FILE_PREFIX));
    if (seal !== undefined) this.offset = parseInt(seal.slice(SINK_SEAL_FILE_PREFIX.length));
    // Leave the staged files alone if another cluster has taken over, or nothing is committed yet.
    if (seal !== undefined || committed === '') return;
    for (const name of names) {
      const { checkpoint, start, target } = parseStagedSinkFileName(name);
      const path = `${this.#staging}/${name}`;
      if (checkpoint === committed) await store.move(path, `${topic}/${target}`, signal);
      else if (start < this.#committedOffset) await store.remove(path, signal);
    }
  }

  /**
   * Finds the next offset from the published files, because a failover may have lost the group's
   * last commits. If only some files of the last checkpoint were published, it publishes the rest.
   */
  async recover(): Promise<number> {
    const { topic, partition, offset, signal } = this.#partition;
    let newest = { last: offset - 1, path: '' };
    for await (const { path } of this.#target.store.list(topic, signal)) {
      const file = parseSinkFileName(posix.basename(path));
      if (file?.origin === this.#origin && file.partition === partition && file.last > newest.last)
        newest = { last: file.last, path };
    }
    const rest = (await this.#staged())
      .map(parseStagedSinkFileName)
      .find(({ checkpoint }) => newest.path.includes(`-${checkpoint.split('-')[1]}.`));
    if (rest === undefined || this.offset !== undefined) return newest.last + 1;
    await this.publish(rest.checkpoint);
    return this.recover();
  }

  async seal(mark: number): Promise<void> {
    const [{ store }, { signal }] = [this.#target, this.#partition];
    const seal = `${SINK_SEAL_FILE_PREFIX}${mark}`;
    await store.put(`${this.#staging}/${seal}`, [Buffer.from('\n')], signal);
    for (const name of await this.#staged())
      if (name !== seal) await store.remove(`${this.#staging}/${name}`, signal);
  }

  async #staged(): Promise<string[]> {
    const names: string[] = [];
    for await (const { path } of this.#target.store.list(this.#staging, this.#partition.signal))
      names.push(posix.basename(path));
    return names;
  }

  async close(): Promise<void> {
    this.#pending?.spool.close();
    this.#pending = undefined;
  }
}
