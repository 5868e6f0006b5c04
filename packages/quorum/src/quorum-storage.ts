/**
 * Stores a voter's Raft state in `DATA/quorum`: its identity, term and vote, the newest snapshot,
 * and the log, which is an ordinary partition log.
 *
 * Opening fails if the files are damaged, so that such a node never votes (invariant L6). Damage
 * means a wrong CRC, a missing fsynced entry (see `durable-mark.ts`), a gap between the snapshot
 * and the log, an entry with a higher term than the stored one, or a recorded write failure.
 * `voter-directory.ts` handles that case. `quorum-scrubber.ts` repairs damage while the voter runs.
 */
import { assert, defined } from '@relevo/base/assert';
import { errorMessageOf } from '@relevo/base/errors';
import { METADATA_LOG_TOPIC_ID, logIndex, term as toTerm } from '@relevo/base/ids';
import type { LogIndex, Offset, Term } from '@relevo/base/ids';
import { DiskError } from '@relevo/base/ports';
import type { Clock, Crc32c, Disk, Logger } from '@relevo/base/ports';
import { replaceFileDurablyBlocking } from '@relevo/log/files/checkpoint-file';
import { TEMPORARY_SUFFIX } from '@relevo/log/files/file-names';
import { DEFAULT_LOG_CONFIG } from '@relevo/log/files/log-config';
import type { LogConfig } from '@relevo/log/files/log-config';
import { LogError, logOpenErrorKindOf, isOutOfFileDescriptors } from '@relevo/log/files/log-error';
import type { PartitionLogDeps } from '@relevo/log/segment/log-types';
import { PartitionLog } from '@relevo/log/partition/partition-log';
import {
  readRebuildableFileSteps,
  runStepsInTimeSlices,
  runStepsBlocking,
} from '@relevo/log/files/steps';
import { validateRaftEntry, validateTerm } from '@relevo/raft/message-check';
import type { RaftLogEntry, RaftStateSnapshot } from '@relevo/raft/messages';
import type { RaftEntryId } from '@relevo/raft/raft-log';
import type { HardState, RaftReady } from '@relevo/raft/ready';
import type { RaftMember } from '@relevo/raft/configuration';
import {
  RaftFsyncCheckpoint,
  RAFT_FSYNC_CHECKPOINT_FILE,
  NO_DURABLE_POSITION,
  readRaftFsyncCheckpoint,
} from './durable-mark.ts';
import type { DurableRaftPosition, StoredRaftFsyncCheckpoint } from './durable-mark.ts';
import { raftEntriesOfBatches, raftEntryToBatch } from './entry-batch.ts';
import {
  QUORUM_STATE_FILE,
  raftSnapshotFileName,
  listRaftSnapshotFiles,
  damagedQuorumFileError,
  decodeRaftSnapshotFile,
  encodeRaftSnapshotFile,
  isDiskFullError,
  isQuorumFileReadable,
  readNewestRaftSnapshot,
  readQuorumState,
  writeRaftSnapshotFile,
  writeQuorumState,
  writeQuorumStateSync,
} from './quorum-files.ts';
import type { LoadedQuorumState, QuorumFilesOwner, VoterIdentity } from './quorum-files.ts';
import {
  hasSpareDescriptors,
  retryOnDescriptorShortage,
} from '@relevo/log/files/descriptor-reserve';
import { replaceLogFilesWithSyncedCopies } from '@relevo/log/recovery/refresh';

const MIB = 2 ** 20;
const READ_BYTES = 4 * MIB;
/** The Raft log uses small segments, because a snapshot can only free disk space by deleting whole segments. */
const LOG_CONFIG: LogConfig = {
  ...DEFAULT_LOG_CONFIG,
  segmentBytes: 4 * MIB,
  segmentMs: Number.MAX_SAFE_INTEGER,
  retentionMs: -1,
  maxMessageBytes: 2 ** 31 - 1,
};
const FIRST_INDEX = 1 as Offset;

export interface QuorumStorageDeps {
  readonly disk: Disk;
  readonly crc32c: Crc32c;
  readonly clock: Clock;
  readonly logger: Logger;
}

