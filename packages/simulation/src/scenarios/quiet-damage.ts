/**
 * Bits flip in logs that nobody reads: of followers, leaders and the last in-sync replicas. A scrub
 * must find each flip, and the log must be repaired as soon as another replica runs.
 *
 * In half of the rounds the disk lets the repair fail. If other replicas can take over, the damaged one goes offline and is copied
 * again. Otherwise it keeps serving its intact records until one can. Each logs this in one line.
 * No partition is without a leader while a replica with all records runs, and no acknowledged
 * record is lost.
 */
import { defined } from '@relevo/base/assert';
import { partitionName } from '@relevo/base/ids';
import type { Producer } from '@relevo/client/producer/producer';
import type { Relevo } from '@relevo/client/relevo';
import type { RunFigures, RunOptions } from './failover.ts';
import { MetadataWatcher, show } from '../checkers/metadata-watcher.ts';
import type { PartitionState } from '../checkers/metadata-watcher.ts';
import type { Prng } from '../world/prng.ts';
import { compareReplicas, directoryOf, storedBatches } from '../checkers/replica-checker.ts';
import { SimulatedCluster, hostOf } from '../cluster/simulated-cluster.ts';
import { connectClient } from '../workloads/workload.ts';
import { World } from '../world/world.ts';
import type { LogLine } from '../world/world.ts';

const TOPIC = 'orders';
const PARTITION = 0;
const NAME = partitionName(TOPIC, PARTITION);
/** Two of five may be down, and the quorum still works. */
const BROKERS = 5;
const REPLICAS: readonly number[] = [0, 1, 2];
const WITHIN_MS = 60_000;
/**
 * A replica that is damaged repeatedly is copied again after delays that double, starting at 10 s.
 */
const WHOLE_WITHIN_MS = 180_000;
const LEAVES = 'a replica is offline';
const GOES_ON = 'a damaged replica stays in use: no other replica can replace it';
const NO_COPY = 'no intact copy of damaged records was found';
const REPAIRED = 'repaired a damaged segment';

export async function quietDamageRun(
  seed: number | string,
  options: RunOptions = {},
): Promise<RunFigures> {
  const lines: LogLine[] = [];
  const onLog = (line: LogLine): void => {
    lines.push(line);
    options.onLog?.(line);
  };
  const world = new World({ seed, onLog });
  const run = new QuietDamageRun(world, lines);
  await world.run(() => run.run());
  return run.figures();
}

class QuietDamageRun {
  readonly #world: World;
  readonly #lines: readonly LogLine[];
  readonly #cluster: SimulatedCluster;
  readonly #prng: Prng;
  /** Decides which repairs fail. */
  readonly #repairs: Prng;
  readonly #minIsr: number;
  /** The value of each acknowledged offset. */
  readonly #written = new Map<number, string>();
  #sent = 0;
  #flips = 0;
  /** Error lines checked so far. */
  #errors = 0;
  #watcher: MetadataWatcher | undefined;

  constructor(world: World, lines: readonly LogLine[]) {
    this.#world = world;
    this.#lines = lines;
    const prng = world.prng.split('quiet-damage');
    this.#prng = prng;
    this.#repairs = world.prng.split('repairs');
    this.#minIsr = prng.pick([1, 2]);
    const settings = {
      'log.young.bytes.max': '0',
      'log.scrub.interval.ms': String(prng.integer(500, 5000)),
      'log.scrub.io.max.bytes.per.second': String(prng.pick([65_536, 2 ** 20])),
    };
    this.#cluster = new SimulatedCluster(world, { brokers: BROKERS, settings: () => settings });
  }

