/**
 * Forwards Produce requests to partition leaders, for `kafka.proxy`. While a partition has batches
 * in flight to one broker, later batches go there too, even if the leader has changed, so that they
 * cannot overtake. The old leader refuses them, and the client retries them in order.
 */
import type { ErrorCode } from '@relevo/base/errors';
import type { BrokerId } from '@relevo/base/ids';
import type {
  PartitionProduceData,
  ProduceRequest,
  TopicProduceData,
} from '@relevo/kafka-protocol/gen/produce-request';
import {
  nodeEndpoint,
  partitionProduceResponse,
  produceResponse,
  topicProduceResponse,
} from '@relevo/kafka-protocol/gen/produce-response';
import type {
  ProduceResponse,
  TopicProduceResponse,
} from '@relevo/kafka-protocol/gen/produce-response';
import { BATCH_SIZE_LIMIT } from '@relevo/controller/cluster/size-limits';
import type { ProxyTargetBrokerChooser } from '@relevo/services/core/proxy-target-broker-chooser';
import type { KafkaApi, KafkaCall, KafkaClientState, SendKafkaResponse } from '../api.ts';
import { kafkaErrorCode } from '../error-numbers.ts';
import { mergeByKey } from '../merge-by-key.ts';
import { withKafkaApiHandler } from './request-sender.ts';
import type { KafkaRequestSender } from './request-sender.ts';
import type { KafkaForwardingOutcome } from './forwarding.ts';
import { splitTopicsByBroker } from './leaders.ts';

const PRODUCE = 0;
/** Target size for one message that forwards produced batches to another broker. */
const MESSAGE_BYTES_AIM = 8 * 1024 * 1024;

/** The broker to which a partition's unanswered batches were sent, and how many there are. */
interface Place {
  readonly broker: BrokerId;
  batches: number;
}

export function createProduceProxyApi(
  api: KafkaApi,
  ask: KafkaRequestSender,
  routing: ProxyTargetBrokerChooser,
): KafkaApi | undefined {
  if (api.key !== PRODUCE) return undefined;
  const places = new WeakMap<KafkaClientState, Map<string, Place>>();
  return withKafkaApiHandler<ProduceRequest, ProduceResponse>(api, (request, call, respond) => {
    const known = places.getOrInsertComputed(call.client, () => new Map());
    new ProxiedProduce({ api, ask, routing, places: known }, request, call, respond).start();
  });
}

interface ProduceContext {
  readonly api: KafkaApi;
  readonly ask: KafkaRequestSender;
  readonly routing: ProxyTargetBrokerChooser;
  readonly places: Map<string, Place>;
}

class ProxiedProduce {
  readonly #context: ProduceContext;
  readonly #request: ProduceRequest;
  readonly #call: KafkaCall;
  readonly #respond: SendKafkaResponse<ProduceResponse>;
  readonly #results: TopicProduceResponse[] = [];
  #waiting = 1;

  constructor(
    context: ProduceContext,
    request: ProduceRequest,
    call: KafkaCall,
    respond: SendKafkaResponse<ProduceResponse>,
  ) {
    this.#context = context;
    this.#request = request;
    this.#call = call;
    this.#respond = respond;
  }

