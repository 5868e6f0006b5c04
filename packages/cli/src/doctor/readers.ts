/** Collects the descriptions of the groups and queues, to find those that do not move or are abandoned. */
import type { Method } from '@relevo/base/ports';
import { GroupAdminService } from '@relevo/rpc/gen/client/groups';
import { QueueAdminService } from '@relevo/rpc/gen/client/queue-admin';
import type { GroupAndQueueFacts } from './facts.ts';
import { DOCTOR_RPC_TIMEOUT_MS, DoctorRunDeadline } from './limits.ts';

/** How many groups are described at a time. Each description asks the leaders of the group's partitions. */
const AT_ONCE = 20;

/** Makes one call, and resolves with undefined if it fails. */
type Ask = <Request, Response>(
  method: Method<Request, Response, 'unary'>,
  request: Request,
  limitMs: number,
) => Promise<Response | undefined>;

/** Describes as many as the time of two calls allows, those with members first, and counts the rest. */
export async function describeGroupsAndQueues(ask: Ask): Promise<GroupAndQueueFacts> {
  const deadline = new DoctorRunDeadline(2 * DOCTOR_RPC_TIMEOUT_MS);
  const listed = await ask(GroupAdminService.listGroups, { states: [] }, DOCTOR_RPC_TIMEOUT_MS);
  const all = listed?.groups.toSorted((a, b) => Math.sign(b.members) - Math.sign(a.members)) ?? [];
  const [groups, queues]: [GroupAndQueueFacts['groups'], GroupAndQueueFacts['queues']] = [
    new Map(),
    new Map(),
  ];
  for (
    let at = 0;
    at < all.length && deadline.timeoutFor(DOCTOR_RPC_TIMEOUT_MS) > 1;
    at += AT_ONCE
  ) {
    const limitMs = deadline.timeoutFor(DOCTOR_RPC_TIMEOUT_MS);
    const described = all.slice(at, at + AT_ONCE).map(async ({ group, type }) => {
      if (type === 'share') {
        const queue = await ask(QueueAdminService.describeQueue, { group }, limitMs);
        if (queue !== undefined) queues.set(group, queue);
      } else {
        const found = await ask(GroupAdminService.describeGroup, { group }, limitMs);
        if (found !== undefined) groups.set(group, found);
      }
    });
    await Promise.all(described);
  }
  return { groups, queues, unexamined: all.length - groups.size - queues.size, atMs: Date.now() };
}
