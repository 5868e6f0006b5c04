/**
 * Workers of both protocols share one queue, while brokers and workers fail. After the faults all jobs must finish.
 * `../queues/README.md` lists what is checked.
 */
import { SHARE_STATE_TOPIC } from '@relevo/base/groups-topic';
import type { RunFigures, RunOptions } from './failover.ts';
import { proxySettings } from '../workloads/kafka/kafka-clients.ts';
import type { Prng } from '../world/prng.ts';
import { DEAD_LETTERS, JOBS } from '../workloads/queues/queue-stage.ts';
import { QUEUE_SETTINGS, QueueWorkload } from '../workloads/queues/queue-workload.ts';
import type { Faults } from '../faults/aimed-faults.ts';
import type { Triggers } from '../faults/aimed-faults.ts';
import { ObservedCluster } from '../cluster/checked-cluster.ts';
import { stagedRun } from '../cluster/run.ts';
import type { WorkloadFigures } from '../cluster/run.ts';
import type { World } from '../world/world.ts';

const TRIGGERS: Triggers = {
  'jobs are written': ({ partition }) => partition.startsWith(JOBS),
  'the state of the queue is written': ({ partition }) => partition.startsWith(SHARE_STATE_TOPIC),
  'a dead letter is written': ({ partition }) => partition.startsWith(DEAD_LETTERS),
};

export function queuesRun(seed: number | string, options: RunOptions = {}): Promise<RunFigures> {
  return stagedRun(seed, options, (world) => new QueuesRun(world));
}

class QueuesRun {
  readonly faults: Faults;
  readonly #prng: Prng;
  readonly #observed: ObservedCluster;
  readonly #workload: QueueWorkload;
  readonly #hasRetention: boolean;

  constructor(world: World) {
    const prng = world.prng.split('queues');
    const hasProxies = prng.chance(0.2);
    this.#hasRetention = prng.chance(0.3);
    this.#prng = prng;
    this.#observed = new ObservedCluster(world, {
      settings: (id) => ({ ...QUEUE_SETTINGS, ...(hasProxies && proxySettings(id)) }),
    });
    this.#workload = new QueueWorkload(world, this.#observed, {
      prng,
      brokers: this.#observed.cluster.addresses,
      hasRetention: this.#hasRetention,
    });
    if (hasProxies) this.#workload.stage.count('kafka.proxy');
    this.faults = this.#workload.faults;
  }

  async run(): Promise<void> {
    const workload = this.#workload;
    this.#observed.cluster.bootAll();
    await workload.untilHealthy();
    await workload.start();
    await workload.stage.world.sleep(this.#prng.between(500, 1_500));
    await this.#disturb();
    const evidence = await workload.finish();
    if (!this.#hasRetention && this.#prng.chance(0.25)) await workload.replay(evidence);
  }

  figures(): WorkloadFigures {
    return this.#workload.figures();
  }

  async #disturb(): Promise<void> {
    const prng = this.#prng;
    this.#workload.stage.phase = 'faults';
    for (let round = prng.integer(1, 2); round > 0; round--) {
      const writer = await this.faults.aim(TRIGGERS);
      // The leader of the jobs waits for that write.
      const leader = this.#healthyLeader() ?? writer;
      const running = [...this.#workload.clients]
        .filter(() => prng.chance(0.25))
        .map(([name, boot]) => this.faults.hurtClient(name, boot));
      const { clockJumpMs } = this.#workload.stage.rules;
      if (clockJumpMs > 0)
        running.push(this.faults.jumpClock(prng.pick(this.#observed.cluster.ids), clockJumpMs));
      await Promise.all([...running, this.#hurtBroker(writer, leader)]);
      await this.#workload.untilHealthy();
    }
  }

  #hurtBroker(writer: number, leader: number): Promise<void> {
    const prng = this.#prng;
    if (prng.chance(0.15)) return this.faults.hideElection(leader, () => this.#healthyLeader());
    const coordinator = this.#observed.leaderOf(`${SHARE_STATE_TOPIC}-0`)?.broker ?? leader;
    if (coordinator !== leader && prng.chance(0.3))
      return this.faults.delayRequests(leader, coordinator);
    return this.faults.hurtBroker(prng.pick([writer, leader]));
  }

  /** The leader of the first partition of jobs, if all replicas are in sync. */
  #healthyLeader(): number | undefined {
    const observed = this.#observed;
    return observed.unhealthy().length > 0 ? undefined : observed.leaderOf(`${JOBS}-0`)?.broker;
  }
}