export interface QuorumStorageOptions extends QuorumFilesOwner {
  /** The directory of the Raft files, without a trailing slash. It is created if it does not exist. */
  readonly directory: string;
  /** The identity of a voter that has no files yet. */
  readonly newIdentity: () => VoterIdentity;
  /** The voters from the configuration. Used if the files are from an old release that did not store them. */
  readonly configured: readonly RaftMember[];
  /** Called before a Raft term or vote is written to disk. */
  readonly beforePromise?: () => void;
  /** Opens the log with whatever is readable, even if durable entries are missing. Default: false. */
  readonly acceptLoss?: boolean;
  /** Whether a noted write failure may have been a failed open; see `doubtful-failures.ts` in the log. */
  readonly hasDoubtfulFailures?: boolean | undefined;
}

/** The initial state of the Raft core. */
export interface InitialRaftCoreState {
  readonly hardState: HardState;
  readonly snapshot: RaftStateSnapshot | undefined;
  /** The stored log entries. They start after the snapshot, or at index 1. */
  readonly entries: readonly RaftLogEntry[];
}

const NEW_STATE: HardState = { term: toTerm(0), vote: undefined, commit: logIndex(0) };

interface Opened {
  readonly storage: QuorumStorage;
  readonly stored: InitialRaftCoreState;
}

export class QuorumStorage {
  readonly #deps: QuorumStorageDeps;
  readonly #options: QuorumStorageOptions;
  readonly #log: PartitionLog;
  #durable: RaftFsyncCheckpoint;
  #identity: VoterIdentity;
  #hardState: HardState;
  /** The newest durable snapshot. The log may lack the entries that it covers. */
  #snapshot: RaftStateSnapshot | undefined;
  /** True during a write of Raft state, and after a failed one. It postpones repairs of the file `durable-mark`. */
  #isWriting = false;
  #isMarkDamaged = false;
  #stateWrites: Promise<void> = Promise.resolve();

  /**
   * Opens or creates the storage. Rejects with a LogError: `corrupt`, `foreign` if the directory
   * belongs to another node, `offline` or `diskFull` if the disk fails.
   */
  static async open(options: QuorumStorageOptions, deps: QuorumStorageDeps): Promise<Opened> {
    try {
      return await openStorage(options, deps);
    } catch (error) {
      if (!(error instanceof DiskError)) throw error;
      const message = `cannot open the metadata log in ${options.directory}: ${error.message}`;
      throw new LogError(logOpenErrorKindOf(error), message, { cause: error });
    }
  }

  /** Use `QuorumStorage.open` instead of calling this directly. */
  constructor(
    options: QuorumStorageOptions,
    deps: QuorumStorageDeps,
    parts: {
      readonly log: PartitionLog;
      readonly durable: RaftFsyncCheckpoint;
      readonly identity: VoterIdentity;
      readonly hardState: HardState;
      readonly snapshot: RaftStateSnapshot | undefined;
    },
  ) {
    this.#options = options;
    this.#deps = deps;
    this.#log = parts.log;
    this.#durable = parts.durable;
    this.#identity = parts.identity;
    this.#hardState = parts.hardState;
    this.#snapshot = parts.snapshot;
  }

  get identity(): VoterIdentity {
    return this.#identity;
  }

