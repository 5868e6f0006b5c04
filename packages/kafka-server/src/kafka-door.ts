/** The broker component that serves the Kafka protocol. It connects the listeners to the API handlers. */
import { brokerId, uuidFromBytes } from '@relevo/base/ids';
import type { Cryptography, ByteArrayPool, Metrics, Sockets } from '@relevo/base/ports';
import type { GroupServices } from '@relevo/groups/create-group-services';
import type { NodeComponent } from '@relevo/node/component';
import { advertisesClientConnectHost } from '@relevo/node/config/kafka-config';
import type { NodeConfig } from '@relevo/node/config/node-config';
import type { ShareSessions } from '@relevo/queues/services/share-sessions';
import type { FetchMemoryBudget } from '@relevo/services/core/fetch-budget';
import type { ProxyTargetBrokerChooser } from '@relevo/services/core/proxy-target-broker-chooser';
import type { TransactionServices } from '@relevo/transactions/services/create-transaction-services';
import type { KafkaApiHandlerDeps } from './api-deps.ts';
import type { KafkaApi } from './api.ts';
import { kafkaProduceApi } from './apis/00-produce.ts';
import { kafkaFetchApi } from './apis/01-fetch.ts';
import { kafkaListOffsetsApi } from './apis/02-list-offsets.ts';
import { kafkaMetadataApi } from './apis/03-metadata.ts';
import { KAFKA_OFFSET_COMMIT_API } from './apis/08-offset-commit.ts';
import { kafkaOffsetFetchApi } from './apis/09-offset-fetch.ts';
import { kafkaFindCoordinatorApi } from './apis/10-find-coordinator.ts';
import { KAFKA_JOIN_GROUP_API } from './apis/11-join-group.ts';
import { CLASSIC_GROUP_HEARTBEAT_API } from './apis/12-heartbeat.ts';
import { KAFKA_LEAVE_GROUP_API } from './apis/13-leave-group.ts';
import { KAFKA_SYNC_GROUP_API } from './apis/14-sync-group.ts';
import { kafkaDescribeGroupsApi } from './apis/15-describe-groups.ts';
import { kafkaListGroupsApi } from './apis/16-list-groups.ts';
import { kafkaSaslHandshakeApi } from './apis/17-sasl-handshake.ts';
import { kafkaApiForMirroringClusters } from './apis/17000-mirror-source.ts';
import { kafkaApiVersionsApi } from './apis/18-api-versions.ts';
import { kafkaCreateTopicsApi } from './apis/19-create-topics.ts';
import { kafkaDeleteTopicsApi } from './apis/20-delete-topics.ts';
import { kafkaDeleteRecordsApi } from './apis/21-delete-records.ts';
import { kafkaInitProducerIdApi } from './apis/22-init-producer-id.ts';
import { kafkaOffsetForLeaderEpochApi } from './apis/23-offset-for-leader-epoch.ts';
import { kafkaAddPartitionsToTxnApi } from './apis/24-add-partitions-to-txn.ts';
import { kafkaAddOffsetsToTxnApi } from './apis/25-add-offsets-to-txn.ts';
import { kafkaEndTxnApi } from './apis/26-end-txn.ts';
import { kafkaWriteTxnMarkersApi } from './apis/27-write-txn-markers.ts';
import { kafkaTxnOffsetCommitApi } from './apis/28-txn-offset-commit.ts';
import { kafkaDescribeAclsApi } from './apis/29-describe-acls.ts';
import { kafkaCreateAclsApi } from './apis/30-create-acls.ts';
import { kafkaDeleteAclsApi } from './apis/31-delete-acls.ts';
import { kafkaDescribeConfigsApi } from './apis/32-describe-configs.ts';
import { kafkaAlterConfigsApi } from './apis/33-alter-configs.ts';
import { kafkaAlterReplicaLogDirsApi } from './apis/34-alter-replica-log-dirs.ts';
import { kafkaDescribeLogDirsApi } from './apis/35-describe-log-dirs.ts';
import { kafkaSaslAuthenticateApi } from './apis/36-sasl-authenticate.ts';
import { kafkaCreatePartitionsApi } from './apis/37-create-partitions.ts';
import { refusedDelegationTokenApis } from './apis/38-41-delegation-tokens.ts';
import { kafkaDeleteGroupsApi } from './apis/42-delete-groups.ts';
import { kafkaElectLeadersApi } from './apis/43-elect-leaders.ts';
import { kafkaIncrementalAlterConfigsApi } from './apis/44-incremental-alter-configs.ts';
import { kafkaAlterPartitionReassignmentsApi } from './apis/45-alter-partition-reassignments.ts';
import { kafkaListPartitionReassignmentsApi } from './apis/46-list-partition-reassignments.ts';
import { KAFKA_OFFSET_DELETE_API } from './apis/47-offset-delete.ts';
import { kafkaDescribeClientQuotasApi } from './apis/48-describe-client-quotas.ts';
import { kafkaAlterClientQuotasApi } from './apis/49-alter-client-quotas.ts';
import { kafkaDescribeUserScramCredentialsApi } from './apis/50-describe-user-scram-credentials.ts';
import { kafkaAlterUserScramCredentialsApi } from './apis/51-alter-user-scram-credentials.ts';
import { kafkaDescribeQuorumApi } from './apis/55-describe-quorum.ts';
import { kafkaDescribeClusterApi } from './apis/60-describe-cluster.ts';
import { kafkaDescribeProducersApi } from './apis/61-describe-producers.ts';
import { kafkaUnregisterBrokerApi } from './apis/64-unregister-broker.ts';
import { kafkaDescribeTransactionsApi } from './apis/65-describe-transactions.ts';
import { kafkaListTransactionsApi } from './apis/66-list-transactions.ts';
import { KAFKA_CONSUMER_GROUP_HEARTBEAT_API } from './apis/68-consumer-group-heartbeat.ts';
import { kafkaConsumerGroupDescribeApi } from './apis/69-consumer-group-describe.ts';
import { kafkaListConfigResourcesApi } from './apis/74-list-config-resources.ts';
import { kafkaDescribeTopicPartitionsApi } from './apis/75-describe-topic-partitions.ts';
import { KAFKA_SHARE_GROUP_HEARTBEAT_API } from './apis/76-share-group-heartbeat.ts';
import { kafkaShareGroupDescribeApi } from './apis/77-share-group-describe.ts';
import { kafkaShareFetchApi } from './apis/78-share-fetch.ts';
import { kafkaShareAcknowledgeApi } from './apis/79-share-acknowledge.ts';
import { kafkaAddRaftVoterApi } from './apis/80-add-raft-voter.ts';
import { kafkaRemoveRaftVoterApi } from './apis/81-remove-raft-voter.ts';
import { kafkaDescribeShareGroupOffsetsApi } from './apis/90-describe-share-group-offsets.ts';
import { kafkaAlterShareGroupOffsetsApi } from './apis/91-alter-share-group-offsets.ts';
import { kafkaDeleteShareGroupOffsetsApi } from './apis/92-delete-share-group-offsets.ts';
import { KafkaBrokerAddressResolver } from './endpoints.ts';
import { defineGroupApi } from './group-api.ts';
import { KafkaListeners } from './kafka-listeners.ts';
import { withRetriableGroupMemberErrors } from './member-codes.ts';
import { KafkaRequestForwarder } from './proxy/forwarding.ts';
import type { KafkaRequestForwarderDeps } from './proxy/forwarding.ts';
import { proxiedApis } from './proxy/proxied-apis.ts';
import { withRetriableSequenceGapErrors } from './sequence-gaps.ts';
import { ClientWorkarounds } from './workarounds.ts';
import { disconnectIfWrongBroker } from './wrong-broker.ts';

