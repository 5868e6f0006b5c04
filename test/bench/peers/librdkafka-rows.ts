/**
 * librdkafka on both systems as shipped. Unlike Java's client, it sends a request for each partition, and with
 * idempotence at most five to a broker at a time.
 */
import { randomUUID } from 'node:crypto';
import { join } from 'node:path';
import { CONFLUENT_KAFKA, CONFLUENT_KAFKA_PACKAGE } from '../../interop/clients.ts';
import { fromPypi, required } from '../../interop/install.ts';
import { shown } from '../comparison.ts';
import { createTopic, deleteTopic, replicasOn } from '../kafka-admin.ts';
import { PARTITIONS } from '../systems.ts';
import { untilQuiet, withCpu } from './cost.ts';
import { warmKafka, warmVersions, whenWarm } from './java-rows.ts';
import { sizedSeconds, systems } from './options.ts';
import { eachOf, shared, type Plan, type PreparedRow, type Stage } from './stage.ts';

interface Load {
  readonly idempotent?: boolean;
  /** Records per second. Default: as many as the brokers take. */
  readonly rate?: number;
}

export const LIBRDKAFKA_ROWS: Plan = {
  librdkafka: (stage) => row(stage, PARTITIONS, {}),
  'librdkafka-300': (stage) => row(stage, 300, {}),
  'librdkafka-300-idempotent': (stage) => row(stage, 300, { idempotent: true }),
  'librdkafka-300-steady': (stage) => row(stage, 300, { rate: 2000 }),
};

const client = shared(async (stage) => {
  const installation = fromPypi(
    join(import.meta.dirname, 'librdkafka.py'),
    CONFLUENT_KAFKA_PACKAGE,
  );
  const [python, ...program] = required(CONFLUENT_KAFKA.name, installation);
  return stage.start(python, program);
});

async function row(stage: Stage, numPartitions: number, load: Load): Promise<PreparedRow> {
  const sides = {
    ...(await warmVersions(stage)),
    ...(systems.has('Kafka') && { Kafka: await warmKafka(stage) }),
  };
  const [program, topic] = [await client(stage), randomUUID()];
  for (const { kafka, pids } of Object.values(sides)) {
    const replicationFactor = replicasOn(kafka);
    await createTopic(kafka, { name: topic, numPartitions, replicationFactor, configs: [] });
    await untilQuiet(pids);
  }
  const figure = load.rate === undefined ? 'recordsPerS' : 'p50Ms';
  return {
    runs: eachOf(sides, ({ kafka: brokers, pids }) => {
      const order = JSON.stringify({ ...load, brokers, topic, seconds: sizedSeconds(2) });
      return whenWarm(() => withCpu(pids, async () => JSON.parse(await program.ask(order))));
    }),
    bars: [shown(figure, 'Kafka'), shown(figure, 'before')],
    keepsTopics: true,
    end: () => Promise.all(Object.values(sides).map(({ kafka }) => deleteTopic(kafka, topic))),
  };
}
