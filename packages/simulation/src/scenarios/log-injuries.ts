/**
 * Tests one log under restarts, power cuts, retention, truncations, failed syncs, and damage to any
 * of its files. The log must either return its records unchanged, or report the damage at the
 * latest when they are read. An intact log must never be reported as damaged (invariant L4).
 *
 * Records appended since the last checkpoint may be lost to damage without notice, because that
 * looks like a power cut (replicas/src/integrity/README.md).
 */
import { utf8Decode, utf8Encode } from '@relevo/base/bytes';
import { brokerId, uuid } from '@relevo/base/ids';
import type { LeaderEpoch, Offset } from '@relevo/base/ids';
import type { Logger } from '@relevo/base/ports';
import { LogDirectory } from '@relevo/log/directory/log-directory';
import { DEFAULT_LOG_CONFIG } from '@relevo/log/files/log-config';
import { LogError } from '@relevo/log/files/log-error';
import type { PartitionLog } from '@relevo/log/partition/partition-log';
import { BatchBuilder, NO_HEADERS } from '@relevo/record/batch-builder';
import { offsetAfterBatchAt, batchSizeAt } from '@relevo/record/batch-header';
import { crc32c } from '@relevo/record/crc32c';
import { decodeRecords } from '@relevo/record/records';
import type { SimulationRunStats, SimulationRunOptions } from '../cluster/run.ts';
import { SECTOR_BYTES } from '../world/simulated-file-tree.ts';
import { Prng } from '../world/prng.ts';
import type { SimulatedEventOwner } from '../world/scheduler.ts';
import { SimulatedDisk } from '../world/simulated-disk.ts';
import { SimulationFailure } from '../world/simulation-world.ts';

const ROOT = '/data';
const NAME = 'orders-0';
const LIVES = 12;
const STEPS_MAX = 25;
const TOPIC_ID = uuid('AAAAAAAAAAAAAAAAAAAAAA');
const NOW_MS = 1_750_000_000_000;

/** The name of a variant of this scenario that appends records and writes a checkpoint just before each stop. */
export const UNSYNCED_TAILS_PROFILE = 'unsynced-tails';

export async function logDamageScenario(
  seed: number | string,
  options: SimulationRunOptions = {},
): Promise<SimulationRunStats> {
  const run = new LogDamageRun(seed, options);
  try {
    await run.run();
  } catch (error) {
    throw new SimulationFailure(error, {
      seed: String(seed),
      timeMs: run.events,
      transcript: run.transcript,
    });
  }
  return run.figures();
}

interface Life {
  readonly owner: SimulatedEventOwner;
  readonly directory: LogDirectory;
  readonly log: PartitionLog;
}

class LogDamageRun {
  readonly transcript: string[] = [];
  events = 0;
  readonly #prng: Prng;
  readonly #disk: SimulatedDisk;
  /** The segment size of this run. With large segments, recovery starts to read in the middle of one. */
  readonly #segmentBytes: number;
  readonly #options: SimulationRunOptions;
  /** Expected values, by offset. */
  #values: Map<number, string> = new Map();
  /** The offset below which the log has reported all records as synced. */
  #synced = 0;
  /** The log's recovery point at the last checkpoint, as an offset. */
  #checkpointed = 0;
  /** After a restart, the log start offset must lie between `#startAtLeast` and this. */
  #start = 0;
  #startAtLeast = 0;
  /** True from when the log is emptied until a checkpoint has saved its new log start offset. */
  #isStartUnknown = false;
  #epoch = 0;
  #salt = 0;
  #acknowledged = 0;
  #injured: string | undefined;
  /** True if any file was damaged since the log was last created. */
  #wasDamaged = false;
  #writeFailed = false;
  /** Earlier copies of the log's files, by path. A fault may put one back in place of the current file. */
  readonly #older: Map<string, Uint8Array> = new Map();
  readonly #counts = { injuries: 0, noticed: 0, failedWrites: 0, powerCuts: 0 };

