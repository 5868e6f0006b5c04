import type { Component } from '@relevo/node/component';
import type { NodeConfig } from '@relevo/node/config/node-config';
import { ImageCatalog } from '@relevo/node/coordinators/image-catalog';
import { askBacklogs, backlogRoute } from '@relevo/node/peers/backlog-calls';
import type { Connections } from '@relevo/node/peers/connections';
import { BacklogServer } from './backlog-server.ts';
import type { BacklogServerDeps } from './backlog-server.ts';
import { Backlogs } from './backlogs.ts';
import { GroupAdmin } from './group-admin.ts';
import type { GroupAdminDeps } from './group-admin.ts';
import { GroupMembers } from './group-members.ts';
import type { GroupMembersDeps } from './group-members.ts';
import { GroupMonitor } from './group-monitor.ts';
import type { GroupMonitorDeps } from './group-monitor.ts';
import { GroupService } from './group-service.ts';
import { GroupStatuses } from './group-status.ts';
import type { GroupStatusesDeps } from './group-status.ts';

/** The consumer group services that the handlers of all client protocols call. */
export interface GroupServices {
  readonly groupService: GroupService;
  readonly groupMembers: GroupMembers;
  readonly groupAdmin: GroupAdmin;
}

type Deps = BacklogServerDeps &
  GroupAdminDeps &
  GroupMembersDeps &
  GroupMonitorDeps &
  GroupStatusesDeps;

export function createGroupServices(
  config: NodeConfig,
  deps: Omit<Deps, 'groupService' | 'statuses' | 'backlogs'> & {
    readonly brokerCalls: Connections;
  },
): GroupServices & { readonly component: Component } {
  const groupService = new GroupService({ ...deps, catalog: new ImageCatalog(deps.image) });
  const groupMembers = new GroupMembers({ ...deps, groupService });
  const here = new BacklogServer(deps);
  const askOther = askBacklogs(deps.brokerCalls);
  const backlogs = new Backlogs({
    image: deps.image,
    ask: (broker, positions) =>
      broker === config['node.id'] ? here.find(positions) : askOther(broker, positions),
  });
  // The group admin service and the group monitor each get their own `GroupStatuses`, because an
  // instance caches the look-ups of its last computation.
  const newStatuses = (): GroupStatuses =>
    new GroupStatuses({ ...deps, backlogs }, config['group.stall.ms']);
  const groupAdmin = new GroupAdmin({ ...deps, groupService, statuses: newStatuses() });
  const monitor = new GroupMonitor(
    { ...deps, statuses: newStatuses() },
    {
      groupsMax: config['metrics.groups.max'],
      intervalMs: config['metrics.groups.interval.ms'],
      showsKeys: config['metrics.record.keys'],
    },
  );
  const component: Component = {
    name: 'services for groups',
    routes: () => [backlogRoute((positions) => here.find(positions))],
    start: () => monitor.start(),
    stop: () => {
      monitor.close();
      groupMembers.close();
    },
  };
  return { groupService, groupMembers, groupAdmin, component };
}
