/**
 * Bits flip under running brokers: on a leader's disk, on the disk of a new leader, and on the way
 * from a leader to a follower or consumer. Any byte of a batch can be hit, also bytes that no CRC
 * covers. Nobody may read anything that was not written. A damaged replica is repaired from the
 * others, and logs it. A leader with an intact log checks it, says so and keeps leading.
 */
import { partitionName } from '@relevo/base/ids';
import type { Consumer } from '@relevo/client/consumer/consumer';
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
const WITHIN_MS = 60_000;
/**
 * A replica that is damaged repeatedly is copied again after delays that double, starting at 10 s.
 */
const WHOLE_WITHIN_MS = 180_000;
/**
 * Every value contains this. A message with it carries records, and a flip in it hits bytes covered
 * by a CRC.
 */
const MARK = '~~~~~~~~';
const REPLICAS: readonly (readonly number[])[] = [
  [0, 1, 2],
  [1, 2, 0],
];
/**
 * The parts of a batch: bytes that no CRC covers, the CRC, and the rest of the header. The records
 * follow.
 */
const PARTS: readonly (readonly [name: string, from: number, to: number])[] = [
  ['base offset', 0, 7],
  ['length', 8, 11],
  ['leader epoch', 12, 15],
  ['magic', 16, 16],
  ['CRC', 17, 20],
  ['header', 21, 60],
];
const HEADER_BYTES = 61;

export async function flippedBitsRun(
  seed: number | string,
  options: RunOptions = {},
): Promise<RunFigures> {
  const lines: LogLine[] = [];
  const onLog = (line: LogLine): void => {
    lines.push(line);
    options.onLog?.(line);
  };
  const world = new World({ seed, onLog });
  const run = new FlippedBitsRun(world, lines);
  await world.run(() => run.run());
  return run.figures();
}

interface Written {
  readonly value: string;
  readonly leaderEpoch: number;
}

class FlippedBitsRun {
  readonly #world: World;
  readonly #lines: readonly LogLine[];
  readonly #cluster: SimulatedCluster;
  readonly #prng: Prng;
  readonly #partitions: number;
  /** Acknowledged records, by partition and offset. */
  readonly #written: readonly Map<number, Written>[];
  #sent = 0;
  #flips = 0;
  /** Error lines checked so far. */
  #errors = 0;
  #watcher: MetadataWatcher | undefined;

