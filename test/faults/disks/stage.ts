/** What all scenarios share: three brokers, their recorded loads, and the final checks. */
import { spawnSync } from 'node:child_process';
import { cpSync, statSync } from 'node:fs';
import { join } from 'node:path';
import { Relevo } from '@relevo/client';
import { LONG_TIMEOUTS, TestCluster, nowMs, type ClusterOptions } from '../../lib/cluster.ts';
import { RecordedLoad } from '../../lib/recorded-load.ts';
import { DEADLINE_MS, until } from '../../lib/wait.ts';
import { untilHandedBack } from '../../lib/workload.ts';

/** Small segments and short pauses, so that files are often created, replaced and removed. */
const SETTINGS = {
  ...LONG_TIMEOUTS,
  'log.segment.bytes': 65_536,
  'log.cleaner.backoff.ms': 100,
  'leader.handback.delay.ms': 100,
};
const PARTITIONS = 3;

export class Stage {
  readonly cluster: TestCluster;
  readonly problems: string[] = [];
  readonly figures: Record<string, number> = {};
  readonly #loads = new Map<string, RecordedLoad>();
  #relevo: Relevo | undefined;

  private constructor(cluster: TestCluster) {
    this.cluster = cluster;
  }

  /** Broker n will keep its data below `disks/n`. */
  static async create(disks: string, settings: ClusterOptions['settings']): Promise<Stage> {
    const settingsOf = (id: number) => ({ 'log.dir': join(disks, String(id), 'relevo', 'data') });
    return new Stage(
      await TestCluster.create({ settings: { ...SETTINGS, ...settings }, settingsOf }),
    );
  }

  get relevo(): Relevo {
    if (this.#relevo === undefined) throw new Error('the cluster is not running: call start first');
    return this.#relevo;
  }

  /** Starts the brokers, and a topic with a load for each replication factor. */
  async start(replicationFactors: readonly number[]): Promise<void> {
    const { bootstrap, directory } = this.cluster;
    this.startBrokers();
    await this.cluster.ready();
    this.#relevo = await Relevo.connect({ brokers: bootstrap, logLevel: 'error' });
    for (const replicationFactor of replicationFactors) {
      const topic = `copies-${replicationFactor}`;
      await this.relevo.admin.createTopic({ topic, partitions: PARTITIONS, replicationFactor });
      const load = new RecordedLoad({
        bootstrap,
        topic,
        partitions: PARTITIONS,
        producers: 2,
        consumers: 1,
        // Each batch spans several sectors, so it can be torn.
        ratePerSecond: 20,
        fillerBytes: 1000,
        endsEveryMs: 100,
        logLevel: 'error',
        historyPath: join(directory, `${topic}.jsonl`),
      });
      this.#loads.set(topic, load);
      await load.start();
    }
  }

  /** Starts those that are not running. */
  startBrokers(): void {
    for (const broker of this.cluster.brokers) if (!broker.running) broker.start();
  }

  /** Waits until each partition has acknowledged a record that is sent from now on. */
  async untilAcknowledged(): Promise<void> {
    const sinceMs = nowMs();
    for (const [topic, load] of this.#loads) {
      await until(
        `each partition of ${topic} to acknowledge`,
        () => load.sentAndAckedSince(sinceMs),
        {
          state: () => ({ running: this.cluster.brokers.map(({ running }) => running) }),
        },
      );
    }
  }

  /** Waits until all brokers are ready, and all replicas are in sync. Returns how long that took, ms. */
  async untilHealthy(): Promise<number> {
    const startMs = nowMs();
    await this.cluster.ready();
    await untilHandedBack(this.relevo, DEADLINE_MS);
    return Math.round(nowMs() - startMs);
  }

  async stopSending(): Promise<void> {
    for (const load of this.#loads.values()) await load.stopSending();
  }

  count(figure: string, by = 1): void {
    this.figures[figure] = (this.figures[figure] ?? 0) + by;
  }

  /** Ends the loads, and returns the anomalies of their histories. */
  async anomalies(): Promise<string[]> {
    await this.stopSending();
    const found: string[] = [];
    for (const [topic, load] of this.#loads) {
      const anomalies = await load.finish();
      for (const text of [...anomalies, ...load.consumerErrors]) found.push(`${text} (${topic})`);
      for (const outcome of ['acknowledged', 'unknown', 'failed'] as const) {
        this.count(`${outcome}Records`, load.history.count(outcome));
      }
    }
    return found;
  }

  /** Checks the histories, stops the brokers, and checks the files of every replica. */
  async verify(): Promise<void> {
    await this.untilHealthy();
    for (const anomaly of await this.anomalies()) this.problems.push(anomaly);
    const { brokers, cli } = this.cluster;
    await Promise.all(brokers.map((broker) => broker.kill()));
    for (const { id, directory } of brokers) {
      const { status, stdout, stderr } = spawnSync(
        process.execPath,
        [cli, 'log', 'verify', directory],
        { encoding: 'utf8' },
      );
      if (status !== 0) this.problems.push(`log verify of broker ${id}: ${stdout}${stderr}`);
    }
    this.problems.push(...this.logged(/^crashed/));
  }

  /** The brokers' log lines with such an event. */
  logged(events: RegExp): string[] {
    return this.cluster.brokers.flatMap((broker) =>
      broker
        .logLines()
        .filter(({ event }) => events.test(event))
        .map((line) => `broker ${broker.id} logged ${JSON.stringify(line)}`),
    );
  }

  /** Copies the data next to the logs, because the disks vanish with this process. */
  keepData(): void {
    for (const { id, directory } of this.cluster.brokers) {
      const filter = (path: string): boolean =>
        statSync(path, { throwIfNoEntry: false })?.isSocket() === false;
      cpSync(directory, join(this.cluster.directory, `broker-${id}`), { recursive: true, filter });
    }
  }
}