  /** The last entry of the newest durable snapshot; 0: there is none. */
  get snapshotIndex(): LogIndex {
    return (this.#snapshot ?? NOTHING).index;
  }

  /** The underlying partition log, which the scrubber checks and repairs. */
  get log(): Pick<PartitionLog, 'scrub' | 'repair'> {
    return this.#log;
  }

  /**
   * Checks the `quorum-state`, `durable-mark` and snapshot files, and rewrites damaged ones from
   * memory. Returns the names of the rewritten files. Rejects with a DiskError if the disk fails.
   */
  async repairFiles(): Promise<string[]> {
    const deps = this.#deps;
    const { directory } = this.#options;
    const names: string[] = [];
    if (!isQuorumFileReadable(() => readRaftFsyncCheckpoint(deps, directory))) {
      this.#isMarkDamaged = true;
      this.#repairMark();
      names.push(RAFT_FSYNC_CHECKPOINT_FILE);
    }
    if (!isQuorumFileReadable(() => readQuorumState(deps, { owner: this.#options, directory }))) {
      await this.#writeState();
      names.push(QUORUM_STATE_FILE);
    }
    const snapshot = this.#snapshot;
    if (snapshot === undefined) return names;
    const name = raftSnapshotFileName(snapshot.index, snapshot.term);
    const path = `${directory}/${name}`;
    const bytes = await runStepsInTimeSlices(readRebuildableFileSteps(deps.disk, path), {
      yieldIfDue: () => undefined,
    });
    const isIntact = isQuorumFileReadable(
      () => bytes && decodeRaftSnapshotFile(bytes, deps.crc32c),
    );
    if (isIntact || snapshot !== this.#snapshot) return names;
    replaceFileDurablyBlocking(deps.disk, path, encodeRaftSnapshotFile(snapshot, deps.crc32c));
    return [...names, name];
  }

  #repairMark(): void {
    if (!this.#isMarkDamaged || this.#isWriting || !hasSpareDescriptors(this.#deps.disk)) return;
    const old = this.#durable;
    this.#durable = RaftFsyncCheckpoint.create(this.#deps, this.#options.directory, old.mark);
    this.#isMarkDamaged = false;
    old.close();
  }

  /** Changes the voter's identity in memory. `writeIdentity`, or the next write of Raft's term and vote, saves it. */
  changeIdentity(change: Partial<Omit<VoterIdentity, 'directoryId'>>): void {
    this.#identity = { ...this.#identity, ...change };
  }

  writeIdentity(): Promise<void> {
    return this.#writeState();
  }

  /**
   * Writes and fsyncs the Raft core's output (`RaftReady` objects), in order. Calls must not overlap.
   * If the disk was full or too many files were open, the same call may be retried. Any other failure is final, and is recorded
   * on disk so that the next startup treats the files as damaged.
   */
  async write(readies: readonly RaftReady[]): Promise<void> {
    try {
      this.#isWriting = true;
      await this.#write(readies);
      this.#isWriting = false;
      this.#repairMark();
    } catch (error) {
      if (!isDiskFullError(error) && !isOutOfFileDescriptors(error)) await this.#noteFailure();
      throw error;
    }
  }

  async #noteFailure(): Promise<void> {
    try {
      await this.#durable.noteFailure();
    } catch (error) {
      // The disk cannot even record that a write has failed. Logging that is enough, because the
      // next startup still checks whether any fsynced entries are missing.
      const facts = { directory: this.#options.directory, why: errorMessageOf(error) };
      this.#deps.logger.error(
        'could not record in durable-mark that the metadata log has failed',
        facts,
      );
    }
  }

  async #write(readies: readonly RaftReady[]): Promise<void> {
    const hardState = readies.findLast((ready) => ready.hardState !== undefined)?.hardState;
    if (hardState !== undefined) {
      assertValid(validateTerm(hardState.term));
      this.#options.beforePromise?.();
      this.#hardState = hardState;
      await this.#writeState();
    }
    for (const ready of readies) {
      if (ready.snapshot !== undefined) await this.#install(ready.snapshot);
      if (ready.truncateFrom !== undefined) await this.#truncate(ready.truncateFrom);
      for (const entry of ready.entries) this.#append(entry);
    }
    await this.#log.writeOffLoop();
    await this.#log.sync();
    await this.#recordDurableIndex(this.#log.logEndOffset - 1);
  }

  /** Queues a write of the `quorum-state` file, with the values that are current when the write begins. */
  #writeState(): Promise<void> {
    const { directory } = this.#options;
    const run = (): Promise<void> =>
      writeQuorumState(
        this.#deps,
        { owner: this.#options, directory },
        this.#identity,
        this.#hardState,
      );
    const written = this.#stateWrites.then(run, run);
    this.#stateWrites = written;
    return written;
  }

  #append(entry: RaftLogEntry): void {
    assertValid(validateRaftEntry(entry));
    // Skip an entry that an earlier attempt wrote before the disk became full.
    if (entry.index < this.#log.logEndOffset) return;
    const nowMs = this.#deps.clock.wallMs();
    this.#log.appendAsFollower(raftEntryToBatch(entry, this.#deps.crc32c), nowMs);
  }

  async #truncate(from: LogIndex): Promise<void> {
    if (from <= this.#durable.mark.index) await this.#recordDurableIndex(from - 1);
    this.#log.truncateTo(offsetOf(from));
  }

  async #install(snapshot: RaftStateSnapshot): Promise<void> {
    await this.saveSnapshot(snapshot);
    if (snapshot.index < this.#durable.mark.index) await this.#recordDurableIndex(snapshot.index);
    this.#log.truncateFullyAndStartAt(offsetOf(snapshot.index + 1));
  }

  /** Records that the log is durable up to `index`. Call it after an fsync, and before a truncation. */
  async #recordDurableIndex(index: number): Promise<void> {
    const { mark } = this.#durable;
    const term = this.#termAt(index);
    if (mark.index === index && mark.term === term) return;
    await this.#durable.write({ index: logIndex(index), term, failed: false });
  }

  #termAt(index: number): Term {
    if (index === 0) return toTerm(0);
    if (index === this.#snapshot?.index) return this.#snapshot.term;
    const epoch = this.#log.epochEntries.findLast(({ startOffset }) => startOffset <= index);
    return toTerm(defined(epoch, `the term of entry ${index}`).epoch);
  }

  /** Writes the snapshot to disk durably, and then deletes the older snapshot files. */
  async saveSnapshot(snapshot: RaftStateSnapshot): Promise<void> {
    const { directory } = this.#options;
    const { disk } = this.#deps;
    await writeRaftSnapshotFile(this.#deps, directory, snapshot);
    const name = raftSnapshotFileName(snapshot.index, snapshot.term);
    for (const other of await retryOnDescriptorShortage(disk, async () =>
      listRaftSnapshotFiles(disk, directory),
    )) {
      if (other < name) disk.remove(`${directory}/${other}`);
    }
    if (snapshot.index > this.snapshotIndex) this.#snapshot = snapshot;
  }

  /** Removes the segments that a durable snapshot up to `index` covers completely. */
  trim(index: LogIndex): void {
    if (this.#log.state !== 'online' || index + 1 > this.#log.logEndOffset) return;
    if (!hasSpareDescriptors(this.#deps.disk)) return;
    // Move the log start offset only to a segment boundary. The background check for damage skips
    // entries below the log start, but a restart reads whole segments and would fail on damage
    // there.
    const first = this.#log.segments.findLast(({ baseOffset }) => baseOffset <= index + 1);
    if (first !== undefined) this.#log.deleteRecordsBefore(first.baseOffset);
    this.#log.applyRetention(this.#deps.clock.wallMs(), this.#log.logEndOffset);
  }

  async close(): Promise<void> {
    await this.#stateWrites.catch(() => undefined);
    await this.#log.close();
    this.#durable.close();
  }
}

/** Asserts that a validation found no problem. Storing invalid data would make the next restart fail. */
const assertValid = (problem: string | undefined): void =>
  assert(problem === undefined, 'only readable data is stored', { problem });

const offsetOf = (index: number): Offset => index as Offset;

async function openStorage(
  options: QuorumStorageOptions,
  deps: QuorumStorageDeps,
): Promise<Opened> {
  const { directory } = options;
  const { disk } = deps;
  disk.makeDirectory(directory);
  for (const { name } of disk.list(directory)) {
    if (name.endsWith(TEMPORARY_SUFFIX)) disk.remove(`${directory}/${name}`);
  }
  const found = readQuorumState(deps, { owner: options, directory }) ?? makeState(options, deps);
  const acceptLoss = options.acceptLoss === true;
  const mark = found.isOld || acceptLoss ? undefined : markOf(options, deps);
  const snapshot = readNewestRaftSnapshot(deps, directory);
  const problem = validateTerm(found.hardState.term);
  if (problem !== undefined) throw damagedQuorumFileError(directory, problem);
  let isOpen = false;
  const log = openLog(directory, {
    ...deps,
    buffersAppends: true,
    continuesAfterDamage: () => isOpen,
  });
  try {
    const inLog = await readEntries(log, directory);
    checkBeginning(log.localLogStartOffset, snapshot, directory);
    if (mark !== undefined) checkMark(mark, inLog, snapshot, directory);
    const isReplaced = isReplacedBy(snapshot, log, inLog);
    const entries = isReplaced
      ? []
      : inLog.filter(({ index }) => snapshot === undefined || index > snapshot.index);
    const last = entries.at(-1) ?? snapshot ?? NOTHING;
    if (!acceptLoss) checkEnd(last, found.hardState, directory);
    const hardState = acceptLoss ? lowered(found.hardState, last) : found.hardState;
    const identity = found.isOld ? ofOldCluster(found, options) : found.identity;
    // Update `durable-mark` if it does not name the last entry, as after a crash during a write.
    const isCurrent =
      mark?.failed === false && mark.index === last.index && mark.term === last.term;
    const durable = isCurrent
      ? RaftFsyncCheckpoint.reopen(deps, directory, mark)
      : RaftFsyncCheckpoint.create(deps, directory, { ...NO_DURABLE_POSITION, ...idOf(last) });
    // The file `durable-mark` names the last fsynced entry, so it had to be updated before the log
    // is emptied. Otherwise, after a crash, it could name a removed entry, which looks like data
    // loss.
    if (isReplaced) log.truncateFullyAndStartAt(offsetOf(last.index + 1));
    if (found.isOld || acceptLoss) {
      writeQuorumStateSync(deps, { owner: options, directory }, identity, hardState);
    } else disk.syncDirectoryNow(directory);
    const parts = { log, durable, identity, hardState, snapshot };
    isOpen = true;
    const storage = new QuorumStorage(options, deps, parts);
    return { storage, stored: { hardState, snapshot, entries } };
  } catch (error) {
    await log.close();
    throw error;
  }
}

const NOTHING: RaftEntryId = { index: logIndex(0), term: toTerm(0) };

const idOf = ({ index, term }: RaftEntryId): RaftEntryId => ({ index, term });

function checkBeginning(
  first: Offset,
  snapshot: RaftStateSnapshot | undefined,
  directory: string,
): void {
  if (first <= (snapshot?.index ?? 0) + 1) return;
  const what = `the log starts at entry ${first}, but no snapshot covers the entries before it`;
  throw damagedQuorumFileError(directory, what);
}

/** Throws if the Raft log has lost synced entries. `mark` names the last entry known to have been synced. */
function checkMark(
  mark: DurableRaftPosition,
  inLog: readonly RaftLogEntry[],
  snapshot: RaftStateSnapshot | undefined,
  directory: string,
): void {
  if (mark.index <= (snapshot?.index ?? 0)) return;
  const entry = inLog[mark.index - (inLog[0]?.index ?? 0)];
  if (entry?.term === mark.term) return;
  const what =
    entry === undefined
      ? `the log ends at entry ${inLog.at(-1)?.index ?? 0}, but entry ${mark.index} was durable`
      : `entry ${mark.index} has term ${entry.term}, but the durable one had term ${mark.term}`;
  throw damagedQuorumFileError(directory, what);
}

function checkEnd(last: RaftEntryId, { commit, term }: HardState, directory: string): void {
  if (last.index < commit) {
    throw damagedQuorumFileError(
      directory,
      `the log ends at entry ${last.index}, but entry ${commit} was committed`,
    );
  }
  if (last.term > term) {
    const what = `the log has an entry of term ${last.term}, but quorum-state is at term ${term}`;
    throw damagedQuorumFileError(directory, what);
  }
}

/** Adjusts Raft's term, vote and commit index to a log that has lost the entries after `last`. */
const lowered = ({ term, vote, commit }: HardState, last: RaftEntryId): HardState => ({
  term: toTerm(Math.max(term, last.term)),
  vote: last.term > term ? undefined : vote,
  commit: logIndex(Math.min(commit, last.index)),
});

/** Upgrades a voter identity from the old file format, by taking the initial members from the configuration. */
function ofOldCluster(
  { identity, hardState }: LoadedQuorumState,
  options: QuorumStorageOptions,
): VoterIdentity {
  if (hardState.term === 0) return identity;
  const { nodeId, configured } = options;
  const { directoryId } = identity;
  const members = configured.map((member) =>
    member.id === nodeId ? { ...member, directoryId } : member,
  );
  return { ...identity, founding: { members, agreed: true } };
}

function markOf(options: QuorumStorageOptions, deps: QuorumStorageDeps): StoredRaftFsyncCheckpoint {
  const { directory, hasDoubtfulFailures = false } = options;
  let mark: StoredRaftFsyncCheckpoint | undefined;
  try {
    mark = readRaftFsyncCheckpoint(deps, directory);
  } catch (error) {
    if (!(error instanceof RangeError)) throw error;
    throw damagedQuorumFileError(directory, error.message, error);
  }
  if (mark === undefined) throw damagedQuorumFileError(directory, 'durable-mark is missing');
  // The mark names the last durable entry, so the log is still refused if it lacks any.
  if (mark.failed && hasDoubtfulFailures)
    runStepsBlocking(replaceLogFilesWithSyncedCopies(deps.disk, directory));
  else if (mark.failed) {
    throw damagedQuorumFileError(
      directory,
      'a write or sync failed, so some of its data may not be on the disk',
    );
  }
  return mark;
}

/** Creates the state of a first start. Throws if a log or snapshot exists: then `quorum-state` was lost. */
function makeState(options: QuorumStorageOptions, deps: QuorumStorageDeps): LoadedQuorumState {
  const { directory, newIdentity } = options;
  const names = deps.disk.list(directory).map(({ name }) => name);
  const [other] = names.filter((name) => name.endsWith('.log') || name.endsWith('.checkpoint'));
  if (other !== undefined) {
    throw damagedQuorumFileError(directory, `it contains ${other}, but quorum-state is missing`);
  }
  const identity = newIdentity();
  RaftFsyncCheckpoint.create(deps, directory, NO_DURABLE_POSITION).close();
  writeQuorumStateSync(deps, { owner: options, directory }, identity, NEW_STATE);
  const parent = directory.slice(0, directory.lastIndexOf('/'));
  if (parent !== '') deps.disk.syncDirectoryNow(parent);
  return { identity, hardState: NEW_STATE, isOld: false };
}

function openLog(directory: string, deps: QuorumStorageDeps & PartitionLogDeps): PartitionLog {
  try {
    return PartitionLog.open(
      {
        directory,
        topicId: METADATA_LOG_TOPIC_ID,
        config: LOG_CONFIG,
        cleanShutdown: false,
        localLogStartOffset: FIRST_INDEX,
        nowMs: deps.clock.wallMs(),
      },
      deps,
    );
  } catch (error) {
    // `foreign` means that the log has an unexpected topic id. The file `quorum-state` has already
    // shown that the directory belongs to this node, so that id must be corrupt.
    if (error instanceof LogError && (error.kind === 'corrupt' || error.kind === 'foreign')) {
      throw damagedQuorumFileError(directory, withoutAdvice(error), error);
    }
    throw error;
  }
}

/** Strips the advice from the error message of a partition log, because it does not apply to the quorum. */
const withoutAdvice = (error: unknown): string =>
  errorMessageOf(error).split(/\. Nothing was truncated|: move it away/)[0] ?? '';

async function readEntries(log: PartitionLog, directory: string): Promise<RaftLogEntry[]> {
  const entries: RaftLogEntry[] = [];
  let at = log.localLogStartOffset;
  try {
    while (at < log.logEndOffset) {
      const bytes = await log.read(at, READ_BYTES, log.logEndOffset, true);
      for (const entry of raftEntriesOfBatches(bytes)) {
        const problem = validateRaftEntry(entry);
        if (problem !== undefined) throw new RangeError(problem);
        entries.push(entry);
        at = offsetOf(entry.index + 1);
      }
    }
  } catch (error) {
    const isDamage =
      error instanceof RangeError || (error instanceof LogError && error.kind === 'corrupt');
    if (!isDamage) throw error;
    throw damagedQuorumFileError(directory, withoutAdvice(error), error);
  }
  return entries;
}

/**
 * True if the log ends before the snapshot, or has a different entry at its index: the node crashed
 * before it had replaced the log with a snapshot from the leader.
 */
function isReplacedBy(
  snapshot: RaftStateSnapshot | undefined,
  log: PartitionLog,
  entries: readonly RaftLogEntry[],
): boolean {
  if (snapshot === undefined) return false;
  const at = entries.find((entry) => entry.index === snapshot.index);
  return at === undefined ? log.logEndOffset <= snapshot.index : at.term !== snapshot.term;
}
