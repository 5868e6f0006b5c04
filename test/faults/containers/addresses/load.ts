/** The SDK, its transactions and librdkafka write numbered records, while a group and a queue read them. */
import assert from 'node:assert/strict';
import type { Relevo } from '@relevo/client';
import type { Command } from '../../../interop/install.ts';
import { LineProcess } from '../../../lib/line-process.ts';
import { pause, until } from '../../../lib/wait.ts';
import { WAIT_LIMITS, bootstrapAt } from './moving-cluster.ts';

export const TOPIC = 'orders';
export const PARTITIONS = 3;
const WRITE_INTERVAL_MS = 100;
const TRANSACTION_INTERVAL_MS = 1000;
const WRITERS = ['SDK', 'librdkafka', 'transaction'] as const;
const FROM_THE_START = { topics: [TOPIC], from: 'earliest' } as const;

interface Write {
  readonly writer: (typeof WRITERS)[number];
  readonly partition: number;
  readonly sentMs: number;
  tookMs?: number;
  isRead?: boolean;
  isWorked?: boolean;
}

export class Load {
  /** A record's value is its index here. */
  readonly #writes: Write[] = [];
  readonly #problems: string[] = [];
  readonly #relevo: Relevo;
  #isWriting = true;

  constructor(relevo: Relevo, [python, ...program]: Command) {
    this.#relevo = relevo;
    const librdkafka = new LineProcess(python, [...program, bootstrapAt(9092), TOPIC], {
      onLine: (line) => {
        if (Number.isNaN(Number(line))) this.#problems.push(`librdkafka: ${line}`);
        else this.#acknowledged(line);
      },
    });
    const plain = relevo.producer();
    // A transaction must outlast the stop of all brokers.
    const transactional = relevo.producer({ transactionTimeoutMs: WAIT_LIMITS.deadlineMs });
    const writing = this.#every(WRITE_INTERVAL_MS, (partition) => {
      librdkafka.tell(`${partition} ${this.#add('librdkafka', partition)}`);
      const value = this.#add('SDK', partition);
      const sent = plain.send({ topic: TOPIC, partition, value });
      this.#watch({ SDK: sent.then(() => this.#acknowledged(value)) });
    });
    const transaction = this.#every(TRANSACTION_INTERVAL_MS, async (partition) => {
      const value = this.#add('transaction', partition);
      await transactional.transaction((tx) => tx.send({ topic: TOPIC, partition, value }));
      this.#acknowledged(value);
    });
    const group = relevo
      .consumer({ ...FROM_THE_START, group: 'readers' })
      .run({ handler: ({ value }) => void (this.#writeOf(value).isRead = true) });
    const queue = relevo
      .queue({ ...FROM_THE_START, group: 'workers', concurrency: 100 })
      .run({ handler: ({ value }) => void (this.#writeOf(value).isWorked = true) });
    this.#watch({ writing, transaction, group, queue });
  }

  /** Waits until every partition has new records, and all up to those are acknowledged and read. */
  flows(): Promise<void> {
    return this.#delivered(this.#writes.length + WRITERS.length * PARTITIONS);
  }

  /** Describes each writer's longest write among those that began since then. */
  longestSince(sinceMs: number): string {
    return WRITERS.map((name) => {
      const times = this.#writes
        .filter(({ writer, sentMs }) => writer === name && sentMs >= sinceMs)
        .map(({ sentMs, tookMs }) => tookMs ?? Date.now() - sentMs);
      return `${name} ${Math.max(0, ...times)} ms`;
    }).join(', ');
  }

  /** Stops writing. The topic must have each write once, in its writer's order. Returns their number. */
  async finish(): Promise<number> {
    this.#isWriting = false;
    await this.#delivered(this.#writes.length);
    const ends = await this.#relevo.admin.listOffsets({ topic: TOPIC });
    for (const { partition, offset } of ends) {
      const partitions = [{ topic: TOPIC, partition, until: offset }];
      const stored: Write[] = [];
      for await (const { value } of this.#relevo.consumer({ partitions, from: 'earliest' }))
        stored.push(this.#writeOf(value));
      for (const name of WRITERS) {
        const found = stored.filter(({ writer }) => writer === name);
        const sent = this.#writes.filter(
          (one) => one.writer === name && one.partition === partition,
        );
        for (let at = 0; at < Math.max(found.length, sent.length); at++) {
          const facts = JSON.stringify({ sent: sent[at], stored: found[at] });
          assert.ok(found[at] === sent[at], `a record is lost, doubled or out of order: ${facts}`);
        }
      }
    }
    return this.#writes.length;
  }

  async #every(intervalMs: number, write: (partition: number) => unknown): Promise<void> {
    for (let round = 0; ; round++) {
      if (!this.#isWriting) return;
      await write(round % PARTITIONS);
      await pause(intervalMs);
    }
  }

  #watch(tasks: Record<string, Promise<unknown>>): void {
    for (const [name, task] of Object.entries(tasks))
      task.catch((error: unknown) => this.#problems.push(`${name}: ${String(error)}`));
  }

  #add(writer: Write['writer'], partition: number): string {
    return String(this.#writes.push({ writer, partition, sentMs: Date.now() }) - 1);
  }

  #writeOf(value: unknown): Write {
    return this.#writes[Number(String(value))] ?? assert.fail(`nobody wrote ${String(value)}`);
  }

  #acknowledged(value: string): void {
    const write = this.#writeOf(value);
    write.tookMs = Date.now() - write.sentMs;
  }

  async #delivered(count: number): Promise<void> {
    const missing = (): Write | undefined =>
      this.#writes
        .slice(0, count)
        .find(({ tookMs, isRead, isWorked }) => tookMs === undefined || !isRead || !isWorked);
    await until(
      'writes to be acknowledged and read',
      () => this.#problems.length > 0 || (this.#writes.length >= count && !missing()),
      { ...WAIT_LIMITS, state: missing },
    );
    assert.deepEqual(this.#problems.slice(0, 5), []);
  }
}
