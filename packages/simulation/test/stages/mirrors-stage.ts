/** Two simulated clusters, and a mirror named "old" from the first to the second. */
import { ERROR_CODE_TABLE } from '@relevo/base/errors';
import { MirrorSourceKafkaExtensionApi } from '@relevo/kafka-protocol/mirror-source-api';
import { KafkaMirrorSource } from '@relevo/mirrors/source/kafka-source';
import { expect, onTestFinished, vi } from 'vitest';
import { SimulatedObjectStore } from '@relevo/simulation/simulated-store';
import { SimulationWorld } from '@relevo/simulation/world';
import { Stage } from './archive-stage.ts';

export const ISOLATIONS = ['read_uncommitted', 'read_committed'] as const;

export async function recordsOf(
  { admin, relevo }: Stage,
  topic: string,
  isolation: (typeof ISOLATIONS)[number],
) {
  const ends = await admin.listOffsets({ topic, at: 'latest', isolation });
  const partitions = ends.map(({ partition, offset }) => ({ topic, partition, until: offset }));
  const records = [];
  for await (const one of relevo.consumer({ partitions, from: 'earliest', isolation })) {
    const { partition, offset, timestamp } = one;
    const [key, value] = [one.key, one.value].map((bytes) => bytes && String(bytes).trim());
    records.push({
      partition,
      offset,
      timestamp,
      key,
      value,
      headers: JSON.stringify(one.headers),
    });
  }
  return records.sort((a, b) => a.partition - b.partition || a.offset - b.offset);
}

/** Copies `in` to `out` exactly once, until `out` ends with `last`. */
export async function copyUntil(site: Stage, last: number) {
  const processor = site.relevo.processor({ group: 'copier', topics: ['in'], from: 'earliest' });
  const running = processor.run({
    handler: ({ value }, { send }) => send({ topic: 'out', partition: 0, value }),
  });
  for (let round = 0; round < 60 && (await site.read('out')).at(-1) !== last; round++)
    await site.world.sleep(200);
  await processor.close();
  await running;
}

export class MirrorStage {
  readonly world: SimulationWorld;
  readonly source: Stage;
  readonly target: Stage;

  constructor(source: Stage, target: Stage) {
    this.world = source.world;
    this.source = source;
    this.target = target;
  }

  get mirrors() {
    return this.target.admin.mirrors;
  }

  definition(options: object = {}) {
    const bootstrap = this.source.cluster.hosts.map((host) => `${host}:9092`);
    return { source: { bootstrap }, options: { topics: ['*'], refreshMs: 1000, ...options } };
  }

  create(options: object = {}) {
    return this.mirrors.create('old', this.definition(options));
  }

  /** Returns the first status of the topic that passes. */
  async until(topic: string, passes: (status) => boolean) {
    for (let round = 0; ; round++) {
      const mirror = await this.mirrors.status('old');
      const status = mirror.topics.find(({ name }) => name === topic);
      if (status !== undefined && passes(status)) return status;
      if (round === 200) throw new Error(`"${topic}" never passed: ${JSON.stringify(mirror)}`);
      await this.world.sleep(200);
    }
  }

  async untilCopied(topic: string) {
    const bounds = (at) =>
      this.source.admin.listOffsets({ topic, at, isolation: 'read_uncommitted' });
    const [starts, ends] = [await bounds('earliest'), await bounds('latest')];
    return this.until(topic, ({ partitions }) =>
      ends.every(
        ({ partition, offset }) =>
          partitions[partition]?.endOffset === offset &&
          partitions[partition].startOffset === starts[partition].offset,
      ),
    );
  }

  /** Waits until a failover would keep all that the source has now. */
  async untilMoment() {
    const { moment: before } = await this.mirrors.status('old');
    const times = new Set([before?.timeMs]);
    for (let round = 0; times.size < 3; round++) {
      const status = await this.mirrors.status('old');
      times.add(status.moment?.timeMs);
      if (round === 200) throw new Error(`no new moment: ${JSON.stringify(status)}`);
      await this.world.sleep(200);
    }
  }

