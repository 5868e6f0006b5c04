import { HeartbeatApi } from '@relevo/kafka-protocol/gen/apis';
import { heartbeatRequest } from '@relevo/kafka-protocol/gen/heartbeat-request';
import type { TestCluster } from '../../lib/cluster.ts';
import { KafkaConnection } from '../../lib/kafka-connection.ts';
import { pause } from '../../lib/wait.ts';

const EVERY_MS = 200;

/** Clients of the Kafka protocol at all brokers, whose requests are answered with an error. */
export class KafkaClients {
  readonly #connections: readonly KafkaConnection[];
  readonly #asking: Promise<void>;
  #isStopping = false;

  private constructor(connections: readonly KafkaConnection[]) {
    this.#connections = connections;
    this.#asking = this.#ask();
  }

  static async start({ brokers }: TestCluster): Promise<KafkaClients> {
    const opening = brokers.map(({ kafkaAddress }) => KafkaConnection.open(kafkaAddress));
    return new KafkaClients(await Promise.all(opening));
  }

  async stop(): Promise<void> {
    this.#isStopping = true;
    await this.#asking;
    for (const connection of this.#connections) connection.close();
  }

  async #ask(): Promise<void> {
    const request = heartbeatRequest({ groupId: 'unknown', memberId: 'nobody' });
    while (!this.#isStopping) {
      await Promise.all(
        this.#connections.map((connection) => connection.call(HeartbeatApi, request)),
      );
      await pause(EVERY_MS);
    }
  }
}
