/** Queue workers that use the real SDK, either with a `for await` loop or with `queue.run`. */
import { RelevoError } from '@relevo/client';
import type { Job, Queue } from '@relevo/client';
import { connectSdk, sleepAsActor } from '../workload-context.ts';
import type { WorkerDecision, AcknowledgementOutcome, ReceivedJob } from './queue-history.ts';
import { QUEUE_NAME, formatJobPosition } from './queue-context.ts';
import type { QueueActor } from './queue-context.ts';
import {
  drawWorkerDecision,
  addJobAcknowledgementToHistory,
  ackOutcomeOfCode,
  simulateWorkOnJob,
} from './work.ts';

export async function runSdkLoopWorker(actor: QueueActor): Promise<void> {
  for await (const queue of workers(actor)) {
    for await (const job of queue) {
      simulateWorkOnJob(actor, {
        ...receivedJobOf(job),
        can: ['renew', 'details'],
        send: (decision) =>
          applyWorkerDecision(actor, job, decision).then(() => 'confirmed', ackOutcomeOfError),
      }).catch((error: unknown) => actor.stage.world.fail(error));
    }
  }
}

export async function runSdkHandlerWorker(actor: QueueActor): Promise<void> {
  const { stage, prng } = actor;
  const accepts = new Map<Job, (outcome: AcknowledgementOutcome) => void>();
  const failure = new Error('the handler has failed');
  const handler = async (job: Job): Promise<void> => {
    const received = receivedJobOf(job);
    stage.history.received.push(received);
    const isSlow = stage.phase !== 'ending' && prng.chance(0.1);
    await sleepAsActor(actor, isSlow ? 1.5 * stage.rules.lockMs : prng.pick([0, 10]));
    const decision = drawWorkerDecision(actor, { ...received, can: [] });
    if (decision.action !== 'accept') throw failure;
    accepts.set(job, addJobAcknowledgementToHistory(actor, received.job, decision));
  };
  for await (const queue of workers(actor)) {
    await queue.run({
      handler,
      onAccepted: (job, error) =>
        accepts.get(job)?.(error === undefined ? 'confirmed' : ackOutcomeOfError(error)),
      onError: (_, error) => {
        if (error !== failure) throw error;
      },
    });
  }
}

/** Yields a new queue consumer whenever the last one has ended. Some are closed while they hold jobs. */
async function* workers(actor: QueueActor): AsyncGenerator<Queue> {
  const { prng, ports, stage } = actor;
  const client = await connectSdk(actor);
  for (;;) {
    const queue = client.queue({
      group: QUEUE_NAME,
      topics: stage.topics,
      prioritized: stage.topics.length > 1,
      concurrency: prng.integer(1, 4),
      prefetch: prng.pick([0, 500]),
    });
    if (prng.chance(0.3)) {
      ports.timers.after(prng.between(200, 3_000), () => {
        stage.count('a worker leaves');
        void queue.close({ timeoutMs: prng.pick([0, 1_000]) });
      });
    }
    yield queue;
  }
}

export const receivedJobOf = ({ topic, partition, offset, value, attempt }: Job): ReceivedJob => ({
  job: formatJobPosition(partition, offset, topic),
  value: String(value),
  attempt,
});

export function applyWorkerDecision(
  { prng }: QueueActor,
  job: Job,
  { action, delayMs, result }: WorkerDecision,
): Promise<void> {
  if (action === 'accept') return job.accept(result);
  if (action === 'reject') return job.reject('it cannot be done');
  if (action === 'postpone') return job.postpone({ delayMs: delayMs ?? 0 });
  if (action === 'renew') return prng.chance(0.5) ? job.renew() : job.progress('half');
  return job.release(delayMs === undefined ? { error: 'it has failed' } : { delayMs });
}

export function ackOutcomeOfError(error: unknown): AcknowledgementOutcome {
  if (!(error instanceof RelevoError)) throw error;
  const outcome = ackOutcomeOfCode(error.code);
  if (error.outcomeUnknown !== (outcome === 'unknown')) throw error;
  return outcome;
}