  /** Makes the source follow the target. Returns the stage for that direction. */
  async rejoin(options: object = {}, endDrill = false) {
    const back = new MirrorStage(this.target, this.source);
    await back.mirrors.rejoin('old', back.definition(options), { execute: true, endDrill });
    return back;
  }

  /** Has the source delete what `write` adds before it is copied. The copy then reaches no later moment. */
  async stopCopy(topic: string, write = (): Promise<unknown> => this.source.write(topic, 0, 1)) {
    await this.mirrors.pause('old');
    await this.world.sleep(1000);
    await write();
    const [{ offset: before }] = await this.source.admin.listOffsets({ topic, at: 'latest' });
    await this.source.admin.deleteRecords({ topic, before });
    await this.mirrors.resume('old');
    await this.untilStopped(topic);
  }

  untilStopped(topic: string) {
    return this.until(topic, ({ state }) => state === 'stopped');
  }

  async expectEqual(topic: string) {
    for (const isolation of ISOLATIONS)
      expect(await recordsOf(this.target, topic, isolation)).toEqual(
        await recordsOf(this.source, topic, isolation),
      );
  }

  /** Writes a record at the source. The returned function ends its transaction. */
  async openTransaction(topic: string, transactionalId: string) {
    const producer = this.source.relevo.producer({ transactionalId });
    let end!: (commits: boolean) => void;
    let done!: Promise<unknown>;
    await new Promise<void>((written) => {
      done = producer
        .transaction(async (tx) => {
          await tx.send({ topic, partition: 0, key: 'open', value: '-1' });
          written();
          if (!(await new Promise((ended) => (end = ended)))) throw new Error('aborted');
        })
        .catch((error: unknown) => error);
    });
    return (commits: boolean) => (end(commits), done);
  }

  metric(name: string) {
    const { cluster } = this.target;
    const values = cluster.ids.flatMap((id) => [
      ...cluster.process(id).metrics.measured(`relevo_mirror_${name}`).values(),
    ]);
    return values.reduce((sum, value) => sum + value, 0);
  }

  /** Returns a function that joins the clusters again. */
  separate() {
    const cuts = this.target.cluster.hosts.map((host) =>
      this.world.cut(host, this.source.cluster.hosts),
    );
    return () => cuts.forEach((join) => join());
  }
}

export function startCluster(
  world: SimulationWorld,
  name: string,
  brokers: number,
  settings = {},
  store = new SimulatedObjectStore(world),
) {
  return new Stage(
    world,
    store,
    {
      'archive.store': '',
      'listener.kafka': '{host}:9092',
      'default.replication.factor': `${brokers}`,
      ...settings,
    },
    name,
    brokers,
  ).start();
}

/** Makes the source look like Kafka, or like Relevo before 0.3, which mark no moments. */
function hideSourceExtension() {
  const call = Reflect.get(KafkaMirrorSource.prototype, 'call');
  const spy = vi.spyOn(KafkaMirrorSource.prototype, 'call').mockImplementation(function (...args) {
    if (args[1] !== MirrorSourceKafkaExtensionApi) return call.apply(this, args);
    return Promise.resolve({ errorCode: ERROR_CODE_TABLE.UNSUPPORTED_VERSION.number });
  });
  onTestFinished(() => spy.mockRestore());
}

export function mirrored(
  run: (stage: MirrorStage) => Promise<void>,
  {
    seed = 1,
    sourceBrokers = 1,
    targetBrokers = 1,
    source = {},
    target = {},
    hasMoments = true,
  } = {},
) {
  if (!hasMoments) hideSourceExtension();
  const world = new SimulationWorld({ seed, limitMs: 600_000 });
  return world.run(async () => {
    const clusters = await Promise.all([
      startCluster(world, 'source', sourceBrokers, source),
      startCluster(world, 'target', targetBrokers, target),
    ]);
    await run(new MirrorStage(...clusters));
  });
}
