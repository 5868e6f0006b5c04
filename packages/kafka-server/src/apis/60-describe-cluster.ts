/** DescribeCluster: the brokers and the active controller. */
import { DescribeClusterApi } from '@relevo/kafka-protocol/gen/apis';
import {
  describeClusterBroker,
  describeClusterResponse,
} from '@relevo/kafka-protocol/gen/describe-cluster-response';
import type { KafkaApiHandlerDeps } from '../api-deps.ts';
import { defineKafkaApi } from '../api.ts';
import type { KafkaApi } from '../api.ts';
import { OPERATIONS_NOT_REQUESTED, authorizedOperations } from '../authorized-operations.ts';
import { pickReportedController } from './03-metadata.ts';

const BROKERS = 1;
const CONTROLLERS = 2;
/** Kafka's error code for a client that addresses a broker as if it were a controller. */
const MISMATCHED_ENDPOINT_TYPE = 114;
const UNSUPPORTED_ENDPOINT_TYPE = 115;

export const kafkaDescribeClusterApi = (deps: KafkaApiHandlerDeps): KafkaApi =>
  defineKafkaApi(deps, {
    ...DescribeClusterApi,
    handle: (request, { caller, client }) => {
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
        clusterId: deps.topics.stamp.clusterId,
        controllerId: pickReportedController(brokers, deps),
        brokers: shown.map(({ nodeId, ...at }) =>
          describeClusterBroker({ brokerId: nodeId, ...at }),
        ),
        clusterAuthorizedOperations: request.includeClusterAuthorizedOperations
          ? authorizedOperations(deps.topics, caller, 'cluster')
          : OPERATIONS_NOT_REQUESTED,
      });
    },
    refuse: (error, { endpointType }) => describeClusterResponse({ ...error, endpointType }),
  });