  async run(): Promise<void> {
    const world = this.#world;
    const prng = this.#prng;
    this.#cluster.bootAll();
    await world.until('all brokers are ready', () => this.#areReady(this.#cluster.ids), WITHIN_MS);
    const client = await connectClient(world, 'client', this.#cluster.addresses);
    this.#watch();
    const config = {
      'segment.bytes': prng.pick([65_536, 2 ** 20]),
      'index.interval.bytes': 256,
      'min.insync.replicas': this.#minIsr,
    };
    await client.admin.createTopic({ topic: TOPIC, assignment: [REPLICAS], config });
    await this.#untilWhole();
    const producer = client.producer({ lingerMs: 1, deliveryTimeoutMs: 120_000 });
    await this.#send(producer, prng.integer(5, 60));
    await this.#untilCopied(client);
    for (let round = prng.integer(2, 4); round > 0; round--) {
      await this.#injectFault(client, producer);
      await this.#send(producer, prng.integer(1, 20));
      await this.#untilCopied(client);
    }
    await producer.close();
    await this.#readAll(client);
    await client.close();
    this.#watcher?.stop();
  }

  figures(): RunFigures {
    const { trace, prng, nowMs } = this.#world;
    return {
      ...{ acknowledged: this.#sent, unknown: 0, failed: 0 },
      ...{ failoverMs: [], wholeMs: [], elections: this.#flips },
      events: trace.events,
      virtualMs: nowMs,
      fingerprint: `${trace.hash}-${prng.recorder.last}`,
    };
  }

  // --------------------------------------------------------------------------------- the damage

  async #injectFault(client: Relevo, producer: Producer): Promise<void> {
    const prng = this.#prng;
    const victim = prng.pick(REPLICAS);
    const others = REPLICAS.filter((id) => id !== victim);
    const away = prng.pick([[], [prng.pick(others)], others, others]);
    for (const id of away) {
      await this.#cluster.process(id).kill({ unsynced: 'keep' });
      const isOut = (): boolean => !this.#state().isr.includes(id) && this.#state().leader >= 0;
      await this.#world.until(`broker ${id} has left the in-sync set`, isOut, WITHIN_MS, () =>
        this.#why(),
      );
    }
    const mayWrite = REPLICAS.length - away.length >= this.#minIsr;
    const leads = this.#state().leader === victim;
    const isRepaired = this.#repairs.chance(0.5);
    if (!isRepaired)
      this.#cluster.process(victim).disk.fail({ operation: 'open', path: /\.repaired/ });
    this.#flip(victim);
    // The flip is in records that the other replicas have. They do not get what is written now.
    if (mayWrite) await this.#send(producer, prng.integer(0, 10));
    const goesOn = leads || isRepaired ? away.length === 2 : 2 - away.length < this.#minIsr;
    const [waits, ends] = isRepaired ? [NO_COPY, REPAIRED] : [GOES_ON, LEAVES];
    const line = `${hostOf(victim)}: ${goesOn ? waits : ends}`;
    await this.#untilLogged([line]);
    if (goesOn) await this.#checkKeepsServing(client, producer, victim, mayWrite);
    for (const id of prng.chance(0.5) ? away : away.toReversed()) {
      this.#cluster.boot(id);
      if (prng.chance(0.5)) await this.#world.sleep(prng.integer(0, 5000));
    }
    if (goesOn) await this.#untilLogged([`${hostOf(victim)}: ${ends}`]);
    await this.#untilWhole();
    await this.#untilLogged([]);
  }

  #flip(victim: number): void {
    const { disk, dataDir } = defined(this.#cluster.replicas()[victim], 'the replica of a broker');
    const prng = this.#prng;
    const batch = prng.pick(storedBatches(disk, dataDir, NAME));
    const at = batch.position + prng.integer(0, batch.bytes.length - 1);
    const bit = prng.integer(0, 7);
    disk.flipBit(`${directoryOf(dataDir, NAME)}/${batch.file}`, at, bit);
    this.#flips++;
    const where = `bit ${bit} of byte ${at} of ${batch.file}, in offset ${batch.baseOffset}`;
    this.#world.note('flip', hostOf(victim), where);
  }

  /** Checks that the damaged replica keeps its role, and accepts and serves intact records. */
  async #checkKeepsServing(
    client: Relevo,
    producer: Producer,
    victim: number,
    mayWrite: boolean,
  ): Promise<void> {
    const { leader } = this.#state();
    await this.#world.sleep(this.#prng.integer(0, 10_000));
    const state = this.#state();
    if (!state.isr.includes(victim) || state.leader !== leader) {
      throw new Error(
        `${hostOf(victim)} has damage, but should have kept its role: ${this.#why()}`,
      );
    }
    if (!mayWrite) return;
    const from = this.#sent;
    await this.#send(producer, this.#prng.integer(1, 5));
    await this.#read(client, from);
  }

  // -------------------------------------------------------------------------------- the records

  async #send(producer: Producer, count: number): Promise<void> {
    for (let at = 0; at < count; at++) {
      const value = `v${this.#sent++}${'x'.repeat(this.#prng.integer(0, 2000))}`;
      const sent = producer.send({ topic: TOPIC, partition: PARTITION, value });
      const { offset } = await this.#world.within('a record is acknowledged', 2 * WITHIN_MS, sent);
      if (this.#written.has(offset)) throw new Error(`offset ${offset} was assigned twice`);
      this.#written.set(offset, value);
    }
  }

  /** Reads from an offset to the end. Each record must come once, as written. */
  async #read(client: Relevo, from: number): Promise<void> {
    const partitions = [{ topic: TOPIC, partition: PARTITION, from: { offset: from } }];
    const consumer = client.consumer({ partitions, maxWaitMs: 50 });
    const read = async (): Promise<void> => {
      let next = from;
      for await (const { offset, value } of consumer) {
        if (offset !== next || String(value) !== this.#written.get(offset)) {
          throw new Error(
            `a reader got "${String(value).slice(0, 9)}" at offset ${offset}, expected offset ${next} (L5)`,
          );
        }
        next = offset + 1;
        if (next >= this.#sent) return;
      }
    };
    if (from < this.#sent) await this.#world.within('everything is read', WITHIN_MS, read());
    await consumer.close();
  }

  async #readAll(client: Relevo): Promise<void> {
    if (this.#written.size !== this.#sent) throw new Error('not everything was acknowledged');
    await this.#read(client, 0);
    for (const { partition, offset } of await client.admin.listOffsets({ topic: TOPIC })) {
      const found = this.#differences(partition, offset);
      if (found.length > 0) throw new Error(`the replicas differ: ${found.join('; ')}`);
    }
  }

  #differences(partition: number, upTo: number): string[] {
    const replicas = this.#cluster.replicas().filter(({ broker }) => REPLICAS.includes(broker));
    return compareReplicas(replicas, TOPIC, partition, upTo);
  }

  /**
   * Waits until all replicas have all records, so that a flip only hits records that others have
   * too.
   */
  async #untilCopied(client: Relevo): Promise<void> {
    for (const { partition, offset } of await client.admin.listOffsets({ topic: TOPIC })) {
      const differences = (): string[] => this.#differences(partition, offset);
      const areEqual = (): boolean => differences().length === 0;
      const why = (): string => differences().join('; ');
      await this.#world.until('the replicas are equal', areEqual, WITHIN_MS, why);
    }
  }

