/** The Admin service of gRPC clients. */
import { checkedUuid } from '@relevo/base/checked-ids';
import { ERROR_CODE_TABLE } from '@relevo/base/errors';
import { createRpcRoute } from '@relevo/base/ports';
import type { RpcRoute } from '@relevo/base/ports';
import {
  CopyState,
  AdminService as methods,
  describeClusterResponse,
  receiptFinding,
  topicLogs,
} from '@relevo/rpc/gen/client/admin';
import type { ClusterAdminService } from '@relevo/services/core/admin';
import type { BrokerSettingsService } from '@relevo/services/core/broker-settings';
import type { LogDirUsageService } from '@relevo/services/core/log-dir-usage-service';
import type { DeletedTopicService } from '@relevo/services/core/deleted-topic-service';
import { grpcCaller } from './grpc-caller.ts';
import { toTopicView } from './metadata-door.ts';

export interface AdminGrpcRoutesDeps {
  readonly admin: ClusterAdminService;
  readonly brokerSettings: BrokerSettingsService;
  readonly undo: DeletedTopicService;
  readonly logs: LogDirUsageService;
}

export const adminGrpcRoutes = ({
  admin,
  brokerSettings,
  logs,
  undo,
}: AdminGrpcRoutesDeps): RpcRoute[] => [
  createRpcRoute(methods.createTopic, ({ assignment, ...topic }, context) =>
    admin.createTopic(grpcCaller(context), {
      ...topic,
      assignment: assignment.map(({ replicas }) => replicas),
    }),
  ),
  createRpcRoute(methods.deleteTopic, async ({ name, topicId, purge }, context) => {
    const id = topicId === '' ? undefined : checkedUuid(topicId);
    return { topicId: await admin.deleteTopic(grpcCaller(context), name, id, purge) };
  }),
  createRpcRoute(methods.listDeletedTopics, async (_, context) => ({
    topics: await undo.list(grpcCaller(context)),
  })),
  createRpcRoute(methods.restoreTopic, (wanted, context) =>
    undo.restore(grpcCaller(context), wanted),
  ),
  createRpcRoute(methods.purgeTopic, async (wanted, context) => {
    await undo.purge(grpcCaller(context), wanted);
    return {};
  }),
  createRpcRoute(methods.createPartitions, ({ topic, partitions, assignment }, context) =>
    admin.createPartitions(grpcCaller(context), {
      topic,
      partitions,
      validateOnly: false,
      assignment: assignment.map(({ replicas }) => replicas),
    }),
  ),
  createRpcRoute(methods.alterTopicConfig, async ({ topic, set, unset }, context) => ({
    warnings: await admin.alterTopicConfig(grpcCaller(context), topic, { set, unset }),
  })),
  createRpcRoute(methods.describeBrokerSettings, async ({ brokerId, names }, context) => ({
    settings: await brokerSettings.describe(grpcCaller(context), brokerId, names),
  })),
  createRpcRoute(
    methods.alterBrokerSettings,
    async ({ brokerId, validateOnly, ...change }, context) => {
      await brokerSettings.alter(grpcCaller(context), brokerId, change, validateOnly);
      return {};
    },
  ),
  createRpcRoute(methods.describeTopics, async ({ topics }, context) => {
    const described = await admin.describeTopics(grpcCaller(context), topics);
    return {
      topics: described.map(({ topic, config, isMirrored }) => ({
        topic: toTopicView(topic),
        timeline: topic.history.timeline,
        isMirrored,
        // A setting that has no effect (it has a `note`) is listed only if the user has set it.
        // `compression.type` is always listed, because programs rely on it.
        config: config
          .filter(
            ({ name, note, isDefault }) => note === '' || !isDefault || name === 'compression.type',
          )
          .map((setting) => ({ ...setting, inherited: setting.inherited.value })),
      })),
    };
  }),
  createRpcRoute(methods.describeCluster, async (_, context) =>
    describeClusterResponse(await admin.describeCluster(grpcCaller(context))),
  ),
  createRpcRoute(methods.describeLogDirs, ({ topics }, context) => {
    const found = logs.describe(grpcCaller(context), topics);
    return Promise.resolve({ ...found, topics: found.topics.map((sizes) => topicLogs(sizes)) });
  }),
  createRpcRoute(methods.verifyReceipts, async ({ tokens }, context) => {
    const { nodeId, findings } = await logs.verifyReceipts(grpcCaller(context), tokens);
    return {
      nodeId,
      findings: findings.map((finding) =>
        receiptFinding({ ...finding, state: CopyState[`COPY_${finding.state}`] }),
      ),
    };
  }),
  createRpcRoute(methods.electPreferredLeaders, async ({ topic, partitions }, context) => {
    const { results } = await admin.electPreferredLeaders(grpcCaller(context), topic, partitions);
    return {
      results: results.map((one) => ({ ...one, error: ERROR_CODE_TABLE[one.error].number })),
    };
  }),
  createRpcRoute(methods.unregisterBroker, async ({ brokerId }, context) => {
    await admin.unregisterBroker(grpcCaller(context), brokerId);
    return {};
  }),
  createRpcRoute(methods.addVoter, async (voter, context) => {
    await admin.addVoter(grpcCaller(context), voter);
    return {};
  }),
  createRpcRoute(methods.removeVoter, async (voter, context) => {
    await admin.removeVoter(grpcCaller(context), voter);
    return {};
  }),
];
