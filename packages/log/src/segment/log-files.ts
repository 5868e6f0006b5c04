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
import { messageOf } from '@relevo/base/errors';
import type { Uuid } from '@relevo/base/ids';
import { DiskError } from '@relevo/base/ports';
import type { DiskFile } from '@relevo/base/ports';
import type { Priority } from '@relevo/base/semaphore';
import { parentOf, syncFileNow } from '../files/checkpoint-file.ts';
import type { Durability } from './durability.ts';
import {
  LOG_SUFFIX,
  METADATA_FILE,
  TEMPORARY_SUFFIX,
  offsetFileName,
} from '../files/file-names.ts';
import { LogError, isDiskError } from '../files/log-error.ts';
import type { LogHealth } from './log-health.ts';
import type { PartitionLogDeps } from './log-types.ts';
import { deletedDirectory } from '../files/partition-directory.ts';
import { encodeMetadata, readTopicId, writeTopicId } from '../files/partition-metadata.ts';
import type { SegmentList } from './segment-list.ts';
import { JournalBackedFile } from '../journal/journal-backed-file.ts';

const NOTHING = new Uint8Array(0);
/**
 * A new log is stored only in the broker's shared journal, and is later copied to its own files.
 * Appends that arrive during the copy are copied and synced in up to this many asynchronous rounds.
 * After that, a blocking sync keeps further appends out, so that the copy ends.
 */
const CATCH_UP_ROUNDS = 3;

export interface LogFilesDeps {
  readonly directory: string;
  readonly topicId: Uuid;
  /**
   * The topic name for `partition.metadata`. Set only if the directory name does not contain all of
   * it.
   */
  readonly topic: string | undefined;
  readonly deps: Pick<PartitionLogDeps, 'disk' | 'space' | 'newLogSlots' | 'journal'>;
  readonly segments: SegmentList;
  readonly health: LogHealth;
  readonly durability: Durability;
}

export interface RemovalSteps {
  /** Resolves when the files are not in use any more. */
  readonly idle: () => Promise<void>;
  /**
   * Called when the directory is durably renamed for deletion. Its files are deleted after this
   * has ended.
   */
  readonly renamed: () => Promise<void>;
}

export class LogFiles {
  readonly #host: LogFilesDeps;
  #isMade: boolean;
  #making: Promise<void> | undefined;
  /**
   * The log's first segment, held in memory while the log has no files of its own and only the
   * shared journal stores its records. Undefined before the first append, and once the files exist.
   */
  #journalBacked: JournalBackedFile | undefined;
  /**
   * Whether the log, stored only in the shared journal at first, now has its own directory, but a
   * power cut could still undo that directory's rename to its final name.
   */
  #isUnsettled = false;
  /**
   * Whether creation of the files has begun: the directory may exist, although not all files do.
   */
  #isBegun = false;
  #isClosed = false;

  /** `journalBacked` is the log's segment, if it was opened from the journal. */
  constructor(host: LogFilesDeps, isMade: boolean, journalBacked: JournalBackedFile | undefined) {
    this.#host = host;
    this.#isMade = isMade;
    this.#journalBacked = journalBacked;
  }

  get isMade(): boolean {
    return this.#isMade;
  }

  /** Whether the log has records but no files yet, so that only the journal stores the records. */
  get isJournalBacked(): boolean {
    return this.#journalBacked !== undefined;
  }

