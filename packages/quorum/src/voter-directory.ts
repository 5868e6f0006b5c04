/**
 * Opens a voter's Raft directory, and decides what happens if its log is damaged or missing. The
 * voter's identity is stored with its log. So a node that loses its log becomes a new voter, and
 * cannot contradict its earlier votes (invariants K5, L6).
 *
 *     found in DATA                     result
 *     nothing                           a new voter, with the id of the data directory
 *     only partitions                   a broker that becomes a voter, or log and note were deleted: it rejoins
 *     DATA/quorum, intact               the same voter as before
 *     DATA/quorum, damaged              set aside as DATA/quorum.damaged; a voter with a new id that rejoins
 *     only DATA/quorum-voter            the log was lost or moved away: a voter with a new id that rejoins
 *     DATA/quorum of an earlier start   an older copy, restored without the rest of DATA: as if damaged
 *
 * The number of starts is stored in both `DATA/quorum/last-start` and `DATA/quorum-voter`, which
 * reveals if only `DATA/quorum` was restored from a backup. If all of DATA was restored, the peers
 * notice that from the ids of the starts, which `last-start` lists too (see `voter-handshakes.ts`).
 *
 * `quorum-voter` is written before the node's first vote, so that a lost directory is not mistaken
 * for a new one. When a voter rejoins, the leader removes its old identity and adds the new one,
 * first as a learner. The damaged directory is deleted at the node's next start as a member. If a
 * cluster's only voter is damaged, it refuses to start, because no leader could add it again.
 */
import { errorMessageOf } from '@relevo/base/errors';
import type { BrokerId, Uuid } from '@relevo/base/ids';
import { incarnationNumber } from '@relevo/base/incarnation';
import { DiskError } from '@relevo/base/ports';
import type { Disk } from '@relevo/base/ports';
import {
  decodeCheckpoint,
  encodeCheckpoint,
  readFileIfReadable,
  replaceFileDurablyBlocking,
} from '@relevo/log/files/checkpoint-file';
import { QUORUM_DIRECTORY } from '@relevo/log/files/file-names';
import { LogError, isUnreadableDiskError, logOpenErrorKindOf } from '@relevo/log/files/log-error';
import type { RaftMember } from '@relevo/raft/configuration';
import { QUORUM_STATE_FILE, damagedQuorumFileError } from './quorum-files.ts';
import type { VoterIdentity } from './quorum-files.ts';
import { QuorumStorage } from './quorum-storage.ts';
import type { QuorumStorageDeps, InitialRaftCoreState } from './quorum-storage.ts';
import {
  retryOnDescriptorShortage,
  hasSpareDescriptors,
} from '@relevo/log/files/descriptor-reserve';

const VOTER_FILE = 'quorum-voter';
/** These files count the voter's restarts, to detect a restored backup. There are two, in case one is damaged. */
const START_FILES = ['last-start', 'last-start.copy'] as const;
/** Prefix of the line that says how often the voter was started, as in `starts 12`. */
const START = 'starts ';
/** A node generates an id each time it starts. The file `last-start` keeps this many of the newest. */
const INCARNATIONS_MAX = 200;
const SET_ASIDE = `${QUORUM_DIRECTORY}.damaged`;

export interface VoterDataDirectoryOptions {
  /** The data directory, without a trailing slash. */
  readonly root: string;
  readonly clusterId: string;
  readonly nodeId: BrokerId;
  /** The id of the data directory. At the first start, it becomes part of the voter's identity. */
  readonly directoryId: Uuid;
  readonly newDirectoryId: () => Uuid;
  /** The cluster's initial voters, from the node's configuration. */
  readonly configured: readonly RaftMember[];
  /** As far as this node knows, no other node votes. */
  readonly isSole: boolean;
  /** For the only voter of a cluster: accept everything readable of a damaged log. */
  readonly acceptLoss: boolean;
  /** The data directory has partitions, so the node has been part of a cluster. */
  readonly hasPartitions: boolean;
  /** Whether a noted write failure may have been a failed open; see `doubtful-failures.ts` in the log. */
  readonly hasDoubtfulFailures?: boolean | undefined;
  /** The id that was generated for the current run of the node's process. */
  readonly incarnation: string | undefined;
}

export interface OpenedVoterStorage {
  readonly storage: QuorumStorage;
  readonly stored: InitialRaftCoreState;
}

/** The files are damaged, or the disk cannot read them. */
const isLost = ({ kind, cause }: LogError): boolean =>
  kind === 'corrupt' || (isUnreadableDiskError(cause) && cause.code === 'IO');