  start(): void {
    const { api, ask } = this.#context;
    const byBroker = splitTopicsByBroker(
      this.#withoutTooLarge(),
      ({ partitionData }) => partitionData,
      (topic, { index }) => this.#assignBatchToBroker(topic, index),
      (topic, partitionData) => ({ ...topic, partitionData }),
    );
    for (const [broker, topics] of byBroker) {
      for (const topicData of inMessages(topics)) {
        this.#waiting += 1;
        const request = { ...this.#request, topicData };
        ask<ProduceRequest, ProduceResponse>(broker, api, request, this.#call, (answer) =>
          this.#answered(topicData, answer),
        );
      }
    }
    this.#respondIfAllDone();
  }

  /**
   * Refuses batches above the cluster's size limit, and returns the rest. No broker would accept
   * such a batch, and it may be too large to forward.
   */
  #withoutTooLarge(): readonly TopicProduceData[] {
    const { topicData } = this.#request;
    const { bytes, advice } = BATCH_SIZE_LIMIT;
    const isTooLarge = (one: PartitionProduceData): boolean => sizeOf(one) > bytes;
    if (!topicData.some(({ partitionData }) => partitionData.some(isTooLarge))) return topicData;
    this.#results.push(
      ...refused(
        topicData.map((topic) => withOnly(topic, isTooLarge)),
        'MESSAGE_TOO_LARGE',
        `the batch has more than ${bytes} bytes; ${advice}`,
      ),
    );
    return topicData.map((topic) => withOnly(topic, (one) => !isTooLarge(one)));
  }

  #assignBatchToBroker(topic: TopicProduceData, index: number): BrokerId {
    const { places, routing } = this.#context;
    const { transactionalId } = this.#request;
    const routed = { caller: this.#call.caller, operation: 'produce', transactionalId } as const;
    const key = keyOf(topic, index);
    const place = places.get(key) ?? {
      broker: routing.leader(routed, topic.name, topic.topicId, index),
      batches: 0,
    };
    place.batches += 1;
    places.set(key, place);
    return place.broker;
  }

  #answered(
    topics: readonly TopicProduceData[],
    answer: KafkaForwardingOutcome<ProduceResponse>,
  ): void {
    const { places } = this.#context;
    for (const topic of topics) {
      for (const { index } of topic.partitionData) {
        const key = keyOf(topic, index);
        const place = places.get(key);
        if (place !== undefined && --place.batches === 0) places.delete(key);
      }
    }
    if (answer.kind === 'lost') {
      // The leader may have written the batches without answering. Clients retry with the same
      // sequence numbers, so the leader can detect duplicates.
      const message =
        'the leader of the partition did not answer: the records may have been written';
      this.#results.push(...refused(topics, 'REQUEST_TIMED_OUT', message));
    } else {
      this.#results.push(...(answer.response?.responses ?? []));
      answer.release();
    }
    this.#respondIfAllDone();
  }

  #respondIfAllDone(): void {
    this.#waiting -= 1;
    if (this.#waiting > 0) return;
    const { client } = this.#call;
    if (this.#request.acks === 0) {
      // With acks=0 there is no response, so report an error by closing the connection.
      if (this.#results.length > 0) client.close();
      this.#respond(undefined);
      return;
    }
    const nodeId = client.onlyBroker?.nodeId ?? -1;
    let isLeaderTold = false;
    const responses = mergeByKey(
      this.#results,
      ({ name, topicId }) => `${name}/${topicId}`,
      ({ partitionResponses }) => partitionResponses,
      (topic, partitionResponses) => ({ ...topic, partitionResponses }),
    ).map((topic) => ({
      ...topic,
      partitionResponses: topic.partitionResponses.map((one) => {
        const { leaderId, leaderEpoch } = one.currentLeader;
        if (leaderId < 0) return one;
        isLeaderTold = true;
        return { ...one, currentLeader: { leaderId: nodeId, leaderEpoch } };
      }),
    }));
    const { onlyBroker } = client;
    const nodeEndpoints =
      isLeaderTold && onlyBroker !== undefined ? [nodeEndpoint(onlyBroker)] : [];
    this.#respond(produceResponse({ responses, nodeEndpoints }));
  }
}

const keyOf = ({ name, topicId }: TopicProduceData, index: number): string =>
  `${name}/${topicId}/${index}`;

const sizeOf = ({ records }: PartitionProduceData): number => records?.length ?? 0;

const withOnly = (
  topic: TopicProduceData,
  isWanted: (one: PartitionProduceData) => boolean,
): TopicProduceData => ({ ...topic, partitionData: topic.partitionData.filter(isWanted) });

const refused = (
  topics: readonly TopicProduceData[],
  code: ErrorCode,
  errorMessage: string,
): readonly TopicProduceResponse[] =>
  topics.map(({ name, topicId, partitionData }) =>
    topicProduceResponse({
      name,
      topicId,
      partitionResponses: partitionData.map(({ index }) =>
        partitionProduceResponse({
          index,
          errorCode: kafkaErrorCode(code),
          errorMessage,
          baseOffset: -1,
        }),
      ),
    }),
  );

/** Splits the batches for one broker into messages of about `MESSAGE_BYTES_AIM` at most. */
function inMessages(topics: readonly TopicProduceData[]): readonly (readonly TopicProduceData[])[] {
  const messages: TopicProduceData[][] = [];
  let room = 0;
  for (const topic of topics) {
    const size = topic.partitionData.reduce((sum, one) => sum + sizeOf(one), 0);
    const parts =
      size <= MESSAGE_BYTES_AIM
        ? [topic]
        : topic.partitionData.map((one) => ({ ...topic, partitionData: [one] }));
    for (const part of parts) {
      const bytes =
        part === topic ? size : part.partitionData.reduce((sum, one) => sum + sizeOf(one), 0);
      const last = messages.at(-1);
      if (last === undefined || bytes > room) {
        messages.push([part]);
        room = MESSAGE_BYTES_AIM - bytes;
      } else {
        last.push(part);
        room -= bytes;
      }
    }
  }
  return messages;
}
