/** Brokers as in production, and instances of a service that share the topic "orders", in a simulated world. */
import type { InjectableIoPorts } from '@relevo/base/ports';
import { Relevo, RelevoError, serializers } from '@relevo/client';
import type { ConsumedRecord, GroupConsumer, GroupConsumerOptions } from '@relevo/client';
import { simulatedCodecs } from '@relevo/simulation/simulated-codecs';
import { SimulatedCluster } from '@relevo/simulation/simulated-cluster';
import type { SimulatedProcess } from '@relevo/simulation/simulated-process';
import { bootSimulatedClient } from '@relevo/simulation/workload';
import { SimulationWorld } from '@relevo/simulation/world';

type Text = string | null;
type Options = Partial<GroupConsumerOptions<Text, Text>>;

const RESET_MS = 0.3;

export interface Read {
  readonly by: string;
  readonly partition: number;
  readonly offset: number;
  readonly value: Text;
  readonly atMs: number;
}

export interface Instance {
  readonly name: string;
  readonly client: Relevo;
  readonly consumer: GroupConsumer<Text, Text>;
  readonly process: SimulatedProcess;
  /** Stands still while the process is frozen. */
  readonly sleep: (ms: number) => Promise<void>;
  /** Blocks the event loop of the process. */
  readonly compute: (ms: number) => void;
  /** What its callbacks were told: `onAssigned 0,1: reason`. */
  readonly told: string[];
}

export class GroupWorld {
  readonly world: SimulationWorld;
  readonly cluster: SimulatedCluster;
  /** All records that instances got, in order. */
  readonly reads: Read[] = [];
  readonly admin: Relevo;
  /** The instance that got each partition last. No other may read it. */
  readonly owners = new Map<number, string>();

  constructor(world: SimulationWorld, cluster: SimulatedCluster, admin: Relevo) {
    this.world = world;
    this.cluster = cluster;
    this.admin = admin;
  }

  async instance(
    name: string,
    options: Options = {},
    more: Partial<InjectableIoPorts> = {},
  ): Promise<Instance> {
    const process = this.world.process(name);
    const ports = await new Promise<InjectableIoPorts>((resolve) => process.boot(resolve));
    const connection = {
      brokers: this.cluster.addresses,
      connectTimeoutMs: 60_000,
      waitForBrokers: true,
    };
    const client = await Relevo.over({ ...ports, ...more, codecs: simulatedCodecs }, connection);
    const sleep = (ms: number): Promise<void> =>
      new Promise((resolve) => void ports.timers.after(ms, resolve));
    const compute = (ms: number): void => {
      process.cpuNsPerByte = ms * 1e6;
      ports.crc32c(new Uint8Array(1));
      process.cpuNsPerByte = 0;
    };
    const told: string[] = [];
    const tell =
      (what: string) =>
      ({
        partitions,
        reason,
      }: {
        partitions: readonly { partition: number }[];
        reason: string;
      }) => {
        const numbers = partitions.map(({ partition }) => partition).toSorted((a, b) => a - b);
        told.push(`${what} ${numbers.join()}: ${reason}`);
        if (what !== 'assigned') return;
        for (const { partition } of partitions) this.owners.set(partition, name);
      };
    const consumer = client.consumer({
      group: 'billing',
      topics: ['orders'],
      from: 'earliest',
      key: serializers.string,
      value: serializers.string,
      onAssigned: tell('assigned'),
      onRevoked: tell('revoked'),
      onLost: tell('lost'),
      ...options,
    });
    return { name, client, consumer, process, sleep, compute, told };
  }

  /** Reads until the consumer is closed, and works this long on each record. */
  async readAll({ name, consumer, sleep }: Instance, workMs = 0): Promise<void> {
    for await (const record of consumer) {
      const owner = this.owners.get(record.partition);
      if (owner !== name) {
        this.world.fail(
          new Error(`${name} got ${record.offset} of ${record.partition}, which ${owner} has`),
        );
      }
      this.note(name, record);
      if (workMs > 0) await sleep(workMs);
    }
  }

