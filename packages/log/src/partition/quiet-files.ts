/**
 * Closes the files of an idle log, and checks them before the log is relied on again (invariant L7).
 *
 *     open ──`quiesce`──> closing ──all is durable in the log's own files──> closed
 *       ↑────── an append ───┘                                                 │
 *       └────────────────────────────── `check` ───────────────────────────────┘
 *
 * The log's state stays in memory, so the check can compare the exact size and end offset
 * of every segment. Reads need no check, because they verify each batch that they return.
 *
 * After a check, only an append keeps a file open. A failover checks more logs at once than a process
 * may have open files.
 */
import { DiskError } from '@relevo/base/ports';
import type { DiskFile } from '@relevo/base/ports';
import type { SemaphorePriority } from '@relevo/base/semaphore';
import { LOG_SUFFIX } from '../files/file-names.ts';
import { LogError, isDiskError } from '../files/log-error.ts';
import { NEVER_YIELD, runStepsInTimeSlices } from '../files/steps.ts';
import type { DiskIoSteps } from '../files/steps.ts';
import { scanBatchesSteps } from '../segment/batch-scan.ts';
import { retriableReadError } from '../segment/log-online-state-tracker.ts';
import { SegmentReadFault } from '../segment/read-plan.ts';
import type { Segment } from '../segment/segment.ts';
import type { LogSharedStateView } from './log-parts.ts';
import type { SegmentWriter } from './segment-writer.ts';

interface QuietFilesOwner {
  readonly repair: { markDamaged(segment: Segment): void };
}

export class IdleLogFileCloser {
  readonly #log: LogSharedStateView;
  readonly #writer: SegmentWriter;
  readonly #owner: QuietFilesOwner;
  #state: 'open' | 'closing' | 'closed' = 'open';
  #checking: Promise<void> | undefined;
  #segmentsBegun = 0;

  constructor(log: LogSharedStateView, writer: SegmentWriter, owner: QuietFilesOwner) {
    this.#writer = writer;
    this.#log = log;
    this.#owner = owner;
  }

  get needsCheck(): boolean {
    return this.#state === 'closed';
  }

  get checkProgress(): number | undefined {
    return this.#checking && this.#segmentsBegun;
  }

  /** Closes an idle log's files. If they have unsynced changes, they are closed after the sync. */
  quiesce(): void {
    if (this.#state === 'open') this.#state = 'closing';
    // Changed snapshots and indexes are normally synced along with the next append. An idle log may
    // get no append, so start that sync now.
    if (this.#log.durability.needsFileSync) this.#log.syncLater();
    else this.synced();
  }

  /** Closes the files of a log that recovery has just checked, until an append needs them. */
  releaseFiles(): void {
    const { durability, files, segments } = this.#log;
    if (files.isCreated && durability.isSettled) segments.quiesce();
  }

  synced(): void {
    const { durability, files, health, segments } = this.#log;
    if (this.#state === 'open' || this.#checking !== undefined) return;
    if (health.state !== 'online' || !files.isCreated || !durability.isSettled) return;
    this.#state = 'closed';
    segments.quiesce();
  }

  /** Verifies that the files which were closed while the log was idle are still intact. */
  check(priority: SemaphorePriority): Promise<void> {
    if (!this.needsCheck) return Promise.resolve();
    if (this.#checking === undefined) this.#segmentsBegun = 0;
    const run = (): Promise<void> => runStepsInTimeSlices(this.#checkSteps(), NEVER_YIELD);
    this.#checking ??= (this.#log.deps.newLogSlots?.runEagerly(run, priority) ?? run()).finally(
      () => (this.#checking = undefined),
    );
    return this.#checking;
  }

  /**
   * Synchronously verifies and reopens the files that the log closed while idle. Call it before an
   * append. Throws a LogError if the log goes offline, or if no file descriptor is available.
   */
  reopenNow(): void {
    if (this.needsCheck) runBlocking(this.#checkSteps());
    const { active } = this.#log.segments;
    if (active.isQuiet) this.#log.health.reading(active.reopen.bind(active));
    this.#state = 'open';
  }

  *#checkSteps(): DiskIoSteps<void> {
    const log = this.#log;
    const { health, segments, directory } = log;
    const unchecked = [...segments.all];
    for (const segment of unchecked) {
      health.assertOnline();
      if (!this.needsCheck) return;
      const { generation } = log;
      this.#segmentsBegun++;
      const fault = yield* this.#findDamage(segment);
      if (fault === undefined || segment.isRemoved) continue;
      // A truncation or compaction during the read can look like damage, so check the segment
      // again.
      if (generation !== log.generation) unchecked.push(segment);
      else if (log.deps.disk.exists(directory)) this.#markDamagedAndRoll(segment, fault);
      else health.fail('it was lost', new LogError('corrupt', 'its directory is missing'), 'read');
    }
    health.assertOnline();
    if (!this.needsCheck) return;
    log.repairMetadata();
    segments.active.quiesce();
    this.#state = 'open';
  }

  /** Checks the size and the last few batches of a segment's file. Returns the error that it finds, if any. */
  *#findDamage(segment: Segment): DiskIoSteps<Error | undefined> {
    const { disk, crc32c } = this.#log.deps;
    const { baseOffset, nextOffset, sizeBytes: to, lastIndexedPosition: from, isActive } = segment;
    let file: DiskFile | undefined;
    try {
      file = disk.open(segment.path(LOG_SUFFIX), 'readOnly');
      const size = file.size();
      if (size < to)
        return new SegmentReadFault(`segment ${baseOffset} has ${size} of ${to} bytes`, false);
      let end = baseOffset;
      const { error } = yield* scanBatchesSteps(
        { file, from, to, ...(isActive && { crc32c }) },
        (header) => {
          end = header.nextOffset;
        },
      );
      if (error !== undefined || end === nextOffset) return error;
      return new SegmentReadFault(
        `segment ${baseOffset} ends at offset ${end}, not ${nextOffset}`,
        false,
      );
    } catch (error) {
      if (!(error instanceof DiskError)) throw error;
      if (error.lacksDescriptors) throw retriableReadError(error);
      return error;
    } finally {
      file?.close();
    }
  }

  /** Marks a damaged segment for repair from other replicas. If it is the active one, rolls a new segment. */
  #markDamagedAndRoll(segment: Segment, fault: Error): void {
    const { health, durability, startOffset } = this.#log;
    health.assertOnline();
    if (segment.sizeBytes === 0 && isDiskError(fault, 'NOT_FOUND')) {
      health.reading(() => segment.create());
      durability.namesChanged();
      return;
    }
    if (segment.nextOffset > startOffset) {
      this.#owner.repair.markDamaged(segment);
      health.damaged('the log is damaged', fault);
      health.assertOnline();
    }
    if (segment.isActive && segment.sizeBytes > 0) this.#writer.roll();
  }
}

/** Synchronously runs the disk operations that a generator yields, and lets the generator catch their errors. */
function runBlocking(steps: DiskIoSteps<void>): void {
  for (let next = steps.next(); next.done !== true;) {
    try {
      next.value.now();
    } catch (error) {
      next = steps.throw(error);
      continue;
    }
    next = steps.next();
  }
}
