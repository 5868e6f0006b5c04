/**
 * All brokers are killed, or lose power while nothing is written. One disk loses synced sectors at
 * the end of its logs or of its journal of young logs, so it looks like the result of a power cut.
 * Or it loses whole batches at the end of its logs, which leaves no trace at all.
 * The brokers start again in any order. Replicas that lack records must not lead or make others
 * truncate, and no acknowledged record is lost.
 */
import { partitionName } from '@relevo/base/ids';
import type { Relevo } from '@relevo/client/relevo';
import { journalNumber } from '@relevo/log/journal/young-logs';
import { batchesOf } from '@relevo/record/validate';
import type { RunFigures, RunOptions } from './failover.ts';
import { MetadataWatcher, show } from '../checkers/metadata-watcher.ts';
import type { PartitionState } from '../checkers/metadata-watcher.ts';
import type { Prng } from '../world/prng.ts';
import { compareReplicas, directoryOf } from '../checkers/replica-checker.ts';
import type { ReplicaOnDisk } from '../checkers/replica-checker.ts';
import { SimulatedCluster, hostOf } from '../cluster/simulated-cluster.ts';
import { connectClient } from '../workloads/workload.ts';
import { World } from '../world/world.ts';

const TOPIC = 'orders';
const PARTITIONS = 4;
const SECTOR_BYTES = 512;
const START_WITHIN_MS = 30_000;
const WHOLE_WITHIN_MS = 60_000;
/**
 * Longer than the checkpoint interval. Missing data that a checkpoint covers is recognised as
 * damage.
 */
const PAST_CHECKPOINT_MS = 6_000;

export async function lostSectorsRun(
  seed: number | string,
  options: RunOptions = {},
): Promise<RunFigures> {
  const world = new World({
    seed,
    ...(options.onLog === undefined ? {} : { onLog: options.onLog }),
  });
  const run = new LostSectorsRun(world);
  await world.run(() => run.run());
  return run.figures();
}

class LostSectorsRun {
  readonly #world: World;
  readonly #prng: Prng;
  readonly #cluster: SimulatedCluster;
  readonly #wholeMs: number[] = [];
  readonly #coverage = { journals: 0, segments: 0, wholeBatches: 0 };
  #watcher: MetadataWatcher | undefined;
  #acknowledged = 0;

  constructor(world: World) {
    this.#world = world;
    this.#prng = world.prng.split('lost-sectors');
    const settings = this.#prng.chance(0.5) ? {} : { 'log.young.bytes.max': '0' };
    // With five, a partition can have a leader while both other replicas are away.
    const brokers = world.prng.split('brokers').chance(0.5) ? 3 : 5;
    this.#cluster = new SimulatedCluster(world, { brokers, settings: () => settings });
  }

