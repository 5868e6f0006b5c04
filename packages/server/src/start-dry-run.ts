/**
 * A dry run of a node's start, which lets `relevo log verify` make the same checks. It opens a data
 * directory, keeps all writes in memory, and returns the problems that a real start would report.
 *
 * A start also compares its logs with the cluster's metadata. That is done here if the node is a
 * voter, and its own copy of the metadata is from its last run.
 */
import { errorMessageOf } from '@relevo/base/errors';
import { brokerId, uuid } from '@relevo/base/ids';
import type { BrokerId, Uuid } from '@relevo/base/ids';
import { isRestoredFromOldCopy } from '@relevo/base/incarnation';
import { DiskError } from '@relevo/base/ports';
import type { Clock, Crc32c, Disk, LogFields, Logger } from '@relevo/base/ports';
import type { ClusterImage } from '@relevo/controller/image';
import { liveOrSoftDeletedPartitionOf } from '@relevo/controller/metadata/partition-image';
import { LogDirectory } from '@relevo/log/directory/log-directory';
import { readMetaProperties } from '@relevo/log/directory/meta-properties';
import { QUORUM_DIRECTORY } from '@relevo/log/files/file-names';
import { DEFAULT_LOG_CONFIG } from '@relevo/log/files/log-config';
import { LogError } from '@relevo/log/files/log-error';
import type { PartitionDirectory } from '@relevo/log/files/partition-directory';
import { OverlayDisk } from '@relevo/log/tools/overlay-disk';
import type { LogVerificationFinding } from '@relevo/log/tools/verify-log';
import { imageFromSnapshotAndLog } from '@relevo/node/metadata/metadata-publisher';
import { VoterDataDirectory } from '@relevo/quorum/voter-directory';

export interface StartDryRunDeps {
  readonly disk: Disk;
  readonly crc32c: Crc32c;
  readonly clock: Clock;
}

const REHEARSAL_ID: Uuid = uuid('rehearsalrehearsalrehA');

/**
 * Simulates a node's start on the data directory `root` without changing it, and returns what it
 * finds wrong. The `path` of a finding is the directory of a log, a file of the data directory, or
 * `root` itself. `isWanted` selects the partition directories to open.
 */
export async function dryRunStart(
  root: string,
  isWanted: (path: string) => boolean,
  deps: StartDryRunDeps,
): Promise<LogVerificationFinding[]> {
  const rehearsal = new StartDryRun(root, deps);
  await rehearsal.attempt(root, () => rehearsal.run(isWanted));
  return rehearsal.findings;
}

class StartDryRun {
  readonly findings: LogVerificationFinding[] = [];
  readonly #root: string;
  readonly #deps: StartDryRunDeps & { readonly logger: Logger };
  #isReportingLines = true;

  constructor(root: string, deps: StartDryRunDeps) {
    const report =
      (severity: LogVerificationFinding['severity']) => (message: string, fields?: LogFields) => {
        const path = typeof fields?.['path'] === 'string' ? fields['path'] : root;
        if (this.#isReportingLines) this.findings.push({ severity, path, message });
      };
    const logger: Logger = {
      debug: () => undefined,
      info: () => undefined,
      child: () => logger,
      warn: report('note'),
      error: report('damage'),
    };
    this.#root = root;
    this.#deps = { ...deps, disk: new OverlayDisk(deps.disk, root), logger };
  }

  async run(isWanted: (path: string) => boolean): Promise<void> {
    const root = this.#root;
    const nodeId = readMetaProperties(this.#deps.disk, root)?.nodeId ?? brokerId(0);
    const owner = { root, brokerId: nodeId, newDirectoryId: () => REHEARSAL_ID };
    const directory = LogDirectory.open(owner, this.#deps);
    // Stop collecting logged warnings as problems to report. The remaining ones are about
    // individual logs, which `relevo log verify` checks separately and in more detail.
    this.#isReportingLines = false;
    const image = await this.attempt(`${root}/${QUORUM_DIRECTORY}`, () =>
      this.#openQuorum(directory, nodeId),
    );
    const registered = image?.brokers.get(nodeId);
    const starts = directory.incarnations.slice(0, -1);
    const isOfThisDisk = registered?.directoryId === directory.directoryId;
    if (isOfThisDisk && isRestoredFromOldCopy(starts, registered.incarnationId)) {
      const message =
        'the cluster knows a start of this data directory that is missing here: it counts as an older copy';
      this.findings.push({ severity: 'damage', path: `${root}/incarnations`, message });
    }
    const current = registered?.incarnationId === starts.at(-1) ? image : undefined;
    for (const found of directory.partitions) {
      const path = `${root}/${found.directory}`;
      if (isWanted(path)) await this.attempt(path, () => this.#openLog(directory, found, current));
    }
  }

  /**
   * Returns the result of `run`. If it throws a LogError or DiskError, reports `path` as damaged
   * and returns undefined.
   */
  async attempt<Result>(path: string, run: () => Promise<Result>): Promise<Result | undefined> {
    try {
      return await run();
    } catch (error) {
      if (!(error instanceof LogError || error instanceof DiskError)) throw error;
      this.findings.push({ severity: 'damage', path, message: errorMessageOf(error) });
      return undefined;
    }
  }

  /**
   * Opens the node's Raft log, and returns the cluster image stored in it. Undefined if the node is
   * not a voter.
   */
  async #openQuorum(directory: LogDirectory, nodeId: BrokerId): Promise<ClusterImage | undefined> {
    const { root, clusterId, directoryId } = directory;
    const voter = new VoterDataDirectory(
      {
        root,
        clusterId,
        nodeId,
        directoryId,
        newDirectoryId: () => REHEARSAL_ID,
        configured: [],
        isSole: false,
        acceptLoss: false,
        incarnation: undefined,
        hasPartitions: directory.partitions.length + directory.lost.length > 0,
        hasDoubtfulFailures: directory.hasDoubtfulFailures,
      },
      this.#deps,
    );
    if (!voter.hasFiles) return undefined;
    const { storage, stored } = await voter.openIntact();
    await storage.close();
    const entries = stored.entries.filter(({ kind }) => kind === 'data');
    return imageFromSnapshotAndLog(stored.snapshot?.data, entries);
  }

  async #openLog(
    directory: LogDirectory,
    { name, topic, partition, topicId }: PartitionDirectory,
    image: ClusterImage | undefined,
  ): Promise<void> {
    if (topicId === undefined) return;
    const nowMs = this.#deps.clock.wallMs();
    const log = directory.openLog({ topic, partition, topicId, config: DEFAULT_LOG_CONFIG, nowMs });
    const current = image && liveOrSoftDeletedPartitionOf(image, topicId, partition)?.leaderEpoch;
    const later = log.epochEntries.find(({ epoch }) => epoch > (current ?? Infinity));
    await directory.closeOffline(name);
    if (later === undefined) return;
    const what = `it has leader epoch ${later.epoch} at offset ${later.startOffset}`;
    throw new LogError('corrupt', `${what}, but the partition is at epoch ${current}`);
  }
}
