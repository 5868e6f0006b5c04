/** Handlers for the gRPC service `ScheduleService`. */
import { createRpcRoute } from '@relevo/base/ports';
import type { NodeComponent } from '@relevo/node/component';
import type { ScheduleService } from '@relevo/queues/schedules/schedules';
import { SchedulesService, scheduleSummary } from '@relevo/rpc/gen/client/schedules';
import { grpcCaller } from './grpc-caller.ts';

export const schedulesOverGrpc = (schedules: ScheduleService): NodeComponent => ({
  name: 'schedules over gRPC',
  routes: () => [
    createRpcRoute(SchedulesService.declareSchedule, async (request, context) => ({
      nextMs: await schedules.declare(grpcCaller(context), request),
    })),
    createRpcRoute(SchedulesService.listSchedules, async ({ topic }, context) => ({
      schedules: (await schedules.list(grpcCaller(context), topic)).map(scheduleSummary),
    })),
    createRpcRoute(SchedulesService.removeSchedule, async (request, context) => ({
      removed: await schedules.remove(grpcCaller(context), request),
    })),
  ],
});
