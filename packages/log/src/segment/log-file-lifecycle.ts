/**
 * Creates and deletes the files of a log. A new log has no files until its first records, so an
 * unused partition costs no disk space. The first records go to the journal, if there is one; the
 * log is then called journal-backed:
 *
 *     unmade ──(first records)──> journal-backed ──(its turn, or it has grown)──> made
 *        └──────────────────(no journal, or the journal is full)───────────────────^
 *
 * Files are created without blocking the event loop, a few logs at a time. An append that cannot
 * wait creates them immediately, blocking. The files of a journal-backed log are created in a
 * temporary directory, which is renamed when it durably contains the whole log. Without a journal,
 * the asynchronous and the blocking code may both try to create the same file, so neither
 * overwrites an existing one.
 */
import { defined } from '@relevo/base/assert';
import { errorMessageOf } from '@relevo/base/errors';
import type { Uuid } from '@relevo/base/ids';
import { DiskError } from '@relevo/base/ports';
import type { DiskFile } from '@relevo/base/ports';
import type { SemaphorePriority } from '@relevo/base/semaphore';
import { parentDirectoryOf, syncFileNow } from '../files/checkpoint-file.ts';
import type { LogFsyncTracker } from './durability.ts';
import {
  LOG_SUFFIX,
  PARTITION_METADATA_FILE,
  TEMPORARY_SUFFIX,
  offsetFileName,
} from '../files/file-names.ts';
import {
  LogError,
  isDiskError,
  isOutOfFileDescriptors,
  noDescriptorsError,
} from '../files/log-error.ts';
import type { LogOnlineStateTracker } from './log-online-state-tracker.ts';
import type { PartitionLogDeps } from './log-types.ts';
import { deletedLogDirectoryName } from '../files/partition-directory.ts';
import {
  encodePartitionMetadataFile,
  readTopicIdOfDirectory,
  writePartitionMetadataFile,
} from '../files/partition-metadata.ts';
import type { SegmentList } from './segment-list.ts';
import { JournalBackedInMemoryFile } from '../journal/journal-backed-in-memory-file.ts';
import { assertSpareDescriptors, removeTreeRetrying } from '../files/descriptor-reserve.ts';

const NOTHING = new Uint8Array(0);
/**
 * While a new log is copied from the shared journal to its own files, more appends may arrive. The
 * copy tries this many times to catch up asynchronously. Then it blocks the event loop, so that it
 * can finish without further appends.
 */
const CATCH_UP_ROUNDS = 3;

export interface LogFileLifecycleDeps {
  readonly directory: string;
  readonly topicId: Uuid;
  /**
   * The topic name for `partition.metadata`. Set only if the directory name does not contain all of
   * it.
   */
  readonly topic: string | undefined;
  readonly deps: Pick<PartitionLogDeps, 'disk' | 'space' | 'newLogSlots' | 'journal'>;
  readonly segments: SegmentList;
  readonly health: LogOnlineStateTracker;
  readonly durability: LogFsyncTracker;
}

export interface LogFileRemovalHooks {
  /** Resolves when the files are not in use any more. */
  readonly idle: () => Promise<void>;
  /** Called once the log's directory is durably renamed for deletion. It is awaited before the files are deleted. */
  readonly renamed: () => Promise<void>;
}

export class LogFileLifecycle {
  readonly #host: LogFileLifecycleDeps;
  #isMade: boolean;
  #making: Promise<void> | undefined;
  /**
   * The log's first segment, held in memory while the log has no files of its own and only the
   * shared journal stores its records. Undefined before the first append, and once the files exist.
   */
  #journalBacked: JournalBackedInMemoryFile | undefined;
  /** Whether the log's new directory was renamed from its temporary name, and that rename is not synced yet. */
  #isUnsettled = false;
  /**
   * Whether creation of the files has begun: the directory may exist, although not all files do.
   */
  #isBegun = false;
  #isClosed = false;