  async run(): Promise<void> {
    const world = this.#world;
    this.#cluster.bootAll();
    const client = await world.within(
      'a client connects',
      START_WITHIN_MS,
      connectClient(world, 'client', this.#cluster.addresses),
    );
    this.#watch();
    await world.until('all brokers are ready', () => this.#unready().length === 0, START_WITHIN_MS);
    await client.admin.createTopic({ topic: TOPIC, partitions: PARTITIONS, replicationFactor: 3 });
    await this.#untilWhole();
    for (let round = this.#prng.integer(1, 3); round > 0; round--) {
      await this.#produce(client);
      if (this.#prng.chance(0.3)) await world.sleep(PAST_CHECKPOINT_MS);
      if (this.#prng.chance(0.5)) await this.#produce(client);
      await this.#restartAll();
      const sinceMs = world.nowMs;
      await this.#untilWhole();
      this.#wholeMs.push(world.nowMs - sinceMs);
      await this.#check(client);
    }
    await this.#produce(client);
    await this.#check(client);
    await world.within('the client closes', 10_000, client.close());
    this.#watcher?.stop();
  }

  figures(): RunFigures {
    const { trace, prng, nowMs } = this.#world;
    return {
      ...{ acknowledged: this.#acknowledged, unknown: 0, failed: 0, failoverMs: [] },
      wholeMs: this.#wholeMs,
      elections: this.#watcher?.elections ?? 0,
      events: trace.events,
      virtualMs: nowMs,
      coverage: this.#coverage,
      fingerprint: `${trace.hash}-${prng.recorder.last}`,
    };
  }

  // --------------------------------------------------------------------------------- the damage

  async #restartAll(): Promise<void> {
    const prng = this.#prng;
    const world = this.#world;
    const unsynced = prng.pick(['keep', 'lose'] as const);
    const ids = [...this.#cluster.ids];
    await Promise.all(ids.map((id) => this.#cluster.process(id).kill({ unsynced })));
    const victim = prng.pick(ids);
    this.#loseSectors(victim);
    // Often start the victim first, when no other replica can take over yet.
    if (prng.chance(0.5)) ids.sort((a, b) => Number(b === victim) - Number(a === victim));
    const late = this.#late(victim);
    for (const id of ids) {
      const afterMs = late.includes(id)
        ? prng.between(2_000, 5_000)
        : prng.pick([0, prng.integer(0, 300), prng.integer(0, 4_000)]);
      void world.sleep(id === victim && prng.chance(0.5) ? 0 : afterMs).then(() => {
        this.#cluster.boot(id);
      });
    }
    await world.until(
      'all brokers are running',
      () => ids.every((id) => this.#cluster.process(id).alive),
      START_WITHIN_MS,
    );
  }

  /** The other replicas of a partition, if the victim can lead it without them. */
  #late(victim: number): readonly number[] {
    if (this.#cluster.ids.length === 3 || this.#prng.chance(0.3)) return [];
    const held = this.#partitions().filter(({ replicas }) => replicas.includes(victim));
    if (held.length === 0) return [];
    return this.#prng.pick(held).replicas.filter((id) => id !== victim);
  }

  #loseSectors(victim: number): void {
    const replica = this.#cluster.replicas()[victim];
    if (replica === undefined) return;
    const { disk, dataDir } = replica;
    for (const { name } of disk.list(dataDir)) {
      if (journalNumber(name) === undefined) continue;
      if (this.#lose(victim, `${dataDir}/${name}`)) this.#coverage.journals += 1;
    }
    for (let partition = 0; partition < PARTITIONS; partition++) {
      const directory = directoryOf(dataDir, partitionName(TOPIC, partition));
      if (disk.lookup(directory) === undefined || this.#prng.chance(0.3)) continue;
      const last = disk
        .list(directory)
        .flatMap(({ name }) => (name.endsWith('.log') ? [name] : []))
        .sort()
        .at(-1);
      if (last === undefined) continue;
      const path = `${directory}/${last}`;
      if (this.#prng.chance(0.4)) {
        if (this.#loseBatches(victim, path)) this.#coverage.wholeBatches += 1;
      } else if (this.#lose(victim, path)) {
        this.#coverage.segments += 1;
      }
    }
  }

  /** Zeroes some sectors from a random position, most often up to the end of the file. */
  #lose(victim: number, path: string): boolean {
    const { disk } = this.#cluster.process(victim);
    const size = disk.contents(path).length;
    if (size === 0) return false;
    const sectors = Math.ceil(size / SECTOR_BYTES);
    const from = this.#prng.integer(0, sectors - 1) * SECTOR_BYTES;
    const lost = this.#prng.chance(0.7) ? sectors : this.#prng.integer(1, 3);
    const bytes = Math.min(lost * SECTOR_BYTES, size - from);
    disk.overwrite(path, new Uint8Array(bytes), from);
    this.#world.note('injury', hostOf(victim), `lost bytes ${from} to ${from + bytes} of ${path}`);
    return true;
  }

  /** Cuts off whole batches, so that the rest looks complete. */
  #loseBatches(victim: number, path: string): boolean {
    const { disk } = this.#cluster.process(victim);
    const starts = [...batchesOf(disk.contents(path))].map(({ at }) => at);
    if (starts.length === 0) return false;
    const size = this.#prng.pick(starts);
    disk.shorten(path, size);
    this.#world.note('injury', hostOf(victim), `lost the batches from byte ${size} on in ${path}`);
    return true;
  }

  // --------------------------------------------------------------------------------- the load

  async #produce(client: Relevo): Promise<void> {
    const producer = client.producer();
    const count = this.#prng.integer(5, 40);
    const pad = 'x'.repeat(this.#prng.pick([0, 50, 600]));
    for (let sent = 0; sent < count; sent++) {
      const value = `v${this.#acknowledged}${pad}`;
      const partition = this.#prng.integer(0, PARTITIONS - 1);
      await this.#world.within(
        'a record is acknowledged',
        WHOLE_WITHIN_MS,
        producer.send({ topic: TOPIC, partition, value }),
      );
      this.#acknowledged++;
    }
    await this.#world.within('a producer closes', 10_000, producer.close());
  }

  async #check(client: Relevo): Promise<void> {
    const ends = await client.admin.listOffsets({ topic: TOPIC, at: 'latest' });
    const records = ends.reduce((sum, { offset }) => sum + offset, 0);
    if (records !== this.#acknowledged) {
      throw new Error(`found ${records} records, but ${this.#acknowledged} were acknowledged`);
    }
    const replicasOf = (partition: number): ReplicaOnDisk[] => {
      const { replicas = [] } = this.#partitions().find((one) => one.partition === partition) ?? {};
      return this.#cluster.replicas().filter(({ broker }) => replicas.includes(broker));
    };
    const differences = (): string[] =>
      ends.flatMap(({ partition, offset }) =>
        compareReplicas(replicasOf(partition), TOPIC, partition, offset),
      );
    // A replica without a trace of its loss is in sync until it follows the leader.
    await this.#world.until(
      'the replicas are equal',
      () => differences().length === 0,
      WHOLE_WITHIN_MS,
      () => differences().join('\n'),
    );
  }

  // ----------------------------------------------------------------------------------- convergence

  #watch(): void {
    this.#world.process('watcher').boot((ports) => {
      const fail = (text: string): void => this.#world.fail(new Error(text));
      const watcher = new MetadataWatcher(ports, fail);
      for (const address of this.#cluster.addresses) watcher.follow(address);
      this.#watcher = watcher;
    });
  }

  #partitions(): PartitionState[] {
    return this.#watcher?.partitions(TOPIC) ?? [];
  }

  #unready(): string[] {
    return this.#cluster.ids.flatMap((id) => {
      const alive = this.#cluster.process(id).alive;
      const why = alive ? this.#cluster.node(id)?.unready() : 'it is not running';
      return why === undefined ? [] : [`broker ${id}: ${why}`];
    });
  }

  async #untilWhole(): Promise<void> {
    const isWhole = ({ leader, isr, replicas }: PartitionState): boolean =>
      leader === replicas[0] && isr.length === replicas.length;
    const whole = (): boolean => {
      const states = this.#partitions();
      return states.length === PARTITIONS && states.every(isWhole) && this.#unready().length === 0;
    };
    const why = (): string =>
      [
        ...this.#unready(),
        ...this.#partitions().map((one) => `${partitionName(TOPIC, one.partition)}: ${show(one)}`),
      ].join('; ');
    await this.#world.until('all replicas are in sync', whole, WHOLE_WITHIN_MS, why);
  }
}
