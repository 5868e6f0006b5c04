/** Resets and deletes groups for HTTP clients, which do not retry while a coordinator starts. */
import { ApiError } from '@relevo/base/errors';
import type { GroupAdmin } from '@relevo/groups/group-admin';
import type { GroupService } from '@relevo/groups/group-service';
import type {
  GroupOffsetResetRequest,
  PartitionOffsetResetPlan,
} from '@relevo/groups/reset-planner';
import type { QueueAdmin } from '@relevo/queues/services/queue-admin';
import type { AccessControl } from '@relevo/services/core/access';
import type { Caller } from '@relevo/services/core/caller';
import { withFailoverRetries } from '@relevo/services/core/failover-retries';
import type { RetryDeps } from '@relevo/services/core/failover-retries';

export interface GroupResetAndDeleteServiceDeps extends RetryDeps {
  readonly access: AccessControl;
  readonly groupService: GroupService;
  readonly groupAdmin: GroupAdmin;
  readonly queues: QueueAdmin;
}

export class GroupResetAndDeleteService {
  readonly #deps: GroupResetAndDeleteServiceDeps;

  constructor(deps: GroupResetAndDeleteServiceDeps) {
    this.#deps = deps;
  }

  async reset(
    caller: Caller,
    reset: GroupOffsetResetRequest,
    signal: AbortSignal,
  ): Promise<readonly PartitionOffsetResetPlan[]> {
    await this.#untilServed(caller, reset.group, signal);
    return this.#deps.groupAdmin.reset(caller, reset);
  }

  async deleteGroup(caller: Caller, group: string, signal: AbortSignal): Promise<void> {
    await this.#untilServed(caller, group, signal);
    await this.#deps.groupService.call(caller, 'deleteGroup', { group });
  }

  async deleteQueue(caller: Caller, group: string, signal: AbortSignal): Promise<void> {
    await this.#untilServed(caller, group, signal);
    await this.#deps.queues.delete(caller, group);
  }

  /**
   * Waits for the group's coordinator, which refuses calls until it leads its partition and has
   * loaded it: after a failover, and when the first call creates `__consumer_offsets`. Only a read
   * is repeated, because a change that failed may still have been made.
   */
  async #untilServed(caller: Caller, group: string, signal: AbortSignal): Promise<void> {
    const { access, groupService } = this.#deps;
    if (!access.allows(caller, 'describeGroup', 'group', group)) return;
    const describe = (): Promise<unknown> => groupService.call(caller, 'describeGroup', { group });
    await withFailoverRetries(this.#deps, describe, signal).catch((error: unknown) => {
      if (!(error instanceof ApiError) || error.retriable) throw error;
    });
  }
}
