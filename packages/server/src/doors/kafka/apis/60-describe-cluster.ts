/** DescribeCluster: the brokers and the active controller. */
import type { Logger } from '@relevo/base/ports';
import { DescribeClusterRequestCodec } from '@relevo/kafka/gen/describe-cluster-request';
import {
  DescribeClusterResponseCodec,
  describeClusterBroker,
  describeClusterResponse,
} from '@relevo/kafka/gen/describe-cluster-response';
import { api } from '../api.ts';
import type { KafkaApi } from '../api.ts';
import { CLUSTER_OPERATIONS, NOT_ASKED } from '../authorized-operations.ts';
import { controllerAmong } from './03-metadata.ts';
import type { MetadataDeps } from './03-metadata.ts';

const BROKERS = 1;
const CONTROLLERS = 2;
/** A client asks a broker as if it were a controller. */
const MISMATCHED_ENDPOINT_TYPE = 114;
const UNSUPPORTED_ENDPOINT_TYPE = 115;

export type DescribeClusterDeps = Pick<
  MetadataDeps,
  'clusterId' | 'brokerId' | 'controllerId' | 'endpoints'
> & { readonly logger: Logger };

export const describeCluster = (deps: DescribeClusterDeps): KafkaApi =>
  api(deps, {
    key: 60,
    request: DescribeClusterRequestCodec,
    response: DescribeClusterResponseCodec,
    handle: (request, { client }) => {
      const { endpointType } = request;
      if (endpointType !== BROKERS) {
        const errorMessage =
          'controllers do not speak the Kafka protocol: use --bootstrap-server with the address of a broker';
        const errorCode =
          endpointType === CONTROLLERS ? MISMATCHED_ENDPOINT_TYPE : UNSUPPORTED_ENDPOINT_TYPE;
        return describeClusterResponse({ errorCode, errorMessage });
      }
      const brokers = deps.endpoints.all(client);
      const shown = request.includeFencedBrokers ? deps.endpoints.registered(client) : brokers;
      return describeClusterResponse({
        clusterId: deps.clusterId,
        controllerId: controllerAmong(brokers, deps),
        brokers: shown.map(({ nodeId, ...at }) =>
          describeClusterBroker({ brokerId: nodeId, ...at }),
        ),
        clusterAuthorizedOperations: request.includeClusterAuthorizedOperations
          ? CLUSTER_OPERATIONS
          : NOT_ASKED,
      });
    },
    refuse: (error, { endpointType }) => describeClusterResponse({ ...error, endpointType }),
  });
