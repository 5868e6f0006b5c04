/**
 * The producer snapshot files of a log. The number in a name is the offset up to which the snapshot
 * covers the log. The `.txnindex` files are written and loaded with them (`aborted-files.ts`).
 */
import type { Offset } from '@relevo/base/ids';
import type { Crc32c, Disk, Logger } from '@relevo/base/ports';
import { TransactionIndexFiles, txnIndexReferencesForSnapshot } from './aborted-files.ts';
import { replaceFile } from '../files/checkpoint-file.ts';
import { PRODUCER_SNAPSHOT_FILE_SUFFIX, offsetFileName } from '../files/file-names.ts';
import { isDiskError } from '../files/log-error.ts';
import { decodeProducerSnapshotSteps, encodeProducerSnapshotSteps } from './producer-snapshot.ts';
import type { StoredProducerSnapshot } from './producer-snapshot.ts';
import { FULL_PRODUCER_REPLAY_OFFSETS } from './producer-state.ts';
import type { ProducerState, ProducerReplayOffsets } from './producer-state.ts';
import type { Segment } from '../segment/segment.ts';
import { walkBatchHeaders } from '../segment/segment-walk.ts';
import { readRebuildableFileSteps, runStepsBlocking } from '../files/steps.ts';
import type { DiskIoSteps } from '../files/steps.ts';
import { toStoredTransactionMarker } from './partition-transaction-state.ts';

export interface ProducerSnapshotsDeps {
  readonly disk: Disk;
  readonly crc32c: Crc32c;
  readonly logger: Logger;
}

/** The offsets in the names of a log's `.snapshot` and `.txnindex` files, ascending. */
export interface ProducerSnapshotFileOffsets {
  readonly snapshots: readonly Offset[];
  readonly indexes: readonly Offset[];
}

type FirstSegment = Pick<Segment, 'baseOffset' | 'gaps'>;

export class ProducerSnapshots {
  readonly indexFiles: TransactionIndexFiles;
  readonly #directory: string;
  readonly #deps: ProducerSnapshotsDeps;
  /** Offsets of the existing files, ascending. */
  #offsets: Offset[];
  #hasDropped = false;

  constructor(directory: string, files: ProducerSnapshotFileOffsets, deps: ProducerSnapshotsDeps) {
    this.#directory = directory;
    this.#deps = deps;
    this.#offsets = [...files.snapshots];
    this.indexFiles = new TransactionIndexFiles(directory, files.indexes, deps);
  }

  /**
   * Whether `load` has deleted snapshot files. A power cut may bring them back until the directory
   * is synced.
   */
  get hasDropped(): boolean {
    return this.#hasDropped;
  }

  get latest(): Offset | undefined {
    return this.#offsets.at(-1);
  }

  /**
   * Writes a producer snapshot for offset `at`, and returns the paths of the new files. A full disk
   * is ignored, because recovery can use an older snapshot.
   */
  write(at: Offset, state: ProducerState): string[] {
    return runStepsBlocking(this.writeSteps(at, state));
  }

