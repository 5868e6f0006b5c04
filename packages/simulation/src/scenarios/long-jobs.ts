/**
 * Jobs run, are postponed and are cancelled while their partitions change leaders. The worker
 * "steady" always reports in time, so each job that it accepts must start once. The worker
 * "unlucky" is frozen, cut off or killed, so its claims come late. The checkers of `queues` apply too.
 * Some queues without order per key have long locks, which outlast a slow failover and the wait for claims.
 */
import { failOnAnomalies } from '../cluster/run.ts';
import type { Scenario } from '../cluster/run.ts';
import { runKafkaQueueWorker } from '../workloads/queues/kafka-worker.ts';
import {
  runJobCancellingWorkload,
  checkJobHandlerStarts,
  runLongJobs,
} from '../workloads/queues/long-workers.ts';
import type { JobHandlerStart } from '../workloads/queues/long-workers.ts';
import { JOBS_TOPIC } from '../workloads/queues/queue-context.ts';
import {
  QUEUE_WORKLOAD_BROKER_SETTINGS,
  QueueWorkload,
} from '../workloads/queues/queue-workload.ts';
import { runRawGrpcQueueWorker } from '../workloads/queues/relay-worker.ts';
import { bootSimulatedClient } from '../workloads/workload.ts';
import { bootCluster, scenarioWithRandomNetwork } from './staged.ts';

const GRACE_MS = 3_000;
const LONG_LOCKS = { lockMs: 15_000, isOrdered: false };

export const longJobsScenario: Scenario = scenarioWithRandomNetwork(async (world) => {
  const prng = world.prng.split('long-jobs');
  const cluster = bootCluster(world, () => ({
    ...QUEUE_WORKLOAD_BROKER_SETTINGS,
    'group.consumer.disconnect.grace.ms': String(GRACE_MS),
    'group.consumer.session.timeout.ms': String(GRACE_MS),
    'log.roll.ms': '60000',
  }));
  const starts: JobHandlerStart[] = [];
  const unluckyStarts: JobHandlerStart[] = [];
  const delay = world.prng.split('delay').pick(['none', 'none', 'failover', 'claim'] as const);
  // With free slots, a worker starts the jobs of a late one as soon as the leader gives them up.
  const concurrency = delay === 'claim' ? 200 : 6;
  const workload = new QueueWorkload(world, cluster, {
    prng,
    brokers: cluster.addresses,
    hasRetention: false,
    rules: {
      lockMs: GRACE_MS,
      clockJumpMs: 0,
      locksMax: 2_000,
      ...(delay !== 'none' && LONG_LOCKS),
    },
    workers: {
      steady: (actor) => runLongJobs(actor, starts, concurrency),
      unlucky: (actor) => runLongJobs(actor, unluckyStarts, concurrency),
      canceller: runJobCancellingWorkload,
      ...(delay === 'none' &&
        prng.pick([{}, {}, { relay: runRawGrpcQueueWorker }, { kafka: runKafkaQueueWorker }])),
    },
  });
  await workload.untilHealthy();
  await workload.start();
  const { admin } = await bootSimulatedClient(world, 'operator', cluster.addresses);
  const leader = (): number => Math.max(0, cluster.partitions(JOBS_TOPIC)[0]?.leader ?? 0);

  /** A broker that returns gets its partitions back, so each restart makes two changes in a row. */
  async function changeLeader(): Promise<void> {
    const [id, how] = [leader(), prng.pick(['stop', 'kill', 'election'] as const)];
    world.count(`change of leader: ${how}`);
    if (how === 'election') {
      const replicas = [...cluster.ids.filter((each) => each !== id), id];
      await admin.moves.start({ partitions: [{ topic: JOBS_TOPIC, partition: 0, replicas }] });
      await admin.electLeaders();
      return world.sleep(prng.between(0, 700));
    }
    await (how === 'stop' ? cluster.stop(id) : cluster.process(id).kill({ unsynced: 'lose' }));
    await world.sleep(prng.between(0, 700));
    cluster.boot(id);
    await workload.untilHealthy();
  }

  /** Kills the leader and another broker, so that no election is possible for longer than the grace period. */
  async function failOverSlowly(): Promise<void> {
    const ids = [leader(), prng.pick(cluster.ids.filter((id) => id !== leader()))];
    await Promise.all(ids.map((id) => cluster.process(id).kill({ unsynced: 'lose' })));
    await world.sleep(prng.between(GRACE_MS, GRACE_MS + 1_000));
    for (const id of ids) cluster.boot(id);
    await workload.untilHealthy();
  }

  /** Freezes a worker until the new leader has given its jobs to others. */
  async function claimLate(): Promise<void> {
    world.process('unlucky').pause();
    await changeLeader();
    const changedMs = world.nowMs;
    const isTakenOver = ({ job, atMs }: JobHandlerStart): boolean =>
      atMs > changedMs + GRACE_MS && unluckyStarts.some((each) => each.job === job);
    while (world.nowMs < changedMs + 2 * GRACE_MS && !starts.some(isTakenOver))
      await world.sleep(20);
    world.process('unlucky').resume();
  }

  await world.sleep(prng.between(500, 1_200));
  workload.stage.phase = 'faults';
  world.count(`delayed: ${delay}`);
  if (delay === 'failover') await failOverSlowly();
  else if (delay === 'claim') await claimLate();
  else {
    const boot = (): void => workload.clients.get('unlucky')?.();
    const hurt = prng.chance(0.4) ? workload.faults.injectClientFault('unlucky', boot) : undefined;
    for (let round = prng.integer(1, 2); round > 0; round--) await changeLeader();
    await hurt;
  }
  failOnAnomalies([...checkJobHandlerStarts(starts, await workload.finish())]);
});