  note(by: string, { partition, offset, value }: ConsumedRecord<Text, Text>): void {
    this.reads.push({ by, partition, offset, value, atMs: this.world.nowMs });
  }

  /** Resets the connections of an instance, and lets it open no others. The result ends this. */
  async cut({ name }: Instance): Promise<() => void> {
    const { hosts } = this.cluster;
    const { network } = this.world;
    const set = (isBlocked: boolean): void => {
      for (const host of hosts) {
        network.setBlocked(name, host, isBlocked);
        network.setBlocked(host, name, isBlocked);
      }
    };
    // With a random delay, a reset could be too late, or a new connection in time.
    for (const host of hosts) {
      const [one, other] = [network.host(name), network.host(host)];
      for (const link of [network.link(one, other), network.link(other, one)])
        link.profile = { ...link.profile, minMs: RESET_MS / 2, meanMs: 0.001 };
    }
    for (const host of hosts) network.breakConnections(name, host);
    // The resets arrive, but nothing after them.
    await this.world.sleep(RESET_MS);
    set(true);
    return () => set(false);
  }

  /** Writes the values `from` to `to - 1` to partition (value modulo count). */
  async write(from: number, to: number, partitions = 4): Promise<void> {
    const producer = this.admin.producer();
    const records = Array.from({ length: to - from }, (_, index) => ({
      topic: 'orders',
      partition: (from + index) % partitions,
      key: `k${(from + index) % 10}`,
      value: String(from + index),
    }));
    await producer.send(records);
    await producer.close();
  }

  values(by?: string): number[] {
    const found = this.reads.filter((read) => by === undefined || read.by === by);
    return found.map(({ value }) => Number(value)).toSorted((a, b) => a - b);
  }

  async untilRead(count: number, withinMs = 30_000): Promise<void> {
    const seen = (): number => new Set(this.reads.map(({ value }) => value)).size;
    const why = (): string => `${seen()} of ${count} values were read`;
    await this.world.until('all values are read', () => seen() >= count, withinMs, why);
  }

  async untilAssigned(instances: readonly Instance[], count: number): Promise<void> {
    const counts = (): number[] => instances.map(({ consumer }) => consumer.assignment().length);
    const isShared = (): boolean =>
      counts().reduce((sum, each) => sum + each, 0) === count && !counts().includes(0);
    await this.world.until('partitions are shared out', isShared, 60_000, () => counts().join());
  }
}

/** Runs a scenario with the topic "orders" with four partitions. One broker is faster than three. */
export function groupScenario(
  run: (scene: GroupWorld) => Promise<void>,
  {
    brokers = 1,
    seed = 7,
    limitMs = 900_000,
    settings,
  }: {
    readonly brokers?: 1 | 3;
    readonly seed?: number;
    readonly limitMs?: number;
    readonly settings?: Readonly<Record<string, string>>;
  } = {},
): () => Promise<void> {
  return async () => {
    const world = new SimulationWorld({ seed, limitMs });
    await world.run(async () => {
      const few = {
        'offsets.topic.num.partitions': '3',
        'group.consumer.session.timeout.ms': '10000',
        'default.replication.factor': String(brokers),
        'min.insync.replicas': brokers === 1 ? '1' : '2',
        ...settings,
      };
      const cluster = new SimulatedCluster(world, { brokers, settings: () => few });
      cluster.bootAll();
      const admin = await bootSimulatedClient(world, 'admin', cluster.addresses);
      await admin.admin.createTopic({ topic: 'orders', partitions: 4 });
      await run(new GroupWorld(world, cluster, admin));
    });
  };
}

export const upTo = (end: number): number[] => Array.from({ length: end }, (_, index) => index);

/** `ok`, or the code of the error. */
export const outcomeOf = (call: Promise<unknown>): Promise<string> =>
  call.then(
    () => 'ok',
    (error: unknown) => (error instanceof RelevoError ? error.code : String(error)),
  );
