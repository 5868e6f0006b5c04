/**
 * A compacted topic with few keys, which are set and deleted again and again. Brokers compact their
 * logs while they are killed, lose power in the middle of a compaction, miss a lot, or lose a
 * sector or their copy. At any time, and on every replica, the latest acknowledged record of each key must be there,
 * byte for byte, and no deleted key may come back.
 */
import { defined } from '@relevo/base/assert';
import type { Producer } from '@relevo/client/producer/producer';
import type { Relevo } from '@relevo/client/relevo';
import {
  COMPACTED_PARTITION,
  COMPACTED_TOPIC,
  CompactedKeys,
} from '../workloads/compacted-keys.ts';
import type { RunFigures, RunOptions } from './failover.ts';
import { injure, isIntact } from '../faults/injuries.ts';
import { MetadataWatcher, show } from '../checkers/metadata-watcher.ts';
import type { PartitionState } from '../checkers/metadata-watcher.ts';
import type { Prng } from '../world/prng.ts';
import { directoryOf } from '../checkers/replica-checker.ts';
import { SimulatedCluster, hostOf } from '../cluster/simulated-cluster.ts';
import { connectClient } from '../workloads/workload.ts';
import { World } from '../world/world.ts';
import type { LogLine } from '../world/world.ts';

const WHOLE_WITHIN_MS = 180_000;
/** A broker looks for logs to compact this often. */
const LOOK_MS = 200;
/** A broker writes its checkpoints this often. */
const CHECKPOINT_MS = 5000;
const SCRUB_MS = 3000;
const LATE = { 'log.cleaner.backoff.ms': '20000' };
const FAULTS = [
  ...(['cut', 'cut', 'cut', 'cutAll', 'away', 'away'] as const),
  ...(['lostCopy', 'lostSector', 'lostSector'] as const),
];

export async function compactionRun(
  seed: number | string,
  options: RunOptions = {},
): Promise<RunFigures> {
  const errors: LogLine[] = [];
  const onLog = (line: LogLine): void => {
    if (line.level === 'error') errors.push(line);
    options.onLog?.(line);
  };
  const world = new World({ seed, onLog });
  const run = new CompactionRun(world, errors);
  await world.run(() => run.run());
  return run.figures();
}

class CompactionRun {
  readonly #world: World;
  readonly #errors: readonly LogLine[];
  readonly #cluster: SimulatedCluster;
  readonly #prng: Prng;
  readonly #keys: CompactedKeys;
  readonly #damaged = new Set<string>();
  #cuts = 0;
  #watcher: MetadataWatcher | undefined;

