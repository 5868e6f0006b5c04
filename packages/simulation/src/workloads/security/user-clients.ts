/** The clients of a user whose access gets revoked. They keep their connections open, and retry when refused. */
import { ApiError } from '@relevo/base/errors';
import { RelevoError } from '@relevo/client';
import { ProduceApi } from '@relevo/kafka-protocol/gen/apis';
import {
  partitionProduceData,
  produceRequest,
  topicProduceData,
} from '@relevo/kafka-protocol/gen/produce-request';
import { BatchBuilder, NO_HEADERS } from '@relevo/record/batch-builder';
import type { SimulatedUserAccount, PermissionedClientAction } from '../../checkers/revocations.ts';
import { SimulatedKafkaClient } from '../kafka/simulated-kafka-client.ts';
import { SimulatedKafkaFetcher } from '../kafka/kafka-fetches.ts';
import { KafkaDisconnected, KafkaBrokerConnection } from '../kafka/kafka-broker-connection.ts';
import { sleepAsActor } from '../workload-context.ts';
import type { SimulatedClientActor } from '../workload-context.ts';
import {
  ACL_GUARDED_RESOURCE_NAME as topic,
  simulatedSecureKafkaAddressOf,
  connectSdkWithSaslLogin,
} from './secure-listeners.ts';

const PAUSE_MS = 100;
const REQUEST_TIMEOUT_MS = 3_000;

export type SimulatedUserClientKind =
  | 'login'
  | `${'SDK' | 'Kafka'} ${'producer' | 'consumer'}`
  | 'worker';

/** The permissions that each kind of client needs in order to be served. */
export const PERMISSIONS_BY_CLIENT_KIND: Readonly<
  Record<SimulatedUserClientKind, readonly PermissionedClientAction[]>
> = {
  login: [],
  'SDK producer': ['produce'],
  'SDK consumer': ['consume'],
  'Kafka producer': ['produce'],
  'Kafka consumer': ['consume'],
  worker: ['consume', 'group'],
};

export interface SimulatedUser extends SimulatedClientActor {
  readonly account: SimulatedUserAccount;
  /** Returns the version of the access rules now in effect. Each record carries it as its value. */
  readonly stamp: () => number;
  readonly onServed: (way: SimulatedUserClientKind, stamp: number) => void;
}

/** Keeps producing, consuming and logging in as the user, until the simulated process is killed. */
export async function runClientsAsUser(user: SimulatedUser): Promise<void> {
  await Promise.all([
    forever(user, () => useSdk(user)),
    produceOverKafka(user),
    consumeOverKafka(user),
    ...user.stage.brokers.map((_, id) => forever(user, () => tryLogin(user, id))),
  ]);
}

async function useSdk(user: SimulatedUser): Promise<void> {
  const { ports, prng, account, onServed } = user;
  const mechanism = prng.pick(['plain', 'scram-sha-256'] as const);
  const client = await connectSdkWithSaslLogin(ports, { ...account, mechanism });
  const producer = client.producer();
  await Promise.all([
    forever(user, async () => {
      const stamp = user.stamp();
      await producer.send({ topic, value: String(stamp) });
      onServed('SDK producer', stamp);
    }),
    forever(user, async () => {
      for await (const { value } of client.consumer({ topics: [topic], from: 'latest' }))
        onServed('SDK consumer', Number(value));
    }),
    forever(user, async () => {
      for await (const job of client.queue({ group: topic, topics: [topic] })) {
        onServed('worker', Number(job.value));
        await job.accept();
      }
    }),
  ]);
}

function produceOverKafka(user: SimulatedUser): Promise<void> {
  const client = kafkaClientOf(user);
  return atLeader(user, client, async (node) => {
    const stamp = user.stamp();
    const batch = new BatchBuilder();
    batch.append(null, Buffer.from(String(stamp)), NO_HEADERS, user.ports.clock.wallMs());
    const partitionData = [partitionProduceData({ records: batch.build({}, user.ports.crc32c) })];
    const topicData = [
      topicProduceData({ name: topic, topicId: client.topicId(topic), partitionData }),
    ];
    const request = produceRequest({ acks: -1, timeoutMs: REQUEST_TIMEOUT_MS, topicData });
    const { responses } = await client.call(node, ProduceApi, request);
    if (responses[0]?.partitionResponses[0]?.errorCode === 0)
      user.onServed('Kafka producer', stamp);
  });
}

function consumeOverKafka(user: SimulatedUser): Promise<void> {
  const client = kafkaClientOf(user);
  const fetches = new SimulatedKafkaFetcher(client, { topic, maxWaitMs: 1_000 });
  const positions = new Map([[0, { offset: 0, epoch: -1 }]]);
  return atLeader(user, client, async (node) => {
    // Fetch without a pause, so that a fetch is always waiting when a permission is revoked.
    while (client.leaders(topic).get(0)?.node === node) {
      for (const { records, next } of await fetches.fetch(node, positions)) {
        positions.set(0, next);
        for (const { value } of records) user.onServed('Kafka consumer', Number(value));
      }
    }
  });
}

/** Logs in at one broker. This also tests the brokers that lead no partition. */
async function tryLogin(user: SimulatedUser, broker: number): Promise<void> {
  const stamp = user.stamp();
  const link = await KafkaBrokerConnection.open({
    ports: user.ports,
    account: user.account,
    clientId: user.name,
    address: simulatedSecureKafkaAddressOf(broker),
    requestTimeoutMs: REQUEST_TIMEOUT_MS,
    choose: (_, __, newest) => newest,
    onWrong: (error) => user.stage.world.fail(error),
  });
  link.close();
  user.onServed('login', stamp);
  await sleepAsActor(user, 2 * PAUSE_MS);
}

const kafkaClientOf = ({
  ports,
  prng,
  name,
  account,
  stage,
}: SimulatedUser): SimulatedKafkaClient =>
  new SimulatedKafkaClient({
    ports,
    prng,
    account,
    clientId: name,
    bootstrap: stage.brokers.map((_, id) => simulatedSecureKafkaAddressOf(id)),
    requestTimeoutsMs: [REQUEST_TIMEOUT_MS],
    onWrong: (error) => stage.world.fail(error),
  });

const atLeader = (
  user: SimulatedUser,
  client: SimulatedKafkaClient,
  work: (node: number) => Promise<void>,
): Promise<void> =>
  forever(user, async () => {
    await client.refresh([topic]);
    const leader = client.leaders(topic).get(0);
    if (leader !== undefined) await work(leader.node);
  });

async function forever(user: SimulatedUser, work: () => Promise<void>): Promise<void> {
  for (;;) {
    await work().catch((error: unknown) => {
      if (error instanceof RelevoError || error instanceof ApiError)
        user.stage.world.count(`a user is refused: ${error.code}`);
      else if (!(error instanceof KafkaDisconnected)) throw error;
    });
    await sleepAsActor(user, PAUSE_MS);
  }
}
