/** Many consumers that ask for much, and read slowly or not at all, beside two that read fast. */
import { randomBytes } from 'node:crypto';
import { readFileSync } from 'node:fs';
import type { Duplex } from 'node:stream';
import { BATCH_BYTES_MAX } from '@relevo/base/limits';
import type { Transport } from '@relevo/base/ports';
import { Relevo } from '@relevo/client';
import { FetchApi, MetadataApi } from '@relevo/kafka-protocol/gen/apis';
import { metadataRequest } from '@relevo/kafka-protocol/gen/metadata-request';
import { BatchBuilder, NO_HEADERS } from '@relevo/record/batch-builder';
import { endOffsetOf } from '@relevo/record/validate';
import { compressionCodecs } from '@relevo/runtime/compression';
import { crc32c } from '@relevo/runtime/crc32c';
import { LONG_TIMEOUTS, TestCluster, nowMs } from '../../lib/cluster.ts';
import type { BrokerProcess } from '../../lib/cluster.ts';
import { chosen } from '../../lib/command.ts';
import type { Figures } from '../../lib/figures.ts';
import { GREEDY_READERS, kafkaFetchOf, readBuffered } from '../../lib/greedy-readers.ts';
import type { Wanted } from '../../lib/greedy-readers.ts';
import { KafkaConnection } from '../../lib/kafka-connection.ts';
import { consumeRaw, produceRaw } from '../../lib/raw-records.ts';
import { pause, until } from '../../lib/wait.ts';

const CAP_MIB = 1024;
const FILL_MS = 60_000;
const FAST_DEADLINE_MS = 90_000;
/** MQTT reads this topic by default. */
const topic = 'mqtt';

/** `records` are in a batch, and `batches` in a partition. */
const SHAPES = {
  ordinary: { valueBytes: 10_000, records: 100, batches: 14, partitions: 4, isCompressed: false },
  tiny: { valueBytes: 1, records: 100_000, batches: 2, partitions: 4, isCompressed: false },
  compressed: { valueBytes: 100_000, records: 150, batches: 2, partitions: 4, isCompressed: true },
  large: { valueBytes: 8_000_000, records: 2, batches: 2, partitions: 2, isCompressed: false },
};
type Shape = (typeof SHAPES)['tiny'];

/** Broker 1 leads. Broker 2 relays, and has `kafka.proxy`. */
const ROUTES = { leader: 1, relayed: 2 };

export interface SlowReadersOptions {
  readonly readers: number;
  readonly heldMs: number;
  /** Lists with commas. Undefined: all. */
  readonly protocols: string | undefined;
  readonly shapes: string | undefined;
  readonly routes: string | undefined;
  /** The command line of another version. */
  readonly cli: string | undefined;
  readonly transport: Transport;
}

interface Case extends SlowReadersOptions {
  readonly protocol: string;
  readonly open: (wanted: Wanted) => Duplex;
  readonly shape: Shape;
  readonly broker: number;
}

/** Prints a line for each case, and returns the number of those that have failed. */
export async function slowReaders(options: SlowReadersOptions): Promise<number> {
  let failed = 0;
  for (const [shapeName, shape] of chosen('shape', options.shapes, SHAPES)) {
    for (const [protocol, open] of chosen('protocol', options.protocols, GREEDY_READERS)) {
      for (const [route, broker] of chosen('route', options.routes, ROUTES)) {
        // Only leaders serve it.
        if (protocol === 'grpc' && route === 'relayed') continue;
        const outcome = await underCap({ ...options, protocol, open, shape, broker }).then(
          (figures) =>
            Object.entries(figures)
              .map(([name, value]) => `${name}=${Math.round(value)}`)
              .join(' '),
          (error: unknown) => (failed++, `FAILED: ${String(error)}`),
        );
        console.log(`${shapeName} ${protocol} ${route}`.padEnd(34), outcome);
      }
    }
  }
  return failed;
}

/** A broker that passes the cap is killed, as in a container. */
async function underCap(test: Case): Promise<Figures> {
  const cluster = await TestCluster.start({
    brokers: 2,
    onePort: true,
    ...(test.cli !== undefined && { cli: test.cli }),
    settings: {
      ...LONG_TIMEOUTS,
      'http.api': true,
      'default.replication.factor': 2,
      'min.insync.replicas': 1,
    },
    settingsOf: (id, at) => ({
      'listener.kafka': at(id),
      'listener.mqtt': at(id),
      ...(id === ROUTES.relayed && { 'kafka.proxy': at(id) }),
    }),
  });
  let guard: NodeJS.Timeout | undefined;
  const killed = new Promise<never>((_, reject) => {
    guard = setInterval(() => {
      for (const broker of cluster.brokers) {
        if (!broker.running || peakMiB(broker) < CAP_MIB) continue;
        broker.signal('SIGKILL');
        reject(new Error(`broker ${broker.id} has passed ${CAP_MIB} MiB, and was killed`));
      }
    }, 20);
  });
  try {
    const figures = await Promise.race([run(cluster, test), killed]);
    return {
      leaderMiB: peakMiB(cluster.broker(1)),
      relayMiB: peakMiB(cluster.broker(2)),
      ...figures,
    };
  } finally {
    clearInterval(guard);
    await cluster.destroy();
  }
}

const peakMiB = ({ pid }: BrokerProcess): number =>
  Number(/VmHWM:\s*(\d+)/.exec(readFileSync(`/proc/${pid}/status`, 'utf8'))?.[1] ?? 0) / 1024;

