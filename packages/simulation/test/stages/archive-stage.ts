/** Simulated clusters around one store, with sizes and periods so small that everything happens within seconds. */
import type { ArchiveCipher } from '@relevo/base/object-store';
import type { Relevo, TopicConfig } from '@relevo/client';
import { SimulatedCluster } from '@relevo/simulation/simulated-cluster';
import { SimulatedObjectStore } from '@relevo/simulation/simulated-store';
import { bootSimulatedClient } from '@relevo/simulation/workload';
import { SimulationWorld } from '@relevo/simulation/world';

type Settings = Record<string, string>;

const SMALL = {
  'offsets.topic.num.partitions': '1',
  'transaction.state.log.num.partitions': '1',
  'log.retention.check.interval.ms': '500',
  'log.cleaner.backoff.ms': '200',
  'archive.range.bytes': '4096',
  'archive.gc.interval.ms': '3000',
  'backup.interval.ms': '0',
};

export const TIERED = { 'remote.storage.enable': true, 'local.retention.ms': 1 };

export const numbers = (from: number, to: number) =>
  Array.from({ length: to - from }, (_, at) => from + at);

const inverted = (bytes: Uint8Array) => bytes.map((byte) => ~byte);
const INVERTING = { encrypt: inverted, decrypt: inverted };

export class Stage {
  readonly world: SimulationWorld;
  readonly store: SimulatedObjectStore;
  readonly cluster: SimulatedCluster;
  readonly settings: Settings;
  relevo!: Relevo;
  producer!: ReturnType<Relevo['producer']>;

  constructor(
    world: SimulationWorld,
    store: SimulatedObjectStore,
    settings: Settings,
    name: string,
    brokers = 3,
    cipher: ArchiveCipher | undefined = 'archive.secret.file' in settings ? INVERTING : undefined,
  ) {
    this.world = world;
    this.store = store;
    this.settings = { ...SMALL, ...settings };
    const settingsOf = (id: number) =>
      Object.fromEntries(
        Object.entries(this.settings).map(([key, value]) => [
          key,
          value.replace('{host}', `${name}-${id}`),
        ]),
      );
    const options = { store, name, brokers, cipher, settings: settingsOf };
    this.cluster = new SimulatedCluster(world, options);
  }

  get admin() {
    return this.relevo.admin;
  }

  get backups() {
    return this.admin.backups;
  }

  async start() {
    const { world, cluster } = this;
    await cluster.start();
    this.relevo = await bootSimulatedClient(world, `client-${cluster.name}`, cluster.addresses);
    this.producer = this.relevo.producer({ compression: 'none', receiptTokens: true });
    await world.sleep(500);
    return this;
  }

  /** An empty cluster with the same store. */
  another(name: string, brokers: number, settings: Settings = {}) {
    return new Stage(
      this.world,
      this.store,
      { ...this.settings, ...settings },
      name,
      brokers,
    ).start();
  }

  /** Broker 0 leads all partitions. */
  create(topic: string, config: TopicConfig = TIERED, partitions = 1) {
    const assignment = numbers(0, partitions).map(() => [...this.cluster.ids]);
    return this.admin.createTopic({ topic, config, assignment });
  }

  /** Records of 200 bytes with these numbers, five in a batch. */
  async write(
    topic: string,
    from: number,
    to: number,
    more: (value: number) => object = () => ({}),
  ) {
    const receipts = [];
    for (let at = from; at < to; at += 5) {
      const sent = numbers(at, Math.min(at + 5, to)).map((value) =>
        this.producer.send({ topic, partition: 0, value: `${value}`.padEnd(200), ...more(value) }),
      );
      receipts.push(...(await Promise.all(sent)));
    }
    return receipts;
  }

  /** All committed records. */
  async records(topic: string) {
    const isolation = 'read_committed';
    const ends = await this.admin.listOffsets({ topic, at: 'latest', isolation });
    const partitions = ends.map(({ partition, offset }) => ({ topic, partition, until: offset }));
    const records = [];
    for await (const record of this.relevo.consumer({ partitions, from: 'earliest', isolation }))
      records.push(record);
    return records;
  }

  async read(topic: string) {
    return (await this.records(topic)).map(({ value }) => Number(String(value)));
  }

  /** The leader of a partition. */
  led(topic: string, partition = 0) {
    for (const id of this.cluster.ids) {
      const parts = this.cluster.parts(id);
      const at = { topicId: parts?.image().topicsByName.get(topic)?.id ?? '', partition };
      if (parts?.partitions.led(at)) return { id, at, io: parts.partitions };
    }
    throw new Error(`${topic}-${partition} has no leader`);
  }

  async offset(topic: string, spec: string | number, partition = 0) {
    const { at, io } = this.led(topic, partition);
    const [found] = await io.offsetsFor([{ ...at, leaderEpoch: -1, spec: spec as number }]);
    return found.kind === 'found' ? found.offset : found.code;
  }

  /** Waits until the disk has no records of the partition. */
  async untilRemote(topic: string, partition = 0) {
    const offset = (spec: string) => this.offset(topic, spec, partition);
    do await this.world.sleep(500);
    while ((await offset('earliestLocal')) !== (await offset('latest')));
  }

  /** Also empties the caches. */
  async restart() {
    for (const id of this.cluster.ids) await this.cluster.process(id).kill({ unsynced: 'lose' });
    await this.cluster.start();
    await this.world.sleep(4000);
  }
}

export function staged(settings: Settings, run: (stage: Stage) => Promise<void>, seed = 1) {
  const world = new SimulationWorld({ seed, limitMs: 300_000 });
  const stage = new Stage(world, new SimulatedObjectStore(world), settings, 'first');
  return world.run(async () => run(await stage.start()));
}
