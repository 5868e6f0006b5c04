/** Both ends of the calls from any broker to the coordinator of schedules. */
import { ApiError } from '@relevo/base/errors';
import { createRpcRoute } from '@relevo/base/ports';
import type { RpcRoute } from '@relevo/base/ports';
import type {
  ListedSchedule,
  ScheduleCaller,
  ScheduleCoordinatorCallTypes,
} from '@relevo/coordination/schedules/schedule-calls';
import type {
  ScheduleDeclaration,
  ScheduleId,
} from '@relevo/coordination/schedules/stored-schedule';
import { SCHEDULE_CATCH_UP_POLICIES } from '@relevo/domain/schedules';
import {
  SchedulePeersService as methods,
  peerSchedule,
  scheduleAnswer,
  scheduleTiming,
} from '@relevo/rpc/gen/cluster/schedule-peers';
import type { PeerSchedule } from '@relevo/rpc/gen/cluster/schedule-peers';
import type { InterBrokerCalls } from '../peers/inter-broker-calls.ts';
import type { InternalTopicCoordinatorRouter } from './internal-topic-coordinator-router.ts';

const DEADLINE_MS = 6_000;

type Fields = ScheduleDeclaration & ScheduleCaller & ListedSchedule;

export interface ScheduleCoordinatorCalls {
  declare(request: ScheduleDeclaration & ScheduleCaller): Promise<number>;
  remove(request: ScheduleId & ScheduleCaller): Promise<boolean>;
  list(): Promise<ListedSchedule[]>;
  readonly routes: () => RpcRoute[];
}

export function scheduleCoordinatorCalls(
  coordinator: InternalTopicCoordinatorRouter<ScheduleCoordinatorCallTypes, ScheduleId>,
  brokerCalls: InterBrokerCalls,
): ScheduleCoordinatorCalls {
  const call = async (method: typeof methods.list, request: Partial<Fields>) => {
    const { brokerId } = await coordinator.locate('schedules');
    return brokerCalls.call(brokerId, method, toWire(request), DEADLINE_MS);
  };
  return {
    declare: async (request) => (await call(methods.declare, request)).nextMs,
    remove: async (request) => (await call(methods.remove, request)).removed,
    list: async () => (await call(methods.list, {})).schedules.map(fromWire),
    routes: () => [
      createRpcRoute(methods.declare, async (request) =>
        scheduleAnswer({ nextMs: await coordinator.callShard(0, 'declare', fromWire(request)) }),
      ),
      createRpcRoute(methods.remove, async (request) =>
        scheduleAnswer({ removed: await coordinator.callShard(0, 'remove', fromWire(request)) }),
      ),
      createRpcRoute(methods.list, async () =>
        scheduleAnswer({ schedules: (await coordinator.callShard(0, 'list', null)).map(toWire) }),
      ),
    ],
  };
}

const toWire = (fields: Partial<Fields>): PeerSchedule =>
  peerSchedule({ catchUp: 'latest', ...fields, timing: scheduleTiming(fields.timing) });

function fromWire({ owner, timing, ...fields }: PeerSchedule): Fields {
  const catchUp = SCHEDULE_CATCH_UP_POLICIES.find((one) => one === fields.catchUp);
  if (owner && timing && catchUp) return { ...fields, owner, timing, catchUp };
  throw new ApiError('INVALID_REQUEST', 'a schedule lacks its owner, timing or catchUp');
}
