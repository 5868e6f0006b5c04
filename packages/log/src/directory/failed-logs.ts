/**
 * Remembers which logs went offline and why, in the file `failed-logs`. It has the checkpoint
 * format with a line `topic partition topic-id why` for each log:
 *
 *     failed     a write or sync failed: the log is not trusted
 *     other      any other reason: opening the log shows what it is
 *     accepted   an operator accepted the loss of what is damaged or missing: the log is trusted
 *     cut        recovery truncated it: it may lack synced records, if the disk lost them
 *
 * After a failed sync the page cache may hold data that the disk does not have, but treats it as
 * written. Reads then look correct and the next sync succeeds, so a restart proves nothing. A
 * failed log is not opened until it is copied again from a peer or an operator accepts the loss
 * (`accept-loss.ts`). If this file is damaged, any log may have failed. Then it is rewritten with
 * all existing logs, as failed.
 *
 * A power cut and a disk that loses synced sectors look the same: the log ends with invalid data.
 * Recovery truncates that, but first adds a `cut` line here, because afterwards nothing else shows
 * it. The owner of the log decides what to do about it.
 *
 * A failing disk may also lose this file or refuse to write it. So the cluster metadata also
 * records which replicas are offline. If a replica is offline there and has no line here, the line
 * was lost, and the log counts as failed.
 *
 * If all syncs fail, a new list never gets past its temporary file, and the node may stop before it
 * can tell the controller. That draft is in the page cache, like the data that it warns of. So its
 * `failed` lines count too.
 */
import { shellArguments, quoteForShell } from '@relevo/base/shell-words';
import { partitionName, uuid } from '@relevo/base/ids';
import type { Uuid } from '@relevo/base/ids';
import { DiskError } from '@relevo/base/ports';
import type { Disk, Logger } from '@relevo/base/ports';
import { errorMessageOf } from '@relevo/base/errors';
import {
  decodeCheckpoint,
  encodeCheckpoint,
  readFileIfReadable,
  replaceFileDurably,
  replaceFileDurablyBlocking,
} from '../files/checkpoint-file.ts';
import { TEMPORARY_SUFFIX, parsePartitionName } from '../files/file-names.ts';
import { FsyncGroupCommit } from '../files/group-commit.ts';
import { LogError } from '../files/log-error.ts';
import type { DiskIoStep } from '../files/steps.ts';

export const FAILED_LOGS_FILE = 'failed-logs';

export interface FailedLog {
  readonly topicId: Uuid;
  readonly why: 'failed' | 'other' | 'accepted' | 'cut';
}

/**
 * Reads the entries of `failed-logs`, by partition name. Undefined if the file is damaged: then any
 * log may have failed.
 */
export function readFailedLogs(disk: Disk, root: string): Map<string, FailedLog> | undefined {
  const logs = readList(disk, `${root}/${FAILED_LOGS_FILE}`);
  return logs && new Map([...logs, ...draftedFailures(disk, root)]);
}

/** Replaces the file `failed-logs` durably, blocking. Throws a DiskError. */
export function writeFailedLogs(
  disk: Disk,
  root: string,
  logs: ReadonlyMap<string, FailedLog>,
): void {
  replaceFileDurablyBlocking(disk, `${root}/${FAILED_LOGS_FILE}`, encodeFailedLogs(logs));
  if (removeDraft(disk, root)) disk.syncDirectoryNow(root);
}

const draftPath = (root: string): string => `${root}/${FAILED_LOGS_FILE}${TEMPORARY_SUFFIX}`;

/**
 * Returns the logs that `failed-logs.tmp` lists with a failed write or sync. A disk that fails a
 * log's sync may also fail the update of `failed-logs`, so that the temporary file is the only
 * record of the failure. An incomplete temporary file, as left by a power cut, is ignored.
 */
function draftedFailures(disk: Disk, root: string): [string, FailedLog][] {
  const draft = disk.exists(draftPath(root)) ? readList(disk, draftPath(root)) : undefined;
  return [...(draft ?? [])].filter(([, { why }]) => why === 'failed');
}

/**
 * Deletes the temporary file left by an unfinished write of `failed-logs`, and returns whether it
 * existed. Start-up reads that file too, so an outdated one could mark a healthy log as failed.
 */
