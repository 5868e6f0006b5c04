/**
 * Tests the eviction of producer state when three logs share a small memory limit for it (invariant
 * I4). The logs get many producers, truncations, restarts and power cuts.
 */
import { assert, defined } from '@relevo/base/assert';
import { brokerId, producerEpoch, producerId, uuid } from '@relevo/base/ids';
import type { LeaderEpoch, Offset } from '@relevo/base/ids';
import { SILENT_LOGGER } from '@relevo/base/ports';
import { StateMemoryBudgets } from '@relevo/base/state-budgets';
import {
  isEvictionExemptProducerId,
  withEvictionExemptProducerIdMark,
} from '@relevo/domain/lasting-ids';
import { LogDirectory } from '@relevo/log/directory/log-directory';
import { DEFAULT_LOG_CONFIG } from '@relevo/log/files/log-config';
import type { PartitionLog } from '@relevo/log/partition/partition-log';
import { ProducerStateMemoryBudget } from '@relevo/log/producers/producer-budget';
import { producerEntryHeapBytes } from '@relevo/log/producers/producer-entry';
import { BatchBuilder, NO_HEADERS } from '@relevo/record/batch-builder';
import { readBatchHeader } from '@relevo/record/batch-header';
import type { BatchHeader } from '@relevo/record/batch-header';
import { crc32c } from '@relevo/record/crc32c';
import type { Scenario } from '../cluster/run.ts';
import { Prng } from '../world/prng.ts';
import type { SimulatedEventOwner } from '../world/scheduler.ts';
import { SimulatedDisk } from '../world/simulated-disk.ts';
import { SimulatedMetrics } from '../world/simulated-metrics.ts';
import { SimulationFailure } from '../world/simulation-world.ts';

const ID = uuid('AAAAAAAAAAAAAAAAAAAAAA');
const PARTITIONS = [0, 1, 2];
const STEPS = 60;
const MIN_AGE_MS = 10_000;
/** A tiny pretended heap size, with which the memory limit for producer state allows about 100 producers. */
const HEAP_BYTES = 320_000;
/** The most batches to write for producers whose state cannot be evicted, such as transactional ones. */
const KEPT_MAX = 12;

export const producerStateEvictionScenario: Scenario = async (seed) => {
  const run = new BudgetRun(new Prng(`producer-budget/${seed}`));
  try {
    for (let step = 0; step < STEPS; step++) await run.step();
    await run.finish();
  } catch (error) {
    const { nowMs: timeMs, transcript } = run;
    throw new SimulationFailure(error, { seed: String(seed), timeMs, transcript });
  }
  return {
    acknowledged: run.model.flat().length,
    unknown: 0,
    failed: run.refusals,
    failoverMs: [],
    wholeMs: [],
    elections: 0,
    events: STEPS,
    virtualMs: run.nowMs,
    fingerprint: `${run.nowMs}-${run.refusals}-${run.model.flat().length}`,
  };
};

interface Written {
  readonly header: BatchHeader;
  readonly atMs: number;
}

interface Life {
  readonly owner: SimulatedEventOwner;
  readonly budgets: StateMemoryBudgets;
  readonly directory: LogDirectory;
  readonly logs: readonly PartitionLog[];
}

const isKept = ({ header }: Written): boolean =>
  header.isTransactional || isEvictionExemptProducerId(header.producerId);

class BudgetRun {
  readonly transcript: string[] = [];
  readonly model: Written[][] = PARTITIONS.map(() => []);
  nowMs = 0;
  refusals = 0;
  readonly #prng: Prng;
  readonly #disk: SimulatedDisk;
  #life: Life;
  #serial = 0;

  constructor(prng: Prng) {
    this.#prng = prng;
    this.#disk = new SimulatedDisk({ prng: prng.split('disk') });
    this.#life = this.#boot();
  }

  async step(): Promise<void> {
    const prng = this.#prng;
    const partition = prng.pick(PARTITIONS);
    const action = prng.pick(['lead', 'lead', 'follow', 'wait', 'truncate', 'restart'] as const);
    this.transcript.push(`${this.nowMs} ms: ${action} ${partition}`);
    if (action === 'wait') this.#wait(prng.integer(1, 8));
    else if (action === 'restart') await this.#restart();
    else if (action === 'truncate') {
      const { log, written } = this.#partition(partition);
      written.length = log.truncateTo(Math.max(0, written.length - prng.integer(1, 40)) as Offset);
    } else for (let left = prng.integer(1, 70); left > 0; left--) this.#write(partition, action);
    this.#check();
  }

