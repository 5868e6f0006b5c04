import { HeartbeatApi } from '@relevo/kafka-protocol/gen/apis';
import { heartbeatRequest } from '@relevo/kafka-protocol/gen/heartbeat-request';
import type { TestCluster } from '../../lib/cluster.ts';
import { KafkaConnection } from '../../lib/kafka-connection.ts';
import { pause } from '../../lib/wait.ts';

const EVERY_MS = 200;
/** A broker that is not the coordinator may close the connection at the fourth request. */
const REQUESTS_PER_CONNECTION = 3;

/** Clients of the Kafka protocol at all brokers, whose requests are answered with an error. */
export class KafkaClients {
  readonly #asking: Promise<unknown>;
  #isStopping = false;

  constructor({ brokers }: TestCluster) {
    this.#asking = Promise.all(brokers.map(({ kafkaAddress }) => this.#ask(kafkaAddress)));
  }

  async stop(): Promise<void> {
    this.#isStopping = true;
    await this.#asking;
  }

  async #ask(address: string): Promise<void> {
    const request = heartbeatRequest({ groupId: 'unknown', memberId: 'nobody' });
    while (!this.#isStopping) {
      const connection = await KafkaConnection.open(address);
      for (let asked = 0; asked < REQUESTS_PER_CONNECTION; asked++) {
        await connection.call(HeartbeatApi, request);
        await pause(EVERY_MS);
      }
      connection.close();
    }
  }
}
