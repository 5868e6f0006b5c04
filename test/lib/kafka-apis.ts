/** APIs of the Kafka protocol, for `KafkaConnection`. */
import { AlterConfigsRequestCodec } from '@relevo/kafka/gen/alter-configs-request';
import { AlterConfigsResponseCodec } from '@relevo/kafka/gen/alter-configs-response';
import { ApiVersionsRequestCodec } from '@relevo/kafka/gen/api-versions-request';
import { ApiVersionsResponseCodec } from '@relevo/kafka/gen/api-versions-response';
import { CreatePartitionsRequestCodec } from '@relevo/kafka/gen/create-partitions-request';
import { CreatePartitionsResponseCodec } from '@relevo/kafka/gen/create-partitions-response';
import { CreateTopicsRequestCodec } from '@relevo/kafka/gen/create-topics-request';
import { CreateTopicsResponseCodec } from '@relevo/kafka/gen/create-topics-response';
import { DeleteTopicsRequestCodec } from '@relevo/kafka/gen/delete-topics-request';
import { DeleteTopicsResponseCodec } from '@relevo/kafka/gen/delete-topics-response';
import { DescribeClusterRequestCodec } from '@relevo/kafka/gen/describe-cluster-request';
import { DescribeClusterResponseCodec } from '@relevo/kafka/gen/describe-cluster-response';
import { DescribeConfigsRequestCodec } from '@relevo/kafka/gen/describe-configs-request';
import { DescribeConfigsResponseCodec } from '@relevo/kafka/gen/describe-configs-response';
import { DescribeLogDirsRequestCodec } from '@relevo/kafka/gen/describe-log-dirs-request';
import { DescribeLogDirsResponseCodec } from '@relevo/kafka/gen/describe-log-dirs-response';
import { DescribeQuorumRequestCodec } from '@relevo/kafka/gen/describe-quorum-request';
import { DescribeQuorumResponseCodec } from '@relevo/kafka/gen/describe-quorum-response';
import { DescribeTopicPartitionsRequestCodec } from '@relevo/kafka/gen/describe-topic-partitions-request';
import { DescribeTopicPartitionsResponseCodec } from '@relevo/kafka/gen/describe-topic-partitions-response';
import { ElectLeadersRequestCodec } from '@relevo/kafka/gen/elect-leaders-request';
import { ElectLeadersResponseCodec } from '@relevo/kafka/gen/elect-leaders-response';
import { FetchRequestCodec } from '@relevo/kafka/gen/fetch-request';
import { FetchResponseCodec } from '@relevo/kafka/gen/fetch-response';
import { FindCoordinatorRequestCodec } from '@relevo/kafka/gen/find-coordinator-request';
import { FindCoordinatorResponseCodec } from '@relevo/kafka/gen/find-coordinator-response';
import { HeartbeatRequestCodec } from '@relevo/kafka/gen/heartbeat-request';
import { HeartbeatResponseCodec } from '@relevo/kafka/gen/heartbeat-response';
import { IncrementalAlterConfigsRequestCodec } from '@relevo/kafka/gen/incremental-alter-configs-request';
import { IncrementalAlterConfigsResponseCodec } from '@relevo/kafka/gen/incremental-alter-configs-response';
import { InitProducerIdRequestCodec } from '@relevo/kafka/gen/init-producer-id-request';
import { InitProducerIdResponseCodec } from '@relevo/kafka/gen/init-producer-id-response';
import { ListConfigResourcesRequestCodec } from '@relevo/kafka/gen/list-config-resources-request';
import { ListConfigResourcesResponseCodec } from '@relevo/kafka/gen/list-config-resources-response';
import { ListGroupsRequestCodec } from '@relevo/kafka/gen/list-groups-request';
import { ListGroupsResponseCodec } from '@relevo/kafka/gen/list-groups-response';
import { ListOffsetsRequestCodec } from '@relevo/kafka/gen/list-offsets-request';
import { ListOffsetsResponseCodec } from '@relevo/kafka/gen/list-offsets-response';
import { MetadataRequestCodec } from '@relevo/kafka/gen/metadata-request';
import { MetadataResponseCodec } from '@relevo/kafka/gen/metadata-response';
import { OffsetCommitRequestCodec } from '@relevo/kafka/gen/offset-commit-request';
import { OffsetCommitResponseCodec } from '@relevo/kafka/gen/offset-commit-response';
import { OffsetFetchRequestCodec } from '@relevo/kafka/gen/offset-fetch-request';
import { OffsetFetchResponseCodec } from '@relevo/kafka/gen/offset-fetch-response';
import { ProduceRequestCodec } from '@relevo/kafka/gen/produce-request';
import { ProduceResponseCodec } from '@relevo/kafka/gen/produce-response';
import { UnregisterBrokerRequestCodec } from '@relevo/kafka/gen/unregister-broker-request';
import { UnregisterBrokerResponseCodec } from '@relevo/kafka/gen/unregister-broker-response';
import type { MessageCodec } from '@relevo/kafka/wire';