  /** `isMade`: the log's files exist. `journalBacked`: its in-memory segment, if it is stored only in the journal. */
  constructor(
    host: LogFileLifecycleDeps,
    isMade: boolean,
    journalBacked: JournalBackedInMemoryFile | undefined,
  ) {
    this.#host = host;
    this.#isMade = isMade;
    this.#journalBacked = journalBacked;
  }

  get isCreated(): boolean {
    return this.#isMade;
  }

  /** Whether the log has records but no files yet, so that only the journal stores the records. */
  get isJournalBacked(): boolean {
    return this.#journalBacked !== undefined;
  }

  /** Whether this many bytes can be appended without creating files first. */
  acceptsNow(bytes: number): boolean {
    if (this.#isMade) return true;
    // A new log can store appends in the shared journal alone, but only until its directory may
    // exist. A restart that finds the directory ignores those journal entries, so the appends would
    // be lost.
    const memory = this.#isBegun ? undefined : this.#host.deps.journal?.journalBackedMemory;
    return memory?.acceptsNow(bytes, this.#journalBacked) ?? false;
  }

  /**
   * Call it before each append. If the log has no files yet and the append cannot be stored in the
   * shared journal alone, creates the files synchronously. Throws a LogError.
   */
  prepare(bytes: number): void {
    if (this.#isMade) return;
    if (!this.acceptsNow(bytes)) {
      this.createNow();
      return;
    }
    if (this.#journalBacked !== undefined) return;
    const { deps, segments, directory } = this.#host;
    const { active } = segments;
    const path = `${directory}/${offsetFileName(active.baseOffset, LOG_SUFFIX)}`;
    const { account, journalBackedMemory, onJournalBacked } = defined(
      deps.journal,
      'the journal of a journal-backed log',
    );
    this.#journalBacked = new JournalBackedInMemoryFile(path, account, journalBackedMemory);
    active.beginIn(this.#journalBacked);
    onJournalBacked(account.log.name);
  }

  /** Creates the log's files asynchronously; see `PartitionLog.prepareForAppends`. */
  create(priority: SemaphorePriority = 'normal'): Promise<void> {
    if (this.#isMade) return Promise.resolve();
    this.#making ??= this.#create(priority);
    return this.#making;
  }

  /**
   * Returns a promise that resolves when the creation of the log's files has ended, or undefined if
   * no files are being created.
   */
  creationDone(): Promise<void> | undefined {
    return this.#making?.catch(() => undefined);
  }

  /**
   * Creates the files, blocking, if they do not exist. Throws the errors that `create` rejects with.
   */
  createNow(): void {
    if (this.#isMade) return;
    const { directory, topicId, topic, deps, segments } = this.#host;
    try {
      if (this.#journalBacked !== undefined) {
        this.#moveNow(this.#journalBacked);
        return;
      }
      this.#isBegun = true;
      deps.disk.makeDirectory(directory);
      writePartitionMetadataFile(deps.disk, directory, topicId, topic);
      segments.active.create();
    } catch (error) {
      throw this.#creationFailed(error);
    }
    this.#markCreated();
  }

  /** Call it when the log is closed or deleted, so that files still being created are not used. */
  close(): void {
    this.#isClosed = true;
  }

  /** Deletes the log's directory and files; see `PartitionLog.delete`. */
  remove(steps: LogFileRemovalHooks): Promise<void> {
    const making = this.creationDone();
    return making === undefined ? this.#remove(steps) : making.then(() => this.#remove(steps));
  }

  #remove(steps: LogFileRemovalHooks): Promise<void> {
    const { directory, topicId, deps } = this.#host;
    const { disk } = deps;
    if (this.#journalBacked !== undefined) return this.#removeJournalBacked(steps);
    // If this log has not created its files yet, a directory at this path may belong to another
    // topic of the same name. So check its topic id before deleting it.
    const isOwn =
      this.#isMade ||
      (disk.exists(directory) && (readTopicIdOfDirectory(disk, directory) ?? topicId) === topicId);
    if (!isOwn) return steps.renamed();
    const deleted = deletedLogDirectoryName(directory, topicId);
    disk.removeTree(deleted);
    disk.rename(directory, deleted);
    return this.#removeAll(deleted, steps);
  }

  async #removeJournalBacked({ idle, renamed }: LogFileRemovalHooks): Promise<void> {
    const { deps, directory } = this.#host;
    deps.disk.removeTree(directory + TEMPORARY_SUFFIX);
    await Promise.all([idle(), deps.journal?.account.release()]);
    await renamed();
  }

  async #removeAll(deleted: string, { idle, renamed }: LogFileRemovalHooks): Promise<void> {
    const { directory, deps } = this.#host;
    await idle();
    await deps.disk.syncDirectory(parentDirectoryOf(directory));
    // Delete the files even if the `renamed` callback fails. It may have failed because the disk is
    // full, and deleting the files frees space.
    try {
      await renamed();
    } finally {
      await removeTreeRetrying(deps.disk, deleted);
    }
  }

  async #create(priority: SemaphorePriority): Promise<void> {
    const { directory, topicId, topic, deps, segments } = this.#host;
    const { disk, newLogSlots } = deps;
    const own = this.#journalBacked;
    this.#isBegun = own === undefined;
    const make = async (): Promise<void> => {
      if (own !== undefined) {
        await this.#move(own);
        return;
      }
      const files = new Map([
        [PARTITION_METADATA_FILE, encodePartitionMetadataFile(topicId, topic)],
        [offsetFileName(segments.active.baseOffset, LOG_SUFFIX), NOTHING],
      ]);
      await disk.makeFiles(directory, files);
    };
    try {
      await (newLogSlots?.runEagerly(make, priority) ?? make());
    } catch (error) {
      throw this.#creationFailed(error);
    } finally {
      this.#making = undefined;
    }
    if (own === undefined) this.#markCreated();
  }

  // ------------------------------------------------------------- the files of a journal-backed log

  async #move(journalBacked: JournalBackedInMemoryFile): Promise<void> {
    const { directory, topicId, topic, deps } = this.#host;
    const { disk } = deps;
    const aside = directory + TEMPORARY_SUFFIX;
    const segment = asideOf(journalBacked, aside);
    const { truncations: cuts } = journalBacked;
    disk.removeTree(aside);
    const content = journalBacked.content();
    const files = new Map([
      [PARTITION_METADATA_FILE, encodePartitionMetadataFile(topicId, topic)],
      [segment.slice(aside.length + 1), content],
    ]);
    try {
      await disk.makeFiles(aside, files);
    } catch (error) {
      this.#removeTempDirectory(aside);
      throw error;
    }
    if (this.#shouldAbortMove(journalBacked)) {
      disk.removeTree(aside);
      return;
    }
    assertSpareDescriptors(disk);
    const [metadata, real] = [
      disk.open(`${aside}/${PARTITION_METADATA_FILE}`, 'existing'),
      disk.open(segment, 'existing'),
    ];
    let isNamed = false;
    try {
      await Promise.all([metadata.datasync(), real.datasync(), disk.syncDirectory(aside)]);
      let size = content.length;
      // Copy the records that were appended during the sync, until the file has the whole log. Give
      // up if the log is truncated meanwhile (`cuts` counts truncations); the copy is retried
      // later.
      for (
        let round = 0;
        !this.#shouldAbortMove(journalBacked) && journalBacked.truncations === cuts;
        round++
      ) {
        if (journalBacked.size() === size) {
          this.#renameIntoPlace(journalBacked, real, aside);
          isNamed = true;
          return;
        }
        real.write(journalBacked.content(size), size);
        size = journalBacked.size();
        // New appends can arrive during each asynchronous sync, so this loop might never catch up.
        // After a few rounds, use a blocking sync.
        if (round < CATCH_UP_ROUNDS) await real.datasync();
        else real.datasyncNow();
      }
    } finally {
      metadata.close();
      // If the copy has failed or was abandoned, remove its temporary directory.
      if (!isNamed) {
        real.close();
        this.#removeTempDirectory(aside);
      }
    }
  }

  /**
   * Removes the temporary directory in which a new log's files were being created. Disk errors are
   * ignored, because the broker removes leftovers at its next start.
   */
  #removeTempDirectory(aside: string): void {
    const { disk } = this.#host.deps;
    try {
      disk.removeTree(aside);
    } catch (error) {
      if (!(error instanceof DiskError)) throw error;
    }
  }

  /**
   * Whether the asynchronous copy of a new log from the shared journal to its own files must stop,
   * because `createNow` has created the files in the meantime or the log is closed.
   */
  #shouldAbortMove(journalBacked: JournalBackedInMemoryFile): boolean {
    return this.#isClosed || journalBacked.hasOwnFile;
  }

  /**
   * Synchronously creates the files of a log that is so far stored only in the shared journal. If
   * the asynchronous variant, `#move`, is still running, it gives up.
   */
  #moveNow(journalBacked: JournalBackedInMemoryFile): void {
    const { directory, topicId, topic, deps } = this.#host;
    const { disk } = deps;
    const aside = `${directory}.now${TEMPORARY_SUFFIX}`;
    let real: DiskFile | undefined;
    try {
      disk.removeTree(aside);
      disk.makeDirectory(aside);
      writePartitionMetadataFile(disk, aside, topicId, topic);
      syncFileNow(disk, `${aside}/${PARTITION_METADATA_FILE}`);
      real = disk.open(asideOf(journalBacked, aside), 'create');
      real.write(journalBacked.content(), 0);
      real.datasyncNow();
      disk.syncDirectoryNow(aside);
      this.#renameIntoPlace(journalBacked, real, aside);
    } finally {
      if (!journalBacked.hasOwnFile) {
        real?.close();
        this.#removeTempDirectory(aside);
      }
    }
  }

