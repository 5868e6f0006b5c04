/**
 * Share coordinators regularly remind partition leaders of their queues. A leader otherwise loads a
 * queue's state only when a worker fetches. So for a queue without workers, it would never write
 * the pending dead letters, nor notice that unfinished jobs were deleted.
 */
import { ApiError, errorMessageOf } from '@relevo/base/errors';
import { NO_BROKER } from '@relevo/base/ids';
import type { BrokerId } from '@relevo/base/ids';
import type { TimerHandle } from '@relevo/base/ports';
import { SHARE_PARTITIONS_PER_CALL_MAX } from '@relevo/coordination/shares/share-calls';
import type { InterBrokerCall, InterBrokerCalls } from '@relevo/node/peers/inter-broker-calls';
import { LOAD_SHARE_PARTITIONS_CALL } from '@relevo/node/peers/calls/queues';
import type { ShareToLoad } from '@relevo/node/peers/calls/queues';
import { keepsJobOutcomes } from './jobs-level.ts';
import type { SharePartitionManager } from './share-partition-manager.ts';
import { findTopicOfPartition } from './partition-leaders.ts';
import type { SharePartitionDeps } from './share-deps.ts';
import { withoutStrayQueues } from './stray-queues.ts';
import type { StrayQueueDeps } from './stray-queues.ts';

const REMIND_EVERY_MS = 5_000;
/** Every this many rounds, leaders hear where all queues start, and compare that with their logs. */
const ROUNDS_PER_CHECK = 12;
const ANSWER_MS = 2_000;

export class LeaderReminder {
  readonly #deps: SharePartitionDeps & StrayQueueDeps;
  readonly #load: InterBrokerCall<readonly ShareToLoad[], null>;
  #timer: TimerHandle | undefined;
  #isStopped = false;
  #rounds = 0;

  constructor(
    shares: SharePartitionManager,
    brokerCalls: InterBrokerCalls,
    deps: SharePartitionDeps & StrayQueueDeps,
  ) {
    this.#deps = deps;
    this.#load = brokerCalls.define(LOAD_SHARE_PARTITIONS_CALL, (ids: readonly ShareToLoad[]) => {
      for (const { startOffset = -1, ...id } of ids)
        if ((deps.partitions.led(id)?.logStartOffset ?? 0) > startOffset) shares.open(id.group, id);
      return Promise.resolve(null);
    });
  }

  /** Schedules the next round of reminders. Does nothing until `__share_group_state` exists. */
  schedule(): void {
    const { coordinators, timers } = this.#deps;
    if (this.#isStopped || coordinators.topic === undefined) return;
    this.#timer ??= timers.after(REMIND_EVERY_MS, () => void this.#round());
  }

  stop(): void {
    this.#isStopped = true;
    this.#timer?.cancel();
  }

  async #round(): Promise<void> {
    const { id: topicId = '', partitions = [] } = this.#deps.coordinators.topic ?? {};
    const shards = [...partitions.keys()].filter(
      (partition) => this.#deps.partitions.led({ topicId, partition }) !== undefined,
    );
    this.#rounds++;
    await Promise.all(shards.map((shard) => this.#remindFor(shard).catch(this.#failed)));
    this.#timer = undefined;
    this.schedule();
  }

  async #remindFor(shard: number): Promise<void> {
    const { coordinators, image } = this.#deps;
    const byLeader = new Map<BrokerId, ShareToLoad[]>();
    const isCheckDue = this.#rounds % ROUNDS_PER_CHECK === 0 && keepsJobOutcomes(image());
    const pending = await coordinators.callShard(shard, 'withDeadLetters', null);
    const all = isCheckDue ? await this.#queuesIn(shard) : [];
    for (const id of [...pending, ...all]) {
      const leader =
        findTopicOfPartition(image(), id)?.partitions[id.partition]?.leader ?? NO_BROKER;
      if (leader === NO_BROKER) continue;
      byLeader.getOrInsert(leader, []).push(id);
    }
    await Promise.all(
      [...byLeader].map(([leader, ids]) =>
        this.#requestLoadOnLeader(leader, ids).catch(this.#failed),
      ),
    );
  }

  /** Leaves out stray queues, which would raise the alert whenever retention deletes a record. */
  async #queuesIn(shard: number): Promise<readonly ShareToLoad[]> {
    const { coordinators, image } = this.#deps;
    const all = (await coordinators.callShard(shard, 'stores', null)).map((one) => ({
      ...one,
      topic: findTopicOfPartition(image(), one)?.name ?? '',
    }));
    return withoutStrayQueues(this.#deps, all);
  }

  async #requestLoadOnLeader(leader: BrokerId, ids: ShareToLoad[]): Promise<void> {
    while (ids.length > 0 && !this.#isStopped)
      await this.#load(leader, ids.splice(0, SHARE_PARTITIONS_PER_CALL_MAX), ANSWER_MS);
  }

  readonly #failed = (error: unknown): void => {
    const level = error instanceof ApiError ? 'debug' : 'warn';
    this.#deps.logger[level]('could not remind a leader of its queues', {
      why: errorMessageOf(error),
    });
  };
}
