/**
 * The file `durable-mark` stores the index and term of the last fsynced Raft entry. At startup, it
 * shows whether a short log has lost fsynced entries, or only a write that a crash interrupted. The
 * file is updated after entries are fsynced and before they are acknowledged, and also before the
 * log is truncated. So if neither the log nor a snapshot has that entry, durable data was lost.
 *
 * The file has two slots of one sector each, written alternately and in place. A power cut leaves a
 * sector either old or new, so an unreadable slot means damage too. A slot is magic "RLVM", version
 * uint8, CRC-32C uint32 of the rest, sequence int64, index int64, term int32, flags uint8, and
 * zeros up to 512 bytes.
 */
import { ByteReader, ByteWriter } from '@relevo/base/bytes';
import { logIndex, term as toTerm } from '@relevo/base/ids';
import type { LogIndex, Term } from '@relevo/base/ids';
import type { Crc32c, Disk, DiskFile } from '@relevo/base/ports';
import {
  readFile,
  replaceFileDurablyBlocking,
  writeFileOffEventLoop,
} from '@relevo/log/files/checkpoint-file';

export const RAFT_FSYNC_CHECKPOINT_FILE = 'durable-mark';
const SLOT_BYTES = 512;
const MAGIC = 0x524c564d;
const VERSION = 1;
const CRC_END = 9;
const FAILED = 1;

export interface DurableRaftPosition {
  /** The index of the last durable log entry, or 0 if there is none. */
  readonly index: LogIndex;
  readonly term: Term;
  /** A write or sync has failed: the page cache may show data that is not on the disk. */
  readonly failed: boolean;
}

export const NO_DURABLE_POSITION: DurableRaftPosition = {
  index: logIndex(0),
  term: toTerm(0),
  failed: false,
};

export interface RaftFsyncCheckpointDeps {
  readonly disk: Disk;
  readonly crc32c: Crc32c;
}

export interface StoredRaftFsyncCheckpoint extends DurableRaftPosition {
  readonly sequence: number;
}

/** Reads how far the Raft log is durable. Undefined if the file is missing; a RangeError if it is damaged. */
export function readRaftFsyncCheckpoint(
  deps: RaftFsyncCheckpointDeps,
  directory: string,
): StoredRaftFsyncCheckpoint | undefined {
  const bytes = readFile(deps.disk, `${directory}/${RAFT_FSYNC_CHECKPOINT_FILE}`);
  return bytes === undefined ? undefined : newestSlot(bytes, deps.crc32c);
}

export class RaftFsyncCheckpoint {
  readonly #deps: RaftFsyncCheckpointDeps;
  readonly #file: DiskFile;
  #slot: StoredRaftFsyncCheckpoint;

  /** Creates or replaces the file; durable when this returns. */
  static create(
    deps: RaftFsyncCheckpointDeps,
    directory: string,
    mark: DurableRaftPosition,
  ): RaftFsyncCheckpoint {
    const path = `${directory}/${RAFT_FSYNC_CHECKPOINT_FILE}`;
    const slots = [0, 1].map((sequence) => encodeSlot({ ...mark, sequence }, deps.crc32c));
    const bytes = new Uint8Array(2 * SLOT_BYTES);
    slots.forEach((slot, at) => bytes.set(slot, at * SLOT_BYTES));
    replaceFileDurablyBlocking(deps.disk, path, bytes);
    return new RaftFsyncCheckpoint(deps, deps.disk.open(path, 'existing'), {
      ...mark,
      sequence: 1,
    });
  }

  /** Opens the existing `durable-mark` file and fsyncs it. `found` is its current content. */
  static reopen(
    deps: RaftFsyncCheckpointDeps,
    directory: string,
    found: StoredRaftFsyncCheckpoint,
  ): RaftFsyncCheckpoint {
    const file = deps.disk.open(`${directory}/${RAFT_FSYNC_CHECKPOINT_FILE}`, 'existing');
    file.datasyncNow();
    return new RaftFsyncCheckpoint(deps, file, found);
  }

  private constructor(
    deps: RaftFsyncCheckpointDeps,
    file: DiskFile,
    slot: StoredRaftFsyncCheckpoint,
  ) {
    this.#deps = deps;
    this.#file = file;
    this.#slot = slot;
  }

  get mark(): DurableRaftPosition {
    return this.#slot;
  }

  /** Stores how far the Raft log is durable, and fsyncs that. Calls must not overlap. */
  async write(mark: DurableRaftPosition): Promise<void> {
    const slot = { ...mark, sequence: this.#slot.sequence + 1 };
    const position = (slot.sequence % 2) * SLOT_BYTES;
    await writeFileOffEventLoop(this.#file, encodeSlot(slot, this.#deps.crc32c), position);
    await this.#file.datasync();
    this.#slot = slot;
  }

  /** Records that a write or sync has failed, if the disk still allows it. */
  async noteFailure(): Promise<void> {
    await this.write({ ...this.#slot, failed: true });
  }

  close(): void {
    this.#file.close();
  }
}

function encodeSlot(
  { sequence, index, term, failed }: StoredRaftFsyncCheckpoint,
  crc32c: Crc32c,
): Uint8Array {
  const bytes = new Uint8Array(SLOT_BYTES);
  const writer = new ByteWriter(CRC_END + 21).uint32(MAGIC).int8(VERSION).uint32(0);
  writer
    .int64(sequence)
    .int64(index)
    .int32(term)
    .int8(failed ? FAILED : 0);
  bytes.set(writer.written());
  new DataView(bytes.buffer).setUint32(CRC_END - 4, crc32c(bytes.subarray(CRC_END)));
  return bytes;
}

function newestSlot(bytes: Uint8Array, crc32c: Crc32c): StoredRaftFsyncCheckpoint {
  if (bytes.length !== 2 * SLOT_BYTES) {
    throw new RangeError(
      `${RAFT_FSYNC_CHECKPOINT_FILE} has ${bytes.length} bytes, expected ${2 * SLOT_BYTES}`,
    );
  }
  const [first, second] = [0, 1].map((at) =>
    decodeSlot(bytes.subarray(at * SLOT_BYTES, (at + 1) * SLOT_BYTES), at, crc32c),
  );
  if (first === undefined || second === undefined)
    throw new RangeError(`${RAFT_FSYNC_CHECKPOINT_FILE} is incomplete`);
  return first.sequence > second.sequence ? first : second;
}

function decodeSlot(bytes: Uint8Array, at: number, crc32c: Crc32c): StoredRaftFsyncCheckpoint {
  const reader = new ByteReader(bytes);
  if (reader.uint32() !== MAGIC)
    throw new RangeError(`slot ${at} of ${RAFT_FSYNC_CHECKPOINT_FILE} has a wrong magic number`);
  const version = reader.int8();
  if (reader.uint32() !== crc32c(bytes.subarray(CRC_END))) {
    throw new RangeError(`the CRC of slot ${at} of ${RAFT_FSYNC_CHECKPOINT_FILE} is wrong`);
  }
  if (version !== VERSION)
    throw new RangeError(`${RAFT_FSYNC_CHECKPOINT_FILE} has the unknown version ${version}`);
  const sequence = reader.int64();
  const index = logIndex(reader.int64());
  const term = toTerm(reader.int32());
  return { sequence, index, term, failed: reader.int8() === FAILED };
}