  /** Checks that a restart does not make idle producers look recent, which would prevent evicting their state. */
  async finish(): Promise<void> {
    for (let left = 200; left > 0; left--) this.#write(0, 'follow');
    this.#wait((2 * MIN_AGE_MS) / 1000);
    await this.#life.directory.close(new Map());
    assert(this.#life.budgets.usedBytes('producers') === 0, 'closed logs hold no budget');
    this.#life = this.#boot();
    const before = this.refusals;
    for (let left = 40; left > 0; left--) this.#write(0, 'lead');
    assert(this.refusals === before, 'I4: the ages of producers survive a restart');
  }

  #partition(number: number): { log: PartitionLog; written: Written[] } {
    const log = defined(this.#life.logs[number], 'the log');
    return { log, written: defined(this.model[number], 'its model') };
  }

  #boot(): Life {
    const owner: SimulatedEventOwner = {
      name: 'b',
      host: 'b',
      alive: true,
      paused: false,
      held: [],
    };
    // After each restart, the clocks have a different origin.
    const originMs = this.#prng.integer(0, 1e9);
    const now = (): number => originMs + this.nowMs;
    const deps = { clock: { monotonicMs: now, wallMs: now }, logger: SILENT_LOGGER };
    const directory = LogDirectory.open(
      {
        root: '/data',
        brokerId: brokerId(1),
        clusterId: 'one',
        newDirectoryId: () => ID,
        journalBackedBytesMax: 0,
      },
      { ...deps, disk: this.#disk.port(owner), crc32c },
    );
    const budgets = new StateMemoryBudgets(HEAP_BYTES);
    const metrics = new SimulatedMetrics();
    directory.limitProducers(
      new ProducerStateMemoryBudget(MIN_AGE_MS, { ...deps, metrics, stateBudgets: budgets }),
    );
    const config = { ...DEFAULT_LOG_CONFIG, segmentBytes: 8000 };
    const logs = PARTITIONS.map((partition) =>
      directory.openLog({ topic: 'orders', partition, topicId: ID, config, nowMs: 0 }),
    );
    return { owner, budgets, directory, logs };
  }

  async #restart(): Promise<void> {
    const { owner, directory, logs } = this.#life;
    const how = this.#prng.pick(['stop', 'kill', 'power cut'] as const);
    this.transcript.push(how);
    if (how === 'stop') await directory.close(new Map());
    else {
      await Promise.all(logs.map((log) => log.sync()));
      await directory.checkpoint(
        new Map(logs.map((log, at) => [`orders-${at}`, log.logEndOffset])),
      );
    }
    // One turn of the event loop completes all pending I/O, because this disk has no delays.
    await new Promise(setImmediate);
    owner.alive = false;
    this.#disk.releaseLocks(owner);
    if (how === 'power cut') this.#disk.crash();
    this.#life = this.#boot();
  }

  #wait(seconds: number): void {
    for (let left = seconds; left > 0; left--) {
      this.nowMs += 1000;
      this.#life.directory.flushSome();
    }
  }

  #write(partition: number, role: 'lead' | 'follow'): void {
    const prng = this.#prng;
    const { log, written } = this.#partition(partition);
    const known = log.producers.entryOf(written.at(-prng.integer(1, 5))?.header.producerId ?? -1);
    const last = prng.chance(0.2)
      ? written[known?.batches.at(-1)?.lastOffset ?? -1]?.header
      : undefined;
    const keeps = prng.chance(0.03) && this.model.flat().filter(isKept).length < KEPT_MAX;
    const isTransactional = last?.isTransactional ?? (keeps && prng.chance(0.5));
    const builder = new BatchBuilder();
    builder.append(null, 'x', NO_HEADERS, prng.pick([0, 2e12]));
    const numbers = {
      producerId:
        last?.producerId ??
        producerId(
          withEvictionExemptProducerIdMark(++this.#serial * 256, keeps && !isTransactional),
        ),
      producerEpoch: producerEpoch(0),
      baseSequence: (last?.lastSequence ?? -1) + 1,
    };
    const place = { baseOffset: log.logEndOffset, leaderEpoch: 0 as LeaderEpoch };
    const batch = builder.build({ ...numbers, ...place, isTransactional }, crc32c);
    const header = readBatchHeader(batch);
    if (role === 'lead' && log.producers.whyNoRoom(header) !== undefined) {
      assert(last === undefined, 'I4: a known producer never waits');
      this.refusals++;
      return;
    }
    if (role === 'lead') log.appendAsLeader(batch, place.leaderEpoch, 0);
    else log.appendAsFollower(batch, 0);
    written.push({ header, atMs: this.nowMs });
  }

  #check(): void {
    const { budgets, logs } = this.#life;
    const entries = logs.flatMap((log) => log.producers.entries());
    const bytes = entries.reduce((sum, entry) => sum + producerEntryHeapBytes(entry), 0);
    assert(bytes === budgets.usedBytes('producers'), 'the budget counts what the logs hold');
    assert(bytes <= 1.6 * budgets.limitBytes('producers'), 'I4: the state stays bounded');
    for (const partition of PARTITIONS) {
      const { log, written } = this.#partition(partition);
      for (const one of written) {
        const { header, atMs } = one;
        if (log.producers.knows(header.producerId)) continue;
        assert(!header.isTransactional, 'I4: an open transaction is forgotten');
        assert(!isKept(one), 'I4: a lasting producer is forgotten');
        const isSafe =
          this.nowMs - atMs >= MIN_AGE_MS || log.producers.whyNoRoom(header) !== undefined;
        assert(isSafe, `I4: a repeat of ${partition}@${header.baseOffset} would be written twice`);
      }
    }
  }
}
