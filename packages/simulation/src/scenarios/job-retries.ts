/**
 * Operators retry and redrive the same failed jobs at once, while they and the brokers are hurt. One
 * queue has a dead-letter topic, and the other has none. A job's value says how often it fails. The
 * model (invariant S10) is the job's line: the job, and then each committed copy.
 *
 * - A line has one copy for each failure, and all of it has the job as its origin.
 * - A retry answers with the next record of the line, and tells at most one caller that it is no repeat.
 * - A receipt leads only along its line, never back behind a known copy, and in the end to the last record.
 */
import { RelevoError, stringHeaders } from '@relevo/client';
import type { JobReceipt, Relevo } from '@relevo/client';
import { SHARE_STATE_TOPIC } from '@relevo/domain/groups-topic';
import { JOB_ORIGIN_HEADER } from '@relevo/domain/queue-headers';
import type { BrokerParts } from '@relevo/server/node-types';
import { INTERNAL_CALLER } from '@relevo/services/core/access';
import { failOnAnomalies } from '../cluster/run.ts';
import type { Scenario } from '../cluster/run.ts';
import { LIVENESS_TIMEOUT_MS } from '../cluster/simulated-cluster.ts';
import { TargetedFaults } from '../faults/aimed-faults.ts';
import type { FaultTriggerBatchPredicates } from '../faults/aimed-faults.ts';
import { QUEUE_WORKLOAD_BROKER_SETTINGS } from '../workloads/queues/queue-workload.ts';
import { scriptedScenario } from '../workloads/rig.ts';
import {
  bootActor,
  connectSdk,
  sleepAsActor,
  createWorkloadContext,
} from '../workloads/workload-context.ts';
import type { SimulatedClientActor, WorkloadContext } from '../workloads/workload-context.ts';

/** Each queue reads the topic of the same name. */
const [WITH_LETTERS, WITHOUT] = ['jobs_kept', 'jobs_skipped'];
const QUEUES = [WITH_LETTERS, WITHOUT];
const DEAD_LETTERS = 'failed';
const OPERATORS = ['operator-0', 'operator-1', 'operator-2'];
const SETTINGS = { ...QUEUE_WORKLOAD_BROKER_SETTINGS, 'offsets.topic.num.partitions': '1' };
const ROUNDS = 2;
const TRIGGERS: FaultTriggerBatchPredicates = {
  'a copy is written': ({ partition }) => partition.startsWith(WITH_LETTERS),
  'a redrive has committed': ({ partition, coordinatorEpoch }) =>
    partition.startsWith(WITH_LETTERS) && coordinatorEpoch >= 0,
  'a copy without a dead letter is written': ({ partition }) => partition.startsWith(WITHOUT),
  'the state of a queue is written': ({ partition }) => partition.startsWith(SHARE_STATE_TOPIC),
  'a redrive begins or ends': ({ partition }) => partition.startsWith('__transaction_state'),
};

interface Job {
  readonly receipt: JobReceipt;
  readonly failures: number;
  /** The offsets to which the receipt has led. */
  readonly seen: Set<number>;
  readonly retries: { readonly of: number; readonly offset: number; readonly isRepeat: boolean }[];
}

interface RetryStage extends WorkloadContext {
  readonly jobs: Job[];
}