  /** Whether this many bytes can be appended without creating files first. */
  acceptsNow(bytes: number): boolean {
    if (this.#isMade) return true;
    // Once the log's directory may exist, records must not be stored in the shared journal alone. A
    // restart that finds the directory ignores such journal entries, so the records would be lost.
    const memory = this.#isBegun ? undefined : this.#host.deps.journal?.journalBackedMemory;
    return memory?.acceptsNow(bytes, this.#journalBacked) ?? false;
  }

  /**
   * Makes sure that an append of this size has a place, in the journal or in the log's own files.
   * Call it before each append. Throws like `makeNow`.
   */
  prepare(bytes: number): void {
    if (this.#isMade) return;
    if (!this.acceptsNow(bytes)) {
      this.makeNow();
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
    this.#journalBacked = new JournalBackedFile(path, account, journalBackedMemory);
    active.beginIn(this.#journalBacked);
    onJournalBacked(account.log.name);
  }

  /** Creates the log's files asynchronously; see `PartitionLog.make`. */
  make(priority: Priority = 'normal'): Promise<void> {
    if (this.#isMade) return Promise.resolve();
    this.#making ??= this.#make(priority);
    return this.#making;
  }

  /**
   * Returns a promise that resolves when the creation of the log's files has ended, or undefined if
   * no files are being created.
   */
  settled(): Promise<void> | undefined {
    return this.#making?.catch(() => undefined);
  }

  /**
   * Creates the files, blocking, if they do not exist. Throws the errors that `make` rejects with.
   */
  makeNow(): void {
    if (this.#isMade) return;
    const { directory, topicId, topic, deps, segments } = this.#host;
    try {
      if (this.#journalBacked !== undefined) {
        this.#moveNow(this.#journalBacked);
        return;
      }
      this.#isBegun = true;
      deps.disk.makeDirectory(directory);
      writeTopicId(deps.disk, directory, topicId, topic);
      segments.active.create();
    } catch (error) {
      throw this.#notMade(error);
    }
    this.#made();
  }

  /** Call it when the log is closed or deleted, so that files still being created are not used. */
  close(): void {
    this.#isClosed = true;
  }

  /** Deletes the log's directory and files; see `PartitionLog.delete`. */
  remove(steps: RemovalSteps): Promise<void> {
    const making = this.settled();
    return making === undefined ? this.#remove(steps) : making.then(() => this.#remove(steps));
  }

  #remove(steps: RemovalSteps): Promise<void> {
    const { directory, topicId, deps } = this.#host;
    const { disk } = deps;
    if (this.#journalBacked !== undefined) return this.#removeJournalBacked(steps);
    // Never delete the directory of another topic. If the log has its files, the topic id was
    // already compared when it was opened.
    const isOwn =
      this.#isMade ||
      (disk.exists(directory) && (readTopicId(disk, directory) ?? topicId) === topicId);
    if (!isOwn) return steps.renamed();
    const deleted = deletedDirectory(directory, topicId);
    disk.removeTree(deleted);
    disk.rename(directory, deleted);
    return this.#removeAll(deleted, steps);
  }

  async #removeJournalBacked({ idle, renamed }: RemovalSteps): Promise<void> {
    const { deps, directory } = this.#host;
    deps.disk.removeTree(directory + TEMPORARY_SUFFIX);
    await Promise.all([idle(), deps.journal?.account.release()]);
    await renamed();
  }

  async #removeAll(deleted: string, { idle, renamed }: RemovalSteps): Promise<void> {
    const { directory, deps } = this.#host;
    await idle();
    await deps.disk.syncDirectory(parentOf(directory));
    // Delete the files even if `renamed` fails: a full disk may be the cause, and then the space is
    // needed most.
    await renamed().finally(() => deps.disk.removeTree(deleted));
  }

  async #make(priority: Priority): Promise<void> {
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
        [METADATA_FILE, encodeMetadata(topicId, topic)],
        [offsetFileName(segments.active.baseOffset, LOG_SUFFIX), NOTHING],
      ]);
      await disk.makeFiles(directory, files);
    };
    try {
      await (newLogSlots?.runEagerly(make, priority) ?? make());
    } catch (error) {
      throw this.#notMade(error);
    } finally {
      this.#making = undefined;
    }
    if (own === undefined) this.#made();
  }

  // ------------------------------------------------------------- the files of a journal-backed log

  async #move(journalBacked: JournalBackedFile): Promise<void> {
    const { directory, topicId, topic, deps } = this.#host;
    const { disk } = deps;
    const aside = directory + TEMPORARY_SUFFIX;
    const segment = asideOf(journalBacked, aside);
    const { cuts } = journalBacked;
    disk.removeTree(aside);
    const content = journalBacked.content();
    const files = new Map([
      [METADATA_FILE, encodeMetadata(topicId, topic)],
      [segment.slice(aside.length + 1), content],
    ]);
    try {
      await disk.makeFiles(aside, files);
    } catch (error) {
      this.#removeAside(aside);
      throw error;
    }
    if (this.#isOver(journalBacked)) {
      disk.removeTree(aside);
      return;
    }
    const [metadata, real] = [
      disk.open(`${aside}/${METADATA_FILE}`, 'existing'),
      disk.open(segment, 'existing'),
    ];
    let isNamed = false;
    try {
      await Promise.all([metadata.datasync(), real.datasync(), disk.syncDirectory(aside)]);
      let size = content.length;
      // Copy what was appended meanwhile, until the file has caught up with the log. If the log is
      // truncated (`cuts` changes), give up: the copy is retried later.
      for (let round = 0; !this.#isOver(journalBacked) && journalBacked.cuts === cuts; round++) {
        if (journalBacked.size() === size) {
          this.#nameIt(journalBacked, real, aside);
          isNamed = true;
          return;
        }
        real.write(journalBacked.content(size), size);
        size = journalBacked.size();
        // After a few attempts the sync blocks, so that no append can arrive during it. Otherwise
        // the copy of a log that keeps growing would never finish.
        if (round < CATCH_UP_ROUNDS) await real.datasync();
        else real.datasyncNow();
      }
    } finally {
      metadata.close();
      // Remove the temporary directory if it has not become the log's directory, for example
      // because `makeNow` has created the log's files in the meantime.
      if (!isNamed) {
        real.close();
        this.#removeAside(aside);
      }
    }
  }