async function run(cluster: TestCluster, test: Case): Promise<Figures> {
  const { shape, protocol, heldMs } = test;
  const { address } = cluster.broker(test.broker);
  const names = Array.from({ length: test.readers }, (_, index) => `reader-${index}`);
  const partitions = [...Array(shape.partitions).keys()];
  const topicId = await create(cluster, partitions, /queue|share/.test(protocol) ? names : []);
  const wanted = { address, topic, topicId, partitions };
  if (protocol !== 'mqtt') await fill(cluster, shape);
  // Different offsets and queues keep the readers from sharing their records.
  const readers = names.map((name, index) =>
    test.open({ ...wanted, name, queue: name, offset: index % shape.records }),
  );
  let slowBytes = 0;
  const trickle = setInterval(() => {
    for (const reader of readers.filter((_, index) => index % 2 === 0))
      slowBytes += readBuffered(reader);
  }, 1_000);
  try {
    if (protocol === 'mqtt') {
      // A CONNACK and a SUBACK have 9 bytes.
      await until(
        'all have subscribed',
        () =>
          readers.reduce((sum, one) => sum + one.readableLength, slowBytes) >= 9 * readers.length,
      );
      await fill(cluster, shape);
    }
    // Connections are accepted in order, so all readers are connected when this is answered.
    const connectMs = await timed(
      fetchAll(
        { ...wanted, partitions: [0], name: '', queue: '', offset: 0 },
        { ...shape, batches: 1 },
      ),
    );
    // On a busy machine, the memory takes a while to fill. Some readers may never get their turn.
    const served = (): number =>
      readers.filter((one) => one.destroyed || one.readableLength > 1_000).length;
    for (const endMs = nowMs() + FILL_MS; served() < readers.length / 2 && nowMs() < endMs;)
      await pause(100);
    await pause(heldMs);
    const [fetchMs, consumeMs] = await Promise.all([
      timed(fetchAll({ ...wanted, name: '', queue: '', offset: 0 }, shape)),
      timed(consumeAll(address, test)),
    ]);
    await until('the slow readers get records', () => slowBytes > 1_000 * readers.length);
    const metrics = await (await fetch(`http://${address}/metrics`)).text();
    const disconnected = Number(/reclaims_total\{.*"responses".* (\d+)/.exec(metrics)?.[1]);
    return { connectMs, fetchMs, consumeMs, disconnected };
  } finally {
    clearInterval(trickle);
    for (const reader of readers) reader.destroy();
  }
}

/** Returns the id of the topic. */
export async function create(
  cluster: TestCluster,
  partitions: readonly number[],
  queues: readonly string[],
): Promise<string> {
  const relevo = await Relevo.connect({ brokers: cluster.bootstrap });
  const config = { 'max.message.bytes': `${BATCH_BYTES_MAX}` };
  await relevo.admin.createTopic({ topic, assignment: partitions.map(() => [1]), config });
  await Promise.all(
    queues.map((queue) =>
      relevo.admin.queues.alter({
        group: queue,
        mustExist: false,
        set: { 'share.auto.offset.reset': 'earliest' },
      }),
    ),
  );
  await relevo.close();
  const connection = await KafkaConnection.open(cluster.broker(1).address);
  return until('the leader knows the topic', async () => {
    const { topics } = await connection.call(MetadataApi, metadataRequest({ topics: null }));
    return topics.find(({ name }) => name === topic)?.topicId;
  }).finally(() => connection.close());
}

export async function fill(cluster: TestCluster, shape: Shape): Promise<void> {
  const value = shape.isCompressed ? Buffer.alloc(shape.valueBytes) : randomBytes(shape.valueBytes);
  const builder = new BatchBuilder();
  for (let count = 0; count < shape.records; count++)
    builder.append(null, value, NO_HEADERS, Date.now());
  const records =
    shape.isCompressed && (await compressionCodecs.compress('zstd', builder.records()));
  const batch = builder.build(records ? { compressed: { type: 'zstd', records } } : {}, crc32c);
  for (let count = 0; count < shape.partitions * shape.batches; count++) {
    const at = { topic, partition: count % shape.partitions };
    await until(
      'a batch is written',
      async () => (await produceRaw(cluster.broker(1).address, at, batch)) === 'NONE',
    );
  }
}

async function timed(work: Promise<void>): Promise<number> {
  const startMs = nowMs();
  await new Promise((resolve, reject) => {
    setTimeout(() => reject(new Error('a fast consumer is starved')), FAST_DEADLINE_MS).unref();
    work.then(resolve, reject);
  });
  return nowMs() - startMs;
}

/** Reads all batches with Kafka's protocol. */
export async function fetchAll(wanted: Wanted, { records, batches }: Shape): Promise<void> {
  const connection = await KafkaConnection.open(wanted.address);
  for (const partition of wanted.partitions) {
    for (let offset = 0; offset < records * batches;) {
      const { responses } = await connection.call(
        FetchApi,
        kafkaFetchOf({ ...wanted, partitions: [partition], offset }),
      );
      offset = endOffsetOf(responses[0]?.partitions[0]?.records ?? new Uint8Array()) ?? offset;
    }
  }
  connection.close();
}

/** Reads plain records, and rejects unless each comes once, in order. */
export async function consumeAll(
  address: string,
  { shape, transport }: Pick<Case, 'shape' | 'transport'>,
): Promise<void> {
  const next = Array<number>(shape.partitions).fill(0);
  await consumeRaw(transport, { address, topic }, ({ partition, offset }) => {
    next[partition] = offset === next[partition] ? offset + 1 : NaN;
  });
  if (next.some((end) => end !== shape.records * shape.batches))
    throw new Error(`the fast consumer has read up to ${next.join()}`);
}
