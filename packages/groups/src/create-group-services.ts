import type { FetchedOffset } from '@relevo/coordination/groups/group-calls';
import type { NodeComponent } from '@relevo/node/component';
import type { NodeConfig } from '@relevo/node/config/node-config';
import { ConsumableTopicCatalog } from '@relevo/node/coordinators/image-catalog';
import { fetchBacklogs, backlogRoute } from '@relevo/node/peers/backlog-calls';
import type { InterBrokerConnections } from '@relevo/node/peers/inter-broker-connections';
import { PartitionBacklogServer } from './partition-backlog-server.ts';
import type { PartitionBacklogServerDeps } from './partition-backlog-server.ts';
import { PartitionBacklogClient } from './partition-backlog-client.ts';
import { GroupAdmin } from './group-admin.ts';
import type { GroupAdminDeps } from './group-admin.ts';
import { GroupMemberStreams } from './group-member-streams.ts';
import type { GroupMemberStreamsDeps } from './group-member-streams.ts';
import { GroupMonitor } from './group-monitor.ts';
import type { GroupMonitorDeps } from './group-monitor.ts';
import { GroupService } from './group-service.ts';
import { GroupStatusCalculator } from './group-status.ts';
import type { GroupStatusCalculatorDeps } from './group-status.ts';
import { isStaleCommit } from './missed-deletions.ts';

/** The consumer group services that the handlers of all client protocols call. */
export interface GroupServices {
  readonly groupService: GroupService;
  readonly groupMembers: GroupMemberStreams;
  readonly groupAdmin: GroupAdmin;
  /** Whether a group that resumes at this offset may have missed deletions. */
  readonly isStale: (offset: FetchedOffset) => boolean;
}

type Deps = PartitionBacklogServerDeps &
  GroupAdminDeps &
  GroupMemberStreamsDeps &
  GroupMonitorDeps &
  GroupStatusCalculatorDeps;

export function createGroupServices(
  config: NodeConfig,
  deps: Omit<Deps, 'groupService' | 'statuses' | 'backlogs'> & {
    readonly brokerCalls: InterBrokerConnections;
  },
): GroupServices & { readonly component: NodeComponent } {
  const groupService = new GroupService({
    ...deps,
    catalog: new ConsumableTopicCatalog(deps.image),
  });
  const groupMembers = new GroupMemberStreams({ ...deps, groupService });
  const here = new PartitionBacklogServer(deps);
  const askOther = fetchBacklogs(deps.brokerCalls);
  const backlogs = new PartitionBacklogClient({
    image: deps.image,
    ask: (broker, positions) =>
      broker === config['node.id'] ? here.find(positions) : askOther(broker, positions),
  });
  // The group admin service and the group monitor each get their own `GroupStatusCalculator`, because an
  // instance caches the look-ups of its last computation.
  const newStatuses = (): GroupStatusCalculator =>
    new GroupStatusCalculator({ ...deps, backlogs }, config['group.stall.ms']);
  const groupAdmin = new GroupAdmin({ ...deps, groupService, statuses: newStatuses() });
  const monitor = new GroupMonitor(
    { ...deps, statuses: newStatuses() },
    {
      groupsMax: config['metrics.groups.max'],
      intervalMs: config['metrics.groups.interval.ms'],
      showsKeys: config['metrics.record.keys'],
    },
  );
  const component: NodeComponent = {
    name: 'services for groups',
    routes: () => [backlogRoute((positions) => here.find(positions))],
    start: () => monitor.start(),
    stop: () => {
      monitor.close();
      groupMembers.close();
    },
  };
  const isStale = (offset: FetchedOffset): boolean =>
    isStaleCommit(deps.image(), offset.topic, offset, deps.clock.wallMs());
  return { groupService, groupMembers, groupAdmin, isStale, component };
}
