/**
 * Knows every acknowledged record, and what has become of it for each reader (invariant G5).
 *
 * - A record stays for `retention.ms` after it has arrived, whatever its timestamp.
 * - A reader is owed each record that existed when it first started, or came later. In the end it
 *   has processed that record, has failed on it for good, or was told that the record is lost.
 * - Only a poisoned record fails for good. It is then a dead letter, and a queue calls it `failed`.
 * - A queue loses only the jobs that an operator has deleted.
 */
import { stringHeaders } from '@relevo/client';
import type { ConsumedRecord, DefaultData, TopicPartition } from '@relevo/client';
import { assertInSimulation, failOnAnomalies } from '../../cluster/run.ts';
import { LIVENESS_TIMEOUT_MS } from '../../cluster/simulated-cluster.ts';
import { DAY_MS } from '../../faults/wall-clocks.ts';
import type { SimulatedClusterFixture } from '../rig.ts';
import { POISON, idOf } from './reader.ts';
import type { Place, Reader } from './reader.ts';

/** The default of `retention.ms`. */
export const RETENTION_MS: number = 7 * DAY_MS;
/** How far the clocks of the hosts may be from the true time. */
const TOLERANCE_MS = 1_000;

type Stored = ConsumedRecord<DefaultData, DefaultData>;

interface Entry extends Place {
  readonly sentMs: number;
  readonly value: string;
  /** Whether an operator has deleted the record. */
  isRemoved: boolean;
  isGone: boolean;
}

interface Account {
  /** The records that were gone before the reader first started. */
  readonly tooEarly: ReadonlySet<Entry>;
  /** The ids of the jobs that a queue has called `failed`. */
  readonly failed: Set<string>;
  /** The offset from which a processor's outputs are still to be read. */
  nextOutput: number;
}

export class WorkLedger {
  readonly #rig: SimulatedClusterFixture;
  readonly #nowMs: () => number;
  readonly #entries: Entry[] = [];
  readonly #accounts = new Map<Reader, Account>();

  /** `nowMs` gives the true time. */
  constructor(rig: SimulatedClusterFixture, nowMs: () => number) {
    this.#rig = rig;
    this.#nowMs = nowMs;
  }

