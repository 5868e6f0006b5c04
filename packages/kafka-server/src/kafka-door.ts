/** The broker component that serves the Kafka protocol. It connects the listeners to the API handlers. */
import { brokerId, uuidFromBytes } from '@relevo/base/ids';
import type { Cryptography, Memory, Metrics, Sockets } from '@relevo/base/ports';
import type { GroupServices } from '@relevo/groups/create-group-services';
import type { NodeComponent } from '@relevo/node/component';
import { advertisesDialedHost } from '@relevo/node/config/kafka-config';
import type { NodeConfig } from '@relevo/node/config/node-config';
import type { ShareSessions } from '@relevo/queues/services/share-sessions';
import type { FetchBudget } from '@relevo/services/core/fetch-budget';
import type { RequestRouter } from '@relevo/services/core/request-router';
import type { TransactionServices } from '@relevo/transactions/services/create-transaction-services';
import type { ApiDeps } from './api-deps.ts';
import type { KafkaApi } from './api.ts';
import { kafkaProduceApi } from './apis/00-produce.ts';
import { kafkaFetchApi } from './apis/01-fetch.ts';
import { listOffsets } from './apis/02-list-offsets.ts';
import { kafkaMetadataApi } from './apis/03-metadata.ts';
import { OFFSET_COMMIT } from './apis/08-offset-commit.ts';
import { offsetFetch } from './apis/09-offset-fetch.ts';
import { findCoordinator } from './apis/10-find-coordinator.ts';
import { JOIN_GROUP } from './apis/11-join-group.ts';
import { CLASSIC_GROUP_HEARTBEAT_API } from './apis/12-heartbeat.ts';
import { LEAVE_GROUP } from './apis/13-leave-group.ts';
import { SYNC_GROUP } from './apis/14-sync-group.ts';
import { describeGroups } from './apis/15-describe-groups.ts';
import { listGroups } from './apis/16-list-groups.ts';
import { saslHandshake } from './apis/17-sasl-handshake.ts';
import { kafkaMirrorSourceApi } from './apis/17000-mirror-source.ts';
import { apiVersions } from './apis/18-api-versions.ts';
import { createTopics } from './apis/19-create-topics.ts';
import { deleteTopics } from './apis/20-delete-topics.ts';
import { deleteRecords } from './apis/21-delete-records.ts';
import { initProducerId } from './apis/22-init-producer-id.ts';
import { offsetForLeaderEpoch } from './apis/23-offset-for-leader-epoch.ts';
import { addPartitionsToTxn } from './apis/24-add-partitions-to-txn.ts';
import { addOffsetsToTxn } from './apis/25-add-offsets-to-txn.ts';
import { endTxn } from './apis/26-end-txn.ts';
import { writeTxnMarkers } from './apis/27-write-txn-markers.ts';
import { txnOffsetCommit } from './apis/28-txn-offset-commit.ts';
import { describeAcls } from './apis/29-describe-acls.ts';
import { createAcls } from './apis/30-create-acls.ts';
import { deleteAcls } from './apis/31-delete-acls.ts';
import { describeConfigs } from './apis/32-describe-configs.ts';
import { alterConfigs } from './apis/33-alter-configs.ts';
import { alterReplicaLogDirs } from './apis/34-alter-replica-log-dirs.ts';
import { describeLogDirs } from './apis/35-describe-log-dirs.ts';
import { saslAuthenticate } from './apis/36-sasl-authenticate.ts';
import { createPartitions } from './apis/37-create-partitions.ts';
import { refusedDelegationTokenApis } from './apis/38-41-delegation-tokens.ts';
import { deleteGroups } from './apis/42-delete-groups.ts';
import { electLeaders } from './apis/43-elect-leaders.ts';
import { incrementalAlterConfigs } from './apis/44-incremental-alter-configs.ts';
import { alterPartitionReassignments } from './apis/45-alter-partition-reassignments.ts';
import { listPartitionReassignments } from './apis/46-list-partition-reassignments.ts';
import { OFFSET_DELETE } from './apis/47-offset-delete.ts';
import { describeClientQuotas } from './apis/48-describe-client-quotas.ts';
import { alterClientQuotas } from './apis/49-alter-client-quotas.ts';
import { describeUserScramCredentials } from './apis/50-describe-user-scram-credentials.ts';
import { alterUserScramCredentials } from './apis/51-alter-user-scram-credentials.ts';
import { describeQuorum } from './apis/55-describe-quorum.ts';
import { describeCluster } from './apis/60-describe-cluster.ts';
import { describeProducers } from './apis/61-describe-producers.ts';
import { unregisterBroker } from './apis/64-unregister-broker.ts';
import { describeTransactions } from './apis/65-describe-transactions.ts';
import { listTransactions } from './apis/66-list-transactions.ts';
import { CONSUMER_GROUP_HEARTBEAT } from './apis/68-consumer-group-heartbeat.ts';
import { consumerGroupDescribe } from './apis/69-consumer-group-describe.ts';
import { listConfigResources } from './apis/74-list-config-resources.ts';
import { describeTopicPartitions } from './apis/75-describe-topic-partitions.ts';
import { SHARE_GROUP_HEARTBEAT } from './apis/76-share-group-heartbeat.ts';
import { shareGroupDescribe } from './apis/77-share-group-describe.ts';
import { shareFetch } from './apis/78-share-fetch.ts';
import { shareAcknowledge } from './apis/79-share-acknowledge.ts';
import { addRaftVoter } from './apis/80-add-raft-voter.ts';
import { removeRaftVoter } from './apis/81-remove-raft-voter.ts';
import { describeShareGroupOffsets } from './apis/90-describe-share-group-offsets.ts';
import { alterShareGroupOffsets } from './apis/91-alter-share-group-offsets.ts';
import { deleteShareGroupOffsets } from './apis/92-delete-share-group-offsets.ts';
import { BrokerEndpoints } from './endpoints.ts';
import { defineGroupApi } from './group-api.ts';
import { KafkaListeners } from './kafka-listeners.ts';
import { withMemberErrorCodes } from './member-codes.ts';
import { RequestForwarder } from './proxy/forwarding.ts';
import type { RequestForwarderDeps } from './proxy/forwarding.ts';
import { proxiedApis } from './proxy/proxied-apis.ts';
import { retryingSequenceGaps } from './sequence-gaps.ts';
import { ClientWorkarounds } from './workarounds.ts';
import { disconnectIfWrongBroker } from './wrong-broker.ts';

