/**
 * A checkpoint file with one offset per partition, in Kafka's format: lines of `topic partition
 * offset`. An offset inherited from an older Relevo version is followed by the word `unproven`, and
 * is not used to detect lost records.
 */
import { partitionName } from '@relevo/base/ids';
import type { Offset } from '@relevo/base/ids';
import type { Disk, Logger } from '@relevo/base/ports';
import {
  decodeCheckpoint,
  encodeCheckpoint,
  hasRelevoCheckpointFormat,
  readFileIfReadable,
  replaceFileOffLoop,
  replaceFileCancellingWrites,
} from '../files/checkpoint-file.ts';
import { parsePartitionName } from '../files/file-names.ts';
import { FsyncGroupCommit } from '../files/group-commit.ts';

/** One offset per partition, by partition name. */
export type PartitionOffsets = ReadonlyMap<string, Offset>;

const LINE = /^(\S+) (\d+) (\d+)( unproven)?$/;
const UNPROVEN = ' unproven';

export class OffsetCheckpoint {
  readonly #disk: Disk;
  readonly #path: string;
  /** Each partition's line of the checkpoint file, already formatted so that writing the file is fast. */
  #lines: Map<string, string>;
  #isSorted = true;
  /** For each partition with an unsaved change, its old line in the file on disk; undefined if it had none. */
  readonly #durableLines: Map<string, string | undefined> = new Map();
  /** The names of partitions that were removed in memory, but may still be in the file on disk. */
  readonly #discarded: Set<string> = new Set();
  readonly #commit: FsyncGroupCommit = new FsyncGroupCommit(() => this.#write());
  #changed = false;
  /** Counts synchronous rewrites of the file, so that a background write can tell that its content is outdated. */
  #rewriteCount = 0;

  /** Reads the checkpoint at `path`. Ignores a damaged file. */
  constructor(disk: Disk, path: string, logger: Logger) {
    this.#disk = disk;
    this.#path = path;
    const lines = readLines(disk, path);
    if (lines === undefined) {
      const effect = 'recovery uses the other checkpoints and may read more of the logs';
      logger.warn(`ignored a damaged checkpoint: ${effect}`, { path });
    }
    this.#lines = lines ?? new Map();
  }

  get(name: string): Offset | undefined {
    const line = this.#lines.get(name);
    return line === undefined ? undefined : offsetIn(line);
  }

