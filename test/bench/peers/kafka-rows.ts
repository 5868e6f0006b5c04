/**
 * Relevo against Apache Kafka. "Relevo" is measured with `relevo bench`. In "Relevo, Java" Kafka's
 * clients run against Relevo, so that only the brokers differ. "Kafka" is Kafka as shipped: it
 * acknowledges records that are not on the disk yet. "Kafka with fsync" uses topics with
 * `flush.messages=1`, which is Relevo's default. "Relevo without fsync" uses Kafka's clients and `flush.mode=os`.
 */
import { sourceMbPerS } from '../baseline.ts';
import { atLeast, atMost, shown, type Bar } from '../comparison.ts';
import { KIB, type Load, type System } from '../systems.ts';
import { JavaSystem, type JavaLoad } from './java-system.ts';
import {
  FSYNC,
  JAVA,
  NO_FSYNC,
  commitsPerS,
  sized,
  sizedSeconds,
  systems,
  warmUps,
} from './options.ts';
import {
  eachOf,
  kafkaBrokers,
  ownVersion,
  shared,
  type Plan,
  type PreparedRow,
  type Stage,
} from './stage.ts';

const STREAM = 'gRPC stream';
const ROUND_ROBIN = 'partitioner.class=org.apache.kafka.clients.producer.RoundRobinPartitioner';
/** A JVM optimises a method after thousands of calls. Large batches would make too few requests. */
const SMALL_BATCHES = { recordBytes: 100, replicas: 3, settings: ['batch.size=512'] };
/** Before the first row, for each of `--warm-ups`. New JVMs spend half of their CPU time on compiling. */
const WARM_UP_MS = { relevo: 8_000, kafka: 40_000 };

const withJava = (...bars: Bar[]): Bar[] => bars.map((bar) => ({ ...bar, system: JAVA }));
const CPU = shown('cpuS', 'Kafka');
const HALF_THE_CPU = atMost(0.5, 'cpuS', 'Kafka');
const JAVA_PRODUCE_BARS = [
  ...withJava(atLeast(1.2, 'recordsPerS', 'Kafka'), HALF_THE_CPU),
  { ...atLeast(1, 'recordsPerS', 'Kafka'), system: NO_FSYNC },
];

export const KAFKA_ROWS: Plan = {
  'produce-1k-rf1': (stage) =>
    produce(stage, { records: 600_000, recordBytes: KIB, replicas: 1 }, [
      atLeast(2.8, 'recordsPerS', FSYNC),
      atLeast(1.8, 'recordsPerS', 'Kafka'),
      ...withJava(atLeast(2, 'recordsPerS', FSYNC)),
    ]),
  'produce-1k-rf3': (stage) =>
    produce(stage, { records: 300_000, recordBytes: KIB, replicas: 3 }, [
      atLeast(2.2, 'recordsPerS', FSYNC),
      atLeast(1.2, 'recordsPerS', 'Kafka'),
      ...withJava(atLeast(2, 'recordsPerS', FSYNC)),
    ]),
  'produce-1k-defaults': (stage) =>
    produceWithJava(stage, { records: 150_000, recordBytes: KIB, replicas: 3, settings: [] }),
  'produce-100b-rf3': (stage) =>
    produce(stage, { records: 2_000_000, recordBytes: 100, replicas: 3 }, [
      atLeast(2.2, 'recordsPerS', FSYNC),
      atLeast(1.2, 'recordsPerS', 'Kafka'),
      ...withJava(atLeast(1.5, 'recordsPerS', FSYNC)),
    ]),
  'produce-300-partitions': (stage) =>
    produceWithJava(stage, {
      records: 600_000,
      recordBytes: 200,
      replicas: 3,
      partitions: 300,
      settings: [ROUND_ROBIN],
    }),
  consume: async (stage) => {
    const { sdk, java } = await started(stage);
    return {
      runs: {
        ...eachOf<System>({ ...sdk, ...java }, (system) => system.consume(sized(2_000_000))),
        ...(systems.has('Relevo') && {
          [STREAM]: async () => ({ mbPerS: await sourceMbPerS(KIB * KIB, sizedSeconds(3)) }),
        }),
      },
      bars: [
        atLeast(1.2, 'recordsPerS', 'Kafka'),
        atLeast(0.75, 'mbPerS', STREAM),
        CPU,
        ...withJava(atLeast(1, 'recordsPerS', 'Kafka'), HALF_THE_CPU),
      ],
    };
  },
  'end-to-end': async (stage) => ({
    runs: eachOf((await started(stage)).all, (system, share) =>
      system.endToEnd(sized(2500 * share)),
    ),
    bars: [
      atMost(1, 'p50Ms', 'Kafka'),
      atMost(0.5, 'p99Ms', 'Kafka'),
      atMost(0.5, 'p50Ms', FSYNC),
      atMost(0.5, 'p99Ms', FSYNC),
      CPU,
      ...withJava(atMost(0.5, 'p50Ms', FSYNC), atMost(0.5, 'p99Ms', FSYNC)),
      ...withJava(atMost(1, 'p50Ms', 'Kafka'), atMost(1, 'p99Ms', 'Kafka'), CPU),
      ...['p50Ms', 'p99Ms'].map((figure) => ({ ...shown(figure, 'Kafka'), system: NO_FSYNC })),
    ],
  }),
  commits: async (stage) => {
    const { java } = await started(stage);
    // At full speed, to load the coordinators and warm up their code.
    for (const system of Object.values(java))
      await system.commit({ requests: sized(15_000), perS: 1_000_000 });
    return {
      runs: eachOf(java, (system, share) =>
        system.commit({
          requests: Math.ceil(sizedSeconds(5 * share) * commitsPerS),
          perS: commitsPerS,
        }),
      ),
      bars: withJava(shown('p50Ms', 'Kafka'), atMost(1, 'p99Ms', 'Kafka'), CPU),
    };
  },
};

