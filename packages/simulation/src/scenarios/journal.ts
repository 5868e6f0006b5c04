/**
 * Runs random operations on three logs that share a write-ahead journal, with kills, power cuts and
 * a full disk. Synced records must survive and be readable, and no unwritten record may appear. A
 * kill or a full disk alone must not make recovery suspect that a log has lost its tail.
 */
import { defined } from '@relevo/base/assert';
import { bytesEqual, concatBytes, utf8Decode, utf8Encode } from '@relevo/base/bytes';
import { brokerId, uuid } from '@relevo/base/ids';
import type { LeaderEpoch, Offset, Uuid } from '@relevo/base/ids';
import { SILENT_LOGGER as logger } from '@relevo/base/ports';
import { LogDirectory } from '@relevo/log/directory/log-directory';
import { readFile } from '@relevo/log/files/checkpoint-file';
import { DEFAULT_LOG_CONFIG } from '@relevo/log/files/log-config';
import { LogError } from '@relevo/log/files/log-error';
import type { PartitionLog } from '@relevo/log/partition/partition-log';
import { overlayJournalOnDisk } from '@relevo/log/tools/journal-view';
import { BatchBuilder, NO_HEADERS } from '@relevo/record/batch-builder';
import { crc32c } from '@relevo/record/crc32c';
import { decodeRecords } from '@relevo/record/records';
import { JournalSyncRound } from '@relevo/log/journal/journal-round';
import { batchesOf } from '@relevo/record/validate';
import { assertInSimulation } from '../cluster/run.ts';
import type { Scenario } from '../cluster/run.ts';
import { scriptedScenario } from '../workloads/rig.ts';
import type { Prng } from '../world/prng.ts';
import type { SimulatedEventOwner } from '../world/scheduler.ts';
import { SimulatedDisk } from '../world/simulated-disk.ts';
import type { SimulationWorld } from '../world/simulation-world.ts';

const ROOT = '/data';
const STEPS = 160;
const NOW_MS = 1_750_000_000_000;
const FIRST_ID = uuid('A'.repeat(22));
const LATER_IDS = ['B', 'C'].map((letter) => uuid(letter.repeat(22)));

export const writeAheadJournalScenario: Scenario = scriptedScenario(
  'journal',
  async ({ world, prng }) => {
    const history = new JournalRun(world, prng);
    for (let step = 0; step < STEPS; step++) await history.step();
  },
);

/** The records that one log should have. `before` has its contents before truncations that a power cut may undo. */
interface Model {
  readonly name: string;
  readonly partition: number;
  readonly topicId: Uuid;
  values: string[];
  before: string[][];
  /** The number of records that must survive a power cut. `acknowledged` records must survive a process kill. */
  synced: number;
  acknowledged: number;
}

const newModel = (partition: number, topicId: Uuid): Model => ({
  name: `orders-${partition}`,
  partition,
  topicId,
  values: [],
  before: [],
  synced: 0,
  acknowledged: 0,
});

type Action = (log: PartitionLog, model: Model) => unknown;

class JournalRun {
  readonly #world: SimulationWorld;
  readonly #prng: Prng;
  readonly #disk: SimulatedDisk;
  readonly #models: Model[] = [0, 1, 2].map((partition) => newModel(partition, FIRST_ID));
  readonly #segmentBytes: number;
  readonly #failed: { readonly path: string; readonly bytes: Uint8Array }[] = [];
  #owner: SimulatedEventOwner = { name: 'b', host: 'b', alive: true, paused: false, held: [] };
  #directory: LogDirectory;
  #made = 0;
  readonly #inRound = new Set<PartitionLog>();
  /** True after a power cut or a failed journal write. Only then may recovery report that a log has lost its tail. */
  #mayBeTorn = false;

