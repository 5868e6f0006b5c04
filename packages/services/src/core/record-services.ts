import { ApiError } from '@relevo/base/errors';
import { brokerId } from '@relevo/base/ids';
import type { Ports } from '@relevo/base/ports';
import type { ClusterImage } from '@relevo/controller/image';
import type { Component } from '@relevo/node/component';
import type { NodeConfig } from '@relevo/node/config/node-config';
import { InternalTopics } from '@relevo/node/coordinators/internal-topics';
import type { ControllerAdminClient } from '@relevo/node/lifecycle/admin-client';
import type { BrokerLifecycle } from '@relevo/node/lifecycle/broker-lifecycle';
import type { ControllerClient } from '@relevo/node/lifecycle/controller-client';
import type { PartitionIo } from '@relevo/replicas/partition-io';
import type { Access } from './access.ts';
import { Fetches } from './fetches.ts';
import type { FetchBudget } from './fetch-budget.ts';
import { Offsets } from './offsets.ts';
import { ProducerIds } from './producer-ids.ts';
import { Produces } from './produces.ts';
import type { ProducesDeps } from './produces.ts';
import type { Topics } from './topics.ts';

export interface RecordServicesDeps extends Ports, Required<Pick<ProducesDeps, 'checkFor'>> {
  readonly access: Access;
  readonly fetchBudget: FetchBudget;
  readonly memoryBytes?: number | undefined;
  readonly topics: Topics;
  readonly image: () => ClusterImage;
  readonly partitions: PartitionIo;
  readonly lifecycle: Pick<BrokerLifecycle, 'brokerEpoch'>;
  readonly client: Pick<ControllerClient, 'allocateProducerIds'>;
  readonly controller: Pick<ControllerAdminClient, 'createTopic'>;
}

/** Produce and fetch services for clients of any protocol. */
export interface RecordServices {
  readonly partitions: PartitionIo;
  readonly produces: Produces;
  readonly fetches: Fetches;
  readonly offsets: Offsets;
  readonly producerIds: ProducerIds;
  readonly internalTopics: InternalTopics;
  readonly component: Component;
}

export function createRecordServices(config: NodeConfig, deps: RecordServicesDeps): RecordServices {
  const { lifecycle, client, partitions } = deps;
  const produces = new Produces(deps);
  const fetches = new Fetches(deps);
  const producerIds = new ProducerIds({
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
  const offsets = new Offsets(deps);
  return { partitions, produces, fetches, offsets, producerIds, internalTopics, component };
}
