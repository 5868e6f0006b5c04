/** DescribeQuorum: the controllers, and how far each node has replicated the metadata log. */
import { ApiError } from '@relevo/base/errors';
import { parseHostPort } from '@relevo/base/host-port';
import { ZERO_UUID } from '@relevo/base/ids';
import { DescribeQuorumApi } from '@relevo/kafka-protocol/gen/apis';
import {
  describeQuorumResponse,
  listener,
  node,
  partitionData,
  replicaState,
  topicData,
} from '@relevo/kafka-protocol/gen/describe-quorum-response';
import type {
  PartitionData,
  ReplicaState,
} from '@relevo/kafka-protocol/gen/describe-quorum-response';
import type { ClusterDescription } from '@relevo/services/core/admin';
import type { KafkaApiHandlerDeps } from '../api-deps.ts';
import { defineKafkaApi } from '../api.ts';
import type { KafkaApi } from '../api.ts';
import { kafkaErrorCode } from '../error-numbers.ts';

/** Kafka's topic name for the metadata log. Its only partition is 0. */
const METADATA_TOPIC = '__cluster_metadata';
/** The listener name reported for controllers, which talk to each other over gRPC. */
const LISTENER = 'GRPC';

export const kafkaDescribeQuorumApi = (deps: KafkaApiHandlerDeps): KafkaApi =>
  defineKafkaApi(deps, {
    ...DescribeQuorumApi,
    handle: async ({ topics }, { caller }) => {
      const cluster = await deps.admin.describeCluster(caller);
      if (cluster.controllerId === -1) {
        const hint = 'retry shortly, or run "relevo doctor"';
        throw new ApiError('LEADER_NOT_AVAILABLE', `no controller answers: ${hint}`);
      }
      const state = stateOf(cluster, deps.clock.wallMs());
      return describeQuorumResponse({
        topics: topics.map(({ topicName, partitions }) =>
          topicData({
            topicName,
            partitions: partitions.map(({ partitionIndex }) =>
              topicName === METADATA_TOPIC && partitionIndex === 0
                ? state
                : partitionData({ partitionIndex, ...notTheQuorum(topicName) }),
            ),
          }),
        ),
        nodes: cluster.voters.flatMap(({ id: nodeId, address }) => {
          const at = parseHostPort(address);
          return at ? node({ nodeId, listeners: [listener({ name: LISTENER, ...at })] }) : [];
        }),
      });
    },
    refuse: (error) => describeQuorumResponse(error),
  });

function stateOf(cluster: ClusterDescription, nowMs: number): PartitionData {
  const { controllerId, controllerTerm, committedIndex, voters, observers, brokers } = cluster;
  const members = new Set([...voters, ...observers].map(({ id }) => id));
  const memberState = (member: ClusterDescription['voters'][number]): ReplicaState => {
    const { id, directoryId, matchIndex, silentForMs } = member;
    const heardMs = silentForMs < 0 ? -1 : nowMs - silentForMs;
    return replicaState({
      replicaId: id,
      replicaDirectoryId: directoryId === '' ? ZERO_UUID : directoryId,
      logEndOffset: matchIndex,
      lastFetchTimestamp: heardMs,
      lastCaughtUpTimestamp: matchIndex >= committedIndex ? heardMs : -1,
    });
  };
  const followers = brokers
    .filter(({ id }) => !members.has(id))
    .map(({ id, metadataIndex }) => replicaState({ replicaId: id, logEndOffset: metadataIndex }));
  return partitionData({
    leaderId: controllerId,
    leaderEpoch: controllerTerm,
    highWatermark: committedIndex,
    currentVoters: voters.map(memberState),
    observers: [...observers.map(memberState), ...followers],
  });
}

const notTheQuorum = (topic: string): Partial<PartitionData> => ({
  errorCode: kafkaErrorCode('UNKNOWN_TOPIC_OR_PARTITION'),
  errorMessage: `only ${METADATA_TOPIC}-0 has a quorum, not "${topic}"`,
});