export const jobRetriesScenario: Scenario = scriptedScenario(
  'job-retries',
  async ({ world, prng, start }) => {
    const { cluster, client } = await start({ settings: () => SETTINGS, isRecorded: () => true });
    const { admin } = client;
    const stage: RetryStage = { ...createWorkloadContext(world, cluster.addresses), jobs: [] };
    const brokers: BrokerParts[] = [];
    cluster.watchBrokers((parts, id) => (brokers[id] = parts));
    for (const topic of [...QUEUES, DEAD_LETTERS])
      await admin.createTopic({ topic, partitions: 2 });
    const addJobs = async (count: number): Promise<void> => {
      const wanted = QUEUES.flatMap((topic) =>
        Array.from({ length: count }, () => ({
          topic,
          partition: prng.integer(0, 1),
          value: String(prng.integer(1, 3)),
        })),
      );
      const receipts = await client.producer().send(wanted);
      for (const [at, receipt] of receipts.entries()) {
        const failures = Number(wanted[at]?.value);
        stage.jobs.push({ receipt, failures, seen: new Set(), retries: [] });
      }
    };
    const finish = (): Promise<unknown> =>
      world.within(
        'every job succeeds',
        3 * LIVENESS_TIMEOUT_MS,
        Promise.all(stage.jobs.map((job) => retryUntilAccepted(stage, client, job))),
      );
    /** The offsets at which the worker has got each origin. */
    const started = new Map<string, Set<number>>();
    bootActor({ stage, name: 'worker', prng }, (actor) => work(actor, started));
    // The first retries create the coordinators' topics, which needs all brokers.
    await addJobs(1);
    await finish();

    const faults = new TargetedFaults(cluster);
    const boot = (name: string): void => bootActor({ stage, name, prng }, operate);
    OPERATORS.forEach(boot);
    for (let round = 0; round < ROUNDS; round++) {
      await addJobs(3);
      await world.sleep(prng.between(0, 40));
      // A broker redrives for the console. It may be fenced or killed.
      const redrive = { topic: DEAD_LETTERS, group: WITH_LETTERS, execute: true };
      const via = prng.pick(cluster.ids);
      if (prng.chance(0.5))
        void Promise.allSettled([brokers[via]?.inspection.redrives.run(INTERNAL_CALLER, redrive)]);
      const writer = await faults.waitForTrigger(TRIGGERS);
      const hurt = OPERATORS.filter(() => prng.chance(0.4)).map((name) =>
        faults.injectClientFault(name, () => boot(name)),
      );
      await Promise.all([...hurt, faults.injectBrokerFault(prng.pick([writer, via]))]);
      await world.until(
        'the cluster is healthy',
        () => cluster.healthProblems().length === 0,
        LIVENESS_TIMEOUT_MS,
      );
    }
    stage.phase = 'ending';
    for (const name of OPERATORS) await world.process(name).kill({ unsynced: 'keep' });
    await finish();
    const last = await untilAnswered(stage, () => admin.queues.redrive(WITH_LETTERS));
    if (last.redriven > 0)
      failOnAnomalies([`S10: ${last.redriven} dead letters were still waiting`]);
    const lines = await world.within('everything is read', LIVENESS_TIMEOUT_MS, readLines(client));
    for (const job of stage.jobs) {
      const line = lines.get(originOf(job.receipt)) ?? [];
      failOnAnomalies([...checkLine(job, line, started.get(originOf(job.receipt)))]);
      for (const offset of line) {
        const status = await admin.queues.job(job.receipt.topic, { ...job.receipt, offset });
        if (status.offset !== line.at(-1))
          failOnAnomalies([
            `S10: ${originOf(job.receipt)} leads from ${offset} to ${status.offset}`,
          ]);
      }
      world.tally.acknowledged += job.retries.length;
    }
    if (lines.size !== stage.jobs.length)
      failOnAnomalies(['S10: a copy has no origin, or an unknown one']);
  },
);

const originOf = ({ topic, partition, offset }: JobReceipt): string =>
  `${topic}:${partition}:${offset}`;

/** Rejects as many records of each origin as the job's value says. */
async function work(actor: SimulatedClientActor, started: Map<string, Set<number>>): Promise<void> {
  const client = await connectSdk(actor);
  const run = (group: string): Promise<void> =>
    client.queue({ group, topics: [group], lockMs: 2_000 }).run({
      concurrency: 4,
      retry: { attempts: 10 },
      ...(group === WITH_LETTERS && { deadLetterTopic: DEAD_LETTERS }),
      handler: async (job) => {
        const offsets = started.get(job.origin) ?? new Set();
        started.set(job.origin, offsets.add(job.offset));
        const fails = [...offsets].indexOf(job.offset) < Number(job.value);
        await (fails ? job.reject('on purpose') : job.accept('done'));
      },
      onError: () => actor.stage.count('an acknowledgement has failed'),
    });
  await Promise.all(QUEUES.map(run));
}

