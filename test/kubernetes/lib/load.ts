/** The SDK and librdkafka write numbered records to every partition of a topic, while a group reads them. */
import assert from 'node:assert/strict';
import type { GroupConsumer, Relevo } from '@relevo/client';
import { LineProcess } from '../../lib/line-process.ts';
import { eventually } from './kubernetes.ts';
import type { Release } from './release.ts';
import { librdkafkaWriter } from './tools.ts';

const PARTITIONS = 6;
const WRITE_INTERVAL_MS = 70;
const SLOW_WRITE_MS = 300;

type Writer = 'sdk' | 'librdkafka';

interface Write {
  readonly writer: Writer;
  readonly partition: number;
  readonly sentAtMs: number;
  tookMs?: number;
  offset?: number;
}

/** Runs `work` under load. It fails if a write has failed, or if a record is lost, doubled or out of order. */
export async function underLoad(
  release: Release,
  work: (load: Load) => Promise<void>,
): Promise<Load> {
  const relevo = await release.connect('sdk');
  const load = new Load(release);
  try {
    await load.start(relevo);
    const startedMs = Date.now();
    await work(load);
    await release.healthy();
    await load.finish();
    await load.assertStored(relevo);
    console.log(
      `  ${load.writes.length} records, none lost or doubled; the longest write: ` +
        `SDK ${load.longestMs('sdk', startedMs)} ms, librdkafka ${load.longestMs('librdkafka', startedMs)} ms`,
    );
    return load;
  } finally {
    load.stop();
    await relevo.close();
  }
}

export class Load {
  /** The group has the same name. */
  readonly topic: string = `load-${Date.now().toString(36)}`;
  /** A record's value is its index here. */
  readonly writes: Write[] = [];
  readonly #release: Release;
  readonly #read = new Set<number>();
  /** The records that the group may read once more. */
  #repeatable = new Set<number>();
  #expectsOutage = false;
  /** By partition: the highest offset that the group is known to have committed. */
  readonly #committed = new Map<number, number>();
  #consumer: GroupConsumer | undefined;
  readonly #problems: string[] = [];
  readonly #stopped = new AbortController();
  #librdkafka: LineProcess | undefined;
  #timer: NodeJS.Timeout | undefined;

  constructor(release: Release) {
    this.#release = release;
  }