  acknowledged({ topic, partition, offset }: Place, value: string, sentMs: number): void {
    this.#entries.push({
      topic,
      partition,
      offset,
      value,
      sentMs,
      isRemoved: false,
      isGone: false,
    });
    this.#rig.world.tally.acknowledged++;
  }

  /** Notes that an operator deletes the records before this place. */
  removing({ topic, partition, offset }: Place): void {
    for (const entry of this.#entries)
      if (entry.topic === topic && entry.partition === partition && entry.offset < offset)
        entry.isRemoved = true;
  }

  /** Call it when a reader has started. Only the first call counts. */
  async open(reader: Reader): Promise<void> {
    if (this.#accounts.has(reader)) return;
    await this.checkLogs();
    const tooEarly = new Set(this.#entries.filter(({ isGone }) => isGone));
    this.#accounts.set(reader, { tooEarly, failed: new Set(), nextOutput: 0 });
  }

  /** Notes which records are gone, and fails if one went early. */
  async checkLogs(): Promise<void> {
    const { client, world } = this.#rig;
    const present = this.#entries.filter(({ isGone }) => !isGone);
    for (const [topic, entries] of Map.groupBy(present, (entry) => entry.topic)) {
      const starts = await client.admin.listOffsets({ topic, at: 'earliest' });
      for (const entry of entries) {
        entry.isGone = starts.some(
          (at) => at.partition === entry.partition && at.offset > entry.offset,
        );
        if (!entry.isGone || entry.isRemoved) continue;
        const ageMs = this.#nowMs() - entry.sentMs;
        const early = `G5: ${idOf(entry)} was deleted ${ageMs} ms after it had arrived`;
        assertInSimulation(ageMs >= RETENTION_MS - TOLERANCE_MS, early);
        world.count('weeks: a record has expired');
      }
    }
  }

  /** Takes note of what processors have committed, and checks what queues say of their other jobs. */
  async checkReaders(): Promise<void> {
    for (const [reader, account] of this.#accounts) {
      if (reader.plan.kind === 'processor') await this.#readOutputs(reader, account);
      if (reader.plan.kind !== 'queue') continue;
      const open = this.#owed(reader, account).filter((job) => !reader.lost.has(idOf(job)));
      await Promise.all(open.map((job) => this.#checkJob(reader, account, job)));
    }
  }

  /** Returns a line for each record that a reader has not dealt with yet. */
  async unsettled(): Promise<string[]> {
    await this.checkReaders();
    const lines: string[] = [];
    for (const [reader, account] of this.#accounts) {
      const { name, deadLetterTopic } = reader.plan;
      const failed =
        deadLetterTopic === undefined ? account.failed : await this.#deadLetters(deadLetterTopic);
      for (const entry of this.#owed(reader, account)) {
        const id = idOf(entry);
        if (reader.lost.has(id) || (entry.value === POISON && failed.has(id))) continue;
        const what = entry.value === POISON ? 'has no failure on record for' : 'has not processed';
        lines.push(`G5: ${name} ${what} ${id}, and was not told of a loss`);
      }
    }
    return lines;
  }

  /** Returns a line for each record that still exists. */
  async remaining(): Promise<string[]> {
    await this.checkLogs();
    const present = this.#entries.filter(({ isGone }) => !isGone);
    // An idle leader asks every ten minutes whether it may stop keeping records, or when they are read.
    for (const entry of present) await this.#read(entry, 'earliest');
    return present.map((entry) => `G5: ${idOf(entry)} does not expire`);
  }

  /** The records that a reader is owed and has not processed. */
  #owed(reader: Reader, { tooEarly }: Account): Entry[] {
    return this.#entries.filter(
      (entry) =>
        entry.topic === reader.plan.topic &&
        !tooEarly.has(entry) &&
        !reader.processed.has(idOf(entry)),
    );
  }

  async #checkJob(reader: Reader, { failed }: Account, job: Entry): Promise<void> {
    const { client, world } = this.#rig;
    const [id, { name }] = [idOf(job), reader.plan];
    if (failed.has(id) && job.isGone) return;
    const { topic, partition, offset } = job;
    const { state } = await client.admin.queues.job(name, { topic, partition, offset });
    if (reader.processed.has(id)) return;
    world.count(`weeks: a job is ${state}`);
    const wrong = (why: string): void =>
      failOnAnomalies([`G5: ${id} is ${state} in ${name}, but ${why}`]);
    if (state === 'failed') {
      if (job.value !== POISON) wrong('only a short outage was in its way');
      failed.add(id);
    } else if (state === 'deleted') {
      if (!job.isRemoved) wrong('retention should have waited for it');
      reader.lost.add(id);
    } else if (state === 'done' || state === 'accepted' || state === 'cancelled') {
      // A failure is listed only for as long as its record exists.
      await this.checkLogs();
      if (!reader.rejected.has(id) || !job.isGone) wrong('it has not succeeded');
      failed.add(id);
    }
  }

  async #readOutputs(reader: Reader, account: Account): Promise<void> {
    const { records, end } = await this.#read(
      { topic: reader.plan.outputTopic, partition: 0 },
      account.nextOutput,
    );
    account.nextOutput = end;
    for (const { value } of records) {
      const id = String(value);
      assertInSimulation(!reader.processed.has(id), `G5: ${reader.plan.name} has repeated ${id}`);
      reader.processed.add(id);
    }
  }

  /** The ids of the records that have a dead letter now. */
  async #deadLetters(topic: string): Promise<Set<string>> {
    const { records } = await this.#read({ topic, partition: 0 }, 'earliest');
    const originOf = (headers: Readonly<Record<string, string | null>>): string =>
      ['topic', 'partition', 'offset']
        .map((part) => headers[`relevo-dead-letter-${part}`] ?? headers[`dead-letter.${part}`])
        .join(':');
    return new Set(records.map((letter) => originOf(stringHeaders(letter))));
  }

  /** Reads the committed records of a partition. */
  async #read(
    { topic, partition }: TopicPartition,
    from: number | 'earliest',
  ): Promise<{ records: Stored[]; end: number }> {
    const { client, world } = this.#rig;
    const [last] = await client.admin.listOffsets({
      topic,
      partitions: [partition],
      isolation: 'read_committed',
    });
    const end = last?.offset ?? 0;
    if (from === end) return { records: [], end };
    const consumer = client.consumer({
      partitions: [{ topic, partition, until: end }],
      from: from === 'earliest' ? from : { offset: from },
      // Retention may overtake the read. A record that should have stayed is then missed by the caller.
      onOutOfRange: 'earliest',
    });
    const records: Stored[] = [];
    const read = async (): Promise<void> => {
      for await (const record of consumer) records.push(record);
    };
    await world.within(`${topic} is read`, LIVENESS_TIMEOUT_MS, read());
    return { records, end };
  }
}
