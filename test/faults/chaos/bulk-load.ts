/** A large topic. Its records are not kept in memory: each is made from its number. */
import { randomBytes } from 'node:crypto';
import type { Producer, Relevo } from '@relevo/client';
import { pause } from '../../lib/wait.ts';
import { checkCopy } from './copy-checker.ts';
import type { CopyAnomalies } from './copy-checker.ts';
import type { Topic } from './topic-reader.ts';

const RECORD_BYTES = 16 * 1024;
const NOISE = randomBytes(2 * RECORD_BYTES);
const RECORDS_PER_SEND = 500;

const valueOf = (id: number): Buffer => NOISE.subarray(id % RECORD_BYTES).subarray(0, RECORD_BYTES);

export class BulkLoad {
  readonly #relevo: Relevo;
  readonly #topic: Topic;
  readonly #producer: Producer;
  #sent = 0;

  constructor(relevo: Relevo, topic: Topic) {
    this.#relevo = relevo;
    this.#topic = topic;
    this.#producer = relevo.producer();
  }

  /** Creates the topic. */
  async fill(bytes: number): Promise<void> {
    await this.#relevo.admin.createTopic({ ...this.#topic, replicationFactor: 3 });
    const { partitions } = this.#topic;
    this.#sent = Math.ceil(bytes / RECORD_BYTES);
    // One partition after the other, so that batches are full.
    const ids = Array.from({ length: this.#sent }, (_, id) => id).sort(
      (a, b) => (a % partitions) - (b % partitions),
    );
    for (let at = 0; at < ids.length; at += RECORDS_PER_SEND)
      await this.#send(ids.slice(at, at + RECORDS_PER_SEND));
  }

  /** Writes to one partition after the other until `meanwhile` resolves, and then reads everything. */
  async run(
    ratePerSecond: number,
    meanwhile: () => Promise<void>,
  ): Promise<{ readonly failed: number; readonly anomalies: CopyAnomalies }> {
    let isOver = false;
    let failed = 0;
    void meanwhile().then(() => (isOver = true));
    while (!isOver) {
      this.#send([this.#sent++]).catch(() => failed++);
      await pause(1000 / ratePerSecond);
    }
    await this.#producer.close();
    return { failed, anomalies: await this.#check() };
  }

  #send(ids: readonly number[]): Promise<unknown> {
    const { topic, partitions } = this.#topic;
    return this.#producer.send(
      ids.map((id) => ({ topic, partition: id % partitions, key: String(id), value: valueOf(id) })),
    );
  }

  async #check(): Promise<CopyAnomalies> {
    const { topic, partitions } = this.#topic;
    const ends = await this.#relevo.admin.listOffsets({ topic, at: 'latest' });
    const total = ends.reduce((sum, { offset }) => sum + offset, 0);
    const read: { key: string; value: string }[] = [];
    const consumer = this.#relevo.consumer({ topics: [topic], from: 'earliest' });
    for await (const { partition, key, value } of total === 0 ? [] : consumer) {
      const id = String(key);
      const isIntact = value !== null && valueOf(Number(id)).equals(value);
      if (read.push({ key: String(partition), value: isIntact ? id : `${id} changed` }) === total)
        break;
    }
    const sent = Array.from({ length: this.#sent }, (_, id) => ({
      key: String(id % partitions),
      value: String(id),
    }));
    return checkCopy(sent, read);
  }
}
