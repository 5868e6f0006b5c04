/** The Admin service of gRPC clients. */
import { ERRORS } from '@relevo/base/errors';
import type { BrokerId } from '@relevo/base/ids';
import { route } from '@relevo/base/ports';
import type { Route } from '@relevo/base/ports';
import type { ClusterImage } from '@relevo/controller/image';
import {
  CopyState,
  AdminService as methods,
  alterTopicConfigResponse,
  createPartitionsResponse,
  createTopicResponse,
  deleteTopicResponse,
  describeClusterResponse,
  describeLogDirsResponse,
  receiptFinding,
  describeTopicsResponse,
  electPreferredLeadersResponse,
  topicLogs,
  removeVoterResponse,
  unregisterBrokerResponse,
} from '@relevo/rpc/gen/client/admin';
import { addressOn } from '../../metadata/broker-address.ts';
import type { Admin } from '../../services/admin.ts';
import { checkedUuid } from '../../services/checked-ids.ts';
import type { LogsOfNode } from '../../services/log-dirs.ts';
import { distinct } from '../../services/request-limits.ts';
import { viewTopic } from './metadata-view.ts';

export interface AdminDoorDeps {
  readonly admin: Admin;
  readonly image: () => ClusterImage;
  readonly logs: LogsOfNode;
}

export class AdminDoor {
  readonly #deps: AdminDoorDeps;

  constructor(deps: AdminDoorDeps) {
    this.#deps = deps;
  }

  routes(): Route[] {
    const { admin } = this.#deps;
    return [
      route(methods.createTopic, async ({ assignment, ...topic }) =>
        createTopicResponse(
          await admin.createTopic({
            ...topic,
            assignment: assignment.map(({ replicas }) => replicas),
          }),
        ),
      ),
      route(methods.deleteTopic, async ({ name, topicId }) => {
        const id = topicId === '' ? undefined : checkedUuid(topicId);
        return deleteTopicResponse({ topicId: await admin.deleteTopic(name, id) });
      }),
      route(methods.createPartitions, async ({ topic, partitions, assignment }) =>
        createPartitionsResponse(
          await admin.createPartitions({
            ...{ topic, partitions, validateOnly: false },
            assignment: assignment.map(({ replicas }) => replicas),
          }),
        ),
      ),
      route(methods.alterTopicConfig, async (request) => {
        await admin.alterTopicConfig(request);
        return alterTopicConfigResponse();
      }),
      route(methods.describeTopics, async ({ topics }) => {
        const described = await admin.describeTopics(topics);
        return describeTopicsResponse({
          topics: described.map(({ topic, config }) => ({
            topic: viewTopic(topic),
            // Settings without an effect matter only to those who have set them. But programs rely on `compression.type`.
            config: config.filter(
              ({ name, note, isDefault }) =>
                note === '' || !isDefault || name === 'compression.type',
            ),
          })),
        });
      }),
      route(methods.describeCluster, async (_, { listener }) => {
        const cluster = await admin.describeCluster();
        const brokers = cluster.brokers.map((described) => {
          const broker = this.#deps.image().brokers.get(described.id as BrokerId);
          // The controller does not know the client's listener, so look up the address here.
          return broker === undefined
            ? described
            : { ...described, address: addressOn(broker, listener) };
        });
        return describeClusterResponse({ ...cluster, brokers });
      }),
      route(methods.describeLogDirs, ({ topics }) => {
        const { nodeId, directory, freeBytes, sizes } = this.#deps.logs;
        const names = new Set(distinct('topics', topics));
        return Promise.resolve(
          describeLogDirsResponse({
            ...{ nodeId, directory, freeBytes: freeBytes() },
            topics: sizes(names).map((sizesOfTopic) => topicLogs(sizesOfTopic)),
          }),
        );
      }),
      route(methods.verifyReceipts, async ({ tokens }) => {
        const { nodeId, verifyReceipts } = this.#deps.logs;
        const findings = (await verifyReceipts(tokens)).map((finding) =>
          receiptFinding({ ...finding, state: CopyState[`COPY_${finding.state}`] }),
        );
        return { nodeId, findings };
      }),
      route(methods.electPreferredLeaders, async ({ topic, partitions }) => {
        const { results } = await admin.electPreferredLeaders(topic, partitions);
        return electPreferredLeadersResponse({
          results: results.map((result) => ({ ...result, error: ERRORS[result.error].number })),
        });
      }),
      route(methods.unregisterBroker, async ({ brokerId }) => {
        await admin.unregisterBroker(brokerId);
        return unregisterBrokerResponse();
      }),
      route(methods.removeVoter, async ({ nodeId }) => {
        await admin.removeVoter(nodeId);
        return removeVoterResponse();
      }),
    ];
  }
}
