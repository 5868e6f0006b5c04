/** Clients of the Kafka protocol in one simulated process. Each has connections of its own. */
import type { InjectableIoPorts } from '@relevo/base/ports';
import { simulatedBrokerHost } from '../../cluster/simulated-cluster.ts';
import type { SimulationWorld } from '../../world/simulation-world.ts';
import { SimulatedKafkaClient } from './simulated-kafka-client.ts';
import type { SimulatedKafkaClientOptions } from './simulated-kafka-client.ts';

export const SIMULATED_KAFKA_PORT = 9092;
const HOST = 'kafka';
/** The bootstrap addresses: brokers 0 to 2, which every cluster has. */
const BOOTSTRAP: readonly string[] = [0, 1, 2].map(
  (id) => `${simulatedBrokerHost(id)}:${SIMULATED_KAFKA_PORT}`,
);

/** The settings with which brokers serve these clients. */
export const SIMULATED_KAFKA_LISTENER_SETTINGS: Readonly<Record<string, string>> = {
  'listener.kafka': `0.0.0.0:${SIMULATED_KAFKA_PORT}`,
};

/** The broker settings with which Kafka clients see one proxy broker instead of all. */
export const simulatedKafkaProxySettings = (id: number): Readonly<Record<string, string>> => ({
  ...SIMULATED_KAFKA_LISTENER_SETTINGS,
  'kafka.proxy': `${simulatedBrokerHost(id)}:${SIMULATED_KAFKA_PORT}`,
});

export class SimulatedKafkaClientFactory {
  readonly #world: SimulationWorld;
  readonly #ports: InjectableIoPorts;
  readonly #hasProxies: boolean;

  constructor(world: SimulationWorld, ports: InjectableIoPorts, hasProxies = false) {
    this.#world = world;
    this.#ports = ports;
    this.#hasProxies = hasProxies;
  }

  /** Boots the simulated process that the Kafka clients run in. */
  static async start(
    world: SimulationWorld,
    hasProxies = false,
  ): Promise<SimulatedKafkaClientFactory> {
    return new SimulatedKafkaClientFactory(world, await world.boot(HOST), hasProxies);
  }

  connect(
    clientId: string,
    options: Pick<SimulatedKafkaClientOptions, 'requestTimeoutsMs' | 'versions' | 'software'> = {},
  ): SimulatedKafkaClient {
    return new SimulatedKafkaClient({
      ports: this.#ports,
      bootstrap: BOOTSTRAP,
      clientId,
      // No short timeouts with `kafka.proxy`: one fetch then carries all leaders' records, and is
      // slow.
      requestTimeoutsMs: this.#hasProxies ? [5_000, 30_000] : undefined,
      onWrong: (error) => this.#world.fail(error),
      prng: this.#world.prng.split(`kafka/${clientId}`),
      ...this.#world.drawRack(),
      ...options,
    });
  }
}
