/** Brokers as in production, and workers of the queue "crew" on the topic "jobs", in a simulated world. */
import type { InjectableIoPorts } from '@relevo/base/ports';
import { Relevo, serializers } from '@relevo/client';
import type { Job, Queue, QueueOptions, Receipt } from '@relevo/client';
import type { NodeStartOptions } from '@relevo/server/node-types';
import type { Authorizer } from '@relevo/services/core/access';
import { SimulatedCluster } from '@relevo/simulation/simulated-cluster';
import { simulatedCodecs } from '@relevo/simulation/simulated-codecs';
import type { SimulatedProcess } from '@relevo/simulation/simulated-process';
import { bootSimulatedClient } from '@relevo/simulation/workload';
import { SimulationWorld } from '@relevo/simulation/world';
import { upTo } from '../group/group-world.ts';

type Text = string | null;
export type TextJob = Job<Text, Text>;

export interface Worker {
  readonly name: string;
  readonly client: Relevo;
  readonly queue: Queue<Text, Text>;
  readonly process: SimulatedProcess;
  readonly sleep: (ms: number) => Promise<void>;
  /** The next job of its loop. */
  readonly next: () => Promise<TextJob>;
}

export class QueueWorld {
  readonly world: SimulationWorld;
  readonly cluster: SimulatedCluster;
  readonly client: Relevo;
  readonly queues: Relevo['admin']['queues'];
  /** The jobs that `work` has started. */
  readonly started: { readonly by: string; readonly job: TextJob; readonly atMs: number }[] = [];
  /** The rights that no client has, such as `read topic jobs`. */
  readonly refused: Set<string>;

  constructor(
    world: SimulationWorld,
    cluster: SimulatedCluster,
    client: Relevo,
    refused: Set<string>,
  ) {
    this.refused = refused;
    this.world = world;
    this.cluster = cluster;
    this.client = client;
    this.queues = client.admin.queues;
  }

  async worker(
    name: string,
    options: Partial<QueueOptions<Text, Text>> = {},
    own: Partial<InjectableIoPorts> = {},
  ): Promise<Worker> {
    const process = this.world.process(name);
    const ports = await new Promise<InjectableIoPorts>((resolve) => process.boot(resolve));
    const client = await Relevo.over(
      { ...ports, codecs: simulatedCodecs, ...own },
      { brokers: this.cluster.addresses, clientId: name },
    );
    const { string } = serializers;
    const queue = client.queue({
      group: 'crew',
      topics: ['jobs'],
      key: string,
      value: string,
      ...options,
    });
    const loop = queue[Symbol.asyncIterator]();
    const next = async (): Promise<TextJob> => {
      const { value } = await loop.next();
      if (value === undefined) throw new Error(`the loop of ${name} has ended`);
      return value;
    };
    const sleep = (ms: number): Promise<void> =>
      new Promise((resolve) => void ports.timers.after(ms, resolve));
    return { name, client, queue, process, sleep, next };
  }

  work({ name, queue }: Worker, handler: (job: TextJob) => unknown = () => undefined): void {
    queue
      .run({
        handler: (job) => {
          this.started.push({ by: name, job, atMs: this.world.nowMs });
          return handler(job);
        },
      })
      .catch((error: Error) => this.world.fail(error));
  }

  /** Writes the values 0 to `count - 1`, to the partitions in turn. */
  async write(count: number, topic = 'jobs'): Promise<readonly Receipt[]> {
    const { partitions } = await this.client.admin.describeTopic(topic);
    return this.client.producer().send(
      upTo(count).map((n) => ({
        topic,
        partition: n % partitions.length,
        key: `k${n % 4}`,
        value: String(n),
      })),
    );
  }

  async untilStarted(count: number): Promise<void> {
    await this.world.until(
      `${count} jobs are started`,
      () => this.started.length >= count,
      60_000,
      () => `${this.started.length} are`,
    );
  }

  async lag(): Promise<number> {
    const { partitions } = await this.queues.describe('crew');
    return partitions.reduce((sum, { lag = NaN }) => sum + lag, 0);
  }

  resetConnections({ name }: Worker): void {
    for (const host of this.cluster.hosts) this.world.network.breakConnections(name, host);
  }

  /** Nothing that the brokers send reaches the worker any more. */
  deafen({ name }: Worker): void {
    for (const host of this.cluster.hosts) this.world.network.setBlocked(host, name, true);
  }
}

/** The topic "jobs" has two partitions, and "failed" has one. One broker is faster than three. */
export const queueScenario =
  (
    run: (scene: QueueWorld) => Promise<void>,
    brokers: 1 | 3 = 1,
    more: Readonly<Record<string, string>> = {},
    optionsOf: (broker: number) => NodeStartOptions = () => ({}),
  ) =>
  async (): Promise<void> => {
    const world = new SimulationWorld({ seed: 7, limitMs: 300_000 });
    await world.run(async () => {
      const settings = {
        'offsets.topic.num.partitions': '1',
        'offsets.retention.minutes': '1',
        'offsets.retention.check.interval.ms': '5000',
        'share.coordinator.state.topic.num.partitions': '1',
        'default.replication.factor': String(brokers),
        'min.insync.replicas': brokers === 1 ? '1' : '2',
        ...more,
      };
      const refused = new Set<string>();
      const authorizer: Authorizer = { allows: (_, ...right) => !refused.has(right.join(' ')) };
      const cluster = new SimulatedCluster(world, {
        brokers,
        settings: () => settings,
        startOptions: (id) => ({ authorizer, ...optionsOf(id) }),
      });
      cluster.bootAll();
      const client = await bootSimulatedClient(world, 'admin', cluster.addresses);
      await client.admin.createTopic({ topic: 'jobs', partitions: 2 });
      await client.admin.createTopic({ topic: 'failed', partitions: 1 });
      await run(new QueueWorld(world, cluster, client, refused));
    });
  };