const api = <In, Out>(key: number, request: MessageCodec<In>, response: MessageCodec<Out>) => ({
  key,
  request,
  response,
});

export const PRODUCE = api(0, ProduceRequestCodec, ProduceResponseCodec);
export const FETCH = api(1, FetchRequestCodec, FetchResponseCodec);
export const LIST_OFFSETS = api(2, ListOffsetsRequestCodec, ListOffsetsResponseCodec);
export const METADATA = api(3, MetadataRequestCodec, MetadataResponseCodec);
export const OFFSET_COMMIT = api(8, OffsetCommitRequestCodec, OffsetCommitResponseCodec);
export const OFFSET_FETCH = api(9, OffsetFetchRequestCodec, OffsetFetchResponseCodec);
export const FIND_COORDINATOR = api(10, FindCoordinatorRequestCodec, FindCoordinatorResponseCodec);
export const HEARTBEAT = api(12, HeartbeatRequestCodec, HeartbeatResponseCodec);
export const LIST_GROUPS = api(16, ListGroupsRequestCodec, ListGroupsResponseCodec);
export const API_VERSIONS = api(18, ApiVersionsRequestCodec, ApiVersionsResponseCodec);
export const CREATE = api(19, CreateTopicsRequestCodec, CreateTopicsResponseCodec);
export const DELETE = api(20, DeleteTopicsRequestCodec, DeleteTopicsResponseCodec);
export const INIT_PRODUCER_ID = api(22, InitProducerIdRequestCodec, InitProducerIdResponseCodec);
export const DESCRIBE = api(32, DescribeConfigsRequestCodec, DescribeConfigsResponseCodec);
export const ALTER = api(33, AlterConfigsRequestCodec, AlterConfigsResponseCodec);
export const LOG_DIRS = api(35, DescribeLogDirsRequestCodec, DescribeLogDirsResponseCodec);
export const GROW = api(37, CreatePartitionsRequestCodec, CreatePartitionsResponseCodec);
export const ELECT = api(43, ElectLeadersRequestCodec, ElectLeadersResponseCodec);
export const CHANGE = api(
  44,
  IncrementalAlterConfigsRequestCodec,
  IncrementalAlterConfigsResponseCodec,
);
export const QUORUM = api(55, DescribeQuorumRequestCodec, DescribeQuorumResponseCodec);
export const CLUSTER = api(60, DescribeClusterRequestCodec, DescribeClusterResponseCodec);
export const UNREGISTER = api(64, UnregisterBrokerRequestCodec, UnregisterBrokerResponseCodec);
export const RESOURCES = api(74, ListConfigResourcesRequestCodec, ListConfigResourcesResponseCodec);
export const PARTITIONS = api(
  75,
  DescribeTopicPartitionsRequestCodec,
  DescribeTopicPartitionsResponseCodec,
);