  constructor(seed: number | string, options: SimulationRunOptions) {
    this.#prng = new Prng(`log-injuries/${seed}`);
    this.#options = options;
    this.#segmentBytes = this.#prng.pick([900, 900, 12_000]);
    this.#disk = new SimulatedDisk({ prng: this.#prng.split('disk') });
    this.#disk.port().makeDirectory(ROOT);
    this.#disk.port().syncDirectoryNow('/');
  }

  figures(): SimulationRunStats {
    const { injuries, noticed, failedWrites, powerCuts } = this.#counts;
    return {
      acknowledged: this.#acknowledged,
      // There are no sends or elections here, so these fields report counts of disk faults instead.
      unknown: injuries,
      failed: noticed,
      failoverMs: [],
      wholeMs: [],
      elections: failedWrites + powerCuts,
      events: this.events,
      virtualMs: 0,
      fingerprint: `${crc32c(utf8Encode(this.transcript.join('\n'))).toString(16)}-${this.#prng.integer(0, 2 ** 30)}`,
    };
  }

  async run(): Promise<void> {
    for (let life = 0; life < LIVES; life++) {
      const started = await this.#boot();
      if (started === undefined) {
        // The log is damaged. Replace it with an empty one, as a broker would before refetching it.
        await this.#recreate();
        continue;
      }
      await this.#runStepsUntilStop(started);
    }
  }

  // --------------------------------------------------------------------------------- a life

