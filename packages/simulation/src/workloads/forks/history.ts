/** One history of a cluster whose disks are forked: its nodes, its client, and what it has been promised. */
import { defined } from '@relevo/base/assert';
import type { BackupsAdmin, Relevo, TopicConfig } from '@relevo/client';
import { assertInSimulation } from '../../cluster/run.ts';
import { LIVENESS_TIMEOUT_MS } from '../../cluster/simulated-cluster.ts';
import type { SimulatedCluster } from '../../cluster/simulated-cluster.ts';
import { killNodesAtOnce } from '../../faults/outages.ts';
import { bootSimulatedClient } from '../workload.ts';

const FOREVER = { 'retention.ms': -1 };
const TIERED = { ...FOREVER, 'remote.storage.enable': true, 'local.retention.ms': 1 };
/** The original needs all records of `events` and `users`. It may erase `scratch`. */
export const TOPICS: Readonly<Record<Topic, TopicConfig>> = {
  events: TIERED,
  users: FOREVER,
  scratch: TIERED,
};
export const NEEDED_TOPICS = ['events', 'users'] as const;
const RECORD_BYTES = 300;
const READ_MS = 15_000;

type Topic = 'events' | 'users' | 'scratch';

/** A restore point, with the number of records that each topic had. */
export interface Point {
  readonly id: string;
  readonly timeMs: number;
  readonly counts: Readonly<Record<Topic, number>>;
}

export class History {
  readonly name: string;
  readonly cluster: SimulatedCluster;
  readonly counts: Record<Topic, number> = { events: 0, users: 0, scratch: 0 };
  readonly points: Point[] = [];
  #client: Relevo | undefined;
  #restores = 0;

  /** `name` is also the host of its client, and begins each of its records. */
  constructor(name: string, cluster: SimulatedCluster) {
    this.name = name;
    this.cluster = cluster;
  }

  get isUp(): boolean {
    return this.#client !== undefined;
  }

  get client(): Relevo {
    return defined(this.#client, 'the client of a running cluster');
  }

  get backups(): BackupsAdmin {
    return this.client.admin.backups;
  }

  async start(): Promise<void> {
    const { cluster, name } = this;
    if (this.isUp) return;
    cluster.world.note('plan', name, 'starts');
    await cluster.start();
    this.#client = await bootSimulatedClient(cluster.world, name, cluster.addresses);
  }

  /** Cuts the power of all nodes, which also empties their caches. */
  async stop(): Promise<void> {
    const { cluster, name } = this;
    if (!this.isUp) return;
    cluster.world.note('plan', name, 'stops');
    this.#client = undefined;
    await cluster.world.process(name).kill({ unsynced: 'lose' });
    await killNodesAtOnce(cluster, cluster.ids, 'lose');
  }

  async write(topic: Topic, count: number): Promise<void> {
    const producer = this.client.producer({ compression: 'none' });
    const sends = Array.from({ length: count }, () =>
      producer.send({ topic, value: `${this.name} ${this.counts[topic]++}`.padEnd(RECORD_BYTES) }),
    );
    await Promise.all(sends);
    await producer.close();
  }

  async makePoint(): Promise<Point> {
    const { id, timeMs } = await this.backups.create();
    const point = { id, timeMs, counts: { ...this.counts } };
    this.points.push(point);
    return point;
  }

  /** Fails unless this cluster's `topic` has exactly the first `count` records that `writer` has written. */
  async checkRecords(topic: string, writer: History, count: number): Promise<void> {
    const { client, cluster } = this;
    const values: string[] = [];
    const read = async (): Promise<void> => {
      const ends = await client.admin.listOffsets({ topic, at: 'latest' });
      const partitions = ends.map(({ partition, offset }) => ({ topic, partition, until: offset }));
      for await (const { value } of client.consumer({ partitions, from: 'earliest' }))
        values.push(String(value).trimEnd());
    };
    await cluster.world.within(`B4: ${this.name} reads ${topic}`, READ_MS, read());
    assertInSimulation(
      values.length === count && values.every((value, at) => value === `${writer.name} ${at}`),
      `B4: ${this.name} should read ${count} records of ${writer.name} in ${topic}, but reads: ${values.join(', ')}`,
    );
  }

  /** Fails unless a point of this cluster gives each topic back. */
  async checkTopicRestores({ id, counts }: Point): Promise<void> {
    for (const topic of NEEDED_TOPICS) {
      const as = `${topic}-${this.#restores++}`;
      await promised(this.backups.restoreTopic(id, { topic, as, timeoutMs: READ_MS }));
      await this.checkRecords(as, this, counts[topic]);
    }
  }

  /** Fails unless this empty cluster finds all `points` of `writer` intact, and can restore `chosen`. */
  async checkClusterRestore(
    writer: History,
    points: Iterable<Point>,
    chosen: Point,
  ): Promise<void> {
    const within = { timeoutMs: LIVENESS_TIMEOUT_MS };
    for (const { id } of points) {
      const { problems } = await promised(this.backups.verify(id, within));
      assertInSimulation(problems.length === 0, `B4: the point ${id} is damaged: ${problems[0]}`);
    }
    const { topics } = await promised(this.backups.restoreCluster(chosen.id, within));
    for (const topic of NEEDED_TOPICS) {
      const isBack = topics.some((one) => one.topic === topic);
      assertInSimulation(isBack, `B4: the point ${chosen.id} has lost ${topic}`);
      await this.checkRecords(topic, writer, chosen.counts[topic]);
    }
  }
}

const promised = <Result>(call: Promise<Result>): Promise<Result> =>
  call.catch((cause: unknown) => {
    throw new Error(`B4: a point cannot be used: ${String(cause)}`, { cause });
  });
