/** What operators and callers without an SDK need for groups, as a component of a broker. */
import { ApiError } from '@relevo/base/errors';
import type { Transport } from '@relevo/base/ports';
import type { ClusterImage } from '@relevo/controller/image';
import type { Component } from '../../component.ts';
import type { NodeConfig } from '../../config/node-config.ts';
import type { GroupHost } from '../../coordinators/group-host.ts';
import type { Standing } from '../../lifecycle/standing.ts';
import type { NodeDeps } from '../../node-types.ts';
import type { PartitionIo } from '../../partitions/partition-io.ts';
import { BacklogServer } from '../../services/groups/backlog-server.ts';
import { Backlogs } from '../../services/groups/backlogs.ts';
import { GroupAdmin } from '../../services/groups/group-admin.ts';
import { GroupMonitor } from '../../services/groups/group-monitor.ts';
import { GroupStatuses } from '../../services/groups/group-status.ts';
import type { LogOffsets } from '../../services/groups/log-offsets.ts';
import { GroupConsumers } from './gateway/group-consumers.ts';
import type { Relay } from '../../services/relay/relay.ts';
import { GroupAdminDoor } from './group-admin-door.ts';

export interface GroupToolsDeps extends Omit<NodeDeps, 'transport'> {
  /** For connections to other brokers, and to this one. */
  readonly transport: Transport;
  readonly image: () => ClusterImage;
  readonly partitions: PartitionIo;
  readonly groups: GroupHost;
  readonly standing: Pick<Standing, 'isCurrent'>;
  readonly relay: Relay;
  readonly offsets: LogOffsets;
}

export function groupToolsOverGrpc(config: NodeConfig, deps: GroupToolsDeps): Component {
  const { groups, image, offsets } = deps;
  const backlogs = new Backlogs(deps);
  const stallMs = config['group.stall.ms'];
  const statuses = new GroupStatuses({ ...deps, backlogs, offsets }, stallMs);
  const admin = new GroupAdminDoor(new GroupAdmin({ image, groups, statuses, offsets }));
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
  const backlogServer = new BacklogServer(deps);
  // With statuses of its own, which remember what it looked up last time.
  const watched = new GroupStatuses({ ...deps, backlogs, offsets }, stallMs);
  const monitor = new GroupMonitor(
    { ...deps, statuses: watched },
    {
      groupsMax: config['metrics.groups.max'],
      intervalMs: config['metrics.groups.interval.ms'],
    },
  );
  return {
    name: 'tools for groups over gRPC',
    routes: () => [...admin.routes(), ...consumers.routes(), ...backlogServer.routes()],
    start: () => monitor.start(),
    stop: () => {
      monitor.close();
      consumers.close();
    },
  };
}
