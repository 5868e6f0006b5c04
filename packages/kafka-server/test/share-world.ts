/** Share consumers of the Kafka protocol on a simulated cluster. Broker N leads partition N of the topic `jobs`. */
import { errorCodeFromWireNumber } from '@relevo/base/errors';
import type { InjectableIoPorts } from '@relevo/base/ports';
import {
  FindCoordinatorApi,
  IncrementalAlterConfigsApi,
  ProduceApi,
  ShareAcknowledgeApi,
  ShareFetchApi,
} from '@relevo/kafka-protocol/gen/apis';
import { findCoordinatorRequest } from '@relevo/kafka-protocol/gen/find-coordinator-request';
import { produceRequest } from '@relevo/kafka-protocol/gen/produce-request';
import { shareAcknowledgeRequest } from '@relevo/kafka-protocol/gen/share-acknowledge-request';
import { shareFetchRequest } from '@relevo/kafka-protocol/gen/share-fetch-request';
import type {
  AcknowledgementBatch,
  ShareFetchRequest,
} from '@relevo/kafka-protocol/gen/share-fetch-request';
import type { ShareFetchResponse } from '@relevo/kafka-protocol/gen/share-fetch-response';
import { BatchBuilder, NO_HEADERS } from '@relevo/record/batch-builder';
import { AdminService, createTopicRequest } from '@relevo/rpc/gen/client/admin';
import { KafkaBrokerConnection } from '@relevo/simulation/kafka/kafka-link';
import { SimulatedCluster, simulatedBrokerHost } from '@relevo/simulation/simulated-cluster';
import { SimulationWorld } from '@relevo/simulation/world';
import { expect } from 'vitest';

export const GROUP = 'mail';
export const GROUP_RESOURCE = { resourceType: 32, resourceName: GROUP };
export const ACK = { accept: 1, release: 2, reject: 3, renew: 4 };

export const codeOf = (answer: { readonly errorCode: number } | undefined): string =>
  errorCodeFromWireNumber(answer?.errorCode ?? -1);

/** Each acquired record as `partition:offset#deliveryCount`. */
export const jobsIn = ({ responses }: ShareFetchResponse): string[] =>
  (responses[0]?.partitions ?? []).flatMap(({ partitionIndex, acquiredRecords }) =>
    acquiredRecords.flatMap(({ firstOffset, lastOffset, deliveryCount }) =>
      Array.from(
        { length: lastOffset - firstOffset + 1 },
        (_, at) => `${partitionIndex}:${firstOffset + at}#${deliveryCount}`,
      ),
    ),
  );

export const range = (
  firstOffset: number,
  lastOffset: number,
  ...acknowledgeTypes: number[]
): AcknowledgementBatch => ({ firstOffset, lastOffset, acknowledgeTypes });

export class ShareWorld {
  readonly world: SimulationWorld;
  readonly cluster: SimulatedCluster;
  readonly topicId: string;
  readonly #ports: InjectableIoPorts;

  constructor(
    world: SimulationWorld,
    cluster: SimulatedCluster,
    ports: InjectableIoPorts,
    topicId: string,
  ) {
    this.world = world;
    this.cluster = cluster;
    this.#ports = ports;
    this.topicId = topicId;
  }

  static run(
    settings: Record<string, string>,
    scenario: (shares: ShareWorld, refused: Set<string>) => Promise<void>,
  ): Promise<void> {
    const world = new SimulationWorld({ seed: 1, limitMs: 600_000 });
    // The rights that no client has, such as `read topic jobs`.
    const refused = new Set<string>();
    const cluster = new SimulatedCluster(world, {
      startOptions: () => ({
        authorizer: { allows: (_, ...right) => !refused.has(right.join(' ')) },
      }),
      settings: (id) => ({
        'listener.kafka': `${simulatedBrokerHost(id)}:9092`,
        'offsets.topic.num.partitions': '2',
        'share.coordinator.state.topic.num.partitions': '2',
        ...settings,
      }),
    });
    return world.run(async () => {
      cluster.bootAll();
      const serves = (id: number): boolean =>
        cluster.node(id) !== undefined && cluster.node(id)?.unready() === undefined;
      await world.until('all brokers serve', () => cluster.ids.every(serves), 60_000);
      const ports = await new Promise<InjectableIoPorts>((resolve) =>
        world.process('client').boot(resolve),
      );
      const assignment = cluster.ids.map((id) => ({ replicas: [id, (id + 1) % 3, (id + 2) % 3] }));
      const { topicId } = await ports.transport
        .dial(cluster.addresses[0] ?? '')
        .call(AdminService.createTopic, createTopicRequest({ name: 'jobs', assignment }), {
          deadlineMs: 10_000,
        });
      await world.sleep(1000);
      const shares = new ShareWorld(world, cluster, ports, topicId);
      expect(await shares.set('share.auto.offset.reset', 'earliest')).toBe('NONE');
      await scenario(shares, refused);
    });
  }

