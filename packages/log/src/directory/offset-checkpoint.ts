/**
 * A file of the data directory with one offset per partition, in Kafka's format: a line `topic
 * partition offset` for each. A fourth word, `unproven`, marks offsets that an older version wrote
 * and that were not set since.
 */
import { partitionName } from '@relevo/base/ids';
import type { Offset } from '@relevo/base/ids';
import type { Disk, Logger } from '@relevo/base/ports';
import {
  decodeCheckpoint,
  encodeCheckpoint,
  isOurCheckpoint,
  readHint,
  replaceFileDurably,
  replaceFileNow,
} from '../files/checkpoint-file.ts';
import { parsePartitionName } from '../files/file-names.ts';
import { GroupCommit } from '../files/group-commit.ts';

/** One offset per partition, by partition name. */
export type PartitionOffsets = ReadonlyMap<string, Offset>;

export class OffsetCheckpoint {
  readonly #disk: Disk;
  readonly #path: string;
  readonly #offsets: Map<string, Offset>;
  /** Partitions that may be in the file. */
  readonly #written: Set<string>;
  /**
   * The offsets that are durably in the checkpoint file: a log that contradicts its offset is
   * damaged. Offsets written by older versions of Relevo lack that guarantee, and are left out.
   */
  #proofs: ReadonlyMap<string, Offset>;
  /**
   * Partitions whose checkpointed offset was written by an older version of Relevo. Those versions
   * changed the log before the checkpoint, so a mismatch does not show that the log is damaged.
   */
  readonly #unproven: Set<string>;
  readonly #commit: GroupCommit = new GroupCommit(() => this.#write());
  #changed = false;
  /** Counts calls of `forget`, to detect one during a write. */
  #forgotten = 0;

  /**
   * Reads the checkpoint at `path`. Ignores a damaged file. Keeps only the partitions in `names`.
   */
  constructor(disk: Disk, path: string, names: ReadonlySet<string>, logger: Logger) {
    this.#disk = disk;
    this.#path = path;
    const { offsets, unproven } = readOffsets(disk, path);
    if (offsets === undefined) {
      const effect = 'recovery uses the other checkpoints and may read more of the logs';
      logger.warn(`ignored a damaged checkpoint: ${effect}`, { path });
    }
    this.#written = new Set(offsets?.keys());
    this.#offsets = new Map([...(offsets ?? [])].filter(([name]) => names.has(name)));
    this.#unproven = new Set(unproven);
    this.#proofs = this.#proven();
  }

  get(name: string): Offset | undefined {
    return this.#offsets.get(name);
  }

  /**
   * Returns the partition's offset as durably stored in the checkpoint file. A log that contradicts
   * this offset is damaged. Undefined if an older version of Relevo wrote the offset, because those
   * versions changed the log before the checkpoint.
   */
  proof(name: string): Offset | undefined {
    return this.#proofs.get(name);
  }

  entries(): PartitionOffsets {
    return new Map(this.#offsets);
  }

  set(name: string, offset: Offset): void {
    if (this.#unproven.delete(name)) this.#changed = true;
    if (this.#offsets.get(name) === offset) return;
    this.#offsets.set(name, offset);
    this.#changed = true;
  }

  /** Removes the partition's offset from the checkpoint. Durable on return. */
  forget(name: string): void {
    this.#offsets.delete(name);
    if (!this.#written.has(name)) return;
    this.#forgotten++;
    replaceFileNow(this.#disk, this.#path, encode(this.#offsets, this.#unproven));
    this.#proofs = this.#proven();
    this.#written.delete(name);
  }

  /** Writes changes, if any. Durable when this resolves. */
  write(): Promise<void> {
    return this.#commit.request();
  }

  /** Reads the file. If it is damaged or lost, returns its path, and the next `write` replaces it. */
  check(): string | undefined {
    const { offsets } = readOffsets(this.#disk, this.#path);
    if (offsets !== undefined && (offsets.size > 0 || this.#proofs.size === 0)) return undefined;
    this.#changed = true;
    return this.#path;
  }

  /** Resolves when no write is running. */
  idle(): Promise<void> {
    return this.#commit.idle();
  }

  async #write(): Promise<void> {
    if (!this.#changed) return;
    const forgotten = this.#forgotten;
    const isCurrent = (): boolean => this.#forgotten === forgotten;
    this.#changed = false;
    for (const name of this.#offsets.keys()) this.#written.add(name);
    const proofs = this.#proven();
    const bytes = encode(this.#offsets, this.#unproven);
    try {
      await replaceFileDurably(this.#disk, this.#path, bytes, isCurrent);
    } catch (error) {
      this.#changed = true;
      throw error;
    }
    if (!isCurrent()) {
      this.#changed = true;
      await this.#write();
      return;
    }
    this.#proofs = proofs;
  }

  #proven(): Map<string, Offset> {
    return new Map([...this.#offsets].filter(([name]) => !this.#unproven.has(name)));
  }
}

export interface StoredOffsets {
  /**
   * The offsets by partition name. Empty if there is no file. Undefined if it is damaged or cannot
   * be read.
   */
  readonly offsets: Map<string, Offset> | undefined;
  /** Partitions whose offset was written by an older version. */
  readonly unproven: ReadonlySet<string>;
}

export function readOffsets(disk: Disk, path: string): StoredOffsets {
  const bytes = readHint(disk, path);
  if (bytes === undefined) {
    const offsets = disk.exists(path) ? undefined : new Map<string, Offset>();
    return { offsets, unproven: new Set() };
  }
  const lines = decodeCheckpoint(bytes);
  const isOurs = isOurCheckpoint(bytes);
  const offsets = new Map<string, Offset>();
  const unproven = new Set<string>();
  for (const line of lines ?? []) {
    const match = /^(\S+) (\d+) (\d+)( unproven)?$/.exec(line);
    const name = match === null ? undefined : partitionName(match[1] ?? '', Number(match[2]));
    const offset = Number(match?.[3]);
    if (name === undefined || !Number.isSafeInteger(offset)) {
      return { offsets: undefined, unproven: new Set() };
    }
    offsets.set(name, offset as Offset);
    if (!isOurs || match?.[4] !== undefined) unproven.add(name);
  }
  return { offsets: lines === undefined ? undefined : offsets, unproven };
}

function encode(offsets: PartitionOffsets, unproven: ReadonlySet<string>): Uint8Array {
  const lines: string[] = [];
  for (const [name, offset] of offsets) {
    const parsed = parsePartitionName(name);
    if (parsed === undefined) continue;
    const mark = unproven.has(name) ? ' unproven' : '';
    lines.push(`${parsed.topic} ${parsed.partition} ${offset}${mark}`);
  }
  return encodeCheckpoint(lines.sort());
}