export class VoterDataDirectory {
  readonly #options: VoterDataDirectoryOptions;
  readonly #deps: QuorumStorageDeps;
  #hasVoterMarker: boolean;
  /** How many times this voter has been started, including the current run. */
  #start = 1;
  #incarnations: readonly string[] = [];

  constructor(options: VoterDataDirectoryOptions, deps: QuorumStorageDeps) {
    this.#options = options;
    this.#deps = deps;
    this.#hasVoterMarker = deps.disk.exists(this.#markerPath);
  }

  /** One id for each time that the node was started with this Raft log, oldest first, including this run. */
  get incarnations(): readonly string[] {
    return this.#incarnations;
  }

  /**
   * Opens the directory. Rejects with a LogError: `corrupt` if the only voter of a cluster is
   * damaged, `foreign` if the directory belongs to another node, `offline` or `diskFull` if the
   * disk fails.
   */
  open(): Promise<OpenedVoterStorage> {
    return retryOnDescriptorShortage(this.#deps.disk, () => this.#openOrReplace());
  }

  async #openOrReplace(): Promise<OpenedVoterStorage> {
    try {
      return await this.openIntact();
    } catch (error) {
      if (!(error instanceof LogError) || !isLost(error)) throw error;
      return this.#options.isSole ? this.#openSole(error) : this.#rejoin(error);
    }
  }

  /** Opens the voter's files. Rejects if its log is damaged or lost, instead of starting with an empty one. */
  async openIntact(): Promise<OpenedVoterStorage> {
    this.#checkNotLost();
    return this.#open({ rejoins: false });
  }

  /** Whether the data directory has Raft files, or a marker file which says that it once had. */
  get hasFiles(): boolean {
    return this.#hasVoterMarker || this.#deps.disk.exists(this.#directory);
  }

  #checkNotLost(): void {
    const { disk } = this.#deps;
    if (!this.#hasVoterMarker && !this.#options.hasPartitions) return;
    if (!disk.exists(`${this.#directory}/${QUORUM_STATE_FILE}`)) {
      throw damagedQuorumFileError(this.#directory, 'the files of the voter are gone');
    }
    if (!this.#hasVoterMarker) return;
    const own = this.#lastStart().number;
    const noted = readStart(disk, this.#markerPath).number;
    this.#start = Math.max(own, noted) + 1;
    if (own >= noted) return;
    const message = `it is an older copy: it is from start ${own} of the voter, which has started ${noted} times`;
    throw damagedQuorumFileError(this.#directory, message);
  }

  #rejoin(error: LogError): Promise<OpenedVoterStorage> {
    const setAside = this.#quarantine();
    if (setAside === undefined && !this.#hasVoterMarker) {
      this.#deps.logger.warn(
        'this node has partitions but no quorum log: it joins as a new voter',
        {
          do: 'nothing, if it has just got the role controller; otherwise find out what has deleted the log',
        },
      );
      return this.#open({ rejoins: true });
    }
    this.#deps.logger.error('this voter has lost its quorum log and has stopped voting', {
      reason: errorMessageOf(error),
      setAside,
      next: 'nothing to do: it joins again with a new id, and the leader of the other voters copies the log to it',
    });
    return this.#open({ rejoins: true });
  }

