import { withScheduleTimingWarning } from '@relevo/domain/mistaken-timing';
import type { SCHEDULE_ROUTES } from '@relevo/http-api/routes/schedules';
import type { RouteHandlers, HttpApiServerDeps } from '../call.ts';

export const scheduleHandlers = ({
  schedules,
}: HttpApiServerDeps): RouteHandlers<typeof SCHEDULE_ROUTES> => ({
  listSchedules: async ({ topic }, { caller }) => ({
    schedules: (await schedules.list(caller, topic)).map(withScheduleTimingWarning),
  }),
  removeSchedule: async (named, { caller }) => ({ removed: await schedules.remove(caller, named) }),
});
