/**
 * Workers of both protocols share one queue, while brokers and workers fail. After the faults all jobs must finish.
 * `../workloads/queues/README.md` lists what is checked.
 */
import { SHARE_STATE_TOPIC } from '@relevo/domain/groups-topic';
import type { Scenario } from '../cluster/run.ts';
import type { FaultTriggerBatchPredicates } from '../faults/aimed-faults.ts';
import { simulatedKafkaProxySettings } from '../workloads/kafka/simulated-kafka-client-factory.ts';
import { DEAD_LETTER_TOPIC, JOBS_TOPIC } from '../workloads/queues/queue-context.ts';
import {
  QUEUE_WORKLOAD_BROKER_SETTINGS,
  QueueWorkload,
} from '../workloads/queues/queue-workload.ts';
import { bootCluster, scenarioWithRandomNetwork } from './staged.ts';

const TRIGGERS: FaultTriggerBatchPredicates = {
  'jobs are written': ({ partition }) => partition.startsWith(JOBS_TOPIC),
  'the state of the queue is written': ({ partition }) => partition.startsWith(SHARE_STATE_TOPIC),
  'a dead letter is written': ({ partition }) => partition.startsWith(DEAD_LETTER_TOPIC),
};

export const jobQueuesScenario: Scenario = scenarioWithRandomNetwork(async (world) => {
  const prng = world.prng.split('queues');
  const [hasProxies, hasRetention] = [prng.chance(0.2), prng.chance(0.3)];
  const cluster = bootCluster(world, (id) => ({
    ...QUEUE_WORKLOAD_BROKER_SETTINGS,
    ...(hasProxies && simulatedKafkaProxySettings(id)),
  }));
  const workload = new QueueWorkload(world, cluster, {
    prng,
    brokers: cluster.addresses,
    hasRetention,
  });
  const { faults, stage } = workload;
  if (hasProxies) stage.count('kafka.proxy');
  /** The leader of partition 0 of the job topic, or undefined while the cluster is unhealthy. */
  const healthyLeader = (): number | undefined =>
    cluster.healthProblems().length > 0 ? undefined : cluster.leaderOf(`${JOBS_TOPIC}-0`)?.broker;

  function hurtBroker(writer: number, leader: number): Promise<void> {
    if (prng.chance(0.15)) return faults.hideElection(leader, healthyLeader);
    const coordinator = cluster.leaderOf(`${SHARE_STATE_TOPIC}-0`)?.broker ?? leader;
    if (coordinator !== leader && prng.chance(0.3))
      return faults.delayRequests(leader, coordinator);
    return faults.injectBrokerFault(prng.pick([writer, leader]));
  }

  await workload.untilHealthy();
  await workload.start();
  await world.sleep(prng.between(500, 1_500));
  stage.phase = 'faults';
  for (let round = prng.integer(1, 2); round > 0; round--) {
    const writer = await faults.waitForTrigger(TRIGGERS);
    // Faults may hit the broker that wrote the awaited batch (`writer`), or the leader of the job
    // topic.
    const leader = healthyLeader() ?? writer;
    const running = [...workload.clients]
      .filter(() => prng.chance(0.25))
      .map(([name, boot]) => faults.injectClientFault(name, boot));
    const { clockJumpMs } = stage.rules;
    if (clockJumpMs > 0) running.push(faults.jumpClock(prng.pick(cluster.ids), clockJumpMs));
    await Promise.all([...running, hurtBroker(writer, leader)]);
    await workload.untilHealthy();
  }
  const evidence = await workload.finish();
  if (!hasRetention && prng.chance(0.25)) await workload.replay(evidence);
});
