/** The APIs that share consumers and their tools use, for a `KafkaLink`. */
import { AlterShareGroupOffsetsRequestCodec } from '@relevo/kafka/gen/alter-share-group-offsets-request';
import { AlterShareGroupOffsetsResponseCodec } from '@relevo/kafka/gen/alter-share-group-offsets-response';
import { DeleteGroupsRequestCodec } from '@relevo/kafka/gen/delete-groups-request';
import { DeleteGroupsResponseCodec } from '@relevo/kafka/gen/delete-groups-response';
import { DeleteShareGroupOffsetsRequestCodec } from '@relevo/kafka/gen/delete-share-group-offsets-request';
import { DeleteShareGroupOffsetsResponseCodec } from '@relevo/kafka/gen/delete-share-group-offsets-response';
import { DescribeConfigsRequestCodec } from '@relevo/kafka/gen/describe-configs-request';
import { DescribeConfigsResponseCodec } from '@relevo/kafka/gen/describe-configs-response';
import { DescribeShareGroupOffsetsRequestCodec } from '@relevo/kafka/gen/describe-share-group-offsets-request';
import { DescribeShareGroupOffsetsResponseCodec } from '@relevo/kafka/gen/describe-share-group-offsets-response';
import { FindCoordinatorRequestCodec } from '@relevo/kafka/gen/find-coordinator-request';
import { FindCoordinatorResponseCodec } from '@relevo/kafka/gen/find-coordinator-response';
import { IncrementalAlterConfigsRequestCodec } from '@relevo/kafka/gen/incremental-alter-configs-request';
import { IncrementalAlterConfigsResponseCodec } from '@relevo/kafka/gen/incremental-alter-configs-response';
import { ListConfigResourcesRequestCodec } from '@relevo/kafka/gen/list-config-resources-request';
import { ListConfigResourcesResponseCodec } from '@relevo/kafka/gen/list-config-resources-response';
import { ProduceRequestCodec } from '@relevo/kafka/gen/produce-request';
import { ProduceResponseCodec } from '@relevo/kafka/gen/produce-response';
import { ShareAcknowledgeRequestCodec } from '@relevo/kafka/gen/share-acknowledge-request';
import { ShareAcknowledgeResponseCodec } from '@relevo/kafka/gen/share-acknowledge-response';
import { ShareFetchRequestCodec } from '@relevo/kafka/gen/share-fetch-request';
import { ShareFetchResponseCodec } from '@relevo/kafka/gen/share-fetch-response';
import { ShareGroupDescribeRequestCodec } from '@relevo/kafka/gen/share-group-describe-request';
import { ShareGroupDescribeResponseCodec } from '@relevo/kafka/gen/share-group-describe-response';
import { ShareGroupHeartbeatRequestCodec } from '@relevo/kafka/gen/share-group-heartbeat-request';
import { ShareGroupHeartbeatResponseCodec } from '@relevo/kafka/gen/share-group-heartbeat-response';

const api = <Request, Response>(key: number, request: Request, response: Response) => ({
  key,
  request,
  response,
});

export const API = {
  produce: api(0, ProduceRequestCodec, ProduceResponseCodec),
  findCoordinator: api(10, FindCoordinatorRequestCodec, FindCoordinatorResponseCodec),
  describeConfigs: api(32, DescribeConfigsRequestCodec, DescribeConfigsResponseCodec),
  deleteGroups: api(42, DeleteGroupsRequestCodec, DeleteGroupsResponseCodec),
  incrementalAlterConfigs: api(
    44,
    IncrementalAlterConfigsRequestCodec,
    IncrementalAlterConfigsResponseCodec,
  ),
  listConfigResources: api(74, ListConfigResourcesRequestCodec, ListConfigResourcesResponseCodec),
  shareGroupHeartbeat: api(76, ShareGroupHeartbeatRequestCodec, ShareGroupHeartbeatResponseCodec),
  shareGroupDescribe: api(77, ShareGroupDescribeRequestCodec, ShareGroupDescribeResponseCodec),
  shareFetch: api(78, ShareFetchRequestCodec, ShareFetchResponseCodec),
  shareAcknowledge: api(79, ShareAcknowledgeRequestCodec, ShareAcknowledgeResponseCodec),
  describeShareGroupOffsets: api(
    90,
    DescribeShareGroupOffsetsRequestCodec,
    DescribeShareGroupOffsetsResponseCodec,
  ),
  alterShareGroupOffsets: api(
    91,
    AlterShareGroupOffsetsRequestCodec,
    AlterShareGroupOffsetsResponseCodec,
  ),
  deleteShareGroupOffsets: api(
    92,
    DeleteShareGroupOffsetsRequestCodec,
    DeleteShareGroupOffsetsResponseCodec,
  ),
};
