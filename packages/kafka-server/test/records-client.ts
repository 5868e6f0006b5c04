/** Calls the Kafka door's APIs for records on brokers of a `PartitionWorld`, with the bytes that a client would send. */
import { utf8Decode } from '@relevo/base/bytes';
import { errorCodeFromWireNumber } from '@relevo/base/errors';
import { StateMemoryBudgets } from '@relevo/base/state-budgets';
import { FetchApi, ProduceApi } from '@relevo/kafka-protocol/gen/apis';
import {
  FetchRequestCodec,
  fetchPartition,
  fetchRequest,
  fetchTopic,
} from '@relevo/kafka-protocol/gen/fetch-request';
import type { FetchPartition, FetchRequest } from '@relevo/kafka-protocol/gen/fetch-request';
import type { FetchResponse, PartitionData } from '@relevo/kafka-protocol/gen/fetch-response';
import {
  ProduceRequestCodec,
  partitionProduceData,
  produceRequest,
  topicProduceData,
} from '@relevo/kafka-protocol/gen/produce-request';
import type { ProduceRequest } from '@relevo/kafka-protocol/gen/produce-request';
import type {
  PartitionProduceResponse,
  ProduceResponse,
} from '@relevo/kafka-protocol/gen/produce-response';
import type { VersionedCodec } from '@relevo/kafka-protocol/versioned';
import { decompressRecords } from '@relevo/record/records';
import { batchesOf } from '@relevo/record/validate';
import { simulatedCodecs } from '@relevo/simulation/simulated-codecs';
import type { KafkaApi, KafkaCall } from '#compiled/api';
import { kafkaCaller } from '#compiled/api';
import { kafkaProduceApi } from '#compiled/apis/00-produce';
import { kafkaFetchApi } from '#compiled/apis/01-fetch';
import { kafkaListOffsetsApi } from '#compiled/apis/02-list-offsets';
import { kafkaDeleteRecordsApi } from '#compiled/apis/21-delete-records';
import { kafkaInitProducerIdApi } from '#compiled/apis/22-init-producer-id';
import { kafkaOffsetForLeaderEpochApi } from '#compiled/apis/23-offset-for-leader-epoch';
import { kafkaDescribeProducersApi } from '#compiled/apis/61-describe-producers';
import { KafkaBrokerAddressResolver } from '#compiled/endpoints';
import type { Broker, PartitionWorld } from '../../server/test/partitions/partition-world.ts';
import { withoutSecurity } from './without-security.ts';

/** An API with its messages, as a client knows it. */
export interface Asked<Request, Response> {
  readonly key: number;
  readonly request: VersionedCodec<Request>;
  readonly response: VersionedCodec<Response>;
}

const newest = (codec: { readonly versions: readonly [number, number] }): number =>
  codec.versions[1];

/** A `PartitionWorld` has no coordinators. */
export const NO_TRANSACTIONS = {
  initProducer: (): Promise<never> => Promise.reject(new Error('there is no coordinator')),
};

export class RecordsClient {
  readonly #world: PartitionWorld;
  readonly #apis = new Map<Broker, ReadonlyMap<number, KafkaApi>>();
  /** Why brokers have closed the connection. */
  readonly closed: string[] = [];

  constructor(world: PartitionWorld) {
    this.#world = world;
  }

  /** Undefined if the broker sends no response. */
  ask<Request, Response>(
    id: number,
    asked: Asked<Request, Response>,
    request: Request,
    version: number = newest(asked.request),
  ): Promise<Response | undefined> {
    const api = this.#apisOf(this.#world.broker(id)).get(asked.key);
    if (api === undefined) throw new Error(`no API ${asked.key}`);
    const client = {
      listener: 'kafka',
      peer: 'client:1',
      local: `broker-${id}:9092`,
      isProxied: false,
      onlyBroker: undefined,
      close: (reason = '') => this.closed.push(reason),
    };
    const caller = kafkaCaller(client, 'test');
    const call: KafkaCall = { caller, client, version, onGone: () => undefined };
    const decoded = api.request.decode(asked.request.encode(request, version), version);
    return new Promise((resolve) => {
      api.serve(decoded, call, (response, onSent) => {
        if (response === undefined) {
          resolve(undefined);
          return;
        }
        const bytes = api.response.encode(response, version);
        onSent?.();
        resolve(asked.response.decode(bytes, version));
      });
    });
  }

