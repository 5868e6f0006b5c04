/** The calls about moves that brokers forward to the active controller. */
import { ERRORS } from '@relevo/base/errors';
import { uuidFromBytes } from '@relevo/base/ids';
import { route } from '@relevo/base/ports';
import type { Route } from '@relevo/base/ports';
import type { MoveLimit } from '@relevo/controller/commands';
import type { ClusterImage } from '@relevo/controller/image';
import { topicNamed } from '@relevo/controller/refusals';
import {
  listMovesResponse,
  movePlan,
  plannedMove,
  runningMove,
} from '@relevo/rpc/gen/client/moves';
import type { ListMovesResponse } from '@relevo/rpc/gen/client/moves';
import { ControllerAdminService as methods } from '@relevo/rpc/gen/cluster/controller-admin';
import type { ControllerAdminDeps } from './admin-service.ts';

export type MoveRoutesDeps = Pick<
  ControllerAdminDeps,
  'random' | 'execute' | 'confirmed' | 'image' | 'balancer'
>;

export function moveRoutes(deps: MoveRoutesDeps): Route[] {
  const { random, execute } = deps;
  const limitOf = (bytesPerSecond: number): MoveLimit => ({
    id: uuidFromBytes(random.bytes(16)),
    bytesPerSecond,
  });
  return [
    route(methods.alterMoves, async ({ partitions, bytesPerSecond, keepReplicationFactor }) => {
      const { results } = await execute({
        kind: 'alterMoves',
        partitions: partitions.map((target) => ({ ...target, reason: 'user' as const })),
        limit: limitOf(bytesPerSecond),
        keepReplicationFactor,
      });
      return { results: results.map((one) => ({ ...one, error: ERRORS[one.error].number })) };
    }),
    route(methods.setReplicationFactor, async ({ bytesPerSecond, ...wanted }) => {
      const { moves } = await execute({
        kind: 'setReplicationFactor',
        ...wanted,
        limit: limitOf(bytesPerSecond),
        seed: Math.floor(random.float() * 2 ** 31),
      });
      const reason = 'replication-factor';
      return movePlan({ moves: moves.map((move) => plannedMove({ ...move, reason })) });
    }),
    route(methods.listMoves, async ({ topics }) => {
      await deps.confirmed();
      return { ...listMoves(deps.image(), topics), ...deps.balancer.status() };
    }),
  ];
}

function listMoves(image: ClusterImage, names: readonly string[]): ListMovesResponse {
  const topics =
    names.length === 0
      ? [...image.topicsById.values()]
      : names.map((name) => topicNamed(image, name));
  const moves = topics.flatMap(({ name: topic, partitions }) =>
    partitions.flatMap(({ move }, partition) =>
      move === undefined ? [] : [runningMove({ ...move, topic, partition, remainingMs: -1 })],
    ),
  );
  return listMovesResponse({ moves, remainingMs: moves.length === 0 ? 0 : -1 });
}
