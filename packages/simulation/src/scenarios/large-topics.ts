/**
 * Topics with so many partitions that the metadata log needs several entries for their first
 * leaders. While they are created or extended, the active controller or another broker is killed,
 * loses power or freezes, and comes back. A topic must have all its partitions from the start. In
 * the end every partition must have a leader and accept a record, and that record must be read.
 */
import { RelevoError } from '@relevo/client/errors';
import type { Relevo } from '@relevo/client/relevo';
import type { RunFigures, RunOptions } from './failover.ts';
import type { Prng } from '../world/prng.ts';
import { SimulatedCluster } from '../cluster/simulated-cluster.ts';
import { connectClient } from '../workloads/workload.ts';
import { World } from '../world/world.ts';

const START_WITHIN_MS = 30_000;
const CALL_WITHIN_MS = 60_000;
const LED_WITHIN_MS = 30_000;

export async function largeTopicsRun(
  seed: number | string,
  options: RunOptions = {},
): Promise<RunFigures> {
  const world = new World({
    seed,
    onLog: (line) => {
      if (line.event === 'became the active controller') run.activated(Number(line.fields['node']));
      options.onLog?.(line);
    },
  });
  const run = new LargeTopicsRun(world);
  await world.run(() => run.run());
  return run.figures();
}

class LargeTopicsRun {
  readonly #world: World;
  readonly #prng: Prng;
  readonly #cluster: SimulatedCluster;
  /** Partitions by topic. */
  readonly #topics = new Map<string, number>();
  #controllerId = 0;
  #acknowledged = 0;

