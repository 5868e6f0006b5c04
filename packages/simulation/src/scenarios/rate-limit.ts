/**
 * Workers of three protocols work off a backlog under a rate limit, while brokers and workers fail
 * and wall clocks are hours apart. No window of time may hold more jobs than the rate plus the burst
 * (invariant S5). After the faults, the queue must reach its rate again.
 */
import { SHARE_STATE_TOPIC } from '@relevo/domain/groups-topic';
import { PermitsService, takePermitsRequest } from '@relevo/rpc/gen/cluster/permits';
import type { InvariantCheckedCluster } from '../cluster/checked-cluster.ts';
import { failOnAnomalies } from '../cluster/run.ts';
import type { Scenario } from '../cluster/run.ts';
import { LIVENESS_TIMEOUT_MS, simulatedBrokerHost } from '../cluster/simulated-cluster.ts';
import { TargetedFaults } from '../faults/aimed-faults.ts';
import { runKafkaQueueWorker } from '../workloads/queues/kafka-worker.ts';
import { recordQueueLeaderEvents } from '../workloads/queues/leader-recorder.ts';
import type { QueueLeaderEvent } from '../workloads/queues/queue-history.ts';
import { JOBS_TOPIC, QUEUE_NAME } from '../workloads/queues/queue-context.ts';
import type { QueueActor, QueueWorkloadContext } from '../workloads/queues/queue-context.ts';
import { QUEUE_WORKLOAD_BROKER_SETTINGS } from '../workloads/queues/queue-workload.ts';
import { runRawGrpcQueueWorker } from '../workloads/queues/relay-worker.ts';
import {
  bootActor,
  connectSdk,
  sleepAsActor,
  createWorkloadContext,
  pollUntilNothingMissing,
} from '../workloads/workload-context.ts';
import { bootSimulatedClient } from '../workloads/workload.ts';
import type { Prng } from '../world/prng.ts';
import { bootCluster, scenarioWithRandomNetwork } from './staged.ts';

/** The stated burst is one job plus the jobs of this time: when leaders send them, and when handlers start. */
const [SENT_BURST_MS, STARTED_BURST_MS] = [800, 1_000];
const HOUR_MS = 3_600_000;

export const rateLimitScenario: Scenario = scenarioWithRandomNetwork(async (world) => {
  const prng = world.prng.split('rate limit');
  const gapMs = prng.pick([50, 250, 1_000, 3_000]);
  const cluster = bootCluster(world, () => ({
    ...QUEUE_WORKLOAD_BROKER_SETTINGS,
    'log.roll.ms': String(24 * HOUR_MS),
  }));
  const isOrdered = prng.chance(0.5);
  const stage: QueueWorkloadContext = {
    ...createWorkloadContext(world, cluster.addresses),
    topics: [JOBS_TOPIC, 'jobs_other'],
    rules: { attempts: 5, lockMs: 1_000, locksMax: 2_000, backoffMs: 0, isOrdered, clockJumpMs: 0 },
    history: {
      sent: [],
      received: [],
      acknowledgements: [],
      cancellations: [],
      atLeaders: [],
      results: new Map(),
    },
  };
  cluster.watchBrokers((parts) => recordQueueLeaderEvents(stage, parts));
  const startedMs: number[] = [];
  // A frozen or cut link holds jobs up on their way to the handlers, which the burst does not cover.
  const hasOnlyKills = prng.chance(0.4);
  const check = (): string[] => [
    ...excess('sent', sentMs(stage), gapMs, SENT_BURST_MS),
    ...(hasOnlyKills ? excess('started', startedMs, gapMs, STARTED_BURST_MS) : []),
  ];
  const untilHealthy = (): Promise<void> =>
    pollUntilNothingMissing(stage, 200, () => cluster.healthProblems(), check);
  await untilHealthy();
  await createBacklog(stage, gapMs);
  for (const id of cluster.ids)
    cluster.process(id).clock.wallOffsetMs += prng.between(0, 3 * HOUR_MS);
  const bootSdk = (name: string): void =>
    bootActor({ stage, name, prng }, (actor) => work(actor, startedMs));
  bootSdk('sdk');
  if (prng.chance(0.3)) bootSdk('other');
  else
    bootActor(
      { stage, name: 'other', prng },
      prng.pick([runKafkaQueueWorker, runRawGrpcQueueWorker]),
    );

  const faults = new TargetedFaults(cluster);
  for (let round = prng.integer(1, 2); round > 0; round--) {
    await world.sleep(prng.between(300, 1_200));
    const coordinator = await faults.waitForTrigger({
      'the state of the queue is written': ({ partition }) =>
        partition.startsWith(SHARE_STATE_TOPIC),
    });
    const victim = prng.chance(0.6) ? coordinator : prng.pick(cluster.ids);
    const hurt = (): Promise<void> =>
      prng.chance(0.2) ? depose(cluster, `prober-${round}`) : faults.injectBrokerFault(victim);
    await Promise.all([
      hasOnlyKills ? kill(cluster, victim, prng) : hurt(),
      faults.jumpClock(prng.pick(cluster.ids), HOUR_MS),
      ...(!hasOnlyKills && prng.chance(0.3)
        ? [faults.injectClientFault('sdk', () => bootSdk('sdk'))]
        : []),
    ]);
    await untilHealthy();
  }

  // Ordered jobs wait for a write after they have got their permits.
  if (isOrdered && prng.chance(0.7)) {
    await stallWrites(cluster);
    await untilHealthy();
  }

  stage.phase = 'ending';
  const [healedMs, gaps] = [world.nowMs, Math.ceil(1_500 / gapMs)];
  const isAtRate = (): boolean => {
    const times = sentMs(stage).filter((atMs) => atMs > healedMs);
    return times.some(
      (atMs, index) => (times[index + gaps] ?? Infinity) - atMs <= 1.05 * gaps * gapMs,
    );
  };
  await pollUntilNothingMissing(
    stage,
    200,
    () => (isAtRate() ? [] : ['the queue stays below its rate']),
    check,
  );
  failOnAnomalies(check());
  world.tally.acknowledged += sentMs(stage).length;
});

