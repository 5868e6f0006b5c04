/**
 * Takes snapshots of the state machine after a number of entries or bytes, one at a time. When the
 * file is durable, the entries that it covers are removed from memory and from the log.
 */
import type { LogIndex } from '@relevo/base/ids';
import type { Logger } from '@relevo/base/ports';
import type { RaftLogEntry, RaftStateSnapshot } from '@relevo/raft/messages';
import type { RaftNode } from '@relevo/raft/raft-node';
import type { QuorumStorage } from './quorum-storage.ts';

export interface SnapshotterDeps {
  readonly storage: QuorumStorage;
  readonly core: RaftNode;
  /** Encodes the state as it is at the time of the call. A large state may take several event loop turns. */
  readonly takeSnapshot: () => Uint8Array | Promise<Uint8Array>;
  readonly isAheadOf?: (index: LogIndex) => boolean;
  readonly logger: Logger;
}

export interface SnapshotterOptions {
  /** A snapshot is taken after this many entries. Default: 10,000. */
  readonly snapshotEntries?: number;
  /** A snapshot is also taken after this many bytes of entries. Default: the last one's size, at least 2 MiB. */
  readonly snapshotBytes?: number;
  readonly onFailure: (error: unknown) => void;
}

const DEFAULT_ENTRIES = 10_000;
/** By default, the log must grow by at least this many bytes before its size triggers a snapshot. */
const DEFAULT_BYTES_MIN = 2 * 2 ** 20;

export class Snapshotter {
  readonly #deps: SnapshotterDeps;
  readonly #options: SnapshotterOptions;
  #entries = 0;
  #bytes = 0;
  #defaultBytes = DEFAULT_BYTES_MIN;
  #saving: Promise<void> | undefined;
  /** The last log index in the newest snapshot that was received from the leader. */
  #installedIndex = 0;
  #appliedIndex: LogIndex | undefined;
  #stopped = false;

  constructor(deps: SnapshotterDeps, options: SnapshotterOptions) {
    this.#deps = deps;
    this.#options = options;
  }

  /** Counts entries that the state machine has applied, and starts a snapshot if one is due. */
  applied(entries: readonly RaftLogEntry[]): void {
    this.#entries += entries.length;
    for (const { data } of entries) this.#bytes += data.length;
    const { snapshotEntries = DEFAULT_ENTRIES, snapshotBytes = this.#defaultBytes } = this.#options;
    const isDue = this.#entries >= snapshotEntries || this.#bytes >= snapshotBytes;
    const last = entries.at(-1);
    this.#appliedIndex = last?.index ?? this.#appliedIndex;
    if (!isDue || last === undefined || this.#saving !== undefined || this.#stopped) return;
    this.#createSnapshot(last.index);
  }

  /** Takes a snapshot now, provided that the entry at `index` is applied and no snapshot is being saved. */
  snapshotUpTo(index: number): void {
    const applied = this.#appliedIndex;
    if (applied === undefined || applied < index) return;
    if (this.#saving === undefined && !this.#stopped) this.#createSnapshot(applied);
  }

  /** A snapshot from the leader is on the disk: an older one of our own is obsolete. */
  installed(index: LogIndex): void {
    this.#installedIndex = index;
    this.#appliedIndex = index;
    this.#entries = 0;
    this.#bytes = 0;
  }

  async stop(): Promise<void> {
    this.#stopped = true;
    await this.#saving;
  }

  #createSnapshot(index: LogIndex): void {
    const { core, takeSnapshot, isAheadOf } = this.#deps;
    // Postpone the snapshot if it would contain more than the entries up to `index`. That happens
    // when the state machine has fetched later entries directly from another node.
    if (isAheadOf?.(index) === true) return;
    const metadata = core.snapshotMetadata(index);
    if (metadata === undefined) return;
    this.#entries = 0;
    this.#bytes = 0;
    this.#saving = this.#save(metadata, takeSnapshot()).finally(() => (this.#saving = undefined));
  }

  async #save(
    metadata: Omit<RaftStateSnapshot, 'data'>,
    taken: Uint8Array | Promise<Uint8Array>,
  ): Promise<void> {
    const { storage, core, logger } = this.#deps;
    const { index, term } = metadata;
    try {
      const data = taken instanceof Uint8Array ? taken : await taken;
      // Discard this snapshot if a newer one has arrived from the leader while it was encoded.
      if (this.#stopped || core.snapshotMetadata(index) === undefined) return;
      this.#defaultBytes = Math.max(DEFAULT_BYTES_MIN, data.length);
      const snapshot = { ...metadata, data };
      await storage.saveSnapshot(snapshot);
      if (this.#stopped || this.#installedIndex >= index) return;
      core.compact(snapshot);
      storage.trim(index);
      logger.info('snapshot of the metadata log taken', { index, term, bytes: data.length });
    } catch (error) {
      if (!this.#stopped) this.#options.onFailure(error);
    }
  }
}