  /** Like `write`, in steps. The state must not change until this is done. */
  *writeSteps(at: Offset, state: ProducerState): DiskIoSteps<string[]> {
    const { aborted, ended } = state.transactions;
    const paths = this.indexFiles.write(aborted);
    if (this.latest === at) return paths;
    const { disk, crc32c } = this.#deps;
    const entries = state.entriesBelow(Infinity);
    const indexes = txnIndexReferencesForSnapshot(aborted, crc32c);
    const bytes = yield* encodeProducerSnapshotSteps({ entries, ended, indexes }, crc32c);
    try {
      replaceFile(disk, this.#path(at), bytes);
    } catch (error) {
      if (isDiskError(error, 'FULL')) return paths;
      throw error;
    }
    this.#offsets.push(at);
    return [...paths, this.#path(at)];
  }

  /**
   * Deletes old producer snapshots. Keeps the newest one below the offset `safe`, which crash
   * recovery may need, and all later ones. A snapshot exactly at `safe` cannot take its place,
   * because that snapshot's file may not be synced yet.
   */
  prune(safe: Offset): void {
    for (;;) {
      const [oldest, next] = this.#offsets;
      if (oldest === undefined || next === undefined || next >= safe) return;
      this.#offsets.shift();
      this.#deps.disk.remove(this.#path(oldest));
    }
  }

  clear(): void {
    for (const at of this.#offsets.splice(0)) this.#deps.disk.remove(this.#path(at));
  }

  /**
   * Rebuilds `state` from the latest valid snapshot at or below offset `atMost`, plus the later
   * batches in `segments`. Returns the offsets from which batches were read. Deletes snapshots
   * above `atMost`, because they may include truncated records. Throws a LogError at a damaged
   * batch, whose header could otherwise corrupt the producer state for good.
   */
  *load(
    state: ProducerState,
    first: FirstSegment,
    segments: readonly Segment[],
    atMost: Offset,
  ): DiskIoSteps<ProducerReplayOffsets> {
    const { crc32c } = this.#deps;
    const replay = yield* this.#restore(state, first, atMost);
    const from = replay.transactions;
    for (const segment of segments) {
      if (segment.nextOffset <= from) continue;
      yield* segment.prepareIndexes();
      const start = from <= segment.baseOffset ? 0 : segment.locate(from).position;
      yield* walkBatchHeaders(
        segment,
        start,
        (header, marker) =>
          state.replay(header, toStoredTransactionMarker(segment.baseOffset, marker), replay),
        // A segment that the producer snapshot already covers is read only to find its
        // transactions. That may apply to the whole log, so save time by verifying only the CRCs of
        // transaction markers in such segments.
        segment.nextOffset > replay.producers ? { crc32c } : { markerCrc32c: crc32c },
      );
    }
    return replay;
  }

  *#restore(
    state: ProducerState,
    first: FirstSegment,
    atMost: Offset,
  ): DiskIoSteps<ProducerReplayOffsets> {
    const { disk, crc32c, logger } = this.#deps;
    state.clear();
    for (let at = this.latest; at !== undefined; at = this.latest) {
      const path = this.#path(at);
      if (at <= atMost) {
        const bytes = yield* readRebuildableFileSteps(disk, path);
        const snapshot =
          bytes === undefined ? undefined : yield* decodeProducerSnapshotSteps(bytes, crc32c);
        if (snapshot !== undefined) return yield* this.#use(state, first, snapshot, at);
        logger.warn('ignored a damaged producer snapshot', { path });
      }
      this.#offsets.pop();
      disk.remove(path);
      this.#hasDropped = true;
    }
    return FULL_PRODUCER_REPLAY_OFFSETS;
  }

  *#use(
    state: ProducerState,
    { baseOffset, gaps }: FirstSegment,
    { entries, ended, indexes }: StoredProducerSnapshot,
    at: Offset,
  ): DiskIoSteps<ProducerReplayOffsets> {
    const { transactions } = state;
    yield* state.restoreSteps(entries, ended);
    const parts = yield* this.indexFiles.read(indexes, Math.max(baseOffset, gaps.compactedTo));
    // A transaction that is open in the snapshot may have ended since, and retention or compaction
    // may have removed its marker. It would then stay open forever. In that case, ignore the
    // snapshot's transactions and rebuild them from the log.
    const mayLackMarkers =
      transactions.open.size > 0 && at < Math.max(baseOffset, gaps.markersRemovedBelow);
    if (parts === undefined || mayLackMarkers) {
      transactions.clear();
      return { ...FULL_PRODUCER_REPLAY_OFFSETS, producers: at };
    }
    transactions.aborted.restore(parts);
    return { producers: at, transactions: at };
  }

  #path(at: Offset): string {
    return `${this.#directory}/${offsetFileName(at, PRODUCER_SNAPSHOT_FILE_SUFFIX)}`;
  }
}
