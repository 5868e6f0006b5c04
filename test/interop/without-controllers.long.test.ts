/** All controllers are stopped for two minutes. The canaries of the SDK and librdkafka write, read in groups and commit on. */
import { Relevo } from '@relevo/client';
import { expect, onTestFinished, test } from 'vitest';
import { TestCluster } from '../lib/cluster.ts';
import { pause, until } from '../lib/wait.ts';
import { CONFLUENT_KAFKA } from './clients.ts';
import { required } from './install.ts';
import { Member } from './member.ts';
import { Program } from './program.ts';
import type { Join } from './program.ts';

const CONTROLLERS = [1, 2, 3];
const BROKERS = [4, 5, 6];
const PARTITIONS = 3;
const OUTAGE_MS = 120_000;
const RECOVERY_MS = 10_000;
const SEND_EVERY_MS = 50;
/** From a record's send until the group has it. It leaves room for a busy machine. */
const LATENCY_MAX_MS = 10_000;

const command = required(CONFLUENT_KAFKA.name, CONFLUENT_KAFKA.installation);

/** A producer and a group's only member, which commits each record before it takes the next. */
interface Canary {
  readonly topic: string;
  readonly sent: string[];
  send(partition: number, value: string): Promise<unknown>;
  /** Rejects if the member has failed. */
  received(): Promise<readonly (string | null)[]>;
}

async function sdkCanary(relevo: Relevo): Promise<Canary> {
  const topic = 'sdk';
  await relevo.admin.createTopic({ topic, partitions: PARTITIONS });
  const producer = relevo.producer();
  const consumer = relevo.consumer({
    group: topic,
    topics: [topic],
    from: 'earliest',
    autoCommit: false,
  });
  const values: string[] = [];
  let failure: unknown;
  const read = async (): Promise<void> => {
    for await (const { partition, offset, leaderEpoch, value } of consumer) {
      await consumer.commit([{ topic, partition, offset: offset + 1, leaderEpoch }]);
      values.push(String(value));
    }
  };
  read().catch((error: unknown) => (failure = error));
  return {
    topic,
    sent: [],
    send: (partition, value) => producer.send({ topic, partition, value }),
    received: async () => {
      expect(failure).toBeUndefined();
      return values;
    },
  };
}

async function kafkaCanary(
  relevo: Relevo,
  servers: string,
  protocol: Join['protocol'],
): Promise<Canary> {
  const topic = `librdkafka-${protocol}`;
  await relevo.admin.createTopic({ topic, partitions: PARTITIONS });
  const producer = new Program(command, servers);
  onTestFinished(() => producer.kill());
  const member = await Member.join(new Program(command, servers), {
    topic,
    group: topic,
    protocol,
  });
  onTestFinished(() => member.kill());
  return {
    topic,
    sent: [],
    send: (partition, value) =>
      producer.ask('produce', {
        topic,
        records: [{ partition, key: null, value }],
        idempotent: true,
      }),
    received: async () => {
      await member.check();
      return member.records.map(({ value }) => value);
    },
  };
}

/** Sends a record to each partition, and waits until the group has them. */
async function roundTrip(canary: Canary, deadlineMs: number): Promise<void> {
  const { topic, sent } = canary;
  const values = Array.from({ length: PARTITIONS }, (_, at) => String(sent.length + at));
  sent.push(...values);
  const send = async (): Promise<void> => {
    for (const [partition, value] of values.entries()) await canary.send(partition, value);
  };
  const hasAll = async (): Promise<boolean> => (await canary.received()).length >= sent.length;
  await Promise.all([send(), until(`record ${sent.length} of ${topic}`, hasAll, { deadlineMs })]);
}

async function keepGoing(canary: Canary, forMs: number): Promise<void> {
  const endMs = performance.now() + forMs;
  while (performance.now() < endMs)
    await Promise.all([roundTrip(canary, LATENCY_MAX_MS), pause(PARTITIONS * SEND_EVERY_MS)]);
}

test('clients write and read on while all controllers are stopped', async () => {
  const cluster = await TestCluster.start({
    brokers: CONTROLLERS.length + BROKERS.length,
    settings: { 'group.initial.rebalance.delay.ms': 0 },
    settingsOf: (id) => ({ 'process.roles': CONTROLLERS.includes(id) ? 'controller' : 'broker' }),
  });
  onTestFinished(() => cluster.destroy());
  const brokers = BROKERS.map((id) => cluster.broker(id));
  const relevo = await Relevo.connect({ bootstrap: brokers.map(({ address }) => address) });
  onTestFinished(() => relevo.close());
  const servers = brokers.map(({ kafkaAddress }) => kafkaAddress).join();
  const canaries = [
    await sdkCanary(relevo),
    await kafkaCanary(relevo, servers, 'eager'),
    await kafkaCanary(relevo, servers, 'consumer'),
  ];
  await Promise.all(canaries.map((canary) => roundTrip(canary, 60_000)));
  const during = (forMs: number) => Promise.all(canaries.map((canary) => keepGoing(canary, forMs)));

  await Promise.all(CONTROLLERS.map((id) => cluster.broker(id).stop()));
  await during(OUTAGE_MS);
  for (const broker of brokers) expect(broker.logText()).toContain('no controller answered');

  for (const id of CONTROLLERS) cluster.broker(id).start();
  await Promise.all([cluster.ready(), during(RECOVERY_MS)]);
  for (const canary of canaries) {
    await roundTrip(canary, LATENCY_MAX_MS);
    const received = await canary.received();
    expect(
      received.toSorted((a, b) => Number(a) - Number(b)),
      canary.topic,
    ).toEqual(canary.sent);
  }
}, 300_000);