  constructor(world: SimulationWorld, prng: Prng) {
    this.#world = world;
    this.#prng = prng;
    this.#disk = new SimulatedDisk({ prng: prng.split('disk') });
    this.#disk.delaysWrites = prng.split('writes').chance(0.5);
    this.#segmentBytes = prng.pick([3000, 500_000]);
    this.#directory = this.#boot();
    for (const model of this.#models) this.#open(model);
  }

  /** The actions that do not wait for disk I/O, and so can run while the disk hangs. */
  readonly #quick: Readonly<Record<string, Action>> = {
    truncate: (log, model) => this.#truncate(log, model),
    beginSync: (log) => void log.sync().catch(() => undefined),
    beginFlush: (log) => {
      this.#disk.hang();
      void log.flush();
    },
    hang: () => this.#disk.hang(this.#prng.pick([/journal/, /orders/])),
    upgrade: () => this.#directory.journalAppends(),
    passTime: () => this.#passSeconds(this.#prng.pick([1, 30])),
    configure: (log) =>
      log.configure({ ...log.config, flushMode: this.#prng.pick(['sync', 'os']) }),
    restart: () => this.#restart(),
  };

  readonly #waiting: Readonly<Record<string, Action>> = {
    flush: (log) => log.flush(),
    sync: (log, model) => this.#sync(log, model),
    syncAll: () => Promise.all(this.#models.map((model) => this.#sync(this.#log(model), model))),
    read: (log, model) => this.#checkReads(log, model),
    checkpoint: () =>
      this.#directory.checkpoint(
        new Map(this.#models.map((model) => [model.name, this.#log(model).syncedEndOffset])),
      ),
    recreate: (_, model) => this.#prng.chance(1 / 3) && this.#recreate(model),
    failAnother: () => this.#failAnother(),
    fillDisk: (log, model) => this.#fillDisk(log, model),
  };

  async step(): Promise<void> {
    const model = this.#prng.pick(this.#models);
    if (this.#prng.chance(0.35)) return this.#append(this.#log(model), model);
    const [name, act] = this.#prng.pick(Object.entries({ ...this.#quick, ...this.#waiting }));
    this.#world.note('step', model.name, name);
    if (name in this.#waiting) this.#disk.unhang();
    await act(this.#log(model), model);
  }

  #append(log: PartitionLog, model: Model): void {
    const times = this.#prng.chance(0.03) ? 70_000 : this.#prng.integer(1, 300);
    const value = `${++this.#made}`.repeat(times);
    append(log, value);
    model.values.push(value);
    this.#world.note('append', model.name, `${value.length} bytes, ends at ${log.logEndOffset}`);
    if (this.#made % 2 === 0) void this.#runRound(log, model);
  }

  /** Syncs the log in a `JournalSyncRound` if it may join one. The next steps do not wait for that. */
  async #runRound(log: PartitionLog, model: Model): Promise<void> {
    const round = new JournalSyncRound();
    if (this.#inRound.has(log) || !log.joinRound(round)) return;
    const owner = this.#owner;
    this.#inRound.add(log);
    await round.run();
    this.#inRound.delete(log);
    if (owner.alive && log.state === 'online' && log.config.flushMode === 'sync')
      model.synced = log.syncedEndOffset;
  }

  async #sync(log: PartitionLog, model: Model): Promise<void> {
    const isBehind = log.syncedEndOffset < log.logEndOffset;
    await log.sync();
    model.acknowledged = log.syncedEndOffset;
    this.#world.tally.acknowledged++;
    if (log.config.flushMode === 'os') return;
    model.synced = log.syncedEndOffset;
    if (isBehind) model.before = [];
  }

  #passSeconds(seconds: number): void {
    for (let left = seconds; left > 0; left--) this.#directory.flushSome();
  }

  #truncate(log: PartitionLog, model: Model): void {
    const end = this.#prng.integer(0, model.values.length);
    log.truncateTo(end as Offset);
    if (end === model.values.length) return;
    model.before.push([...model.values]);
    model.values.length = end;
    model.synced = Math.min(model.synced, end);
    model.acknowledged = Math.min(model.acknowledged, end);
  }

  async #recreate({ name, partition, topicId }: Model): Promise<void> {
    await this.#directory.delete(name, topicId);
    this.#open((this.#models[partition] = newModel(partition, this.#prng.pick(LATER_IDS))));
  }

  /** Opens an extra log, and fails it with a write error while one of its records is only in the journal. */
  async #failAnother(): Promise<void> {
    const log = this.#open(newModel(10 + this.#failed.length, FIRST_ID));
    await log.prepareForAppends();
    const batches: Uint8Array[] = [];
    for (const value of 'ab') {
      batches.push(append(log, value));
      await log.sync();
    }
    const path = `${log.directory}/00000000000000000000.log`;
    this.#failed.push({ path, bytes: concatBytes(batches) });
    this.#disk.fail({ operation: 'write', path: new RegExp(path) });
    await unless('offline', () => append(log, 'c'));
    await log.flush();
    assertInSimulation(log.state === 'offline', 'L3: a log stays online after a failed write');
  }