  /**
   * Removes the temporary directory in which a new log's files were being created. Disk errors are
   * ignored, because the broker removes leftovers at its next start.
   */
  #removeAside(aside: string): void {
    const { disk } = this.#host.deps;
    try {
      disk.removeTree(aside);
    } catch (error) {
      if (!(error instanceof DiskError)) throw error;
    }
  }

  /**
   * Whether the asynchronous copy of a new log from the shared journal to its own files must stop,
   * because `makeNow` has created the files in the meantime or the log is closed.
   */
  #isOver(journalBacked: JournalBackedFile): boolean {
    return this.#isClosed || journalBacked.hasOwnFile;
  }

  /**
   * Synchronously creates the files of a log that is so far stored only in the shared journal. If
   * the asynchronous variant, `#move`, is still running, it gives up.
   */
  #moveNow(journalBacked: JournalBackedFile): void {
    const { directory, topicId, topic, deps } = this.#host;
    const { disk } = deps;
    const aside = `${directory}.now${TEMPORARY_SUFFIX}`;
    let real: DiskFile | undefined;
    try {
      disk.removeTree(aside);
      disk.makeDirectory(aside);
      writeTopicId(disk, aside, topicId, topic);
      syncFileNow(disk, `${aside}/${METADATA_FILE}`);
      real = disk.open(asideOf(journalBacked, aside), 'create');
      real.write(journalBacked.content(), 0);
      real.datasyncNow();
      disk.syncDirectoryNow(aside);
      this.#nameIt(journalBacked, real, aside);
    } finally {
      if (!journalBacked.hasOwnFile) {
        real?.close();
        this.#removeAside(aside);
      }
    }
  }

  /**
   * Renames the temporary directory `aside` to the log's directory, and switches to the segment
   * file in it. Call it when `aside` durably contains the whole log.
   */
  #nameIt(journalBacked: JournalBackedFile, real: DiskFile, aside: string): void {
    const { directory, deps, durability } = this.#host;
    deps.disk.rename(aside, directory);
    this.#journalBacked = undefined;
    this.#isUnsettled = true;
    this.#isMade = true;
    durability.named();
    journalBacked.moveTo(real);
  }

  /**
   * Call it once the log's directory is durable under its final name. It cancels the journal
   * entries from the time when the log had no files of its own. Otherwise, if the directory were
   * lost, recovery would rebuild the log from those early entries and not notice the loss.
   */
  named(): void {
    if (this.#isUnsettled) this.#host.deps.journal?.account.releaseLater();
    this.#isUnsettled = false;
  }

  #made(): void {
    if (this.#isMade || this.#journalBacked !== undefined) return;
    this.#isMade = true;
    this.#host.durability.created();
  }

  #notMade(error: unknown): LogError {
    const { directory, deps, health } = this.#host;
    if (error instanceof LogError) return error;
    if (!isDiskError(error, 'FULL')) return health.fail('could not create its files', error);
    deps.space?.exhausted(0);
    const message = `no room for the files of ${directory}: ${messageOf(error)}`;
    return new LogError('diskFull', message, { cause: error });
  }
}

const asideOf = ({ path }: JournalBackedFile, aside: string): string =>
  aside + path.slice(parentOf(path).length);