async function createBacklog(
  { world, brokers, topics, rules }: QueueWorkloadContext,
  gapMs: number,
): Promise<void> {
  const client = await bootSimulatedClient(world, 'founder', brokers);
  for (const topic of topics) {
    await client.admin.createTopic({ topic, partitions: 2 });
    const job = (_: unknown, n: number) => ({ topic, key: `k${n}`, value: 'job' });
    await client.producer().send(Array.from({ length: 20 + 20_000 / gapMs }, job));
  }
  const set = {
    'share.auto.offset.reset': 'earliest',
    'share.delivery.count.limit': rules.attempts,
    'share.record.lock.duration.ms': rules.lockMs,
    'share.ordering': rules.isOrdered ? 'key' : 'none',
    'share.rate.limit.max': 10,
    'share.rate.limit.per.ms': 10 * gapMs,
  };
  await client.admin.queues.create(QUEUE_NAME, { topics, set });
  await client.close();
}

async function work(actor: QueueActor, startedMs: number[]): Promise<void> {
  const { prng, stage } = actor;
  const client = await connectSdk(actor);
  await client
    .queue({ group: QUEUE_NAME, topics: stage.topics, prioritized: prng.chance(0.5) })
    .run({
      concurrency: prng.pick([1, 4, 50]),
      handler: async () => {
        startedMs.push(stage.world.nowMs);
        if (stage.phase !== 'ending') await sleepAsActor(actor, prng.pick([0, 0, 0, 10, 400]));
      },
    });
}

async function kill(cluster: InvariantCheckedCluster, id: number, prng: Prng): Promise<void> {
  cluster.world.count('fault of a broker: kill');
  await cluster.process(id).kill({ unsynced: 'keep' });
  await cluster.world.sleep(prng.between(50, 1_500));
  cluster.boot(id);
}

/** Cuts the share coordinator off from the other brokers until it is replaced. It must then refuse a poll for permits. */
async function depose(cluster: InvariantCheckedCluster, prober: string): Promise<void> {
  const { world } = cluster;
  const coordinator = (): number => cluster.partitions(SHARE_STATE_TOPIC)[0]?.leader ?? -1;
  await world.until('the queue has a coordinator', () => coordinator() >= 0, LIVENESS_TIMEOUT_MS);
  const old = coordinator();
  world.count('fault of a broker: deposed coordinator');
  const undo = world.cut(simulatedBrokerHost(old), cluster.hosts);
  await world.until(
    'the coordinator is replaced',
    () => coordinator() !== old,
    LIVENESS_TIMEOUT_MS,
  );
  await world.sleep(cluster.config(old)['broker.session.timeout.ms'] / 3);
  const channel = (await world.boot(prober)).transport.dial(cluster.addressOf(old));
  const poll = takePermitsRequest({ group: QUEUE_NAME, broker: old });
  const [{ status }] = await Promise.allSettled([
    channel.call(PermitsService.takePermits, poll, { deadlineMs: 200 }),
  ]);
  if (status === 'fulfilled')
    failOnAnomalies([`S5: broker ${old} serves permits after its lease has ended`]);
  channel.close();
  undo();
}

/** Cuts the share coordinator off from a follower. It still issues permits, but commits nothing for a while. */
async function stallWrites(cluster: InvariantCheckedCluster): Promise<void> {
  const { world, ids } = cluster;
  await world.sleep(1_500);
  const coordinator = cluster.leaderOf(`${SHARE_STATE_TOPIC}-0`)?.broker ?? 0;
  const controller = cluster.node(coordinator)?.quorum()?.controllerId;
  const follower = ids.find((id) => id !== coordinator && id !== controller) ?? 0;
  const undo = world.cut(simulatedBrokerHost(coordinator), [simulatedBrokerHost(follower)]);
  await world.sleep(2_500);
  undo();
}

/** When leaders have sent jobs, except for the jobs that workers have given back unstarted. */
function sentMs({ history }: QueueWorkloadContext): number[] {
  const sent: (QueueLeaderEvent & { readonly job: string })[] = [];
  for (const event of history.atLeaders) {
    if (event.action === 'deliver' && !event.isClaim) sent.push(event);
    if (event.action !== 'giveBack' || event.outcome === 'refused') continue;
    const index = sent.findLastIndex(
      ({ job, holder }) => job === event.job && holder === event.holder,
    );
    if (index >= 0) sent.splice(index, 1);
  }
  return sent.map(({ atMs }) => atMs);
}

/** Describes the first window of time with too many jobs, if there is one. */
function excess(verb: string, times: readonly number[], gapMs: number, burstMs: number): string[] {
  for (const [first, fromMs] of times.entries()) {
    const more = times.slice(first).findIndex((atMs, n) => n * gapMs > atMs - fromMs + burstMs);
    if (more < 0) continue;
    const window = `from ${fromMs.toFixed(0)} to ${times[first + more]?.toFixed(0)} ms`;
    return [`S5: ${more + 1} jobs were ${verb} ${window}, at a limit of one per ${gapMs} ms`];
  }
  return [];
}
