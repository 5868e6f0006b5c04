/** The ControllerAdmin service: carries out the admin calls that brokers forward from clients. */
import { checkedBrokerId, checkedUuid } from '@relevo/base/checked-ids';
import { ERROR_CODE_TABLE } from '@relevo/base/errors';
import { brokerId } from '@relevo/base/ids';
import { createRpcRoute } from '@relevo/base/ports';
import type { RpcRoute } from '@relevo/base/ports';
import { ALL_BROKERS } from '@relevo/controller/parts/broker-settings';
import {
  alterTopicConfigResponse,
  createPartitionsResponse,
  createTopicRequest,
  createTopicResponse,
  describeClusterResponse,
  electPreferredLeadersResponse,
  removeVoterResponse,
  unregisterBrokerResponse,
  type AlterBrokerSettingsRequest,
  type AlterTopicConfigRequest,
  type AlterTopicConfigResponse,
  type CreatePartitionsRequest,
  type CreatePartitionsResponse,
  type CreateTopicResponse,
  type DescribeClusterResponse,
  type ElectPreferredLeadersRequest,
  type ElectPreferredLeadersResponse,
} from '@relevo/rpc/gen/client/admin';
import {
  ControllerAdminService as methods,
  type GetCommittedIndexResponse,
  type NamedTopicCreation,
} from '@relevo/rpc/gen/cluster/controller-admin';
import type { NodeConfig } from '../config/node-config.ts';
import { checkNoSettingConflicts, validateBrokerSettingsChange } from '../config/setting-checks.ts';
import {
  describeCluster,
  type FeatureDescription,
  type QuorumView,
} from '../metadata/cluster-description.ts';
import type { VoterChanges } from './voter-changes.ts';
import { alterSecurityRpcRoute } from './admin-security.ts';
import type { AlterSecurityRpcRouteDeps } from './admin-security.ts';
import type { ControllerService } from './controller-service.ts';
import { partitionMoveRoutes } from './admin-moves.ts';
import type { PartitionMoveRoutesDeps } from './admin-moves.ts';
import { optimisticallyLockedAdminRpcRoutes } from './ordered-changes.ts';
import type { TopicDeletions } from './topic-deletions.ts';

export interface ControllerAdminDeps extends PartitionMoveRoutesDeps, AlterSecurityRpcRouteDeps {
  readonly removeBroker: ControllerService['removeBroker'];
  readonly deletions: TopicDeletions;
  readonly voterChanges: VoterChanges;
  readonly quorum: () => QuorumView;
  readonly features: () => readonly FeatureDescription[];
  /** The configuration that this node was started with. */
  readonly config: NodeConfig;
  readonly clusterId: string;
}

export class ControllerAdmin {
  readonly #deps: ControllerAdminDeps;

  constructor(deps: ControllerAdminDeps) {
    this.#deps = deps;
  }

