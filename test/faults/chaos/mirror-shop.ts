/** The topics and applications that move from Kafka to Relevo. Only their address changes. */
import { appendFileSync, mkdtempSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { createTopic } from '../../bench/kafka-admin.ts';
import { kafkaClassPath } from '../../bench/kafka.ts';
import { QUICK_JAVA } from '../../interop/install.ts';
import { LineProcess } from '../../lib/line-process.ts';
import { Fleet } from './fleet.ts';
import type { Logs } from './mirror-checker.ts';
import { withJava, withLibrdkafka } from './programs.ts';

export const APPLICATIONS = ['java', 'librdkafka', 'streams'] as const;
/** Sessions and transactions of the applications expire after this time. */
export const SESSION_MS = 10_000;
const PARTITIONS = 3;

/** Until `age`, compaction also removes tombstones and transaction markers. */
const COMPACTED = { 'cleanup.policy': 'compact', 'segment.ms': '2000', 'delete.retention.ms': '1' };
const TOPICS: Record<string, Record<string, string>> = {
  none: {},
  gzip: {},
  snappy: {},
  lz4: {},
  zstd: {},
  orders: {},
  'by-java': {},
  'by-librdkafka': {},
  'by-streams': {},
  trimmed: { 'message.timestamp.type': 'LogAppendTime' },
  prices: { ...COMPACTED, 'min.cleanable.dirty.ratio': '0.01' },
  stock: { ...COMPACTED, 'min.cleanable.dirty.ratio': '0.01' },
};

export class Shop {
  readonly #directory: string;
  readonly #java: LineProcess;
  readonly #commands = { java: withJava('Processor'), librdkafka: withLibrdkafka('processor.py') };
  #fleets: Fleet[] = [];

  constructor(directory: string) {
    this.#directory = directory;
    const [program, ...options] = QUICK_JAVA;
    const libraries = `${kafkaClassPath()}:${kafkaClassPath('kafka-mirrors')}`;
    const file = join(import.meta.dirname, 'programs', 'MovingShop.java');
    const main = ['-cp', libraries, file, join(directory, 'receipts')];
    this.#java = new LineProcess(program, [...options, '-Xmx2g', '-Dlog4j2.level=warn', ...main], {
      onErrors: (text) => appendFileSync(join(directory, 'shop.log'), text),
    });
  }

  async createTopics(brokers: string): Promise<void> {
    for (const [topic, settings] of Object.entries(TOPICS)) {
      const configs = Object.entries(settings).map(([name, value]) => ({ name, value }));
      const size = { numPartitions: PARTITIONS, replicationFactor: 3 };
      await createTopic(brokers, { name: `shop-${topic}`, ...size, configs });
    }
  }

  run(command: 'write' | 'stop-writing' | 'age' | 'transactions', brokers = ''): Promise<string> {
    return this.#java.ask(`${command} ${brokers}`);
  }

  /** Kafka Streams gets an empty directory, so it must restore its state from the changelog. */
  async startApplications(brokers: string): Promise<void> {
    const directory = mkdtempSync(join(this.#directory, 'applications-'));
    this.#fleets = Object.entries(this.#commands).map(([name, start]) => {
      const args = [brokers, 'shop-orders', `shop-by-${name}`, name, String(SESSION_MS), name];
      return new Fleet({ name, size: 1, directory, command: () => [...start, ...args] });
    });
    await this.#java.ask(`count ${brokers} ${directory}`);
  }

  /** The two groups are killed, and may leave transactions open. */
  async stopApplications(): Promise<void> {
    await Promise.all(this.#fleets.map((fleet) => fleet.stop()));
    await this.#java.ask('stop-counting');
  }

  async read(brokers: string, level: 'committed' | 'uncommitted', topics = '.*'): Promise<Logs> {
    return JSON.parse(await this.#java.ask(`read ${brokers} read_${level} shop-(${topics})`));
  }

  /** Returns `topic/partition offset value` for each acknowledged record, including aborted ones. */
  receipts(): string[] {
    return readFileSync(join(this.#directory, 'receipts'), 'utf8').split('\n').slice(0, -1);
  }

  async end(): Promise<void> {
    this.#java.signal('SIGKILL');
    await Promise.all([this.#java.ended(), ...this.#fleets.map((fleet) => fleet.stop())]);
  }
}