function removeDraft(disk: Disk, root: string): boolean {
  const exists = disk.exists(draftPath(root));
  if (exists) disk.remove(draftPath(root));
  return exists;
}

function readList(disk: Disk, path: string): Map<string, FailedLog> | undefined {
  const bytes = readFileIfReadable(disk, path);
  if (bytes === undefined) return disk.exists(path) ? undefined : new Map();
  const lines = decodeCheckpoint(bytes);
  if (lines === undefined) return undefined;
  const found = new Map<string, FailedLog>();
  for (const line of lines) {
    const match = /^(\S+) (\d+) ([A-Za-z0-9_-]{22}) (failed|other|accepted|cut)$/.exec(line);
    const [, topic, partition, id, stated] = match ?? [];
    const why = WHYS.find((each) => each === stated);
    if (topic === undefined || id === undefined || why === undefined) return undefined;
    found.set(partitionName(topic, Number(partition)), { topicId: uuid(id), why });
  }
  return found;
}

const WHYS = ['failed', 'other', 'accepted', 'cut'] as const;

function encodeFailedLogs(logs: ReadonlyMap<string, FailedLog>): Uint8Array {
  const lines: string[] = [];
  for (const [name, { topicId, why }] of logs) {
    const parsed = parsePartitionName(name);
    if (parsed !== undefined) lines.push(`${parsed.topic} ${parsed.partition} ${topicId} ${why}`);
  }
  return encodeCheckpoint(lines.sort());
}

export class FailedLogs {
  readonly #disk: Disk;
  readonly #root: string;
  readonly #logger: Logger;
  readonly #logs: Map<string, FailedLog>;
  readonly #commit: FsyncGroupCommit = new FsyncGroupCommit(() => this.#write());
  #changes = 0;
  #durableChanges = 0;

  /**
   * Loads the file `failed-logs`. If it is damaged, all logs that exist at start-up (`present`) are
   * marked as failed.
   */
  constructor(
    disk: Disk,
    root: string,
    logger: Logger,
    present: Iterable<{ readonly name: string; readonly topicId: Uuid | undefined }>,
  ) {
    this.#disk = disk;
    this.#root = root;
    this.#logger = logger;
    const found = readFailedLogs(disk, root);
    this.#logs = found ?? new Map();
    if (found === undefined) this.#distrustAll(present);
    if (found === undefined || draftedFailures(disk, root).length > 0) this.#rewrite();
  }