  routes(): RpcRoute[] {
    const routes = [
      createRpcRoute(methods.createTopic, (request) => this.#createTopic(request)),
      ...this.#deps.deletions.routes(),
      createRpcRoute(methods.createPartitions, (request) => this.#createPartitions(request)),
      createRpcRoute(methods.alterTopicConfig, (request) => this.#alterTopicConfig(request)),
      createRpcRoute(methods.alterGroupConfig, async ({ groupId, ...change }) => {
        await this.#deps.execute({ kind: 'alterGroupConfig', group: groupId, ...change });
        return { index: this.#deps.image().index };
      }),
      createRpcRoute(methods.alterBrokerSettings, (request) => this.#alterBrokerSettings(request)),
      createRpcRoute(methods.alterSchemas, (change) =>
        this.#deps.execute({ kind: 'alterSchemas', ...change }),
      ),
      createRpcRoute(methods.alterMirror, async (request) => {
        const { change } = request;
        const deletes = change.case === 'removal' && change.value.topicIds.length > 0;
        const hiding = deletes && this.#deps.deletions.beforeDeleting();
        await this.#deps.execute({
          kind: 'alterMirror',
          ...request,
          ...hiding,
          seed: this.#seed(),
        });
        return { index: this.#deps.image().index };
      }),
      createRpcRoute(methods.commitCheckpoints, async ({ proposals }) => {
        await this.#deps.execute({ kind: 'commitCheckpoints', proposals });
        return { index: this.#deps.image().index };
      }),
      createRpcRoute(methods.describeCluster, () => this.#describeCluster()),
      createRpcRoute(methods.getCommittedIndex, async () => {
        await this.#deps.confirmed();
        return { index: this.#deps.image().index };
      }),
      createRpcRoute(methods.electPreferredLeaders, (request) =>
        this.#electPreferredLeaders(request),
      ),
      createRpcRoute(methods.unregisterBroker, async ({ brokerId: id }) => {
        await this.#deps.removeBroker(brokerId(id));
        return unregisterBrokerResponse();
      }),
      createRpcRoute(methods.addVoter, async ({ nodeId, directoryId }) => {
        await this.#deps.confirmed();
        await this.#deps.voterChanges.add(checkedBrokerId(nodeId), directoryId);
        return {};
      }),
      createRpcRoute(methods.removeVoter, async ({ nodeId, directoryId }) => {
        await this.#deps.confirmed();
        await this.#deps.voterChanges.remove(checkedBrokerId(nodeId), directoryId);
        return removeVoterResponse();
      }),
      alterSecurityRpcRoute(this.#deps),
      ...partitionMoveRoutes(this.#deps),
      ...this.#deps.balancer.routes(),
    ];
    return [...routes, ...optimisticallyLockedAdminRpcRoutes(routes, this.#deps.execute)];
  }

  async #createTopic({
    topicId,
    request,
    internal,
  }: NamedTopicCreation): Promise<CreateTopicResponse> {
    const { name, partitions, replicationFactor, config, assignment, validateOnly } =
      request ?? createTopicRequest();
    return createTopicResponse(
      await this.#deps.execute({
        kind: 'createTopic',
        topicId: checkedUuid(topicId),
        name,
        partitions,
        replicationFactor,
        config,
        assignment: assignment.map(({ replicas }) => replicas.map(checkedBrokerId)),
        validateOnly,
        seed: this.#seed(),
        internal,
      }),
    );
  }

  async #createPartitions(request: CreatePartitionsRequest): Promise<CreatePartitionsResponse> {
    const { topic, partitions } = request;
    const assignment = request.assignment.map(({ replicas }) => replicas.map(checkedBrokerId));
    const what = { topic, partitions, assignment, seed: this.#seed() };
    return createPartitionsResponse(
      await this.#deps.execute({ kind: 'createPartitions', ...what }),
    );
  }

  async #alterTopicConfig(request: AlterTopicConfigRequest): Promise<AlterTopicConfigResponse> {
    const { topic, set, unset } = request;
    await this.#deps.execute({ kind: 'alterTopicConfig', topic, set, unset });
    return alterTopicConfigResponse();
  }

  async #alterBrokerSettings(
    request: AlterBrokerSettingsRequest,
  ): Promise<GetCommittedIndexResponse> {
    const { confirmed, execute, image, quorum, config } = this.#deps;
    await confirmed();
    const change = { ...request, brokerId: brokerId(request.brokerId ?? ALL_BROKERS) };
    await execute({
      kind: 'alterBrokerSettings',
      ...validateBrokerSettingsChange(change, image()),
      validateOnly: request.validateOnly,
      controllers: [...quorum().voters, ...quorum().observers].map(({ id }) => id),
      check: (before, after) => checkNoSettingConflicts(config, before, after),
    });
    return { index: image().index };
  }

  async #describeCluster(): Promise<DescribeClusterResponse> {
    const { confirmed, image, quorum, features, ...deps } = this.#deps;
    await confirmed();
    return describeClusterResponse(
      describeCluster(image(), quorum(), { ...deps, features: features() }),
    );
  }

  async #electPreferredLeaders(
    request: ElectPreferredLeadersRequest,
  ): Promise<ElectPreferredLeadersResponse> {
    const { topic, partitions } = request;
    const { results } = await this.#deps.execute({ kind: 'electPreferred', topic, partitions });
    return electPreferredLeadersResponse({
      results: results.map((result) => ({
        ...result,
        error: ERROR_CODE_TABLE[result.error].number,
      })),
    });
  }

  #seed(): number {
    return Math.floor(this.#deps.random.float() * 2 ** 31);
  }
}