async function operate(actor: SimulatedClientActor<RetryStage>): Promise<void> {
  const { stage, prng } = actor;
  const client = await connectSdk(actor);
  for (;;) {
    await sleepAsActor(actor, prng.between(0, 40));
    const job = prng.pick(stage.jobs.slice(-6));
    const call = prng.chance(0.1)
      ? client.admin.queues.redrive(WITH_LETTERS)
      : retryIfFailed(stage, client, job);
    await call.catch((error: unknown) => tolerate(stage, error));
  }
}

/** Returns whether the job's newest copy has succeeded. */
async function retryIfFailed(
  stage: WorkloadContext,
  { admin }: Relevo,
  job: Job,
): Promise<boolean> {
  const { receipt, seen, retries } = job;
  const known = Math.max(...seen, ...retries.map(({ offset }) => offset));
  const status = await admin.queues.job(receipt.topic, receipt);
  if (status.offset < known)
    failOnAnomalies([
      `S10: ${originOf(receipt)} leads to ${status.offset}, although ${known} is known`,
    ]);
  seen.add(status.offset);
  if (status.state === 'failed') {
    const { offset, isRepeat } = await admin.queues.retry(receipt.topic, status);
    retries.push({ of: status.offset, offset, isRepeat });
    stage.count(`retry in ${receipt.topic}: ${isRepeat ? 'repeat' : 'first'}`);
  }
  return status.state === 'accepted';
}

async function retryUntilAccepted(stage: WorkloadContext, client: Relevo, job: Job): Promise<void> {
  while (!(await untilAnswered(stage, () => retryIfFailed(stage, client, job))))
    await stage.world.sleep(100);
}

async function untilAnswered<Answer>(
  stage: WorkloadContext,
  call: () => Promise<Answer>,
): Promise<Answer> {
  for (;;) {
    try {
      return await call();
    } catch (error) {
      tolerate(stage, error);
      await stage.world.sleep(100);
    }
  }
}

/** Calls may time out or be fenced, but the retry of a failed job must not be refused. */
function tolerate(stage: WorkloadContext, error: unknown): void {
  if (!(error instanceof RelevoError)) throw error;
  if (['INVALID_RECORD_STATE', 'RESOURCE_NOT_FOUND', 'POLICY_VIOLATION'].includes(error.code))
    throw error;
  stage.count(`operator: ${error.code}`);
}

/** Returns the offsets of the committed records, by origin. */
async function readLines(client: Relevo): Promise<Map<string, number[]>> {
  const lines = new Map<string, number[]>();
  for (const topic of QUEUES) {
    const ends = await client.admin.listOffsets({ topic, isolation: 'read_uncommitted' });
    const partitions = ends.map(({ partition, offset: until }) => ({ topic, partition, until }));
    // Without a dead-letter topic, not even a reader of uncommitted records may see a second copy.
    const isolation = topic === WITHOUT ? 'read_uncommitted' : 'read_committed';
    for await (const record of client.consumer({
      partitions,
      from: 'earliest',
      isolation,
      includeCopies: true,
    })) {
      const origin = stringHeaders(record)[JOB_ORIGIN_HEADER] ?? originOf(record);
      lines.set(origin, [...(lines.get(origin) ?? []), record.offset]);
    }
  }
  return lines;
}

function* checkLine(
  { receipt, failures, seen, retries }: Job,
  line: readonly number[],
  started: ReadonlySet<number> = new Set(),
): Generator<string> {
  const name = `S10: ${originOf(receipt)}, with the line ${line.join()},`;
  if (line.length !== failures + 1) yield `${name} has failed ${failures} times`;
  if ([...started].join() !== line.join()) yield `${name} has run at ${[...started].join()}`;
  for (const offset of seen) if (!line.includes(offset)) yield `${name} has led to ${offset}`;
  for (const { of, offset } of retries) {
    if (offset !== line[line.indexOf(of) + 1]) yield `${name} has retried ${of} as ${offset}`;
    if (retries.filter((one) => one.of === of && !one.isRepeat).length > 1)
      yield `${name} has told several retries of ${of} that they are the first`;
  }
}