  // -------------------------------------------------------------------------- log lines

  /** Waits until the errors and repairs that were not checked yet are exactly these. */
  async #untilLogged(wanted: readonly string[]): Promise<void> {
    const fresh = (): string[] =>
      this.#lines
        .filter(({ level, event }) => level === 'error' || event === REPAIRED)
        .slice(this.#errors)
        .map(({ process, event }) => `${process}: ${event}`);
    const isLogged = (): boolean => fresh().length >= wanted.length;
    const what = wanted.join('; ');
    await this.#world.until(`"${what}" is logged`, isLogged, WITHIN_MS, () => this.#why());
    const logged = fresh().slice(0, Math.max(1, wanted.length));
    this.#errors += wanted.length;
    if (logged.join('; ') === what) return;
    throw new Error(
      `the error lines were [${logged.join('; ')}], expected [${what}]: ${this.#why()}`,
    );
  }

  // ------------------------------------------------------------------------------- convergence

  #watch(): void {
    this.#world.process('watcher').boot((ports) => {
      const fail = (text: string): void => this.#world.fail(new Error(text));
      const watcher = new MetadataWatcher(ports, fail);
      for (const address of this.#cluster.addresses) watcher.follow(address);
      this.#watcher = watcher;
    });
  }

  #state(): PartitionState {
    return defined(this.#watcher?.partitions(TOPIC)[PARTITION], 'the state of the partition');
  }

  #areReady(ids: readonly number[]): boolean {
    return ids.every((id) => {
      const node = this.#cluster.process(id).alive ? this.#cluster.node(id) : undefined;
      return node !== undefined && node.unready() === undefined;
    });
  }

  async #untilWhole(): Promise<void> {
    const isWhole = (): boolean => {
      const [state] = this.#watcher?.partitions(TOPIC) ?? [];
      const inSync = state?.leader === REPLICAS[0] && state?.isr.length === REPLICAS.length;
      return inSync && this.#areReady(this.#cluster.ids);
    };
    const what = 'all replicas are in sync and the preferred leader leads';
    await this.#world.until(what, isWhole, WHOLE_WITHIN_MS, () => this.#why());
  }

  #why(): string {
    return (this.#watcher?.partitions(TOPIC) ?? []).map(show).join('; ');
  }
}