export interface KafkaProtocolServerDeps
  extends
    Omit<KafkaApiHandlerDeps, 'config' | 'brokerId' | 'endpoints' | 'workarounds'>,
    GroupServices,
    TransactionServices {
  readonly memory: ByteArrayPool;
  readonly fetchBudget: FetchMemoryBudget;
  readonly cryptography: Cryptography;
  readonly metrics: Metrics;
  readonly sockets: Sockets;
  readonly routing: ProxyTargetBrokerChooser;
  readonly isIsolated: () => boolean;
  readonly brokerCalls: KafkaRequestForwarderDeps['brokerCalls'];
  readonly shareSessions: ShareSessions;
}

export function createKafkaProtocolServer(
  config: NodeConfig,
  deps: KafkaProtocolServerDeps,
): NodeComponent {
  const workarounds = new ClientWorkarounds(deps);
  const apis = apisOf(config, deps, workarounds);
  const forwarding = new KafkaRequestForwarder({ ...deps, apis });
  const proxied = proxiedApis(apis, { ...deps, forwarding });
  const listeners = new KafkaListeners(config, {
    ...deps,
    apis: withRetriableGroupMemberErrors(
      disconnectIfWrongBroker(withRetriableSequenceGapErrors(apis, deps.clock, workarounds), {
        clock: deps.clock,
        brokerId: config['node.id'],
      }),
    ),
    proxied: withRetriableGroupMemberErrors(
      withRetriableSequenceGapErrors(proxied, deps.clock, workarounds),
    ),
    workarounds,
    onDisconnected: (client) => deps.shareSessions.disconnected(client),
  });
  return {
    name: 'the Kafka protocol',
    routes: () => forwarding.routes(),
    start: () => listeners.open(),
    imageChanged: ({ brokers }) => {
      if (brokers.some(({ before, after }) => after.fenced && before?.fenced === false)) {
        workarounds.brokerFenced();
      }
    },
    stop: () => listeners.close(),
  };
}

