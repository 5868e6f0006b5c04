/** Sends jobs until the faults are over: plain ones, delayed ones, and some in transactions that commit or abort. */
import { RelevoError } from '@relevo/client';
import { connectSdk, sleepAsActor } from '../workload-context.ts';
import type { QueueActor } from './queue-context.ts';
import { POISON_JOB_VALUE_PREFIX } from './work.ts';

const KEYS = 8;
const TRANSACTION_TIMEOUT_MS = 1_000;

class DeliberateAbort extends Error {}

interface NewJob {
  readonly topic: string;
  readonly key: string;
  readonly value: string;
  readonly deliverAt?: number;
}

export async function produceJobs(actor: QueueActor): Promise<void> {
  const { stage, prng, ports, name } = actor;
  const client = await connectSdk(actor);
  let number = 0;
  const newJob = (): NewJob => ({
    topic: prng.pick(stage.topics),
    key: `key ${prng.integer(1, KEYS)}`,
    value: `${prng.chance(0.06) ? POISON_JOB_VALUE_PREFIX : 'job'} ${++number}`,
    ...(prng.chance(0.2) && { deliverAt: ports.clock.wallMs() + prng.integer(-100, 1_200) }),
  });
  const keepSending = async (
    everyMs: number,
    send: (jobs: readonly NewJob[]) => Promise<unknown>,
  ): Promise<void> => {
    while (stage.phase !== 'ending') {
      const jobs = Array.from({ length: prng.integer(2, 8) }, newJob);
      try {
        await send(jobs);
        stage.history.sent.push(...jobs.map(({ value }) => value));
      } catch (error) {
        if (!(error instanceof RelevoError || error instanceof DeliberateAbort)) throw error;
        stage.count(`producer: ${error instanceof RelevoError ? error.code : 'aborts'}`);
      }
      await sleepAsActor(actor, prng.between(0.5, 1.5) * everyMs);
    }
  };
  const plain = client.producer();
  const sending = [keepSending(300, (jobs) => Promise.all(jobs.map((job) => plain.send(job))))];
  if (prng.chance(0.8)) {
    const producer = client.producer({
      transactionalId: name,
      transactionTimeoutMs: TRANSACTION_TIMEOUT_MS,
    });
    const transact = (jobs: readonly NewJob[]): Promise<void> =>
      producer.transaction(async (tx) => {
        await Promise.all(jobs.map((job) => tx.send(job)));
        await sleepAsActor(actor, prng.pick([0, 100]));
        if (prng.chance(0.5)) throw new DeliberateAbort();
      });
    sending.push(keepSending(700, transact));
  }
  await Promise.all(sending);
}
