/** What a case works with: a cluster, the SDK, and programs that use another client. */
import type { ConsumedRecord, Isolation, Relevo } from '@relevo/client';
import type { TestCluster } from '../lib/cluster.ts';
import { untilMetadataIsCurrent } from '../lib/current-metadata.ts';
import type { Ability, Client } from './clients.ts';
import type { PlainRecord, Program, ReadRecord } from './program.ts';

/**
 * A time in the past, so tests notice a broker or a client that uses the present instead.
 * It is within the default retention: brokers would delete older records while a test runs.
 */
export const TIME_MS = Date.now() - 24 * 3600 * 1000;

let topics = 0;

export class Stage {
  readonly client: Client;
  readonly cluster: TestCluster;
  readonly relevo: Relevo;
  /** For all that needs one program. */
  readonly program: Program;
  readonly start: () => Program;

  constructor(parts: Pick<Stage, 'client' | 'cluster' | 'relevo' | 'program' | 'start'>) {
    this.client = parts.client;
    this.cluster = parts.cluster;
    this.relevo = parts.relevo;
    this.program = parts.program;
    this.start = parts.start;
  }

  can(ability: Ability): boolean {
    return !this.client.lacks.includes(ability);
  }

  newName(): string {
    return `topic-${topics++}`;
  }

  /** As many as there are brokers at the time. */
  get replicas(): number {
    return this.cluster.brokers.filter(({ running }) => running).length;
  }

  async newTopic(partitions = 1, config: Readonly<Record<string, string>> = {}): Promise<string> {
    const topic = this.newName();
    await this.relevo.admin.createTopic({
      topic,
      partitions,
      replicationFactor: this.replicas,
      config,
    });
    await untilMetadataIsCurrent(this.cluster);
    return topic;
  }

  /** The first `count` records, read by the SDK; in the order of their offsets, partition after partition. */
  async read(
    topic: string,
    count: number,
    isolation: Isolation = 'read_committed',
  ): Promise<readonly ReadRecord[]> {
    const records: ReadRecord[] = [];
    for await (const record of this.relevo.consumer({
      topics: [topic],
      from: 'earliest',
      isolation,
    })) {
      if (records.push(readRecord(record)) === count) break;
    }
    return records.toSorted((a, b) => a.partition - b.partition || a.offset - b.offset);
  }

  async write(topic: string, records: readonly PlainRecord[], compression?: Codec): Promise<void> {
    const producer = this.relevo.producer({ ...(compression !== undefined && { compression }) });
    await producer.send(
      records.map(({ key, value, headers = [], ...rest }) => ({
        topic,
        ...rest,
        key: bytesOf(key),
        value: bytesOf(value),
        headers: headers.map(([name, header]) => [name, bytesOf(header)] as const),
      })),
    );
    await producer.close();
  }
}

export const CODECS = ['none', 'gzip', 'snappy', 'lz4', 'zstd'] as const;
export type Codec = (typeof CODECS)[number];

const bytesOf = (text: string | null): Buffer | null =>
  text === null ? null : Buffer.from(text, 'latin1');

const textOf = (bytes: Uint8Array | null): string | null =>
  bytes === null ? null : Buffer.from(bytes).toString('latin1');

function readRecord(record: ConsumedRecord<Uint8Array | null, Uint8Array | null>): ReadRecord {
  const { partition, offset, timestamp, key, value, headers } = record;
  return {
    partition,
    offset,
    timestamp,
    key: textOf(key),
    value: textOf(value),
    headers: headers.map(([name, header]) => [name, textOf(header)]),
  };
}