  /**
   * Renames the temporary directory `aside` to the log's directory, and switches to the segment
   * file in it. Call it when `aside` durably contains the whole log.
   */
  #renameIntoPlace(journalBacked: JournalBackedInMemoryFile, real: DiskFile, aside: string): void {
    const { directory, deps, durability } = this.#host;
    deps.disk.rename(aside, directory);
    this.#journalBacked = undefined;
    this.#isUnsettled = true;
    this.#isMade = true;
    durability.named();
    journalBacked.moveTo(real);
  }

  /**
   * Call it once the new log's directory is durable. Marks the journal entries that held the log
   * until then as obsolete. Otherwise, if the directory were lost later, recovery would rebuild an
   * outdated log from those entries instead of reporting the loss.
   */
  named(): void {
    if (this.#isUnsettled) this.#host.deps.journal?.account.releaseLater();
    this.#isUnsettled = false;
  }

  #markCreated(): void {
    if (this.#isMade || this.#journalBacked !== undefined) return;
    this.#isMade = true;
    this.#host.durability.created();
  }

  #creationFailed(error: unknown): LogError {
    const { directory, deps, health } = this.#host;
    if (error instanceof LogError) return error;
    if (isOutOfFileDescriptors(error)) return noDescriptorsError(error);
    if (!isDiskError(error, 'FULL')) return health.fail('could not create its files', error);
    deps.space?.reportNoSpace(0);
    const message = `no room for the files of ${directory}: ${errorMessageOf(error)}`;
    return new LogError('diskFull', message, { cause: error });
  }
}

const asideOf = ({ path }: JournalBackedInMemoryFile, aside: string): string =>
  aside + path.slice(parentDirectoryOf(path).length);