const produce = async (stage: Stage, load: Load, bars: readonly Bar[]): Promise<PreparedRow> => ({
  runs: eachOf((await started(stage)).all, (system, share) =>
    system.produce({ ...load, records: sized(load.records * share) }),
  ),
  bars: [CPU, ...bars, ...JAVA_PRODUCE_BARS],
});

const produceWithJava = async (stage: Stage, load: JavaLoad): Promise<PreparedRow> => ({
  runs: eachOf((await started(stage)).allJava, (system, share) =>
    system.produce({ ...load, records: sized(load.records * share) }),
  ),
  bars: [...JAVA_PRODUCE_BARS, ...withJava(atLeast(2, 'recordsPerS', FSYNC))],
});

const relevoBrokers = shared(async (stage) => {
  const brokers = await ownVersion(stage);
  await warmUp(new JavaSystem(stage, brokers), WARM_UP_MS.relevo);
  return brokers;
});

const warmKafka = shared(async (stage) => {
  const brokers = await kafkaBrokers(stage);
  await warmUp(new JavaSystem(stage, brokers), WARM_UP_MS.kafka);
  return brokers;
});

/** The systems of `--systems`, by name. `java` has only those with the shipped settings. */
const started = shared(async (stage) => {
  const ifAsked = async (
    name: string,
    brokers,
    settings = {},
  ): Promise<Record<string, JavaSystem>> =>
    systems.has(name) ? { [name]: new JavaSystem(stage, await brokers(stage), settings) } : {};
  const sdk = systems.has('Relevo') ? { Relevo: await relevoBrokers(stage) } : {};
  const java = {
    ...(await ifAsked(JAVA, relevoBrokers)),
    ...(await ifAsked('Kafka', warmKafka)),
  };
  const allJava = {
    ...java,
    ...(await ifAsked(NO_FSYNC, relevoBrokers, { 'flush.mode': 'os' })),
    ...(await ifAsked(FSYNC, warmKafka, { 'flush.messages': '1' })),
  };
  return { sdk, java, allJava, all: { ...sdk, ...allJava } };
});

async function warmUp(system: JavaSystem, ms: number): Promise<void> {
  for (const endMs = performance.now() + sized(warmUps * ms); performance.now() < endMs;)
    await system.produce({ ...SMALL_BATCHES, records: sized(50_000) });
}
