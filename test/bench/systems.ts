/** The clusters that peers.ts compares. Each has three brokers, and topics have six partitions. */
import { join } from 'node:path';
import { Relevo } from '@relevo/client';
import type { Figures } from '../lib/figures.ts';
import { TestCluster } from '../lib/cluster.ts';
import { at, cliBench } from './programs.ts';

export const KIB = 1024;
export const PARTITIONS = 6;
export const LATENCY_RECORD_BYTES = 100;
const TOPIC_TO_READ = 'read';

export interface Load {
  readonly records: number;
  readonly recordBytes: number;
  readonly replicas: number;
}

export interface System {
  /** Writes to a new topic with acks=all, as fast as possible. */
  produce(load: Load): Promise<Figures>;
  /** Reads the same records of 1 KiB in every call. The first call writes them. */
  consume(records: number): Promise<Figures>;
  /** Sends to three replicas with acks=all, each record when the one before has arrived. */
  endToEnd(records: number): Promise<Figures>;
}

/** Relevo, measured with `relevo bench` of the same version. */
export class RelevoSystem implements System {
  readonly #cluster: TestCluster;
  #isFilled = false;

  private constructor(cluster: TestCluster) {
    this.#cluster = cluster;
  }

  /** `root` is a workspace that is built. */
  static async start(root: string, brokers = 3): Promise<RelevoSystem> {
    const cli = join(root, 'packages', 'cli', 'bin', 'launch.cjs');
    return new RelevoSystem(await TestCluster.start({ brokers, cli, ownSessions: true }));
  }

  /** The addresses for clients of the Kafka protocol. */
  get kafka(): string {
    return this.#cluster.kafka;
  }

  async produce(load: Load, ...options: string[]): Promise<Figures> {
    const figures = await cliBench(
      this.#cluster,
      ...['produce', '--records', String(load.records)],
      ...['--record-bytes', String(load.recordBytes), '--partitions', String(PARTITIONS)],
      ...['--replication-factor', String(load.replicas), ...options],
    );
    return { recordsPerS: at(figures, 'recordsPerS') };
  }

  async consume(records: number): Promise<Figures> {
    const ofTopic = ['--topic', TOPIC_TO_READ];
    if (!this.#isFilled) {
      const relevo = await Relevo.connect({ brokers: this.#cluster.bootstrap });
      const layout = { partitions: PARTITIONS, replicationFactor: 1 };
      await relevo.admin.createTopic({ topic: TOPIC_TO_READ, ...layout });
      await relevo.close();
      await this.produce({ records, recordBytes: KIB, replicas: 1 }, ...ofTopic);
      this.#isFilled = true;
    }
    const count = ['--records', String(records)];
    const figures = await cliBench(this.#cluster, 'consume', ...ofTopic, ...count);
    return { recordsPerS: at(figures, 'recordsPerS'), mbPerS: at(figures, 'mbPerS') };
  }

  async endToEnd(records: number): Promise<Figures> {
    const figures = await cliBench(
      this.#cluster,
      ...['end-to-end', '--one-at-a-time', String(records)],
      ...['--record-bytes', String(LATENCY_RECORD_BYTES), '--partitions', String(PARTITIONS)],
      ...['--replication-factor', '3'],
    );
    return { p50Ms: at(figures, 'p50Ms'), p99Ms: at(figures, 'p99Ms') };
  }

  stop(): Promise<void> {
    return this.#cluster.destroy();
  }
}