  constructor(world: World, errors: readonly LogLine[]) {
    this.#world = world;
    this.#errors = errors;
    this.#prng = world.prng.split('compaction');
    this.#keys = new CompactedKeys(world, this.#prng);
    const settings = {
      'log.cleaner.backoff.ms': String(LOOK_MS),
      'log.scrub.interval.ms': String(SCRUB_MS),
      'log.cleaner.dedupe.buffer.size': '65536',
      'log.cleaner.io.max.bytes.per.second': this.#prng.pick(['65536', '1000000', '1000000000']),
    };
    // One broker may compact much later than the others.
    const late = this.#prng.integer(0, 5);
    this.#cluster = new SimulatedCluster(world, {
      settings: (id) => ({ ...settings, ...(id === late && LATE) }),
    });
  }

  async run(): Promise<void> {
    const world = this.#world;
    const prng = this.#prng;
    this.#cluster.bootAll();
    const client = await connectClient(world, 'client', this.#cluster.addresses);
    this.#watch();
    await this.#keys.createTopic(client);
    await this.#untilWhole();
    const producer = client.producer({
      lingerMs: prng.pick([0, 2]),
      deliveryTimeoutMs: WHOLE_WITHIN_MS,
      compression: prng.chance(0.3) ? 'gzip' : 'none',
    });
    for (let round = prng.integer(2, 4); round > 0; round--) {
      await this.#keys.write(producer, prng.integer(20, 80));
      await this.#disturb(producer);
      await this.#untilWhole();
      await this.#compare(client);
    }
    await producer.close();
    await client.close();
    this.#watcher?.stop();
    this.#checkErrors();
  }

  figures(): RunFigures {
    const { trace, prng, nowMs } = this.#world;
    return {
      ...{ acknowledged: this.#keys.sent, unknown: 0, failed: 0 },
      ...{ failoverMs: [], wholeMs: [], elections: this.#cuts },
      events: trace.events,
      virtualMs: nowMs,
      coverage: { cutsWhileCompacting: this.#cuts, compactedReplicas: this.#keys.compacted },
      fingerprint: `${trace.hash}-${prng.recorder.last}`,
    };
  }

  // -------------------------------------------------------------------------------- the faults

  async #disturb(producer: Producer): Promise<void> {
    const prng = this.#prng;
    const victim = prng.pick(this.#cluster.ids);
    const process = this.#cluster.process(victim);
    const kind = prng.pick(FAULTS);
    this.#world.note('fault', hostOf(victim), kind);
    if (kind === 'lostSector') return this.#loseSector(victim);
    if (kind === 'cut' || kind === 'cutAll') {
      const writing = this.#keys.write(producer, prng.integer(10, 60));
      await this.#untilCompacting(victim);
      const victims = kind === 'cut' ? [victim] : this.#cluster.ids;
      await Promise.all(
        victims.map((id) =>
          this.#cluster.process(id).kill({ unsynced: prng.pick(['keep', 'lose']) }),
        ),
      );
      await this.#world.sleep(prng.integer(0, 500));
      for (const id of victims) this.#cluster.boot(id);
      await writing;
      return;
    }
    await process.kill({ unsynced: 'keep' });
    await this.#keys.write(producer, prng.integer(20, 80));
    // The others compact what this one has not seen.
    await this.#world.sleep(prng.integer(0, 5000));
    await this.#keys.write(producer, prng.integer(0, 40));
    await this.#world.sleep(prng.integer(0, 5000));
    const replica = defined(this.#cluster.replicas()[victim], 'the replica of a broker');
    if (kind === 'lostCopy') injure(replica, COMPACTED_PARTITION, 'lostDirectory', prng);
    this.#cluster.boot(victim);
  }

  /** Resolves when the broker has repaired its log, or has begun a new copy. */
  async #loseSector(id: number): Promise<void> {
    const world = this.#world;
    const replica = defined(this.#cluster.replicas()[id], 'the replica of a broker');
    await world.sleep(this.#prng.integer(0, 3 * CHECKPOINT_MS));
    this.#damaged.add(hostOf(id));
    world.note(
      'injury',
      hostOf(id),
      injure(replica, COMPACTED_PARTITION, 'lostSector', this.#prng) ?? '',
    );
    const endMs = world.nowMs + WHOLE_WITHIN_MS;
    while (!isIntact(replica, COMPACTED_PARTITION)) {
      if (world.nowMs > endMs) throw new Error(`the log of ${hostOf(id)} is still damaged`);
      await world.sleep(500);
    }
  }

  /** Waits until the broker is somewhere in the middle of a compaction, or for some time. */
  async #untilCompacting(id: number): Promise<void> {
    const { disk, dataDir } = defined(this.#cluster.replicas()[id], 'the replica of a broker');
    const directory = directoryOf(dataDir, COMPACTED_PARTITION);
    const isCompacting = (): boolean =>
      disk.lookup(directory) !== undefined &&
      disk.list(directory).some(({ name }) => name.includes('.compacted'));
    // Only what is below the last checkpoint is compacted.
    const endMs = this.#world.nowMs + 2 * CHECKPOINT_MS;
    while (!isCompacting() && this.#world.nowMs < endMs) await this.#world.sleep(0.2);
    if (isCompacting()) this.#cuts++;
    await this.#world.sleep(this.#prng.pick([0, 0.1, 0.3, 1, 2, 3, 5]) * this.#prng.float());
  }

  // --------------------------------------------------------------------------------- the checks

  async #compare(client: Relevo): Promise<void> {
    const upTo = await this.#keys.checkConsumer(client);
    // Replicas compact on their own, so they have different records, but the same latest ones.
    await this.#world.sleep(this.#prng.integer(0, 3000));
    for (const replica of this.#cluster.replicas()) await this.#keys.checkReplica(replica, upTo);
  }

  /** Only a lost copy or a lost sector may cause errors. */
  #checkErrors(): void {
    const line = this.#errors.find(({ process, fields }) => {
      const text = JSON.stringify(fields);
      return !text.includes('is lost') && !(this.#damaged.has(process) && text.includes('damaged'));
    });
    if (line === undefined) return;
    throw new Error(`"${line.process}: ${line.event}" is logged: ${JSON.stringify(line.fields)}`);
  }

  // -------------------------------------------------------------------------------- convergence

  #watch(): void {
    this.#world.process('watcher').boot((ports) => {
      const fail = (text: string): void => this.#world.fail(new Error(text));
      const watcher = new MetadataWatcher(ports, fail);
      for (const address of this.#cluster.addresses) watcher.follow(address);
      this.#watcher = watcher;
    });
  }

  #states(): readonly PartitionState[] {
    return this.#watcher?.partitions(COMPACTED_TOPIC) ?? [];
  }

  async #untilWhole(): Promise<void> {
    const isWhole = (): boolean =>
      this.#states().length > 0 &&
      this.#states().every(({ leader, isr }) => leader >= 0 && isr.length === 3) &&
      this.#cluster.ids.every((id) => this.#cluster.node(id)?.unready() === undefined);
    const why = (): string => this.#states().map(show).join('; ');
    await this.#world.until('all replicas are in sync', isWhole, WHOLE_WITHIN_MS, why);
  }
}
