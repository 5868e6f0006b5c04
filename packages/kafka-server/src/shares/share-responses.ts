/** Builds the per-partition errors and current-leader fields of ShareFetch and ShareAcknowledge responses. */
import type { BrokerId } from '@relevo/base/ids';
import type { Logger } from '@relevo/base/ports';
import type {
  LeaderIdAndEpoch,
  NodeEndpoint,
} from '@relevo/kafka-protocol/gen/share-fetch-response';
import type { ShareSessions } from '@relevo/queues/services/share-sessions';
import type { PartitionAddress, Refusal } from '@relevo/services/core/topic-metadata-service';
import type { KafkaCall } from '../api.ts';
import type { KafkaBrokerAddressResolver } from '../endpoints.ts';
import { kafkaErrorCode, truncateErrorMessage } from '../error-numbers.ts';
import { retriableCodeOfError } from '../retried-codes.ts';

export interface ShareApiDeps {
  readonly logger: Logger;
  readonly brokerId: BrokerId;
  readonly endpoints: KafkaBrokerAddressResolver;
  readonly shareSessions: ShareSessions;
}

interface PartitionError {
  readonly errorCode: number;
  readonly errorMessage: string | null;
}

export const sharePartitionError = (refusal: Refusal | undefined): PartitionError =>
  refusal === undefined
    ? { errorCode: 0, errorMessage: null }
    : {
        errorCode: kafkaErrorCode(refusal.code),
        errorMessage: truncateErrorMessage(refusal.message),
      };

export const shareFetchError = (refusal: Refusal): PartitionError =>
  sharePartitionError({ ...refusal, code: retriableCodeOfError('shareFetch', refusal) });

export const acknowledgementError = (refusal: Refusal | undefined): PartitionError =>
  sharePartitionError(
    refusal && { ...refusal, code: retriableCodeOfError('acknowledgement', refusal) },
  );

export interface SharePartitionResult<Data> {
  readonly at: PartitionAddress;
  readonly isRefused: boolean;
  readonly data: Data;
}

type Placed<Data> = Data & { partitionIndex: number; currentLeader: LeaderIdAndEpoch };

interface ByTopic<Data> {
  readonly responses: { readonly topicId: string; readonly partitions: Placed<Data>[] }[];
  readonly nodeEndpoints: NodeEndpoint[];
}

const NO_HINT: LeaderIdAndEpoch = { leaderId: -1, leaderEpoch: -1 };

/**
 * Groups the partition results of a response by topic. For a failed partition, it adds the current
 * leader (KIP-951), unless that is this broker or one that the client cannot reach.
 */
export function groupShareResultsByTopic<Data>(
  { endpoints, brokerId }: ShareApiDeps,
  { caller, client }: KafkaCall,
  answers: Iterable<SharePartitionResult<Data>>,
): ByTopic<Data> {
  const topics = new Map<string, Placed<Data>[]>();
  const leaders = new Map<number, NodeEndpoint>();
  const hintFor = (at: PartitionAddress): LeaderIdAndEpoch => {
    const leader = endpoints.leader(caller, at);
    const endpoint = endpoints.find(leader.leaderId, client);
    if (endpoint === undefined || endpoint.nodeId === brokerId) return NO_HINT;
    leaders.set(endpoint.nodeId, endpoint);
    return leader;
  };
  for (const { at, isRefused, data } of answers) {
    const currentLeader = isRefused && client.onlyBroker === undefined ? hintFor(at) : NO_HINT;
    topics
      .getOrInsert(at.topicId, [])
      .push({ ...data, partitionIndex: at.partition, currentLeader });
  }
  const responses = [...topics].map(([topicId, partitions]) => ({ topicId, partitions }));
  return { responses, nodeEndpoints: [...leaders.values()] };
}
