import { ApiError } from '@relevo/base/errors';
import { brokerId } from '@relevo/base/ids';
import type { InjectableIoPorts } from '@relevo/base/ports';
import type { ClusterImage } from '@relevo/controller/image';
import type { NodeComponent } from '@relevo/node/component';
import type { LiveNodeSettings } from '@relevo/node/config/live-node-settings';
import type { NodeConfig } from '@relevo/node/config/node-config';
import { InternalTopics } from '@relevo/node/coordinators/internal-topics';
import type { ControllerAdminClient } from '@relevo/node/lifecycle/admin-client';
import type { BrokerLifecycle } from '@relevo/node/lifecycle/broker-lifecycle';
import type { ControllerClient } from '@relevo/node/lifecycle/controller-client';
import type { PartitionIo } from '@relevo/replicas/partition-io';
import type { AccessControl } from './access.ts';
import { FetchRequestHandler } from './fetch-request-handler.ts';
import type { FetchMemoryBudget } from './fetch-budget.ts';
import { PartitionOffsetService } from './partition-offset-service.ts';
import { ProducerIdAllocator } from './producer-id-allocator.ts';
import { ProduceRequestHandler } from './produce-request-handler.ts';
import type { ProduceRequestHandlerDeps } from './produce-request-handler.ts';
import type { TopicMetadataService } from './topic-metadata-service.ts';

export interface RecordServicesDeps
  extends InjectableIoPorts, Required<Pick<ProduceRequestHandlerDeps, 'checkFor'>> {
  readonly access: AccessControl;
  readonly settings: LiveNodeSettings;
  readonly fetchBudget: FetchMemoryBudget;
  readonly memoryBytes?: number | undefined;
  readonly topics: TopicMetadataService;
  readonly image: () => ClusterImage;
  readonly partitions: PartitionIo;
  readonly lifecycle: Pick<BrokerLifecycle, 'brokerEpoch'>;
  readonly client: Pick<ControllerClient, 'allocateProducerIds'>;
  readonly controller: Pick<ControllerAdminClient, 'createTopic'>;
}

/** Produce and fetch services for clients of any protocol. */
export interface RecordServices {
  readonly partitions: PartitionIo;
  readonly produces: ProduceRequestHandler;
  readonly fetches: FetchRequestHandler;
  readonly offsets: PartitionOffsetService;
  readonly producerIds: ProducerIdAllocator;
  readonly internalTopics: InternalTopics;
  readonly component: NodeComponent;
}

export function createRecordServices(config: NodeConfig, deps: RecordServicesDeps): RecordServices {
  const { lifecycle, client, partitions } = deps;
  const produces = new ProduceRequestHandler(deps);
  const fetches = new FetchRequestHandler(deps);
  const producerIds = new ProducerIdAllocator({
    ...deps,
    allocate: async () => {
      const { brokerEpoch } = lifecycle;
      if (brokerEpoch === undefined) {
        const message = 'this broker is not registered with the controller yet: try again shortly';
        throw new ApiError('LEADER_NOT_AVAILABLE', message);
      }
      return client.allocateProducerIds({ brokerId: brokerId(config['node.id']), brokerEpoch });
    },
  });
  const component = { name: 'record services', stop: () => fetches.close() };
  const internalTopics = new InternalTopics(deps);
  const offsets = new PartitionOffsetService(deps);
  return { partitions, produces, fetches, offsets, producerIds, internalTopics, component };
}
