import type { Relevo } from '@relevo/client';
import { until } from './wait.ts';

/** Waits for the id of the active controller. A broker that gets no answer from one in time names none. */
export function activeController(relevo: Relevo): Promise<number> {
  return until('an active controller', async () => {
    const { controllerId } = await relevo.admin.describeCluster();
    return controllerId >= 0 && controllerId;
  });
}
