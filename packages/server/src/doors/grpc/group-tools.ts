/** What callers without an SDK need for groups, as a component of a broker. */
import { ApiError } from '@relevo/base/errors';
import type { Transport } from '@relevo/base/ports';
import type { ClusterImage } from '@relevo/controller/image';
import type { Component } from '../../component.ts';
import type { GroupHost } from '../../coordinators/group-host.ts';
import type { Standing } from '../../lifecycle/standing.ts';
import type { NodeDeps } from '../../node-types.ts';
import type { LogOffsets } from '../../services/groups/log-offsets.ts';
import { GroupConsumers } from './gateway/group-consumers.ts';
import type { Relay } from '../../services/relay/relay.ts';

export interface GroupToolsDeps extends Omit<NodeDeps, 'transport'> {
  /** For connections to other brokers, and to this one. */
  readonly transport: Transport;
  readonly image: () => ClusterImage;
  readonly groups: GroupHost;
  readonly standing: Pick<Standing, 'isCurrent'>;
  readonly relay: Relay;
  readonly offsets: LogOffsets;
}

export function groupToolsOverGrpc(deps: GroupToolsDeps): Component {
  const { groups, image, offsets } = deps;
  const consumers = new GroupConsumers({
    ...deps,
    offsets,
    currentTopics: () => (deps.standing.isCurrent ? image().topicsById.values() : undefined),
    coordinator: async (group) => {
      const { brokerId } = await groups.locate(group);
      const address = image().brokers.get(brokerId)?.peerAddress;
      if (address !== undefined) return address;
      const message = `broker ${brokerId} coordinates group "${group}", but its address is not known yet`;
      throw new ApiError('COORDINATOR_NOT_AVAILABLE', message);
    },
  });
  return {
    name: 'tools for groups over gRPC',
    routes: () => consumers.routes(),
    stop: () => consumers.close(),
  };
}
