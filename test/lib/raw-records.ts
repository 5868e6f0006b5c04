/** Sends batches as they are, and reads plain records, without a client library in between. */
import { errorCodeFromWireNumber } from '@relevo/base/errors';
import type { Transport } from '@relevo/base/ports';
import { ProduceApi } from '@relevo/kafka-protocol/gen/apis';
import {
  partitionProduceData,
  produceRequest,
  topicProduceData,
} from '@relevo/kafka-protocol/gen/produce-request';
import { FetchService, consumeRequest } from '@relevo/rpc/gen/client/fetch';
import type { ConsumedRecord } from '@relevo/rpc/gen/client/fetch';
import { KafkaConnection } from './kafka-connection.ts';

/** Uses a Kafka connection of its own. Resolves with the error code. */
export async function produceRaw(
  address: string,
  { topic: name, partition: index = 0 }: { readonly topic: string; readonly partition?: number },
  records: Uint8Array,
): Promise<string> {
  const connection = await KafkaConnection.open(address);
  try {
    const partitionData = [partitionProduceData({ index, records })];
    const topicData = [topicProduceData({ name, partitionData })];
    const request = produceRequest({ acks: -1, timeoutMs: 120_000, topicData });
    const { responses } = await connection.call(ProduceApi, request, 12);
    return errorCodeFromWireNumber(responses[0]?.partitionResponses[0]?.errorCode ?? -1);
  } finally {
    connection.close();
  }
}

/** Reads a whole topic with a `Consume` call. */
export function consumeRaw(
  transport: Transport,
  { address, topic }: { readonly address: string; readonly topic: string },
  onRecord: (record: ConsumedRecord) => void,
): Promise<void> {
  const channel = transport.dial(address);
  const request = consumeRequest({
    topic,
    from: { case: 'earliest', value: true },
    stopAtEnd: true,
  });
  return new Promise<void>((resolve, reject) => {
    channel.subscribe(FetchService.consume, request, {
      onMessage: ({ records }) => records.forEach(onRecord),
      onEnd: (error) => (error === undefined ? resolve() : reject(error)),
    });
  }).finally(() => channel.close());
}