  /** Runs some operations while writes fail with FULL, as if another program had filled the disk. */
  async #fillDisk(log: PartitionLog, model: Model): Promise<void> {
    await this.#world.sleep(0);
    const hitsJournal = this.#prng.chance(0.5) && !log.isNew;
    this.#mayBeTorn ||= hitsJournal;
    const path = hitsJournal ? /\.log$|journal/ : /\.log$/;
    this.#disk.fail({ operation: 'write', code: 'FULL', path, times: Infinity });
    for (let left = this.#prng.integer(1, 6); left > 0; left--) {
      const act = this.#prng.pick<() => unknown>([
        () => this.#append(log, model),
        () => this.#sync(log, model),
        () => this.#truncate(log, model),
        () => this.#passSeconds(5),
        () => log.flush(),
      ]);
      await unless('diskFull', act);
    }
    await this.#checkReads(log, model);
    const reopens = this.#prng.chance(0.3) && !log.isNew;
    if (reopens) {
      await this.#directory.closeOffline(model.name);
      await unless('diskFull', () => this.#open(model));
    }
    await this.#world.sleep(0);
    this.#disk.clearFaults();
    // After a write has failed with FULL, the disk counts as full until two space checks have run.
    for (let left = 2; left > 0; left--) this.#directory.space.check();
    await this.#checkReads(this.#directory.log(model.name) ?? this.#open(model), model);
  }

  async #checkReads(log: PartitionLog, { name, values }: Model): Promise<void> {
    const found = await readValues(log);
    assertInSimulation(
      found.join() === values.join(),
      `L5: a reader of ${name} gets other records`,
    );
  }

  async #restart(): Promise<void> {
    const how = this.#prng.pick(['stop', 'kill', 'kill', 'power cut', 'power cut']);
    this.#world.note('end', 'broker', how);
    if (how === 'stop') {
      this.#disk.unhang();
      await this.#directory.close(new Map());
      for (const model of this.#models) model.acknowledged = model.values.length;
    }
    await this.#world.sleep(0);
    this.#owner.alive = false;
    this.#disk.releaseLocks(this.#owner);
    if (how === 'power cut') this.#disk.crash();
    this.#mayBeTorn ||= how === 'power cut';
    // Let the hung I/O finish. The process is already dead, so it sees none of the results.
    this.#disk.unhang();
    await this.#world.sleep(0);
    const replayed = overlayJournalOnDisk(this.#disk.port(), ROOT).disk;
    for (const { path, bytes } of this.#failed) {
      const found = readFile(replayed, path)?.subarray(0, bytes.length);
      assertInSimulation(
        found !== undefined && bytesEqual(found, bytes),
        `L6: ${path} has lost records`,
      );
    }
    this.#owner = { ...this.#owner, alive: true };
    this.#directory = this.#boot();
    for (const model of this.#models)
      await this.#checkRecovered(model, how === 'power cut' ? model.synced : model.acknowledged);
  }

  async #checkRecovered(model: Model, least: number): Promise<void> {
    const { name, topicId, values, before } = model;
    const found = await readValues(this.#open(model));
    assertInSimulation(
      found.length >= least,
      `L6: ${name} has ${found.length} of ${least} records`,
    );
    const isBeginning = (all: readonly string[]): boolean =>
      found.every((value, at) => value === all[at]);
    assertInSimulation(
      [values, ...before].some(isBeginning),
      `L1: ${name} has records that it never had`,
    );
    const isMarked = this.#directory.wasTruncated(name, topicId);
    assertInSimulation(this.#mayBeTorn || !isMarked, `L4: a kill has marked ${name} as truncated`);
    model.values = found;
    model.before = [];
    model.synced = model.acknowledged = found.length;
  }

  #boot(): LogDirectory {
    const journalBackedBytesMax = this.#prng.pick([2 ** 20, 2 ** 20, 2000, 0]);
    const identity = { brokerId: brokerId(1), clusterId: 'one', newDirectoryId: () => FIRST_ID };
    return LogDirectory.open(
      { root: ROOT, journalBackedBytesMax, ...identity },
      { disk: this.#disk.port(this.#owner), crc32c, logger, clock: { monotonicMs: () => 0 } },
    );
  }

  #open({ partition, topicId }: Model): PartitionLog {
    const config = { ...DEFAULT_LOG_CONFIG, segmentBytes: this.#segmentBytes, retentionMs: -1 };
    return this.#directory.openLog({ topic: 'orders', partition, topicId, config, nowMs: NOW_MS });
  }

  #log({ name }: Model): PartitionLog {
    return defined(this.#directory.log(name), 'an open log');
  }
}

async function unless(kind: LogError['kind'], act: () => unknown): Promise<void> {
  try {
    await act();
  } catch (error) {
    if (!(error instanceof LogError) || error.kind !== kind) throw error;
  }
}

function append(log: PartitionLog, value: string): Uint8Array {
  const builder = new BatchBuilder();
  builder.append(null, utf8Encode(value), NO_HEADERS, NOW_MS);
  const batch = builder.build({}, crc32c);
  log.appendAsLeader(batch, 0 as LeaderEpoch, NOW_MS);
  return batch;
}

async function readValues(log: PartitionLog): Promise<string[]> {
  const values: string[] = [];
  while (values.length < log.logEndOffset) {
    const bytes = await log.read(values.length as Offset, 2000, log.logEndOffset, true);
    assertInSimulation(bytes.length > 0, `L5: a reader of ${log.directory} gets nothing`);
    for (const { at, sizeInBytes } of batchesOf(bytes))
      for (const { value } of decodeRecords(bytes.subarray(at, at + sizeInBytes)))
        values.push(utf8Decode(defined(value ?? undefined, 'a value')));
  }
  return values;
}
