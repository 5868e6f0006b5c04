import { existsSync } from 'node:fs';
import { join } from 'node:path';
import { Relevo } from '@relevo/client';
import { TestCluster, servesKafka } from '../../lib/cluster.ts';
import type { Figures } from '../../lib/figures.ts';
import { at, cliBench } from '../programs.ts';
import { KIB, LATENCY_RECORD_BYTES, PARTITIONS } from '../systems.ts';
import type { Load, System } from '../systems.ts';
import { untilQuiet, withCpu } from './cost.ts';
import type { Tls } from './tls.ts';

const TOPIC_TO_READ = 'read';

/** Relevo, measured with `relevo bench` of the same version. */
export class RelevoSystem implements System {
  readonly cluster: TestCluster;
  /** The addresses for clients of the Kafka protocol. */
  readonly kafka: string;
  /** The same with TLS, if the cluster has it. */
  readonly secureKafka: string | undefined;
  #isFilled = false;
  #topics = 0;

  private constructor(cluster: TestCluster, hasTls: boolean) {
    const addresses = (listener: string): string[] =>
      cluster.brokers.map(({ id }) => cluster.addressOf(id, listener));
    this.cluster = cluster;
    this.kafka = addresses('kafka').join(',');
    this.secureKafka = hasTls ? `SSL://${addresses('secure-kafka').join(',SSL://')}` : undefined;
  }

  get pids(): readonly number[] {
    return this.cluster.brokers.flatMap(({ pid }) => pid ?? []);
  }

  /** `root` is a workspace that is built. */
  static async start(root: string, brokers = 3, tls?: Tls): Promise<RelevoSystem> {
    const cli = join(root, 'packages/cli/bin/launch.cjs');
    const knowsKafka = servesKafka(root);
    // The workspace may be of an earlier release, which has the file in another folder.
    const knowsUndo = ['topics/purge-policy.ts', 'purge-policy.ts'].some((file) =>
      existsSync(join(root, 'packages/controller/src', file)),
    );
    const cluster = await TestCluster.start({
      brokers,
      cli,
      ownSessions: true,
      listeners: ['kafka', 'secure-kafka'],
      // Kafka's clients cannot purge, and the topics of earlier rounds must not fill the disk.
      settings: { ...(knowsUndo && { 'deleted.topic.retention.ms': 0 }), ...tls?.relevo },
      // TestCluster opens this listener only for brokers of its own version.
      settingsOf: (id, addressOf) => {
        const [plain, secure] = [addressOf(id, 'kafka'), addressOf(id, 'secure-kafka')];
        if (tls !== undefined) return { 'listener.kafka': `PLAINTEXT://${plain},SSL://${secure}` };
        return knowsKafka ? { 'listener.kafka': plain } : {};
      },
    });
    return new RelevoSystem(cluster, tls !== undefined);
  }

  /** `options` are for `relevo bench produce`. */
  produce(load: Load, ...options: string[]): Promise<Figures> {
    return this.withTopic(load.replicas, (topic) => this.produceTo(topic, load, ...options));
  }

  produceTo(topic: string, load: Omit<Load, 'replicas'>, ...options: string[]): Promise<Figures> {
    return this.#bench(
      ['recordsPerS', 'mbPerS'],
      ...['produce', '--topic', topic, '--records', String(load.records)],
      ...['--record-bytes', String(load.recordBytes), ...options],
    );
  }

  async consume(records: number): Promise<Figures> {
    if (!this.#isFilled) {
      await this.createTopic(TOPIC_TO_READ, { replicas: 1 });
      await this.produceTo(TOPIC_TO_READ, { records, recordBytes: KIB });
      this.#isFilled = true;
    }
    const options = ['--topic', TOPIC_TO_READ, '--records', String(records)];
    return this.#bench(['recordsPerS', 'mbPerS'], 'consume', ...options);
  }

  endToEnd(records: number): Promise<Figures> {
    return this.withTopic(3, (topic) =>
      this.#bench(
        ['p50Ms', 'p99Ms'],
        ...['end-to-end', '--topic', topic, '--one-at-a-time', String(records)],
        ...['--record-bytes', String(LATENCY_RECORD_BYTES)],
      ),
    );
  }

  async withTopic(replicas: number, use: (topic: string) => Promise<Figures>): Promise<Figures> {
    const topic = `sdk-${this.#topics++}`;
    await this.createTopic(topic, { replicas });
    const figures = await use(topic);
    await this.deleteTopic(topic);
    return figures;
  }

  createTopic(
    topic: string,
    { partitions = PARTITIONS, replicas }: { partitions?: number; replicas: number },
  ): Promise<void> {
    return this.#change(({ admin }) =>
      admin.createTopic({ topic, partitions, replicationFactor: replicas }),
    );
  }

  deleteTopic(topic: string): Promise<void> {
    return this.#change(({ admin }) => admin.deleteTopic(topic, { purge: true }));
  }

  async #change(change: (relevo: Relevo) => Promise<unknown>): Promise<void> {
    const relevo = await Relevo.connect({ brokers: this.cluster.bootstrap });
    await change(relevo);
    await relevo.close();
    await untilQuiet(this.pids);
  }

  #bench(names: readonly string[], ...command: string[]): Promise<Figures> {
    return withCpu(this.pids, async () => {
      const figures = await cliBench(this.cluster, ...command);
      return Object.fromEntries(names.map((name) => [name, at(figures, name)]));
    });
  }
}
