/** Reads a topic up to end records, so that nothing is overlooked and no timeout decides where it ends. */
import { serializers } from '@relevo/client';
import type { ConsumedRecord, Isolation, Relevo } from '@relevo/client';
import { until } from '../../lib/wait.ts';

const END = 'end';

export type TextRecord = ConsumedRecord<string | null, string | null>;

export interface Topic {
  readonly topic: string;
  readonly partitions: number;
  /** The key and value of the end records. A topic that is read again needs another. */
  readonly end?: string;
}

export async function writeEnds(
  relevo: Relevo,
  { topic, partitions, end = END }: Topic,
): Promise<void> {
  const producer = relevo.producer();
  await producer.send(
    Array.from({ length: partitions }, (_, partition) => ({
      topic,
      partition,
      key: end,
      value: end,
    })),
  );
  await producer.close();
}

export class TopicReader {
  readonly records: TextRecord[] = [];
  readonly #topic: Topic;
  readonly #ended = new Set<number>();
  #failure: Error | undefined;

  constructor(relevo: Relevo, topic: Topic, isolation: Isolation) {
    this.#topic = topic;
    this.#read(relevo, isolation).catch((cause: unknown) => {
      this.#failure = new Error(`cannot read ${topic.topic}`, { cause });
    });
  }

  /** All records before those of `writeEnds`. With `read_committed`, it rejects if a transaction hangs. */
  async all(): Promise<readonly TextRecord[]> {
    const { topic, partitions } = this.#topic;
    await until(
      `the end of each partition of ${topic}`,
      () => this.#ended.size === partitions || this.#failure,
      {
        state: () => ({ ended: [...this.#ended], records: this.records.length }),
      },
    );
    if (this.#failure !== undefined) throw this.#failure;
    return this.records;
  }

  async #read(relevo: Relevo, isolation: Isolation): Promise<void> {
    const consumer = relevo.consumer({
      topics: [this.#topic.topic],
      from: 'earliest',
      isolation,
      serializers: { key: serializers.string, value: serializers.string },
    });
    for await (const record of consumer) {
      if (record.value !== (this.#topic.end ?? END)) this.records.push(record);
      else if (this.#ended.add(record.partition).size === this.#topic.partitions) return;
    }
  }
}