  /** Produces to partition 0, as far as `more` does not say otherwise. */
  async produce(
    id: number,
    topic: string,
    records: Uint8Array | null,
    more: Partial<ProduceRequest> & { readonly partition?: number } = {},
    version: number = newest(ProduceRequestCodec),
  ): Promise<PartitionProduceResponse & Pick<ProduceResponse, 'nodeEndpoints'>> {
    const { partition: index = 0, ...rest } = more;
    const partitionData = [partitionProduceData({ index, records })];
    const response = await this.produceAll(
      id,
      { topicData: [topicProduceData({ ...this.#named(topic, 'name'), partitionData })], ...rest },
      version,
    );
    const answer = response?.responses[0]?.partitionResponses[0];
    if (answer === undefined) throw new Error('there is no response for the partition');
    return { ...answer, nodeEndpoints: response?.nodeEndpoints ?? [] };
  }

  produceAll(
    id: number,
    request: Partial<ProduceRequest>,
    version: number = newest(ProduceRequestCodec),
  ): Promise<ProduceResponse | undefined> {
    const message = produceRequest({ acks: -1, timeoutMs: 3000, ...request });
    return this.ask(id, ProduceApi, message, version);
  }

  /** Reads topics without a session, as far as `more` does not say otherwise. */
  async fetch(
    id: number,
    topics: Readonly<Record<string, readonly Partial<FetchPartition>[]>>,
    more: Partial<FetchRequest> = {},
    version: number = newest(FetchRequestCodec),
  ): Promise<FetchResponse> {
    const request = fetchRequest({
      minBytes: 1,
      topics: Object.entries(topics).map(([topic, partitions]) =>
        fetchTopic({
          ...this.#named(topic, 'topic'),
          partitions: partitions.map((one) =>
            fetchPartition({ partitionMaxBytes: 1 << 20, ...one }),
          ),
        }),
      ),
      ...more,
    });
    const response = await this.ask(id, FetchApi, request, version);
    if (response === undefined) throw new Error('a fetch has no response');
    return response;
  }

  /** What a fetch says about its only partition. */
  async fetchOne(
    id: number,
    topic: string,
    partition: Partial<FetchPartition> = {},
    more: Partial<FetchRequest> = {},
    version: number = newest(FetchRequestCodec),
  ): Promise<PartitionData & { readonly values: readonly string[] }> {
    const { responses } = await this.fetch(id, { [topic]: [partition] }, more, version);
    const data = responses[0]?.partitions[0];
    if (data === undefined) throw new Error('there is no response for the partition');
    return { ...data, values: await valuesOf(data.records) };
  }

  #named(topic: string, field: 'name' | 'topic'): Record<string, string> {
    const topicId = this.#world.image.topicsByName.get(topic)?.id ?? UNKNOWN_ID;
    return { [field]: topic, topicId };
  }

  #apisOf(broker: Broker): ReadonlyMap<number, KafkaApi> {
    let apis = this.#apis.get(broker);
    if (apis !== undefined) return apis;
    const parts = {
      workarounds: withoutSecurity().workarounds,
      ...broker.ports,
      ...broker,
      transactions: NO_TRANSACTIONS,
      stateBudgets: new StateMemoryBudgets(2 ** 32),
      endpoints: new KafkaBrokerAddressResolver({
        ...broker,
        brokerId: broker.id,
        usesDialedHost: () => false,
      }),
    };
    const all = [
      ...[
        kafkaProduceApi,
        kafkaFetchApi,
        kafkaListOffsetsApi,
        kafkaDeleteRecordsApi,
        kafkaInitProducerIdApi,
      ].map((make) => make(parts)),
      ...[kafkaOffsetForLeaderEpochApi, kafkaDescribeProducersApi].map((make) => make(parts)),
    ];
    this.#apis.set(broker, (apis = new Map(all.map((api) => [api.key, api]))));
    return apis;
  }
}

export const UNKNOWN_ID = 'AAAAAAAAAAAAAAAAAAAAAQ';

export const codeOf = ({ errorCode }: { readonly errorCode: number }): string =>
  errorCodeFromWireNumber(errorCode);

export async function valuesOf(batches: Uint8Array | null): Promise<string[]> {
  const values: string[] = [];
  for (const { at } of batchesOf(batches ?? new Uint8Array(0))) {
    for (const record of await decompressRecords(
      batches ?? new Uint8Array(0),
      at,
      simulatedCodecs,
      1 << 20,
    )) {
      values.push(utf8Decode(record.value ?? new Uint8Array(0)));
    }
  }
  return values;
}
