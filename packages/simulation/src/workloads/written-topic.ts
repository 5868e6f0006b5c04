/** Writes to a topic, where every send must succeed, and checks consumers and replicas against the acks. */
import { partitionName } from '@relevo/base/ids';
import type { ConsumedRecord, DefaultData, Producer, Relevo } from '@relevo/client';
import { assertInSimulation } from '../cluster/run.ts';
import { LIVENESS_TIMEOUT_MS } from '../cluster/simulated-cluster.ts';
import type { Prng } from '../world/prng.ts';
import { visitRecordsUntil } from './rig.ts';
import type { SimulatedClusterFixture } from './rig.ts';

/** A text in every record value, by which a fault can recognise the network messages that carry records. */
export const RECORD_VALUE_MARKER_TEXT = '~~~~~~~~';

interface Written {
  readonly value: string;
  readonly leaderEpoch: number;
}

export class TopicUnderWriteLoad {
  readonly name: string;
  readonly #rig: SimulatedClusterFixture;
  readonly #producer: Producer;
  /** The acknowledged records, indexed by partition and offset. */
  readonly #written: Written[][] = [];
  #sent = 0;

  /** The topic must exist before the first write. */
  constructor(rig: SimulatedClusterFixture, name: string) {
    this.name = name;
    this.#rig = rig;
    this.#producer = rig.client.producer({ lingerMs: 0 });
  }

  static async create(
    rig: SimulatedClusterFixture,
    options: Parameters<Relevo['admin']['createTopic']>[0],
  ): Promise<TopicUnderWriteLoad> {
    await rig.world.within(
      'a topic is created',
      LIVENESS_TIMEOUT_MS,
      rig.client.admin.createTopic(options),
    );
    return new TopicUnderWriteLoad(rig, options.topic);
  }

  get partitions(): number[] {
    return [...this.#rig.cluster.partitions(this.name).keys()];
  }

  /** The offset after the last record that was acknowledged. */
  end(partition: number): number {
    return this.#written[partition]?.length ?? 0;
  }

  /** Resolves when a record with this much padding is acknowledged. */
  async write(partition: number, bytes = 0): Promise<void> {
    const { world } = this.#rig;
    const value = `v${this.#sent++}${RECORD_VALUE_MARKER_TEXT}${'x'.repeat(bytes)}`;
    const sent = this.#producer.send({ topic: this.name, partition, value });
    const { offset, leaderEpoch } = await world.within(
      `a record is written to ${this.name}`,
      2 * LIVENESS_TIMEOUT_MS,
      sent,
    );
    const written = (this.#written[partition] ??= []);
    assertInSimulation(
      written[offset] === undefined,
      `lost-write: ${this.#place(partition, offset)} was assigned twice`,
    );
    written[offset] = { value, leaderEpoch };
    world.tally.acknowledged++;
  }

  /** Writes records one by one, each to any partition. */
  async writeSome(prng: Prng, count: number, bytes = 0): Promise<void> {
    for (let left = count; left > 0; left--) await this.write(prng.pick(this.partitions), bytes);
  }

  /** Reads a partition up to its end. Each record must come once, as it was written. */
  async read(partition: number, from = 0): Promise<void> {
    const end = this.end(partition);
    if (from >= end) return;
    let next = from;
    const partitions = [{ topic: this.name, partition, from: { offset: from } }];
    await visitRecordsUntil(this.#rig, { partitions, maxWaitMs: 50 }, (record) => {
      this.#checkRead(record, next++);
      return next >= end;
    });
  }

  /** Reads and checks all partitions while they grow. The returned function waits until all is read. */
  follow(): () => Promise<void> {
    const { client, cluster, world } = this.#rig;
    const consumer = client.consumer({ topics: [this.name], from: 'earliest', maxWaitMs: 200 });
    const next = this.partitions.map(() => 0);
    const read = async (): Promise<void> => {
      for await (const record of consumer) {
        this.#checkRead(record, next[record.partition] ?? 0);
        next[record.partition] = record.offset + 1;
      }
    };
    read().catch((error: unknown) => world.fail(error));
    return () =>
      cluster.until(() =>
        next.flatMap((at, partition) =>
          at === this.end(partition) ? [] : [`the consumer waits at ${this.#place(partition, at)}`],
        ),
      );
  }

  /** Checks that each partition has as many records as were acknowledged, and waits until its replicas are equal. */
  async untilCopied(): Promise<void> {
    const { client, cluster } = this.#rig;
    for (const { partition, offset } of await client.admin.listOffsets({ topic: this.name })) {
      const count = Object.keys(this.#written[partition] ?? []).length;
      assertInSimulation(
        offset === count,
        `P6: found ${offset} records, but ${count} were acknowledged in ${partitionName(this.name, partition)}`,
      );
      await cluster.until(() => cluster.replicaDifferences(this.name, partition, offset));
    }
  }

  async readAll(): Promise<void> {
    await Promise.all(this.partitions.map((partition) => this.read(partition)));
  }

  #checkRead(
    { partition, offset, leaderEpoch, value }: ConsumedRecord<DefaultData, DefaultData>,
    next: number,
  ): void {
    const place = this.#place(partition, offset);
    assertInSimulation(offset === next, `L5: a reader got ${place}, but offset ${next} was next`);
    const wanted = this.#written[partition]?.[offset];
    // A record can be read before its producer has the acknowledgement. It is not compared then.
    if (
      wanted === undefined ||
      (wanted.value === String(value) && wanted.leaderEpoch === leaderEpoch)
    )
      return;
    throw new Error(
      `read "${String(value).slice(0, 20)}" of epoch ${leaderEpoch} at ${place}, ` +
        `where "${wanted.value.slice(0, 20)}" of epoch ${wanted.leaderEpoch} was written (L5, P6)`,
    );
  }

  #place(partition: number, offset: number): string {
    return `${partitionName(this.name, partition)}@${offset}`;
  }
}
