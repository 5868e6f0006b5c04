/** Follows a partition through unclean elections. It drops the records that it is told were truncated (KIP-320). */
import { RelevoError } from '@relevo/client';
import type { ConsumedRecord, Consumer, DefaultData } from '@relevo/client';
import { assertInSimulation } from '../cluster/run.ts';
import { LIVENESS_TIMEOUT_MS } from '../cluster/simulated-cluster.ts';
import type { Prng } from '../world/prng.ts';
import { visitRecordsUntil } from './rig.ts';
import type { SimulatedClusterFixture } from './rig.ts';

export interface RewindingReaderRecord {
  readonly value: string;
  readonly leaderEpoch: number;
}

const keptOf = ({
  value,
  leaderEpoch,
}: ConsumedRecord<DefaultData, DefaultData>): RewindingReaderRecord => ({
  value: String(value),
  leaderEpoch,
});

export class RewindingReader {
  /** The records that the reader has kept, indexed by offset. */
  readonly records: RewindingReaderRecord[] = [];
  truncations = 0;
  readonly #rig: SimulatedClusterFixture;
  readonly #topic: string;
  readonly #consumer: Consumer;

  /** Starts reading `topic`, which must have exactly one partition. */
  constructor(rig: SimulatedClusterFixture, topic: string, prng: Prng) {
    this.#rig = rig;
    this.#topic = topic;
    this.#consumer = rig.client.consumer({
      ...rig.world.drawRack(),
      topics: [topic],
      from: 'earliest',
      maxWaitMs: prng.pick([50, 500]),
      onTruncation: prng.pick(['error', 'seek']),
      onTruncated: ({ position, divergence }) => {
        this.truncations++;
        rig.world.count('reader was told of a truncation');
        rig.world.note('truncated', 'client', `read up to ${position}, continues at ${divergence}`);
        this.records.length = Math.min(this.records.length, divergence);
      },
    });
    this.#read().catch((error: unknown) => rig.world.fail(error));
  }

  /** Waits until the reader's records equal the log, and returns the log. Call it after the last write. */
  async finish(): Promise<readonly RewindingReaderRecord[]> {
    const { client, world } = this.#rig;
    const end = (await client.admin.listOffsets({ topic: this.#topic }))[0]?.offset ?? 0;
    const log: RewindingReaderRecord[] = [];
    const options = { topics: [this.#topic], from: 'earliest', maxWaitMs: 50 } as const;
    if (end > 0)
      await visitRecordsUntil(this.#rig, options, (record) => log.push(keptOf(record)) >= end);
    const areEqual = (): boolean => JSON.stringify(this.records) === JSON.stringify(log);
    await world.until(
      'the consumer has the log, and none of the truncated records',
      areEqual,
      LIVENESS_TIMEOUT_MS,
      () => `It has ${this.records.length} records, the log ${end}.`,
    );
    await this.#consumer.close();
    return log;
  }

  async #read(): Promise<void> {
    try {
      for await (const record of this.#consumer) {
        const next = this.records.length;
        assertInSimulation(
          record.offset === next,
          `poll-skip: got offset ${record.offset}, but ${next} was next`,
        );
        this.records.push(keptOf(record));
      }
    } catch (error) {
      const truncation = error instanceof RelevoError ? error.truncation : undefined;
      if (truncation === undefined) throw error;
      const { topic, partition, divergence } = truncation;
      await this.#consumer.seek({ topic, partition, offset: divergence });
      await this.#read();
    }
  }
}