  connect(broker: number, version: 'oldest' | 'newest' = 'newest'): Promise<KafkaBrokerConnection> {
    return KafkaBrokerConnection.open({
      ports: this.#ports,
      address: `${simulatedBrokerHost(broker)}:9092`,
      clientId: 'worker',
      requestTimeoutMs: 60_000,
      choose: (_, min, max) => (version === 'newest' ? max : min),
      onWrong: (error) => this.world.fail(error),
    });
  }

  async coordinator(): Promise<KafkaBrokerConnection> {
    const link = await this.connect(0);
    const request = findCoordinatorRequest({ coordinatorKeys: [GROUP] });
    // The first request creates the topic of the groups.
    await link.call(FindCoordinatorApi, request);
    await this.world.sleep(1000);
    const { coordinators } = await link.call(FindCoordinatorApi, request);
    return this.connect(coordinators[0]?.nodeId ?? -1);
  }

  async set(name: string, value: string, validateOnly = false): Promise<string> {
    const resources = [{ ...GROUP_RESOURCE, configs: [{ name, value, configOperation: 0 }] }];
    const link = await this.connect(1);
    const { responses } = await link.call(IncrementalAlterConfigsApi, { resources, validateOnly });
    return codeOf(responses[0]);
  }

  /** Appends one batch. */
  async produce(index: number, count: number): Promise<void> {
    const builder = new BatchBuilder();
    for (let at = 0; at < count; at++)
      builder.append(null, 'job', NO_HEADERS, this.#ports.clock.wallMs());
    const partitionData = [{ index, records: builder.build({}, this.#ports.crc32c) }];
    const topicData = [{ name: '', topicId: this.topicId, partitionData }];
    const link = await this.connect(index);
    const { responses } = await link.call(
      ProduceApi,
      produceRequest({ acks: -1, timeoutMs: 5000, topicData }),
    );
    expect(codeOf(responses[0]?.partitionResponses[0])).toBe('NONE');
  }

  async consumer(id: string, broker = 0, partitions = [0]): Promise<ShareConsumer> {
    return new ShareConsumer(await this.connect(broker), id, this.topicId, partitions);
  }
}

/** Its acknowledgements are for partition 0. */
export class ShareConsumer {
  readonly link: KafkaBrokerConnection;
  epoch = 0;
  readonly #id: string;
  readonly #topicId: string;
  readonly #partitions: readonly number[];

  constructor(
    link: KafkaBrokerConnection,
    id: string,
    topicId: string,
    partitions: readonly number[],
  ) {
    this.link = link;
    this.#id = id;
    this.#topicId = topicId;
    this.#partitions = partitions;
  }

  fetch(
    more: Partial<ShareFetchRequest> = {},
    ...batches: AcknowledgementBatch[]
  ): Promise<ShareFetchResponse> {
    const limits = { maxWaitMs: 3000, maxRecords: 100 };
    return this.link.call(
      ShareFetchApi,
      shareFetchRequest({ ...this.#next(batches), ...limits, ...more }),
    );
  }

  /** The error of the request, or else of the partition. */
  async acknowledge(...batches: AcknowledgementBatch[]): Promise<string> {
    const response = await this.link.call(
      ShareAcknowledgeApi,
      shareAcknowledgeRequest(this.#next(batches)),
    );
    return codeOf(response.responses[0]?.partitions[0] ?? response);
  }

  #next(acknowledgementBatches: AcknowledgementBatch[]): Partial<ShareFetchRequest> {
    const added = this.epoch === 0 ? this.#partitions : [];
    const named = acknowledgementBatches.length > 0 ? [0] : added;
    const partitions = named.map((partitionIndex) => ({ partitionIndex, acknowledgementBatches }));
    const topics = [{ topicId: this.#topicId, partitions }];
    return { groupId: GROUP, memberId: this.#id, shareSessionEpoch: this.epoch++, topics };
  }
}
