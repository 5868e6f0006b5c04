/**
 * Keeps librdkafka from writing duplicates after a leader change. A broker that becomes leader
 * between two pipelined batches refuses the first, so the second gets OUT_OF_ORDER_SEQUENCE_NUMBER.
 * librdkafka would then bump its epoch, and resend batches that the old leader has replicated but
 * not acknowledged. So that error is replaced with a retriable one.
 *
 * A transactional producer gets the original error. It aborts, which leaves no duplicates. It also
 * needs that error to bump its epoch after a batch was permanently refused.
 */
import { ERROR_CODE_TABLE, errorCodeFromWireNumber } from '@relevo/base/errors';
import type { Clock } from '@relevo/base/ports';
import { ProduceApi } from '@relevo/kafka-protocol/gen/apis';
import type { ProduceRequest } from '@relevo/kafka-protocol/gen/produce-request';
import type {
  PartitionProduceResponse,
  ProduceResponse,
} from '@relevo/kafka-protocol/gen/produce-response';
import type { KafkaApi, KafkaClientState } from './api.ts';
import { kafkaErrorCode } from './error-numbers.ts';
import type { ClientWorkarounds } from './workarounds.ts';

/** How long after a refused batch the producer's later batches, which were already in flight, may still arrive. */
const IN_FLIGHT_MS = 10_000;

/** Wraps Produce, so that an OUT_OF_ORDER_SEQUENCE_NUMBER soon after a retriable error becomes retriable too. */
export function withRetriableSequenceGapErrors(
  apis: ReadonlyMap<number, KafkaApi>,
  clock: Clock,
  workarounds: ClientWorkarounds,
): ReadonlyMap<number, KafkaApi> {
  const refusedMs = new WeakMap<KafkaClientState, number>();
  const answer = (
    one: PartitionProduceResponse,
    client: KafkaClientState,
  ): PartitionProduceResponse => {
    if (one.errorCode === 0) return one;
    const [code, nowMs] = [errorCodeFromWireNumber(one.errorCode), clock.monotonicMs()];
    if (ERROR_CODE_TABLE[code].retriable) refusedMs.set(client, nowMs);
    const followsRefusal = nowMs - (refusedMs.get(client) ?? -Infinity) < IN_FLIGHT_MS;
    if (code !== 'OUT_OF_ORDER_SEQUENCE_NUMBER' || !followsRefusal) return one;
    workarounds.count('sequence_gap');
    return { ...one, errorCode: kafkaErrorCode('NOT_ENOUGH_REPLICAS') };
  };
  const wrap = (api: KafkaApi): KafkaApi => ({
    ...api,
    serve: (request, call, respond) => {
      // The casts are safe, because `wrap` is applied only to the Produce API.
      const { transactionalId } = request as ProduceRequest;
      if (call.client.isLibrdkafka !== true || transactionalId)
        return api.serve(request, call, respond);
      return api.serve(request, call, (untyped, onSent) => {
        const response = untyped as ProduceResponse | undefined;
        if (!response?.responses.some(hasError)) return respond(response, onSent);
        const responses = response.responses.map((topic) => ({
          ...topic,
          partitionResponses: topic.partitionResponses.map((one) => answer(one, call.client)),
        }));
        return respond({ ...response, responses }, onSent);
      });
    },
  });
  return new Map([...apis].map(([key, api]) => [key, key === ProduceApi.key ? wrap(api) : api]));
}

const hasError = ({ partitionResponses }: ProduceResponse['responses'][number]): boolean =>
  partitionResponses.some(({ errorCode }) => errorCode !== 0);
