/** Clients for the scenario `long-jobs`: workers whose jobs outlast leaders, and a user who cancels jobs. */
import { RelevoError } from '@relevo/client';
import type { Job } from '@relevo/client';
import { connectSdk, sleepAsActor } from '../workload-context.ts';
import { describeJobEvent } from './queue-history.ts';
import type { JobCancellationEvent, WorkerDecision, QueueCheckerInput } from './queue-history.ts';
import { JOBS_TOPIC, QUEUE_NAME, formatJobPosition, parseJobPosition } from './queue-context.ts';
import type { QueueActor } from './queue-context.ts';
import { applyWorkerDecision, ackOutcomeOfError, receivedJobOf } from './sdk-workers.ts';
import { drawWorkerDecision, addJobAcknowledgementToHistory } from './work.ts';

/** One call of a handler. */
export interface JobHandlerStart {
  readonly job: string;
  readonly atMs: number;
  readonly signal: AbortSignal;
  readonly decision: WorkerDecision;
}

/** Runs jobs of up to three seconds, postpones some, and notes each one in `starts`. */
export async function runLongJobs(
  actor: QueueActor,
  starts: JobHandlerStart[],
  concurrency: number,
): Promise<void> {
  const { stage, prng } = actor;
  const handler = async (job: Job): Promise<void> => {
    const received = receivedJobOf(job);
    const isEnding = stage.phase === 'ending';
    const decision: WorkerDecision =
      !isEnding && prng.chance(0.15)
        ? { action: 'postpone', delayMs: prng.pick([0, 600]) }
        : drawWorkerDecision(actor, { ...received, can: [] });
    stage.history.received.push(received);
    starts.push({ job: received.job, atMs: stage.world.nowMs, signal: job.signal, decision });
    if (!isEnding) await sleepAsActor(actor, prng.between(0, prng.pick([10, 500, 3_000])));
    const answered = addJobAcknowledgementToHistory(actor, received.job, decision);
    answered(
      await applyWorkerDecision(actor, job, decision).then(() => 'confirmed', ackOutcomeOfError),
    );
  };
  const client = await connectSdk(actor);
  await client.queue({ group: QUEUE_NAME, topics: stage.topics }).run({ concurrency, handler });
}

/** Cancels jobs that a worker has just received, and new ones. */
export async function runJobCancellingWorkload(actor: QueueActor): Promise<void> {
  const { stage, prng, ports } = actor;
  const { received, cancellations } = stage.history;
  const client = await connectSdk(actor);
  const producer = client.producer();
  const newJob = async (): Promise<string> => {
    const deliverAt = ports.clock.wallMs() + prng.pick([0, 500]);
    const { partition, offset } = await producer.send({
      topic: JOBS_TOPIC,
      key: 'key 1',
      value: 'unwanted',
      deliverAt,
    });
    return formatJobPosition(partition, offset);
  };
  for (; stage.phase !== 'ending'; await sleepAsActor(actor, prng.between(100, 600))) {
    try {
      const job = (prng.chance(0.6) ? received.at(-1)?.job : undefined) ?? (await newJob());
      if (cancellations.some((each) => each.job === job)) continue;
      const cancellation: JobCancellationEvent = { job, outcome: 'unknown', answeredMs: Infinity };
      cancellations.push(cancellation);
      const { outcome } = await client.admin.queues.cancel(QUEUE_NAME, parseJobPosition(job));
      Object.assign(cancellation, { outcome, answeredMs: stage.world.nowMs });
      stage.count(`cancel: ${outcome}`);
    } catch (error) {
      if (!(error instanceof RelevoError)) throw error;
      stage.count(`cancel: ${error.code}`);
    }
  }
}

/** Checks the starts of workers that no fault has hit: they keep their jobs, and what they accept never runs again. */
export function* checkJobHandlerStarts(
  starts: readonly JobHandlerStart[],
  { atLeaders, cancellations }: QueueCheckerInput,
): Generator<string> {
  const deliveries = atLeaders.filter((event) => event.action === 'deliver');
  for (const { job, atMs, signal, decision } of starts) {
    if (signal.aborted && !cancellations.some((each) => each.job === job))
      yield `S7 aborted: ${job}, started at ${atMs} ms: ${String(signal.reason)}`;
    const again = deliveries.find((each) => each.job === job && each.atMs > atMs && !each.isClaim);
    if (decision.action === 'accept' && again !== undefined)
      yield `S7 started-twice: ${describeJobEvent(again)}, though a living worker started it at ${atMs} ms`;
  }
}