  constructor(world: World) {
    this.#world = world;
    this.#prng = world.prng.split('large-topics');
    this.#cluster = new SimulatedCluster(world, {
      firstElectionsPerEntry: this.#prng.integer(1, 6),
      // Some controllers get the topics from a snapshot.
      snapshotEntries: this.#prng.chance(0.5) ? 10 : undefined,
    });
  }

  activated(id: number): void {
    this.#controllerId = id;
  }

  async run(): Promise<void> {
    const world = this.#world;
    this.#cluster.bootAll();
    const connecting = connectClient(world, 'client', this.#cluster.addresses);
    const client = await world.within('a client connects', START_WITHIN_MS, connecting);
    for (let round = this.#prng.integer(1, 3); round > 0; round--) {
      await Promise.all([this.#make(client), this.#injectFaults()]);
      if (this.#topics.size > 1 && this.#prng.chance(0.2)) await this.#delete(client);
    }
    for (const [topic, partitions] of this.#topics) await this.#use(client, topic, partitions);
    await world.within('the client closes', CALL_WITHIN_MS, client.close());
  }

  figures(): RunFigures {
    const { trace, prng, nowMs } = this.#world;
    return {
      ...{ acknowledged: this.#acknowledged, unknown: 0, failed: 0 },
      ...{ failoverMs: [], wholeMs: [], elections: 0 },
      events: trace.events,
      virtualMs: nowMs,
      fingerprint: `${trace.hash}-${prng.recorder.last}`,
    };
  }

  /** Creates a topic, or adds partitions to one. The call continues through any broker failures. */
  async #make(client: Relevo): Promise<void> {
    const [known] = this.#topics.keys();
    const partitions = this.#prng.integer(8, 30);
    if (known !== undefined && this.#prng.chance(0.4)) {
      const total = (this.#topics.get(known) ?? 0) + partitions;
      await this.#call(() => client.admin.createPartitions(known, total));
      this.#topics.set(known, total);
      return;
    }
    const topic = `large-${this.#topics.size}`;
    const timeoutMs = CALL_WITHIN_MS;
    const wanted = { topic, partitions, replicationFactor: 3, timeoutMs };
    await this.#call(() => client.admin.createTopic(wanted));
    this.#topics.set(topic, partitions);
    const { partitions: created } = await this.#call(() => client.admin.describeTopic(topic));
    if (created.length !== partitions) {
      throw new Error(`${topic} was created with ${created.length} of ${partitions} partitions`);
    }
  }

  /**
   * Retries while brokers are missing, and accepts that an earlier attempt already did the work.
   */
  async #call<Result>(ask: () => Promise<Result>): Promise<Result> {
    for (;;) {
      try {
        return await this.#world.within('an admin call is answered', CALL_WITHIN_MS, ask());
      } catch (error) {
        if (!(error instanceof RelevoError) || !AGAIN.has(error.code)) throw error;
        await this.#world.sleep(100);
      }
    }
  }

  async #delete(client: Relevo): Promise<void> {
    const topic = this.#prng.pick([...this.#topics.keys()]);
    this.#topics.delete(topic);
    await this.#call(() => client.admin.deleteTopic(topic));
  }

  async #injectFaults(): Promise<void> {
    const world = this.#world;
    // One entry takes a few milliseconds, a large topic some dozens.
    await world.sleep(this.#prng.between(0, this.#prng.pick([20, 100, 400])));
    const id = this.#prng.chance(0.7) ? this.#controllerId : this.#prng.pick(this.#cluster.ids);
    const process = this.#cluster.process(id);
    const kind = this.#prng.pick(['kill', 'power', 'freeze', 'nothing'] as const);
    world.note('fault', 'scenario', `${kind}: ${id}, the controller is ${this.#controllerId}`);
    if (kind === 'nothing') return;
    if (kind === 'freeze') process.freeze();
    else await process.kill({ unsynced: kind === 'kill' ? 'keep' : 'lose' });
    await world.sleep(this.#prng.between(50, 3_000));
    if (kind === 'freeze') process.thaw();
    else this.#cluster.boot(id);
  }

  /** Waits until all partitions have leaders, then writes a record to each and reads it. */
  async #use(client: Relevo, topic: string, partitions: number): Promise<void> {
    const world = this.#world;
    const leaders = async (): Promise<(number | undefined)[]> =>
      (await this.#call(() => client.admin.describeTopic(topic))).partitions.map((p) => p.leader);
    const endMs = world.nowMs + LED_WITHIN_MS;
    for (;;) {
      const led = await leaders();
      const waiting = led.flatMap((leader, partition) => (leader === undefined ? [partition] : []));
      if (led.length === partitions && waiting.length === 0) break;
      if (world.nowMs > endMs) {
        const which = `${waiting.length} of ${led.length} partitions, ${partitions} wanted`;
        throw new Error(`${topic} lacks leaders after ${LED_WITHIN_MS} ms: ${which}`);
      }
      await world.sleep(50);
    }
    const producer = client.producer({ lingerMs: 0 });
    const numbers = Array.from({ length: partitions }, (_, partition) => partition);
    const sending = Promise.all(
      numbers.map((partition) => producer.send({ topic, partition, value: `of ${partition}` })),
    );
    await world.within('every partition takes a record', CALL_WITHIN_MS, sending);
    this.#acknowledged += partitions;
    await world.within('the producer closes', CALL_WITHIN_MS, producer.close());
    const consumer = client.consumer({ topics: [topic], from: 'earliest' });
    const reading = (async (): Promise<void> => {
      const read = new Set<number>();
      for await (const { partition, value } of consumer) {
        if (String(value) !== `of ${partition}`) {
          throw new Error(`P6: partition ${partition} of ${topic} returned "${String(value)}"`);
        }
        read.add(partition);
        if (read.size === partitions) return;
      }
    })();
    await world.within('every record is read', CALL_WITHIN_MS, reading);
    await world.within('the consumer closes', CALL_WITHIN_MS, consumer.close());
  }
}

/** Brokers have not registered yet, or nobody answered in time. */
const AGAIN: ReadonlySet<string> = new Set([
  'INVALID_REPLICATION_FACTOR',
  'LEADER_NOT_AVAILABLE',
  'TIMED_OUT',
  'NO_BROKER',
]);
