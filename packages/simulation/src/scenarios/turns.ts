/**
 * One customer's jobs are postponed again and again, and are due faster than the workers or the rate
 * limit allow. The jobs of other customers must run all the same, in every topic and partition, also
 * after a leader has failed (S9). The checkers of `queues` apply too.
 */
import { RelevoError } from '@relevo/client';
import type { Job } from '@relevo/client';
import { failOnAnomalies } from '../cluster/run.ts';
import type { Scenario } from '../cluster/run.ts';
import { checkDeliveryFairness } from '../workloads/queues/check-turns.ts';
import type { WorkerDecision } from '../workloads/queues/queue-history.ts';
import { JOBS_TOPIC, QUEUE_NAME } from '../workloads/queues/queue-context.ts';
import type { QueueActor } from '../workloads/queues/queue-context.ts';
import {
  QUEUE_WORKLOAD_BROKER_SETTINGS,
  QueueWorkload,
} from '../workloads/queues/queue-workload.ts';
import {
  applyWorkerDecision,
  ackOutcomeOfError,
  receivedJobOf,
} from '../workloads/queues/sdk-workers.ts';
import { addJobAcknowledgementToHistory } from '../workloads/queues/work.ts';
import { connectSdk, sleepAsActor } from '../workloads/workload-context.ts';
import { bootCluster, scenarioWithRandomNetwork } from './staged.ts';

/** A job with this value is postponed until the run ends. */
const THROTTLED = 'throttled';
const SERVED_WITHIN_MS = 20_000;

export const queueFairnessScenario: Scenario = scenarioWithRandomNetwork(async (world) => {
  const prng = world.prng.split('turns');
  const cluster = bootCluster(world, () => QUEUE_WORKLOAD_BROKER_SETTINGS);
  const hasRateLimit = prng.chance(0.5);
  const worker = (actor: QueueActor): Promise<void> => work(actor, hasRateLimit);
  const workload = new QueueWorkload(world, cluster, {
    prng,
    brokers: cluster.addresses,
    hasRetention: false,
    rules: { attempts: 5, lockMs: 3_000, clockJumpMs: 0 },
    producer: produce,
    workers: prng.pick([{ one: worker }, { one: worker, other: worker }]),
  });
  const { stage } = workload;
  await workload.untilHealthy();
  await workload.start();
  await world.sleep(prng.between(1_500, 2_500));
  stage.phase = 'faults';
  if (prng.chance(0.6)) {
    await workload.faults.injectBrokerFault(
      Math.max(0, cluster.partitions(JOBS_TOPIC)[0]?.leader ?? 0),
    );
    await workload.untilHealthy();
  }
  // This also covers the turns of topics, partitions and leaders, which `checkDeliveryFairness` does not compare.
  const { sent, received } = stage.history;
  const wanted = [...sent];
  const waiting = (): string[] => {
    const values = new Set(received.map(({ value }) => value));
    return wanted.filter((value) => !values.has(value));
  };
  for (const endMs = world.nowMs + SERVED_WITHIN_MS; world.nowMs < endMs && waiting().length > 0;)
    await world.sleep(200);
  const starved = waiting().map((value) => `S9 starved: "${value}" has not started`);
  failOnAnomalies([...checkDeliveryFairness(await workload.finish()), ...starved]);
});

/** Sends the throttled jobs to one partition, and then plain and delayed ones to all. */
async function produce(actor: QueueActor): Promise<void> {
  const { stage, prng, ports } = actor;
  const producer = (await connectSdk(actor)).producer();
  let number = 0;
  const send = async (kind: string, fields: object): Promise<void> => {
    const value = `${kind} ${++number}`;
    try {
      await producer.send({ topic: JOBS_TOPIC, key: value, value, ...fields });
      stage.history.sent.push(value);
    } catch (error) {
      if (!(error instanceof RelevoError)) throw error;
    }
  };
  await Promise.all(Array.from({ length: 24 }, () => send(THROTTLED, { partition: 0 })));
  for (; stage.phase !== 'ending'; await sleepAsActor(actor, prng.between(100, 500))) {
    const deliverAt = prng.chance(0.3) ? ports.clock.wallMs() + prng.integer(0, 1_000) : undefined;
    await send('job', { topic: prng.pick(stage.topics), deliverAt });
  }
}

async function work(actor: QueueActor, hasRateLimit: boolean): Promise<void> {
  const { stage, prng } = actor;
  const concurrency = prng.integer(1, 2);
  const handler = async (job: Job): Promise<void> => {
    const received = receivedJobOf(job);
    stage.history.received.push(received);
    const decision: WorkerDecision =
      stage.phase !== 'ending' && received.value.startsWith(THROTTLED)
        ? { action: 'postpone', delayMs: prng.pick([0, 100, 300]) }
        : { action: 'accept' };
    await sleepAsActor(actor, prng.between(0, hasRateLimit ? 60 : 80 * concurrency));
    const answered = addJobAcknowledgementToHistory(actor, received.job, decision);
    answered(
      await applyWorkerDecision(actor, job, decision).then(() => 'confirmed', ackOutcomeOfError),
    );
  };
  const limit = hasRateLimit && { rateLimit: { max: 20, perMs: 1_000 } };
  const client = await connectSdk(actor);
  await client
    .queue({ group: QUEUE_NAME, topics: stage.topics, ...limit })
    .run({ concurrency, handler });
}