  /** Opens and checks the log. Returns undefined if the log reports damage that was really injected. */
  async #boot(): Promise<Life | undefined> {
    const owner: SimulatedEventOwner = {
      name: 'b',
      host: 'b',
      alive: true,
      paused: false,
      held: [],
    };
    try {
      const directory = this.#openDirectory(owner);
      const log = directory.openLog({
        topic: 'orders',
        partition: 0,
        topicId: TOPIC_ID,
        config: {
          ...DEFAULT_LOG_CONFIG,
          segmentBytes: this.#segmentBytes,
          indexIntervalBytes: 150,
          retentionMs: -1,
        },
        nowMs: NOW_MS,
      });
      const life = { owner, directory, log };
      await this.#checkRestart(life);
      return life;
    } catch (error) {
      await this.#end(owner);
      if (!(error instanceof LogError)) throw error;
      this.#onDamageReported(error);
      return undefined;
    }
  }

  #onDamageReported(error: LogError): void {
    this.#note(`noticed: ${error.message}`);
    if (this.#injured === undefined && !this.#writeFailed) {
      throw new Error(`damage was reported, but there was none: ${error.message}`);
    }
    this.#counts.noticed++;
  }

  #openDirectory(owner: SimulatedEventOwner): LogDirectory {
    return LogDirectory.open(
      { root: ROOT, brokerId: brokerId(1), clusterId: 'one', newDirectoryId: () => TOPIC_ID },
      {
        disk: this.#disk.port(owner),
        crc32c,
        logger: this.#logger(),
        clock: { monotonicMs: () => 0 },
      },
    );
  }

  async #runStepsUntilStop({ owner, directory, log }: Life): Promise<void> {
    if (this.#options.profile === UNSYNCED_TAILS_PROFILE)
      return this.#leaveTail({ owner, directory, log });
    const steps = this.#prng.integer(1, STEPS_MAX);
    for (let step = 0; step < steps && log.state === 'online'; step++) {
      this.events++;
      const before = log.recoveryPoint;
      await this.#step(directory, log);
      // Often end the process right after the recovery point has moved, to test recovery from
      // there.
      if (log.recoveryPoint > before && this.#prng.chance(0.3)) break;
    }
    await this.#stop({ owner, directory, log });
  }

  async #leaveTail(life: Life): Promise<void> {
    const { directory, log } = life;
    this.events++;
    this.#append(log);
    await log.sync();
    for (let left = this.#prng.integer(1, STEPS_MAX); left > 0; left--) this.#append(log);
    await this.#checkpoint(directory, log);
    await this.#stop(life);
  }

  async #step(directory: LogDirectory, log: PartitionLog): Promise<void> {
    const kind = this.#prng.pick([
      ...Array<'append'>(10).fill('append'),
      ...Array<'sync'>(5).fill('sync'),
      'checkpoint',
      'checkpoint',
      'retain',
      'truncate',
      'settle',
      'restart',
      'failSync',
    ] as const);
    switch (kind) {
      case 'append':
        return this.#append(log);
      case 'sync':
        await log.sync();
        this.#syncedTo(log.syncedEndOffset);
        return;
      case 'checkpoint':
        return await this.#checkpoint(directory, log);
      case 'retain': {
        const most = Math.max(log.localLogStartOffset, this.#checkpointed);
        const to = this.#prng.integer(log.localLogStartOffset, most);
        this.#note(`delete records before ${to}`);
        if (to > log.logEndOffset) return;
        log.deleteRecordsBefore(to as Offset);
        log.applyRetention(NOW_MS, this.#checkpointed as Offset);
        this.#start = log.localLogStartOffset;
        await new Promise(setImmediate);
        return;
      }
      case 'truncate':
        return this.#truncate(log);
      case 'settle':
        await log.flush();
        return;
      case 'restart':
        if (!this.#prng.chance(0.2)) return;
        return this.#truncateFully(log);
      case 'failSync':
        if (!this.#prng.chance(0.15)) return;
        return await this.#failSync(directory, log);
    }
  }

  #append(log: PartitionLog): void {
    const builder = new BatchBuilder();
    const base = log.logEndOffset;
    const count = this.#prng.integer(1, 3);
    for (let at = 0; at < count; at++) {
      const value = `${this.#salt++}/`.repeat(this.#prng.integer(1, 40));
      this.#values.set(base + at, value);
      builder.append(null, utf8Encode(value), NO_HEADERS, NOW_MS + this.#salt);
    }
    log.appendAsLeader(builder.build({}, crc32c), this.#epoch as LeaderEpoch, NOW_MS);
    this.#note(`append ${count} at ${base}`);
  }

  async #checkpoint(directory: LogDirectory, log: PartitionLog): Promise<void> {
    // Often checkpoint with a high watermark below the log end, so that the records above it stay
    // unsynced.
    const { syncedEndOffset, recoveryPoint, logEndOffset } = log;
    const isBehind = syncedEndOffset > recoveryPoint && this.#prng.chance(0.5);
    const highWatermark = isBehind ? syncedEndOffset : logEndOffset;
    // Before a full sync, save copies of the files. A later fault may put these old copies back.
    if (!isBehind) this.#maybeSnapshotFiles();
    await directory.checkpoint(new Map([[NAME, highWatermark]]));
    this.#syncedTo(log.syncedEndOffset);
    this.#checkpointed = log.recoveryPoint;
    this.#startAtLeast = log.localLogStartOffset;
    this.#isStartUnknown = false;
    this.#note(`checkpoint at ${this.#checkpointed}, start ${this.#startAtLeast}`);
  }

  #syncedTo(end: number): void {
    this.#acknowledged += Math.max(0, end - this.#synced);
    this.#synced = end;
    this.#note(`synced to ${end}`);
  }

  #truncate(log: PartitionLog): void {
    const sure = Math.max(log.localLogStartOffset, this.#checkpointed);
    const from = this.#prng.chance(0.8) ? sure : log.localLogStartOffset;
    if (from > log.logEndOffset) return;
    const to = this.#prng.integer(from, log.logEndOffset) as Offset;
    let end: number;
    try {
      end = log.truncateTo(to);
    } catch (error) {
      // Truncating may read data below the log start offset, and find damage that opening missed.
      if (!(error instanceof LogError) || !this.#wasDamaged) throw error;
      this.#writeFailed = true;
      this.#onDamageReported(error);
      return;
    }
    this.#note(`truncate to ${end}`);
    // Drop the saved copies of files: the log could not detect a fault that undoes the truncation.
    this.#older.clear();
    this.#truncateModel(end);
    this.#epoch++;
  }

  #truncateFully(log: PartitionLog): void {
    const at = log.logEndOffset + this.#prng.integer(0, 20);
    log.truncateFullyAndStartAt(at as Offset);
    this.#note(`restart at ${at}`);
    this.#values.clear();
    this.#synced = at;
    // Expect no minimum end offset: an empty log with damaged files may reopen at offset 0.
    this.#checkpointed = 0;
    this.#start = at;
    this.#startAtLeast = 0;
    this.#isStartUnknown = true;
    this.#epoch++;
  }

  #truncateModel(end: number): void {
    for (const offset of this.#values.keys()) if (offset >= end) this.#values.delete(offset);
    this.#synced = Math.min(this.#synced, end);
    this.#checkpointed = Math.min(this.#checkpointed, end);
  }

  async #failSync(directory: LogDirectory, log: PartitionLog): Promise<void> {
    this.#append(log);
    this.#disk.fail({ operation: 'datasync', path: /(orders-0.*\.log|young-logs\.\d+)$/ });
    const failed = await log.sync().then(
      () => false,
      () => true,
    );
    this.#disk.clearFaults();
    this.#note(`injected a sync failure: the sync ${failed ? 'failed' : 'did not fail'}`);
    if (!failed) return;
    this.#counts.failedWrites++;
    this.#writeFailed = true;
    await directory.checkpoint(new Map());
  }

  // ------------------------------------------------------------------------------- its end

  async #stop({ owner, directory, log }: Life): Promise<void> {
    const how = this.#prng.pick(['clean', 'killed', 'power cut', 'power cut'] as const);
    this.#note(`stop: ${how}`);
    if (how === 'clean') {
      const end = log.logEndOffset;
      await directory.close(new Map([[NAME, end]]));
      if (log.state === 'closed') {
        this.#syncedTo(end);
        this.#checkpointed = end;
        this.#startAtLeast = log.localLogStartOffset;
        this.#isStartUnknown = false;
      }
    }
    await this.#end(owner);
    if (how === 'power cut') {
      this.#counts.powerCuts++;
      this.#note(`power cut: ${this.#disk.crash()}`);
    }
    await new Promise(setImmediate);
    if (!this.#writeFailed && this.#prng.chance(0.4)) this.#damage();
  }

  async #end(owner: SimulatedEventOwner): Promise<void> {
    // One turn of the event loop completes all pending I/O, because this disk has no delays.
    await new Promise(setImmediate);
    owner.alive = false;
    this.#disk.releaseLocks(owner);
  }

  #files(): string[] {
    const port = this.#disk.port();
    const found: string[] = [];
    for (const { name, directory } of port.list(ROOT)) {
      if (!directory) found.push(`${ROOT}/${name}`);
    }
    const log = `${ROOT}/${NAME}`;
    if (port.exists(log)) for (const { name } of port.list(log)) found.push(`${log}/${name}`);
    return found.filter((path) => !path.endsWith('/.lock'));
  }

  #maybeSnapshotFiles(): void {
    if (!this.#prng.chance(0.3)) return;
    for (const path of this.#files()) this.#older.set(path, this.#disk.contents(path));
  }

  #damage(): void {
    const path = this.#prng.pick(this.#files());
    const bytes = this.#disk.contents(path);
    const older = this.#older.get(path);
    const kind = this.#prng.pick(['flip', 'zero', 'shorten', 'remove', 'older'] as const);
    this.#note(`${kind} ${path} of ${bytes.length} bytes`);
    if (kind === 'remove') this.#disk.port().remove(path);
    else if (kind === 'older') {
      if (older === undefined) return;
      this.#put(path, older);
    } else {
      if (bytes.length === 0) return;
      const at = this.#prng.integer(0, bytes.length - 1);
      const changed = bytes.slice();
      if (kind === 'flip') changed[at] = (changed[at] ?? 0) ^ (1 << this.#prng.integer(0, 7));
      else if (kind === 'zero') {
        const from = Math.floor(at / SECTOR_BYTES) * SECTOR_BYTES;
        changed.fill(0, from, from + SECTOR_BYTES);
      }
      this.#put(path, kind === 'shorten' ? changed.subarray(0, at) : changed);
    }
    this.#injured = path;
    this.#wasDamaged = true;
    this.#counts.injuries++;
  }

  #put(path: string, bytes: Uint8Array): void {
    const port = this.#disk.port();
    const file = port.open(path, 'create');
    file.truncate(0);
    file.write(bytes, 0);
    file.datasyncNow();
    file.close();
    port.syncDirectoryNow(path.slice(0, path.lastIndexOf('/')));
  }

  // ------------------------------------------------------------------------------- checking

  /** Checks a reopened log. Throws a LogError if reading finds damage, and an Error if data was lost silently. */
  async #checkRestart({ directory, log }: Life): Promise<void> {
    const { localLogStartOffset: start, logEndOffset: end } = log;
    this.#note(`opened: ${start} to ${end}`);
    const must = this.#injured === undefined ? this.#synced : this.#checkpointed;
    // After a failed sync, the log must refuse to open, unless it is empty and was never synced.
    if (this.#writeFailed && Math.max(end, this.#synced) > 0) {
      throw new Error('a log was opened as intact although a sync of it had failed');
    }
    this.#writeFailed = false;
    const found = await valuesOf(log);
    if (end < must) throw new Error(`the log ends at ${end}, but was synced up to ${must}`);
    const isKnown = this.#injured === undefined || !this.#isStartUnknown;
    if (isKnown && start > Math.max(this.#start, this.#startAtLeast)) {
      throw new Error(`the log begins at ${start}, but nothing from ${this.#start} on was deleted`);
    }
    for (let offset = Math.max(start, this.#start); offset < Math.min(end, must); offset++) {
      const wanted = this.#values.get(offset);
      if (wanted !== undefined && found.get(offset) !== wanted) {
        throw new Error(`offset ${offset} does not have the value that was written`);
      }
    }
    this.#injured = undefined;
    this.#values = found;
    this.#synced = end;
    this.#checkpointed = Math.min(this.#checkpointed, end);
    this.#start = start;
    this.#epoch = Math.max(this.#epoch, log.latestEpoch) + 1;
    // Checkpoint now, so that leftover damage surfaces here and is not blamed on the next fault.
    await this.#checkpoint(directory, log);
  }

  async #recreate(): Promise<void> {
    const port = this.#disk.port();
    for (const { name } of port.list(ROOT)) {
      if (name === NAME) port.removeTree(`${ROOT}/${name}`);
      else port.remove(`${ROOT}/${name}`);
    }
    await port.syncDirectory(ROOT);
    this.#values.clear();
    this.#older.clear();
    this.#synced = 0;
    this.#checkpointed = 0;
    this.#start = 0;
    this.#startAtLeast = 0;
    this.#isStartUnknown = false;
    this.#injured = undefined;
    this.#wasDamaged = false;
    this.#writeFailed = false;
    this.#note('created again');
  }

  #note(text: string): void {
    this.transcript.push(text);
    this.#log('info', text, {});
  }

  #log(level: 'debug' | 'info' | 'warn' | 'error', event: string, fields: object): void {
    this.#options.onLog?.({
      timeMs: this.events,
      process: 'log',
      level,
      event,
      fields: { ...fields },
    });
  }

  #logger(): Logger {
    const write =
      (level: 'debug' | 'info' | 'warn' | 'error') =>
      (event: string, fields = {}): void =>
        this.#log(level, event, fields);
    return {
      debug: write('debug'),
      info: write('info'),
      warn: write('warn'),
      error: write('error'),
      child: () => this.#logger(),
    };
  }
}

async function valuesOf(log: PartitionLog): Promise<Map<number, string>> {
  const values = new Map<number, string>();
  let next = log.localLogStartOffset;
  while (next < log.logEndOffset) {
    const bytes = await log.read(next, 4096, log.logEndOffset, true);
    if (bytes.length === 0)
      throw new Error(`offset ${next} of the log cannot be read, and no damage was reported`);
    for (let at = 0; at < bytes.length; at += batchSizeAt(bytes, at)) {
      const batch = bytes.subarray(at, at + batchSizeAt(bytes, at));
      for (const { offset, value } of decodeRecords(batch)) {
        values.set(offset, value === null ? '' : utf8Decode(value));
      }
      next = offsetAfterBatchAt(bytes, at);
    }
  }
  return values;
}