/** Builds the table of all Kafka APIs that the broker serves, by API key. Add a new API here. */
function apisOf(
  config: NodeConfig,
  deps: KafkaProtocolServerDeps,
  workarounds: ClientWorkarounds,
): ReadonlyMap<number, KafkaApi> {
  const id = brokerId(config['node.id']);
  const endpoints = new KafkaBrokerAddressResolver({
    ...deps,
    brokerId: id,
    usesDialedHost: advertisesClientConnectHost(config),
  });
  const parts = {
    ...deps,
    endpoints,
    workarounds,
    brokerId: id,
    config,
    newMemberId: () => uuidFromBytes(deps.random.bytes(16)),
    apis: () => apis.values(),
  };
  const apis: ReadonlyMap<number, KafkaApi> = new Map(
    [
      kafkaProduceApi(parts),
      kafkaFetchApi(parts),
      kafkaListOffsetsApi(parts),
      kafkaMetadataApi(parts),
      defineGroupApi(parts, KAFKA_OFFSET_COMMIT_API),
      kafkaOffsetFetchApi(parts),
      kafkaFindCoordinatorApi(parts),
      defineGroupApi(parts, KAFKA_JOIN_GROUP_API),
      defineGroupApi(parts, CLASSIC_GROUP_HEARTBEAT_API),
      defineGroupApi(parts, KAFKA_LEAVE_GROUP_API),
      defineGroupApi(parts, KAFKA_SYNC_GROUP_API),
      kafkaDescribeGroupsApi(parts),
      kafkaListGroupsApi(parts),
      kafkaApiVersionsApi(parts),
      kafkaCreateTopicsApi(parts),
      kafkaDeleteTopicsApi(parts),
      kafkaDeleteRecordsApi(parts),
      kafkaInitProducerIdApi(parts),
      kafkaOffsetForLeaderEpochApi(parts),
      kafkaAddPartitionsToTxnApi(parts),
      kafkaAddOffsetsToTxnApi(parts, workarounds),
      kafkaEndTxnApi(parts),
      kafkaWriteTxnMarkersApi(parts),
      kafkaTxnOffsetCommitApi(parts),
      kafkaDescribeConfigsApi(parts),
      kafkaAlterConfigsApi(parts),
      kafkaAlterReplicaLogDirsApi(parts),
      kafkaDescribeLogDirsApi(parts),
      kafkaCreatePartitionsApi(parts),
      kafkaElectLeadersApi(parts),
      kafkaIncrementalAlterConfigsApi(parts),
      kafkaAlterPartitionReassignmentsApi(parts),
      kafkaListPartitionReassignmentsApi(parts),
      kafkaDescribeQuorumApi(parts),
      kafkaDescribeClusterApi(parts),
      kafkaDescribeProducersApi(parts),
      kafkaUnregisterBrokerApi(parts),
      kafkaDescribeTransactionsApi(parts),
      kafkaListTransactionsApi(parts),
      kafkaListConfigResourcesApi(parts),
      kafkaDescribeTopicPartitionsApi(parts),
      kafkaAddRaftVoterApi(parts),
      kafkaRemoveRaftVoterApi(parts),
      kafkaDeleteGroupsApi(parts),
      defineGroupApi(parts, KAFKA_OFFSET_DELETE_API),
      defineGroupApi(parts, KAFKA_CONSUMER_GROUP_HEARTBEAT_API),
      kafkaConsumerGroupDescribeApi(parts),
      defineGroupApi(parts, KAFKA_SHARE_GROUP_HEARTBEAT_API),
      kafkaShareGroupDescribeApi(parts),
      kafkaShareFetchApi(parts),
      kafkaShareAcknowledgeApi(parts),
      kafkaDescribeShareGroupOffsetsApi(parts),
      kafkaAlterShareGroupOffsetsApi(parts),
      kafkaDeleteShareGroupOffsetsApi(parts),
      kafkaSaslHandshakeApi(parts),
      kafkaDescribeAclsApi(parts),
      kafkaCreateAclsApi(parts),
      kafkaDeleteAclsApi(parts),
      kafkaSaslAuthenticateApi(parts),
      kafkaDescribeClientQuotasApi(parts),
      kafkaAlterClientQuotasApi(parts),
      kafkaDescribeUserScramCredentialsApi(parts),
      kafkaAlterUserScramCredentialsApi(parts),
      ...refusedDelegationTokenApis(),
      kafkaApiForMirroringClusters(parts),
    ].map((api) => [api.key, api]),
  );
  return apis;
}