export interface KafkaDoorDeps
  extends
    Omit<ApiDeps, 'config' | 'brokerId' | 'endpoints' | 'workarounds'>,
    GroupServices,
    TransactionServices {
  readonly memory: Memory;
  readonly fetchBudget: FetchBudget;
  readonly cryptography: Cryptography;
  readonly metrics: Metrics;
  readonly sockets: Sockets;
  readonly routing: RequestRouter;
  readonly isIsolated: () => boolean;
  readonly brokerCalls: RequestForwarderDeps['brokerCalls'];
  readonly shareSessions: ShareSessions;
}

export function createKafkaProtocolServer(config: NodeConfig, deps: KafkaDoorDeps): NodeComponent {
  const workarounds = new ClientWorkarounds(deps);
  const apis = apisOf(config, deps, workarounds);
  const forwarding = new RequestForwarder({ ...deps, apis });
  const proxied = proxiedApis(apis, { ...deps, forwarding });
  const listeners = new KafkaListeners(config, {
    ...deps,
    apis: withMemberErrorCodes(
      disconnectIfWrongBroker(retryingSequenceGaps(apis, deps.clock, workarounds), {
        clock: deps.clock,
        brokerId: config['node.id'],
      }),
    ),
    proxied: withMemberErrorCodes(retryingSequenceGaps(proxied, deps.clock, workarounds)),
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
  deps: KafkaDoorDeps,
  workarounds: ClientWorkarounds,
): ReadonlyMap<number, KafkaApi> {
  const id = brokerId(config['node.id']);
  const endpoints = new BrokerEndpoints({
    ...deps,
    brokerId: id,
    usesDialedHost: advertisesDialedHost(config),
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
      listOffsets(parts),
      kafkaMetadataApi(parts),
      defineGroupApi(parts, OFFSET_COMMIT),
      offsetFetch(parts),
      findCoordinator(parts),
      defineGroupApi(parts, JOIN_GROUP),
      defineGroupApi(parts, CLASSIC_GROUP_HEARTBEAT_API),
      defineGroupApi(parts, LEAVE_GROUP),
      defineGroupApi(parts, SYNC_GROUP),
      describeGroups(parts),
      listGroups(parts),
      apiVersions(parts),
      createTopics(parts),
      deleteTopics(parts),
      deleteRecords(parts),
      initProducerId(parts),
      offsetForLeaderEpoch(parts),
      addPartitionsToTxn(parts),
      addOffsetsToTxn(parts, workarounds),
      endTxn(parts),
      writeTxnMarkers(parts),
      txnOffsetCommit(parts),
      describeConfigs(parts),
      alterConfigs(parts),
      alterReplicaLogDirs(parts),
      describeLogDirs(parts),
      createPartitions(parts),
      electLeaders(parts),
      incrementalAlterConfigs(parts),
      alterPartitionReassignments(parts),
      listPartitionReassignments(parts),
      describeQuorum(parts),
      describeCluster(parts),
      describeProducers(parts),
      unregisterBroker(parts),
      describeTransactions(parts),
      listTransactions(parts),
      listConfigResources(parts),
      describeTopicPartitions(parts),
      addRaftVoter(parts),
      removeRaftVoter(parts),
      deleteGroups(parts),
      defineGroupApi(parts, OFFSET_DELETE),
      defineGroupApi(parts, CONSUMER_GROUP_HEARTBEAT),
      consumerGroupDescribe(parts),
      defineGroupApi(parts, SHARE_GROUP_HEARTBEAT),
      shareGroupDescribe(parts),
      shareFetch(parts),
      shareAcknowledge(parts),
      describeShareGroupOffsets(parts),
      alterShareGroupOffsets(parts),
      deleteShareGroupOffsets(parts),
      saslHandshake(parts),
      describeAcls(parts),
      createAcls(parts),
      deleteAcls(parts),
      saslAuthenticate(parts),
      describeClientQuotas(parts),
      alterClientQuotas(parts),
      describeUserScramCredentials(parts),
      alterUserScramCredentials(parts),
      ...refusedDelegationTokenApis(),
      kafkaMirrorSourceApi(parts),
    ].map((api) => [api.key, api]),
  );
  return apis;
}