  async start(relevo: Relevo): Promise<void> {
    const { topic } = this;
    await relevo.admin.createTopic({ topic, partitions: PARTITIONS, replicationFactor: 3 });
    const [python, ...program] = librdkafkaWriter();
    this.#librdkafka = new LineProcess(python, [...program, `${this.#release.host}:9092`, topic], {
      onErrors: (text) => this.#release.note('librdkafka', text.trimEnd()),
      onLine: (line) => {
        const [index = NaN, offset = NaN] = line.split(' ').map(Number);
        if (Number.isNaN(offset)) this.#problems.push(`a write of librdkafka failed: ${line}`);
        else this.#acknowledged(index, offset);
      },
    });
    const producer = relevo.producer();
    let round = 0;
    this.#timer = setInterval(() => {
      const partition = round++ % PARTITIONS;
      const add = (writer: Writer): number =>
        this.writes.push({ writer, partition, sentAtMs: Date.now() }) - 1;
      this.#librdkafka?.tell(`${partition} ${add('librdkafka')}`);
      const index = add('sdk');
      producer.send({ topic, partition, value: String(index) }).then(
        ({ offset }) => this.#acknowledged(index, offset),
        (error) => this.#problems.push(`a write of the SDK failed: ${String(error)}`),
      );
    }, WRITE_INTERVAL_MS);
    this.#consume(relevo).catch((error) =>
      this.#problems.push(`the group failed: ${String(error)}`),
    );
    await this.flows();
  }

  /** Waits until both clients have written to every partition again, and the group has read that. */
  flows(): Promise<void> {
    return this.#delivered(this.writes.length + 2 * PARTITIONS);
  }

  /** Without a quorum, the group's member loses its partitions, and reads what it could not commit again. */
  async expectOutage(): Promise<void> {
    await this.#noteCommits();
    this.#expectsOutage = true;
  }

  async finish(): Promise<void> {
    await this.flows();
    clearInterval(this.#timer);
    await this.#delivered(this.writes.length);
  }

  stop(): void {
    clearInterval(this.#timer);
    this.#stopped.abort();
    this.#librdkafka?.signal('SIGKILL');
  }

  /** Returns the duration of the longest write that began in this period. */
  longestMs(of: Writer, fromMs: number, toMs = Infinity): number {
    return this.writes
      .filter(({ writer, sentAtMs }) => writer === of && sentAtMs >= fromMs && sentAtMs < toMs)
      .reduce((longestMs, { tookMs = Infinity }) => Math.max(longestMs, tookMs), 0);
  }

  /** The topic must have each write at its acknowledged offset, in its writer's order, and nothing else. */
  async assertStored(relevo: Relevo): Promise<void> {
    const ends = await relevo.admin.listOffsets({ topic: this.topic, at: 'latest' });
    let left = ends.reduce((sum, { offset }) => sum + offset, 0);
    assert.equal(left, this.writes.length, `${left} of ${this.writes.length} records are stored`);
    const latest = new Map<string, number>();
    const signal = AbortSignal.timeout(60_000);
    for await (const record of relevo.consumer({
      topics: [this.topic],
      from: 'earliest',
      signal,
    })) {
      const index = Number(String(record.value));
      const { writer, partition, offset } =
        this.writes[index] ?? assert.fail(`nobody wrote ${index}`);
      assert.deepEqual([index, record.partition, record.offset], [index, partition, offset]);
      assert.ok(index > (latest.get(writer + partition) ?? -1), `record ${index} is out of order`);
      latest.set(writer + partition, index);
      if (--left === 0) break;
    }
    assert.equal(left, 0, `${left} records cannot be read`);
  }

  async #consume(relevo: Relevo): Promise<void> {
    const { topic } = this;
    const { signal } = this.#stopped;
    this.#consumer = relevo.consumer({
      topics: [topic],
      group: topic,
      onAssigned: () => this.#expectsOutage && this.#noteCommits(),
      onLost: () => {
        if (this.#expectsOutage) this.#repeatable = new Set(this.#read);
      },
      from: 'earliest',
      signal,
    });
    for await (const record of this.#consumer) {
      const index = Number(String(record.value));
      if (record.offset < (this.#committed.get(record.partition) ?? 0))
        this.#problems.push(`the group has read record ${index} after it was committed`);
      if (this.#read.has(index) && !this.#repeatable.delete(index))
        this.#problems.push(`the group has read record ${index} twice`);
      this.#read.add(index);
    }
  }

  async #noteCommits(): Promise<void> {
    for (const { partition, offset } of (await this.#consumer?.committed()) ?? [])
      this.#committed.set(partition, Math.max(offset, this.#committed.get(partition) ?? 0));
  }

  #acknowledged(index: number, offset: number): void {
    const write = this.writes[index] ?? assert.fail(`nobody wrote ${index}`);
    const { writer, partition, sentAtMs } = write;
    write.offset = offset;
    write.tookMs = Date.now() - sentAtMs;
    if (write.tookMs < SLOW_WRITE_MS) return;
    const sent = new Date(sentAtMs).toISOString();
    this.#release.note(
      'slow-writes',
      `${writer}, partition ${partition}, sent ${sent}: ${write.tookMs} ms`,
    );
  }

  async #delivered(count: number): Promise<void> {
    let next = 0;
    const hasEnded = (): boolean => {
      while (this.writes[next]?.offset !== undefined && this.#read.has(next)) next++;
      return next >= count || this.#problems.length > 0;
    };
    await eventually('writes to be acknowledged and read', hasEnded, {
      state: () => this.writes[next],
    });
    assert.deepEqual(this.#problems.slice(0, 5), []);
  }
}
