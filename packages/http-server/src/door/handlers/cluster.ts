import { ApiError } from '@relevo/base/errors';
import type { CLUSTER_ROUTES } from '@relevo/http-api/routes/cluster';
import { settingValuesAsText } from '../call.ts';
import type { RouteHandlers, HttpApiServerDeps } from '../call.ts';

export const clusterHandlers = ({
  admin,
  activity,
  balancing,
  brokerSettings,
  moves,
  overview,
}: HttpApiServerDeps): RouteHandlers<typeof CLUSTER_ROUTES> => ({
  describeCluster: async (_, { caller }) => {
    const [cluster, resources] = await Promise.all([
      admin.describeCluster(caller),
      overview.resources(caller),
    ]);
    return {
      ...cluster,
      expiryPause: overview.expiryPause(),
      brokers: cluster.brokers
        .map((broker) => ({ ...broker, ...resources.get(broker.id) }))
        .sort((a, b) => a.id - b.id),
    };
  },
  describeActivity: async ({ sinceMs }, { caller }) => activity.describe(caller, sinceMs),
  describeSettings: async ({ broker }, { caller }) => ({
    settings: await overview.settings(caller, broker),
  }),
  alterSettings: ({ broker, set, unset }, { caller }) =>
    brokerSettings.alter(caller, broker, { set: settingValuesAsText(set), unset }, false),
  listMoves: (_, { caller }) => moves.list(caller, []),
  movePartition: async ({ bytesPerSecond, ...move }, { caller }) => {
    const [outcome] = await moves.alter(caller, {
      partitions: [move],
      bytesPerSecond,
      keepReplicationFactor: false,
    });
    if (outcome !== undefined && outcome.error !== 'NONE')
      throw new ApiError(outcome.error, outcome.message);
  },
  rebalance: (input, { caller }) => balancing.rebalance(caller, input),
  decommissionBroker: ({ broker: brokerId, ...options }, { caller }) =>
    balancing.decommission(caller, { brokerId, ...options }),
});