  async #openSole(error: LogError): Promise<OpenedVoterStorage> {
    if (!this.#options.acceptLoss) {
      throw new LogError(
        'corrupt',
        `${errorMessageOf(error)}. No other voter has a copy: restore the data directory, or ` +
          'start this broker once with --force-new-cluster to continue with what is still readable',
        { cause: error },
      );
    }
    this.#deps.logger.warn(
      'continuing with a damaged quorum log, as requested by --force-new-cluster',
      {
        reason: errorMessageOf(error),
      },
    );
    try {
      return await this.#open({ rejoins: false, acceptLoss: true });
    } catch (again) {
      if (!(again instanceof LogError) || again.kind !== 'corrupt') throw again;
      const setAside = this.#quarantine();
      this.#deps.logger.warn('the quorum log is unreadable: starting with an empty one', {
        setAside,
      });
      return this.#open({ rejoins: false });
    }
  }

  /** Renames the directory durably; returns undefined if it does not exist. */
  #quarantine(): string | undefined {
    const { disk } = this.#deps;
    const { root } = this.#options;
    if (!disk.exists(this.#directory)) return undefined;
    const taken = new Set(disk.list(root).map(({ name }) => name));
    let name = SET_ASIDE;
    for (let n = 2; taken.has(name); n++) name = `${SET_ASIDE}.${n}`;
    disk.rename(this.#directory, `${root}/${name}`);
    disk.syncDirectoryNow(root);
    return `${root}/${name}`;
  }

  /** Durably writes a marker file that says this node is a voter, so that a loss of its Raft log is noticed. */
  writeVoterMarker(): void {
    if (this.#hasVoterMarker) return;
    this.#recordStart();
    this.#hasVoterMarker = true;
  }

  /**
   * Writes the number of starts to files inside the Raft directory, and then to one outside it.
   * Startup takes a lower number inside to mean that the directory was restored from an old backup.
   * In the other order, a crash between the writes would look like that too. Throws a DiskError.
   */
  #recordStart(): void {
    const { disk } = this.#deps;
    const start = `${START}${this.#start}`;
    for (const path of this.#startPaths) {
      replaceFileDurablyBlocking(disk, path, encodeCheckpoint([start, ...this.#incarnations]));
    }
    const text = `This node is a voter; if ${QUORUM_DIRECTORY}/ is missing, its log is lost.`;
    replaceFileDurablyBlocking(disk, this.#markerPath, encodeCheckpoint([text, start]));
  }

  /** Deletes the damaged Raft directories that were renamed earlier. Call it once the node has rejoined. */
  removeQuarantined(): void {
    const { disk, logger } = this.#deps;
    const { root } = this.#options;
    if (!hasSpareDescriptors(disk)) return;
    for (const { name, directory } of disk.list(root)) {
      if (!directory || !name.startsWith(SET_ASIDE)) continue;
      disk.removeTree(`${root}/${name}`);
      logger.info('deleted the old, damaged quorum log of this node', { name });
    }
  }

  async #open(how: {
    readonly rejoins: boolean;
    readonly acceptLoss?: boolean;
  }): Promise<OpenedVoterStorage> {
    const { clusterId, nodeId, configured, directoryId, newDirectoryId } = this.#options;
    const { rejoins, acceptLoss = false } = how;
    const newIdentity = (): VoterIdentity => ({
      directoryId: rejoins ? newDirectoryId() : directoryId,
      origin: rejoins ? 'rejoins' : 'new',
      history: '',
      founding: undefined,
    });
    const directory = this.#directory;
    const whose = { clusterId, nodeId, directory, newIdentity, configured, acceptLoss };
    const opened = await QuorumStorage.open(
      {
        ...whose,
        hasDoubtfulFailures: this.#options.hasDoubtfulFailures,
        beforePromise: () => this.writeVoterMarker(),
      },
      this.#deps,
    );
    const { incarnation } = this.#options;
    const seen = this.#lastStart().incarnations;
    this.#incarnations = [...seen, ...(incarnation === undefined ? [] : [incarnation])].slice(
      -INCARNATIONS_MAX,
    );
    try {
      // Update the restart counter. A new voter skips this until it has Raft state to lose.
      if (this.#hasVoterMarker) this.#recordStart();
    } catch (error) {
      await opened.storage.close();
      if (!(error instanceof DiskError)) throw error;
      const kind = logOpenErrorKindOf(error);
      const message = `cannot record the start of the voter in ${directory}: ${error.message}`;
      throw new LogError(kind, message, { cause: error });
    }
    return opened;
  }

  get #directory(): string {
    return `${this.#options.root}/${QUORUM_DIRECTORY}`;
  }

  get #startPaths(): readonly string[] {
    return START_FILES.map((name) => `${this.#directory}/${name}`);
  }

  /** Reads both copies of the `last-start` file, and returns the one with the higher restart counter. */
  #lastStart(): Start {
    return this.#startPaths
      .map((path) => readStart(this.#deps.disk, path))
      .reduce((one, other) => (other.number > one.number ? other : one));
  }

  get #markerPath(): string {
    return `${this.#options.root}/${VOTER_FILE}`;
  }
}

interface Start {
  /** How many times the voter was started. It is 0 if the file is missing, damaged, or from an older version. */
  readonly number: number;
  readonly incarnations: readonly string[];
}

function readStart(disk: Disk, path: string): Start {
  const bytes = readFileIfReadable(disk, path);
  const lines = (bytes === undefined ? undefined : decodeCheckpoint(bytes)) ?? [];
  const line = lines.find((each) => each.startsWith(START));
  const count = Number(line?.slice(START.length));
  return {
    number: Number.isSafeInteger(count) ? count : 0,
    incarnations: lines.filter((each) => incarnationNumber(each) !== undefined),
  };
}
