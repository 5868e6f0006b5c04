/** A relay with simulated brokers, on a host of its own. */
import { utf8Encode } from '@relevo/base/bytes';
import { NO_BROKER } from '@relevo/base/ids';
import { RpcError } from '@relevo/base/ports';
import { TOPIC_DEFAULTS } from '@relevo/controller/settings/topic-config';
import { InterBrokerCalls } from '@relevo/node/peers/inter-broker-calls';
import { AccessControl, INTERNAL_CALLER } from '@relevo/services/core/access';
import { createFetchMemoryBudget } from '@relevo/services/core/fetch-budget';
import type { ProducedRecordReceipt, SendRequest } from '@relevo/services/relay/records';
import { ProduceConsumeProxy } from '@relevo/services/relay/produce-consume-proxy';
import type { ProduceConsumeProxyDeps } from '@relevo/services/relay/produce-consume-proxy';
import { createSchemaServices } from '@relevo/services/schemas/create-schemas';
import { simulatedCodecs } from '@relevo/simulation/simulated-codecs';
import { SimulatedMetrics } from '@relevo/simulation/simulated-metrics';
import { PartitionWorld } from '../partitions/partition-world.ts';
import type { TestClient } from '../partitions/partition-world.ts';
import { clientLeaderCalls } from './client-leaders.ts';

export const plainDeps = (
  world: PartitionWorld,
  { ports }: Pick<TestClient, 'ports'>,
): ProduceConsumeProxyDeps => ({
  ...ports,
  access: new AccessControl(),
  fetchBudget: createFetchMemoryBudget(2 ** 30, { ...ports, metrics: new SimulatedMetrics() }),
  codecs: simulatedCodecs,
  leaders: clientLeaderCalls(
    new InterBrokerCalls(NO_BROKER, { ...ports, image: () => world.image }),
  ),
  image: () => world.image,
  untilFirstElections: () => Promise.resolve(),
  untilCurrent: () => Promise.resolve(),
  payloadChecks: createSchemaServices({ ...ports, image: () => world.image }).payloadChecks,
  topicDefaults: TOPIC_DEFAULTS,
  newProducer: () => world.broker(1).producerIds.take(),
});

export class PlainSender {
  readonly #relay: ProduceConsumeProxy;

  constructor(world: PartitionWorld, client: TestClient) {
    this.#relay = new ProduceConsumeProxy(plainDeps(world, client));
  }

  send(
    topic: string,
    values: readonly string[],
    more: Partial<SendRequest> = {},
  ): Promise<readonly ProducedRecordReceipt[]> {
    const records = values.map((value) => ({ value: utf8Encode(value) }));
    return this.#relay.send(INTERNAL_CALLER, { topic, records, ...more });
  }

  /** Returns `CODE: message` if the call was refused, else `acknowledged`. */
  async outcome(
    topic: string,
    values: readonly string[],
    more: Partial<SendRequest> = {},
  ): Promise<string> {
    return outcomeOf(this.send(topic, values, more));
  }
}

export async function outcomeOf(call: Promise<unknown>): Promise<string> {
  try {
    await call;
    return 'acknowledged';
  } catch (error) {
    if (error instanceof RpcError) return `${error.code ?? error.status}: ${error.message}`;
    if (!(error instanceof Error)) throw error;
    return `${'code' in error ? String(error.code) : error.name}: ${error.message}`;
  }
}

/** Runs a scenario with the topic `orders`: one partition on `replicas`, led by broker 1. */
export async function withOrders(
  replicas: readonly number[],
  scenario: (world: PartitionWorld, client: TestClient) => Promise<void>,
  config: Readonly<Record<string, string>> = {},
): Promise<void> {
  const world = new PartitionWorld();
  await world.run(async () => {
    await world.boot(...replicas);
    if (config['cleanup.policy'] === 'compact') world.upgrade();
    world.createTopic('orders', [replicas], config);
    await world.world.until(
      'broker 1 leads',
      () => world.broker(1).manager.status().leading === 1,
      3000,
    );
    await scenario(world, await world.client());
  });
}