  constructor(world: World, lines: readonly LogLine[]) {
    this.#world = world;
    this.#lines = lines;
    // The bits to flip are in files of the logs' own, not in the shared journal.
    this.#cluster = new SimulatedCluster(world, {
      settings: () => ({ 'log.young.bytes.max': '0' }),
    });
    this.#prng = world.prng.split('flipped-bits');
    this.#partitions = this.#prng.integer(1, REPLICAS.length);
    this.#written = Array.from({ length: this.#partitions }, () => new Map<number, Written>());
  }

  async run(): Promise<void> {
    const world = this.#world;
    this.#cluster.bootAll();
    await world.until('all brokers are ready', () => this.#areReady(), WITHIN_MS);
    const client = await connectClient(world, 'client', this.#cluster.addresses);
    this.#watch();
    await client.admin.createTopic({
      topic: TOPIC,
      assignment: REPLICAS.slice(0, this.#partitions),
      config: { 'segment.bytes': this.#prng.pick([65_536, 2 ** 20]), 'index.interval.bytes': 256 },
    });
    await this.#untilWhole();
    const producer = client.producer({ lingerMs: 1, deliveryTimeoutMs: 120_000 });
    await this.#send(producer, this.#prng.integer(5, 60));
    const tail = this.#follow(client);
    for (let round = this.#prng.integer(2, 5); round > 0; round--) {
      await this.#injectFault(client, producer, this.#prng.integer(0, this.#partitions - 1));
      await this.#send(producer, this.#prng.integer(1, 30));
    }
    await producer.close();
    await this.#checkAll(client);
    const caughtUp = (): boolean => tail.next.every((next, at) => next === this.#endOf(at));
    await world.until('the consumer has read everything', caughtUp, WITHIN_MS, () =>
      tail.next.join(),
    );
    await tail.consumer.close();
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

  // --------------------------------------------------------------------------------- the flips

  async #injectFault(client: Relevo, producer: Producer, partition: number): Promise<void> {
    const [preferred = 0] = REPLICAS[partition] ?? [];
    const kind = this.#prng.pick([
      'preferred',
      'preferred',
      'next',
      'onTheWay',
      'onTheWay',
    ] as const);
    if (kind === 'onTheWay') {
      await this.#damageMessage(producer, partition, preferred);
      return;
    }
    const victim = kind === 'next' ? await this.#failOver(partition, preferred) : preferred;
    const before = this.#lines.length;
    this.#flipOnDisk(victim, partition);
    const sending = this.#send(producer, this.#prng.integer(0, 10));
    await this.#read(client, partition);
    if (kind === 'next') this.#cluster.boot(preferred);
    await sending;
    await this.#untilWhole();
    await this.#untilRepaired(victim, partition, before);
    await this.#checkReplicas(client);
  }

  /** Kills the preferred leader. Returns the new leader. */
  async #failOver(partition: number, preferred: number): Promise<number> {
    await this.#cluster.process(preferred).kill({ unsynced: 'keep' });
    const leader = (): number => this.#state(partition)?.leader ?? -1;
    const moved = (): boolean => leader() >= 0 && leader() !== preferred;
    await this.#world.until('another broker leads', moved, WITHIN_MS, () => this.#why());
    return leader();
  }

  #flipOnDisk(victim: number, partition: number): void {
    const name = partitionName(TOPIC, partition);
    const replica = this.#cluster.replicas()[victim];
    if (replica === undefined) return;
    const { disk, dataDir } = replica;
    const prng = this.#prng;
    const batch = prng.pick(storedBatches(disk, dataDir, name));
    const records = ['records', HEADER_BYTES, batch.bytes.length - 1] as const;
    const [part, from, to] = prng.pick([...PARTS, records, records]);
    const at = batch.position + prng.integer(from, to);
    const bit = prng.integer(0, 7);
    disk.flipBit(`${directoryOf(dataDir, name)}/${batch.file}`, at, bit);
    this.#flips++;
    const where = `bit ${bit} of byte ${at} of ${batch.file}, the ${part} of offset ${batch.baseOffset}`;
    this.#world.note('flip', hostOf(victim), `${name}: ${where}`);
  }

  /** Damages the next message with records from the leader to another broker or to the client. */
  async #damageMessage(producer: Producer, partition: number, leader: number): Promise<void> {
    const world = this.#world;
    const followers = this.#cluster.ids.filter((id) => id !== leader).map(hostOf);
    const target = this.#prng.pick([...followers, ...followers, 'client']);
    const before = this.#lines.length;
    const epoch = this.#state(partition)?.leaderEpoch;
    const { network } = world;
    let isHit = false;
    network.overhear = (from, to, packet) => {
      if (isHit || from !== hostOf(leader) || to !== target || packet.kind !== 'message') return;
      const at = findMark(packet.body);
      if (at < 0) return;
      isHit = true;
      packet.body[at] = (packet.body[at] ?? 0) ^ (1 << this.#prng.integer(0, 7));
      this.#flips++;
      world.note('flip', target, `a message from ${from}`);
    };
    const hit = (): boolean => isHit;
    while (!isHit) await this.#send(producer, 1, partition);
    await world.until('a message is damaged', hit, WITHIN_MS);
    network.overhear = undefined;
    const reported = (): boolean =>
      this.#lines.slice(before).some(({ event, process }) => {
        return process === hostOf(leader) && event.startsWith('records arrived damaged');
      });
    if (!this.#isQuiet(leader, before)) {
      await world.until(
        `${hostOf(leader)} learns that its records arrived damaged at ${target}`,
        reported,
        WITHIN_MS,
      );
    }
    await this.#untilWhole();
    this.#checkErrors([]);
    if (this.#state(partition)?.leaderEpoch === epoch) return;
    throw new Error(`${hostOf(leader)} lost leadership because of records damaged on the way`);
  }

  /** It checked its log recently and found nothing, so it need not log it again. */
  #isQuiet(leader: number, before: number): boolean {
    const sinceMs = this.#world.nowMs - 11_000;
    return this.#lines.slice(0, before).some(({ event, process, timeMs }) => {
      return (
        process === hostOf(leader) &&
        timeMs > sinceMs &&
        event.startsWith('records arrived damaged')
      );
    });
  }

  // -------------------------------------------------------------------------------- the records

  async #send(producer: Producer, count: number, only?: number): Promise<void> {
    const prng = this.#prng;
    for (let at = 0; at < count; at++) {
      const sends = Array.from({ length: prng.pick([1, 1, 3]) }, () => {
        const partition = only ?? prng.integer(0, this.#partitions - 1);
        const value = `v${this.#sent++}${MARK}${'x'.repeat(prng.integer(0, 800))}`;
        return producer.send({ topic: TOPIC, partition, value }).then(({ offset, leaderEpoch }) => {
          this.#written[partition]?.set(offset, { value, leaderEpoch });
        });
      });
      await this.#world.within('records are acknowledged', 2 * WITHIN_MS, Promise.all(sends));
    }
  }

  #endOf(partition: number): number {
    return Math.max(-1, ...(this.#written[partition]?.keys() ?? [])) + 1;
  }

  #check(
    reader: string,
    read: { partition: number; offset: number; leaderEpoch: number; value: unknown },
  ): void {
    const { partition, offset, leaderEpoch, value } = read;
    const wanted = this.#written[partition]?.get(offset);
    // Its acknowledgement has not arrived yet.
    if (wanted === undefined) return;
    if (wanted.value === String(value) && wanted.leaderEpoch === leaderEpoch) return;
    const name = partitionName(TOPIC, partition);
    throw new Error(
      `the ${reader} read "${String(value).slice(0, 20)}" of epoch ${leaderEpoch} at offset ${offset} of ` +
        `${name}, where "${wanted.value.slice(0, 20)}" of epoch ${wanted.leaderEpoch} was written (L5)`,
    );
  }

  /** Consumes all partitions and checks that each offset comes once and in order. */
  #follow(client: Relevo): { readonly consumer: Consumer; readonly next: number[] } {
    const consumer = client.consumer({ topics: [TOPIC], from: 'earliest', maxWaitMs: 200 });
    const next = Array.from({ length: this.#partitions }, () => 0);
    const read = async (): Promise<void> => {
      for await (const record of consumer) {
        const { partition, offset } = record;
        if (offset !== next[partition]) {
          throw new Error(
            `the follower got offset ${offset} of partition ${partition}, expected ${next[partition]}`,
          );
        }
        next[partition] = offset + 1;
        this.#check('follower', record);
      }
    };
    read().catch((error: unknown) => this.#world.fail(error));
    return { consumer, next };
  }

  /** Reads a partition from its beginning to its end. */
  async #read(client: Relevo, partition: number): Promise<void> {
    const end = this.#endOf(partition);
    const partitions = [{ topic: TOPIC, partition, from: 'earliest' as const }];
    const consumer = client.consumer({ partitions, maxWaitMs: 50 });
    const read = async (): Promise<void> => {
      let next = 0;
      for await (const record of consumer) {
        if (record.offset !== next)
          throw new Error(`a reader got offset ${record.offset}, expected ${next}`);
        this.#check('reader', record);
        next = record.offset + 1;
        if (next >= end) return;
      }
    };
    await this.#world.within('everything is read', WITHIN_MS, read());
    await consumer.close();
  }

  async #checkAll(client: Relevo): Promise<void> {
    for (let partition = 0; partition < this.#partitions; partition++) {
      await this.#read(client, partition);
      const written = this.#written[partition]?.size ?? 0;
      if (written === this.#endOf(partition)) continue;
      throw new Error(
        `${written} records were acknowledged, but the log ends at ${this.#endOf(partition)}`,
      );
    }
    await this.#checkReplicas(client);
  }

  async #checkReplicas(client: Relevo): Promise<void> {
    for (const { partition, offset } of await client.admin.listOffsets({ topic: TOPIC })) {
      const differences = (): string[] =>
        compareReplicas(this.#cluster.replicas(), TOPIC, partition, offset);
      await this.#world.until(
        'the replicas are equal',
        () => differences().length === 0,
        WITHIN_MS,
        () => differences().join('; '),
      );
    }
  }

  // -------------------------------------------------------------------------- log lines

  /** The broker of the damaged replica logs the repair, and nobody logs an error. */
  async #untilRepaired(victim: number, partition: number, before: number): Promise<void> {
    const isRepair = ({ process, event, fields }: LogLine): boolean =>
      process === hostOf(victim) &&
      event === 'repaired a damaged segment' &&
      fields['partition'] === partitionName(TOPIC, partition);
    const isLogged = (): boolean => this.#lines.slice(before).some(isRepair);
    await this.#world.until('the repair is logged', isLogged, WITHIN_MS);
    this.#checkErrors([]);
  }

  #checkErrors(wanted: readonly string[]): void {
    const errors = this.#lines
      .filter(({ level }) => level === 'error')
      .map(({ process, event, fields }) => `${process}: ${event}: ${String(fields['partition'])}`);
    const fresh = errors.slice(this.#errors);
    this.#errors = errors.length;
    if (fresh.join('\n') === wanted.join('\n')) return;
    throw new Error(`the error lines were [${fresh.join('; ')}], expected [${wanted.join('; ')}]`);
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

  #state(partition: number): PartitionState | undefined {
    return this.#watcher?.partitions(TOPIC).find((state) => state.partition === partition);
  }

  #areReady(): boolean {
    return this.#cluster.ids.every((id) => {
      const node = this.#cluster.process(id).alive ? this.#cluster.node(id) : undefined;
      return node !== undefined && node.unready() === undefined;
    });
  }

  async #untilWhole(): Promise<void> {
    const isWhole = (): boolean => {
      const states = this.#watcher?.partitions(TOPIC) ?? [];
      const inSync = states.every(
        ({ leader, isr, replicas }) => leader === replicas[0] && isr.length === replicas.length,
      );
      return states.length === this.#partitions && this.#areReady() && inSync;
    };
    const what = 'all replicas are in sync and all preferred leaders lead';
    await this.#world.until(what, isWhole, WHOLE_WITHIN_MS, () => this.#why());
  }

  #why(): string {
    return (this.#watcher?.partitions(TOPIC) ?? []).map(show).join('; ');
  }
}

/** The position of the mark in a message, or -1. */
function findMark(body: Uint8Array): number {
  const mark = Array.from(MARK, (char) => char.charCodeAt(0));
  const [first = 0] = mark;
  for (let at = body.indexOf(first); at >= 0; at = body.indexOf(first, at + 1)) {
    if (mark.every((byte, index) => body[at + index] === byte)) return at;
  }
  return -1;
}
