/**
 * Routes requests for `kafka.proxy` by partition leader: each leader gets one request with its
 * partitions, and the responses are merged.
 */
import type { ApiError } from '@relevo/base/errors';
import type { BrokerId } from '@relevo/base/ids';
import type { DeleteRecordsRequest } from '@relevo/kafka-protocol/gen/delete-records-request';
import { deleteRecordsResponse } from '@relevo/kafka-protocol/gen/delete-records-response';
import type { DeleteRecordsResponse } from '@relevo/kafka-protocol/gen/delete-records-response';
import type { DescribeProducersRequest } from '@relevo/kafka-protocol/gen/describe-producers-request';
import { describeProducersResponse } from '@relevo/kafka-protocol/gen/describe-producers-response';
import type { DescribeProducersResponse } from '@relevo/kafka-protocol/gen/describe-producers-response';
import type { ListOffsetsRequest } from '@relevo/kafka-protocol/gen/list-offsets-request';
import { listOffsetsResponse } from '@relevo/kafka-protocol/gen/list-offsets-response';
import type { ListOffsetsResponse } from '@relevo/kafka-protocol/gen/list-offsets-response';
import type { OffsetForLeaderEpochRequest } from '@relevo/kafka-protocol/gen/offset-for-leader-epoch-request';
import { offsetForLeaderEpochResponse } from '@relevo/kafka-protocol/gen/offset-for-leader-epoch-response';
import type { OffsetForLeaderEpochResponse } from '@relevo/kafka-protocol/gen/offset-for-leader-epoch-response';
import type { AclGuardedOperation } from '@relevo/services/core/operations';
import type { KafkaApi } from '../api.ts';
import { sendToBrokers } from './send-to-brokers.ts';
import type { SendToBrokersDeps } from './send-to-brokers.ts';
import { withKafkaApiHandler } from './request-sender.ts';
import type { KafkaRequestSender } from './request-sender.ts';
import { splitPartitionsByBroker, splitTopicsByBroker } from './leaders.ts';

interface WithTopics {
  readonly topics: readonly unknown[];
}

export function createLeaderRoutingProxyApi(
  api: KafkaApi,
  ask: KafkaRequestSender,
  deps: SendToBrokersDeps,
): KafkaApi | undefined {
  /** Builds a handler that splits a request by partition leader, forwards the parts, and merges the responses. */
  const split = <Request extends WithTopics, Response extends WithTopics>(
    operation: AclGuardedOperation,
    parts: (
      topics: Request['topics'],
      leader: (topic: string, partition: number) => BrokerId,
    ) => ReadonlyMap<BrokerId, Request['topics']>,
    responseOf: (joined: { readonly topics: Response['topics'][number][] }) => Response,
  ): KafkaApi =>
    withKafkaApiHandler<Request, Response>(api, (request, call, respond) => {
      const routed = { caller: call.caller, operation };
      const leader = (topic: string, partition: number): BrokerId =>
        deps.routing.leader(routed, topic, '', partition);
      const asked = new Map<BrokerId, Request>();
      for (const [broker, topics] of parts(request.topics, leader))
        asked.set(broker, { ...request, topics });
      // A request without partitions has no leader to go to, so this broker answers it.
      const all = asked.size > 0 ? asked : new Map([[deps.routing.localId, request]]);
      const unreached: ConstructorParameters<typeof ApiError> = [
        'NOT_LEADER_OR_FOLLOWER',
        'the leader of the partition did not answer',
      ];
      sendToBrokers<Request, Response>({ api, ask, deps, unreached }, all, call, (answers) =>
        respond(responseOf({ topics: answers.flatMap(({ topics }) => topics) })),
      );
    });

  switch (api.key) {
    case 2:
      return split<ListOffsetsRequest, ListOffsetsResponse>(
        'listOffsets',
        (topics, leader) =>
          splitPartitionsByBroker(topics, ({ name }, { partitionIndex }) =>
            leader(name, partitionIndex),
          ),
        listOffsetsResponse,
      );
    case 21:
      return split<DeleteRecordsRequest, DeleteRecordsResponse>(
        'deleteRecords',
        (topics, leader) =>
          splitPartitionsByBroker(topics, ({ name }, { partitionIndex }) =>
            leader(name, partitionIndex),
          ),
        deleteRecordsResponse,
      );
    case 23:
      return split<OffsetForLeaderEpochRequest, OffsetForLeaderEpochResponse>(
        'listOffsets',
        (topics, leader) =>
          splitPartitionsByBroker(topics, ({ topic }, { partition }) => leader(topic, partition)),
        offsetForLeaderEpochResponse,
      );
    case 61:
      return split<DescribeProducersRequest, DescribeProducersResponse>(
        'describeProducers',
        (topics, leader) =>
          splitTopicsByBroker(
            topics,
            ({ partitionIndexes }) => partitionIndexes,
            ({ name }, partition) => leader(name, partition),
            (topic, partitionIndexes) => ({ ...topic, partitionIndexes }),
          ),
        describeProducersResponse,
      );
    default:
      return undefined;
  }
}
