/**
 * Deletes idle groups when a new one is refused at the memory budget, so that an application with
 * a new group name at each start cannot lock out others. The refused client retries by itself. The
 * budget covers all coordinators of a broker, so the choice is made here, among all their groups.
 */
import { ApiError, errorMessageOf } from '@relevo/base/errors';
import type { Counter, InjectableIoPorts, TimerHandle } from '@relevo/base/ports';
import { nextTurn } from '@relevo/base/sleep';
import type { BudgetedStateKind, StateMemoryBudgets } from '@relevo/base/state-budgets';
import { chooseEvictions } from '@relevo/coordination/groups/eviction';
import type {
  GroupCoordinatorCallTypes,
  GroupUsage,
  HeartbeatNowNotice,
} from '@relevo/coordination/groups/group-calls';
import type { InternalTopicCoordinatorRouter } from './internal-topic-coordinator-router.ts';

/** The delay of a round, in which all coordinators report what the previous round has freed. */
const DELAY_MS = 500;
/** The share of the budget that one round frees. Looking at all groups for each new one would be too slow. */
const ROUND_SHARE = 0.01;

export interface GroupEvictorDeps extends Pick<InjectableIoPorts, 'timers' | 'logger' | 'metrics'> {
  readonly stateBudgets: StateMemoryBudgets;
  readonly coordinators: Pick<
    InternalTopicCoordinatorRouter<GroupCoordinatorCallTypes, HeartbeatNowNotice>,
    'partitionsHere' | 'callShard'
  >;
}

type LocatedUsage = GroupUsage & { readonly partition: number };

export class GroupEvictor {
  readonly #deps: GroupEvictorDeps;
  readonly #evicted: Counter;
  /** Set from when a round is scheduled until it has ended. */
  #timer: TimerHandle | undefined;

  constructor(deps: GroupEvictorDeps) {
    this.#deps = deps;
    this.#evicted = deps.metrics.counter(
      'relevo_groups_evicted_total',
      'Idle groups that were deleted with their offsets, because the memory budget for groups was full.',
    );
    deps.stateBudgets.watchRefusals((kind) => {
      if (kind === 'groups' || kind === 'offsets') this.#schedule(kind);
    });
  }

  stop(): void {
    this.#timer?.cancel();
  }

  #schedule(kind: BudgetedStateKind): void {
    const { timers, logger } = this.#deps;
    this.#timer ??= timers.after(DELAY_MS, () => {
      this.#round(kind)
        .catch((error: unknown) => {
          // A coordinator may be loading or moving. The next refusal starts another round.
          const level = error instanceof ApiError ? 'info' : 'error';
          logger[level]('idle groups could not be evicted', { reason: errorMessageOf(error) });
        })
        .finally(() => (this.#timer = undefined));
    });
  }

  async #round(kind: BudgetedStateKind): Promise<void> {
    const { coordinators, stateBudgets: budgets, timers } = this.#deps;
    const all: LocatedUsage[] = [];
    for (const partition of coordinators.partitionsHere()) {
      for (const usage of await coordinators.callShard(partition, 'groupUsage', undefined))
        all.push({ ...usage, partition });
      await nextTurn(timers);
    }
    if (budgets.hasRoom(kind)) return;
    const limit = budgets.limitBytes(kind);
    const need = { excessBytes: budgets.usedBytes(kind) - limit, wantedBytes: ROUND_SHARE * limit };
    await Promise.all(chooseEvictions(all, need).map((usage) => this.#evict(usage, kind)));
  }

  async #evict(usage: LocatedUsage, kind: BudgetedStateKind): Promise<void> {
    const { coordinators, stateBudgets, logger } = this.#deps;
    const { group, user, lifetime, idleSinceMs, partition } = usage;
    await coordinators.callShard(partition, 'evictGroup', { group });
    this.#evicted.add(1);
    const { name, advice } = stateBudgets.describe(kind);
    const facts = { group, user, lifetime, idleSinceMs, why: `the ${name} is full`, do: advice };
    logger.warn('an idle group was deleted with its offsets', facts);
  }
}