  #distrustAll(
    present: Iterable<{ readonly name: string; readonly topicId: Uuid | undefined }>,
  ): void {
    for (const { name, topicId } of present) {
      if (topicId !== undefined) this.#logs.set(name, { topicId, why: 'failed' });
    }
    this.#logger.error('the list of failed logs is damaged: no log is trusted', {
      path: `${this.#root}/${FAILED_LOGS_FILE}`,
      logs: this.#logs.size,
      do:
        'the list is rewritten and now contains all logs. A log with another in-sync replica is copied ' +
        'again from there. For each log without one: stop the broker and run relevo log accept-loss ' +
        `${quoteForShell(this.#root)} PARTITION`,
    });
  }

  #rewrite(): void {
    this.#changes++;
    try {
      this.writeNow();
    } catch (error) {
      if (!(error instanceof DiskError)) throw error;
      this.#logger.error('could not rewrite the list of failed logs; will retry', {
        why: error.message,
      });
    }
  }

  has(name: string, topicId: Uuid): boolean {
    const log = this.#logs.get(name);
    return log?.topicId === topicId && log.why === 'failed';
  }

  /** Whether the log is listed in `failed-logs`, whatever the reason. */
  isListed(name: string, topicId: Uuid): boolean {
    return this.has(name, topicId) || this.#logs.get(name)?.topicId === topicId;
  }

  /** There are changes that are not durable yet. */
  get isChanged(): boolean {
    return this.#changes !== this.#durableChanges;
  }

  /**
   * Lists the log in `failed-logs` with this reason. Takes effect immediately. The file is written
   * in the background; if that fails, call `write` to retry.
   */
  add(name: string, topicId: Uuid, why: 'failed' | 'other' | 'cut'): void {
    const known = this.#logs.get(name);
    if (known?.topicId === topicId) {
      if (known.why === why || why === 'other' || known.why === 'failed') return;
    }
    this.#logs.set(name, { topicId, why });
    this.#writeLater(name);
  }

  #writeLater(name: string): void {
    this.#changes++;
    this.#commit.request().catch((error: unknown) => {
      const facts = { log: name, why: errorMessageOf(error) };
      this.#logger.error('could not write the list of failed logs; will retry', facts);
    });
  }

  /**
   * Removes a log from `failed-logs`, because it was replaced or deleted. Takes effect immediately;
   * durable when this resolves.
   */
  remove(name: string): Promise<void> {
    if (!this.#logs.delete(name)) return Promise.resolve();
    this.#changes++;
    return this.#commit.request();
  }

  /**
   * Removes the log from the file `failed-logs`, unless it is listed for a failed write or sync
   * (`failed`) or a truncation by recovery (`cut`). Call it when the log is healthy, and the
   * cluster metadata no longer list it as offline.
   */
  clearFailure(name: string): void {
    const why = this.#logs.get(name)?.why;
    if (why === undefined || why === 'failed' || why === 'cut') return;
    this.removeLater(name);
  }

  /** Trusts a failed log again, as one that may lack synced records; see `doubtful-failures.ts`. */
  trustAgain(name: string): void {
    const log = this.#logs.get(name);
    if (log?.why !== 'failed') return;
    this.#logs.set(name, { ...log, why: 'cut' });
    this.#changes++;
  }

  /** Whether an operator has accepted the loss of the log's damaged or missing records. */
  isLossAccepted(name: string, topicId: Uuid): boolean {
    const log = this.#logs.get(name);
    return log?.topicId === topicId && log.why === 'accepted';
  }

  /**
   * Whether the log is listed as `cut`: recovery has truncated it, so it may lack synced records.
   */
  wasTruncated(name: string, topicId: Uuid): boolean {
    const log = this.#logs.get(name);
    return log?.topicId === topicId && log.why === 'cut';
  }

  /**
   * Forgets that crash recovery has truncated this log. Call it when the log has caught up with the
   * other replicas, or when no other replica has more records.
   */
  clearTruncated(name: string): void {
    const log = this.#logs.get(name);
    if (log?.why !== 'cut') return;
    this.#logs.set(name, { ...log, why: 'other' });
    this.#writeLater(name);
  }

  /** Like `remove`, but does not wait. If the write fails, the next one includes the change. */
  removeLater(name: string): void {
    this.remove(name).catch((error: unknown) => {
      const facts = { log: name, why: errorMessageOf(error) };
      this.#logger.warn('could not remove a log from the list of failed logs; will retry', facts);
    });
  }

  /**
   * Writes pending changes to `failed-logs`. Durable when this resolves. Rejects with a DiskError.
   */
  write(): Promise<void> {
    return this.isChanged ? this.#commit.request() : this.#commit.idle();
  }

  /** Like `write`, but blocking. */
  writeNow(): void {
    if (!this.isChanged) return;
    writeFailedLogs(this.#disk, this.#root, this.#logs);
    this.#durableChanges = this.#changes;
  }

  /** Wraps the write of `failed-logs` in a `DiskIoStep`, which log recovery can run synchronously or asynchronously. */
  writeStep(): DiskIoStep {
    return { isShort: false, now: () => this.writeNow(), later: () => this.write() };
  }

  async #write(): Promise<void> {
    const changes = this.#changes;
    if (changes === this.#durableChanges) return;
    const path = `${this.#root}/${FAILED_LOGS_FILE}`;
    if (this.#logs.size === 0) {
      removeDraft(this.#disk, this.#root);
      this.#disk.remove(path);
      await this.#disk.syncDirectory(this.#root);
    } else {
      const isCurrent = (): boolean => this.#durableChanges < changes;
      await replaceFileDurably(this.#disk, path, encodeFailedLogs(this.#logs), isCurrent);
    }
    this.#durableChanges = Math.max(this.#durableChanges, changes);
  }
}

export const untrustedLogError = (root: string, name: string): LogError =>
  new LogError(
    'corrupt',
    `the log of ${name} in ${root} is not trusted: a write or sync failed, so data that can be read may ` +
      'not be on the disk. If there is another in-sync replica, the log is copied again from there. If ' +
      'not, the partition stays offline until you accept that records may be lost: stop the broker and ' +
      `run relevo log accept-loss ${shellArguments(root, name)}`,
  );
