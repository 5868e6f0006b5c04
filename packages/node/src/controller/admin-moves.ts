/**
 * The admin calls about partition reassignments, which brokers forward to the active controller.
 */
import { ERROR_CODE_TABLE } from '@relevo/base/errors';
import { uuidFromBytes } from '@relevo/base/ids';
import { createRpcRoute } from '@relevo/base/ports';
import type { Random, RpcRoute } from '@relevo/base/ports';
import type { ClusterLoad } from '@relevo/controller/brokers/cluster-load';
import type { SharedReassignmentRateLimit } from '@relevo/controller/commands';
import type { ClusterImage } from '@relevo/controller/image';
import { estimateReassignmentsMs } from '@relevo/controller/moves/move-estimate';
import { progressOfReassignments } from '@relevo/controller/moves/move-progress';
import { topicNamed } from '@relevo/controller/refusals';
import type { TopicSettings } from '@relevo/controller/settings/topic-config';
import { topicLabelOf } from '@relevo/controller/metadata/topic-image';
import { listMovesResponse, runningMove } from '@relevo/rpc/gen/client/moves';
import type { ListMovesResponse } from '@relevo/rpc/gen/client/moves';
import { ControllerAdminService as methods } from '@relevo/rpc/gen/cluster/controller-admin';
import type { BalancerAdmin } from './admin-balancer.ts';
import type { ControllerService } from './controller-service.ts';

export interface PartitionMoveRoutesDeps {
  readonly random: Random;
  /**
   * Carries out a controller command. Rejects with NOT_CONTROLLER if this controller is not active.
   */
  readonly execute: ControllerService['execute'];
  readonly balancer: BalancerAdmin;
  /**
   * Asks a majority of the voters to confirm that this node is still the active controller. Rejects
   * with NOT_CONTROLLER if it is not.
   */
  readonly confirmed: () => Promise<void>;
  readonly image: () => ClusterImage;
  readonly load: ClusterLoad;
  readonly topicDefaults: TopicSettings;
}

export function partitionMoveRoutes(deps: PartitionMoveRoutesDeps): RpcRoute[] {
  const { random, execute } = deps;
  const limitOf = (bytesPerSecond: number): SharedReassignmentRateLimit => ({
    id: uuidFromBytes(random.bytes(16)),
    bytesPerSecond,
  });
  return [
    createRpcRoute(
      methods.alterMoves,
      async ({ partitions, bytesPerSecond, keepReplicationFactor }) => {
        const { results } = await execute({
          kind: 'alterMoves',
          partitions: partitions.map((target) => ({ ...target, reason: 'user' as const })),
          limit: limitOf(bytesPerSecond),
          keepReplicationFactor,
        });
        return {
          results: results.map((one) => ({ ...one, error: ERROR_CODE_TABLE[one.error].number })),
        };
      },
    ),
    createRpcRoute(methods.setReplicationFactor, async ({ bytesPerSecond, ...wanted }) => {
      const { moves } = await execute({
        kind: 'setReplicationFactor',
        ...wanted,
        limit: limitOf(bytesPerSecond),
        seed: Math.floor(random.float() * 2 ** 31),
      });
      const topicId = deps.image().topicsByName.get(wanted.topic)?.id ?? '';
      const planned = moves.map((move) => {
        const copies = move.to.filter((id) => !move.from.includes(id)).length;
        const bytes = copies * (deps.load.partition(topicId, move.partition)?.bytes ?? 0);
        return { ...move, reason: 'replication-factor', bytes };
      });
      return {
        moves: planned,
        bytes: planned.reduce((sum, { bytes }) => sum + bytes, 0),
        expectedMs: estimateReassignmentsMs(planned, bytesPerSecond),
        notes: [],
      };
    }),
    createRpcRoute(methods.listMoves, async ({ topics }) => {
      await deps.confirmed();
      return listMoves(deps, topics);
    }),
  ];
}

function listMoves(deps: PartitionMoveRoutesDeps, topics: readonly string[]): ListMovesResponse {
  const { image, load, balancer } = deps;
  for (const name of topics) topicNamed(image(), name);
  const status = balancer.status();
  const { moves, remainingMs } = progressOfReassignments(image(), load, deps.topicDefaults, {
    ...status,
    topics,
  });
  return listMovesResponse({
    ...status,
    moves: moves.map((each) =>
      runningMove({ ...each, ...each.move, topic: topicLabelOf(each.topic) }),
    ),
    remainingMs,
  });
}