  /**
   * Returns the partition's offset as it is stored on disk, for recovery to detect lost records.
   * Returns undefined if an older Relevo version wrote it: those versions could remove records
   * before updating the checkpoint, so a mismatch would not prove a loss.
   */
  durableOffset(name: string): Offset | undefined {
    const line = (this.#durableLines.has(name) ? this.#durableLines : this.#lines).get(name);
    return line === undefined || line.endsWith(UNPROVEN) ? undefined : offsetIn(line);
  }

  names(): Iterable<string> {
    return this.#lines.keys();
  }

  set(name: string, offset: Offset): void {
    const before = this.#lines.get(name);
    if (before?.endsWith(` ${offset}`) === true) return;
    const parsed = parsePartitionName(name);
    if (parsed === undefined) return;
    if (!this.#durableLines.has(name)) this.#durableLines.set(name, before);
    if (before === undefined) this.#isSorted = false;
    // Unlike a template, `join` makes a flat string, which is smaller and quicker to copy.
    this.#lines.set(name, [parsed.topic, parsed.partition, offset].join(' '));
    this.#discarded.delete(name);
    this.#changed = true;
  }

  /** Removes the partition's offset in memory. The file changes when it is next written. */
  discard(name: string): void {
    if (!this.#lines.delete(name)) return;
    this.#durableLines.delete(name);
    this.#discarded.add(name);
    this.#changed = true;
  }

  /** Removes the partition's offset from the checkpoint. Durable on return. */
  forget(name: string): void {
    this.discard(name);
    if (!this.#discarded.has(name)) return;
    this.#rewriteCount++;
    replaceFileCancellingWrites(this.#disk, this.#path, this.#encode());
    this.#durableLines.clear();
    this.#discarded.clear();
  }

  /** Writes changes, if any. Durable when this resolves. */
  write(): Promise<void> {
    return this.#commit.request();
  }

  /** Returns the checkpoint file's path if the file is damaged or lost. The next `write` then repairs it. */
  check(): string | undefined {
    // A matching CRC shows that the file is intact. That saves parsing one line per log.
    const bytes = readFileIfReadable(this.#disk, this.#path);
    if (bytes && hasRelevoCheckpointFormat(bytes) && decodeCheckpoint(bytes)?.[0] !== undefined)
      return undefined;
    const lines = readLines(this.#disk, this.#path);
    const hasProofs = (): boolean =>
      [...this.names()].some((name) => this.durableOffset(name) !== undefined);
    if (lines !== undefined && (lines.size > 0 || !hasProofs())) return undefined;
    this.#changed = true;
    return this.#path;
  }

  /** Resolves when no write is running. */
  idle(): Promise<void> {
    return this.#commit.idle();
  }

  #encode(): Uint8Array {
    if (!this.#isSorted)
      this.#lines = new Map([...this.#lines].sort((a, b) => (a[1] < b[1] ? -1 : 1)));
    this.#isSorted = true;
    return encodeCheckpoint([...this.#lines.values()]);
  }

  async #write(): Promise<void> {
    if (!this.#changed) return;
    const forgotten = this.#rewriteCount;
    const isCurrent = (): boolean => this.#rewriteCount === forgotten;
    this.#changed = false;
    const changed = [...this.#durableLines.keys()].map((name) => ({
      name,
      line: this.#lines.get(name),
    }));
    const discarded = [...this.#discarded];
    const bytes = this.#encode();
    try {
      await replaceFileOffLoop(this.#disk, this.#path, bytes, isCurrent);
    } catch (error) {
      this.#changed = true;
      throw error;
    }
    if (!isCurrent()) {
      this.#changed = true;
      await this.#write();
      return;
    }
    for (const name of discarded) this.#discarded.delete(name);
    for (const { name, line } of changed) {
      if (this.#lines.get(name) === line) this.#durableLines.delete(name);
      else if (this.#durableLines.has(name)) this.#durableLines.set(name, line);
    }
  }
}

export interface CheckpointedOffsets {
  /**
   * The offsets by partition name. Empty if there is no file. Undefined if it is damaged or cannot
   * be read.
   */
  readonly offsets: Map<string, Offset> | undefined;
  /** The names of partitions whose offset an older Relevo version wrote. Such an offset may be outdated. */
  readonly unproven: ReadonlySet<string>;
}

export function readOffsetCheckpointFile(disk: Disk, path: string): CheckpointedOffsets {
  const lines = readLines(disk, path);
  const offsets = new Map<string, Offset>();
  const unproven = new Set<string>();
  for (const [name, line] of lines ?? []) {
    offsets.set(name, offsetIn(line));
    if (line.endsWith(UNPROVEN)) unproven.add(name);
  }
  return { offsets: lines && offsets, unproven };
}

/** The file's lines by partition name. Undefined if it is damaged or cannot be read. */
function readLines(disk: Disk, path: string): Map<string, string> | undefined {
  const byName = new Map<string, string>();
  const bytes = readFileIfReadable(disk, path);
  if (bytes === undefined) return disk.exists(path) ? undefined : byName;
  const lines = decodeCheckpoint(bytes);
  const isOurs = hasRelevoCheckpointFormat(bytes);
  for (const line of lines ?? []) {
    const match = LINE.exec(line);
    if (match === null || !Number.isSafeInteger(Number(match[3]))) return undefined;
    const name = partitionName(match[1] ?? '', Number(match[2]));
    byName.set(name, isOurs || match[4] !== undefined ? line : line + UNPROVEN);
  }
  return lines && byName;
}

const offsetIn = (line: string): Offset =>
  Number.parseInt(line.slice(line.indexOf(' ', line.indexOf(' ') + 1)), 10) as Offset;
