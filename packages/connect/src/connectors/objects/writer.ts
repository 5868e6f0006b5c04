/**
 * Puts each record of a partition into exactly one file:
 *
 * 1. `checkpoint` stores the files in the staging folder, under a new id that begins with the last committed offset.
 * 2. The worker commits the id with the next offset. The coordinator refuses that if the worker was replaced.
 * 3. `publish` moves the files with that id to their places. The next writer repeats it before anything else.
 *
 * Other staged files that begin below a committed offset can never be committed, and are removed. A worker that wakes up
 * knows no offset above the start of its successor's files, so it leaves them alone.
 */
import { randomBytes } from 'node:crypto';
import { posix } from 'node:path';
import type { SinkPartition, SinkWriter } from '../../connector.ts';
import type { Format } from './formats.ts';
import { fileName, originOf, parseStagedName, stagedName, stagingFolder } from './names.ts';
import { Spool } from './spool.ts';
import type { Row } from './spool.ts';
import type { Store } from './store.ts';

export interface Target {
  readonly pipeline: string;
  readonly store: Store;
  readonly format: Format;
  readonly maxSize: number;
  readonly maxAge: number;
  /** Limits the uploads of all partitions, and so their memory. */
  readonly inTurn: (upload: () => Promise<void>) => Promise<void>;
}

export class FileWriter implements SinkWriter<Row> {
  readonly #target: Target;
  readonly #partition: SinkPartition;
  readonly #origin: string;
  readonly #staging: string;
  #committedOffset: number;
  #nextOffset: number;
  #pending: { readonly spool: Spool; readonly dueMs: number } | undefined;

  constructor(target: Target, partition: SinkPartition) {
    this.#target = target;
    this.#partition = partition;
    this.#origin = originOf(target.pipeline, partition.topicId);
    this.#staging = stagingFolder(this.#origin, partition.partition);
    this.#committedOffset = this.#nextOffset = partition.offset;
  }

  async write(rows: readonly Row[], nextOffset: number): Promise<void> {
    this.#pending ??= { spool: new Spool(), dueMs: performance.now() + this.#target.maxAge };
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
        const name = `${fileName({ partition, first, last, origin: this.#origin }, unique)}.${format.extension}`;
        const path = `${this.#staging}/${stagedName(id, posix.join(folder, name))}`;
        staged.push(path);
        await inTurn(() => store.put(path, format.encode(spool.read(folder)), signal));
      }
    } catch (error) {
      // Otherwise the attempts would keep a full disk full.
      await Promise.allSettled(staged.map((path) => store.remove(path, signal)));
      throw error;
    }
    await this.close();
    return id;
  }

  committed(checkpoint: string): Promise<void> {
    this.#committedOffset = this.#nextOffset;
    return this.publish(checkpoint);
  }

  async publish(committed: string): Promise<void> {
    const { store } = this.#target;
    const { topic, signal } = this.#partition;
    for await (const { path } of store.list(this.#staging, signal)) {
      const { checkpoint, start, target } = parseStagedName(posix.basename(path));
      // Without a checkpoint, the offset is only where reading begins.
      if (committed === '') return;
      if (checkpoint === committed) await store.move(path, `${topic}/${target}`, signal);
      else if (start < this.#committedOffset) await store.remove(path, signal);
    }
  }

  async close(): Promise<void> {
    this.#pending?.spool.close();
    this.#pending = undefined;
  }
}
