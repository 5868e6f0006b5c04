/** Simulated clients of the HTTP API. Each request goes to a random broker, and some are sent twice at once. */
import { ERROR_CODE_TABLE } from '@relevo/base/errors';
import type { ErrorCode } from '@relevo/base/errors';
import type { LeasedOffsetRanges } from '@relevo/node/peers/calls/stateless';
import { JOBS_TOPIC, QUEUE_NAME, formatJobPosition } from '../queues/queue-context.ts';
import type { QueueActor } from '../queues/queue-context.ts';
import { ackOutcomeOfCode, simulateWorkOnJob } from '../queues/work.ts';
import { sleepAsActor } from '../workload-context.ts';
import type { SimulatedClientActor } from '../workload-context.ts';
import type { IdempotencyKeyedRequest, LeasedHttpRead } from './http-history.ts';
import { sendSimulatedHttpRequest } from './simulated-door.ts';

const RETRY_MS = 100;
const WAITS_MS = [0, 300, 600];

export interface HttpConsumeWorkloadState {
  readonly topic: string;
  readonly takes: LeasedHttpRead[];
  readonly coordinatorEpoch: () => number | undefined;
}

/** Sends HTTP requests with idempotency keys during the faults. Afterwards it retries each until it succeeds. */
export async function sendWithIdempotencyKeys(
  actor: SimulatedClientActor,
  topic: string,
  requests: IdempotencyKeyedRequest[],
): Promise<void> {
  const { stage, prng } = actor;
  const attempt = async ({ key, values, answers }: IdempotencyKeyedRequest): Promise<boolean> => {
    const answer = await sendSimulatedHttpRequest(actor, 'send', { topic, key, values });
    if (answer.code === 'NONE') answers.push(answer.output);
    else await backOff(actor, answer);
    return answer.code === 'NONE';
  };
  const send = async (keyed: IdempotencyKeyedRequest): Promise<void> => {
    while (!(await attempt(keyed)));
  };
  const reuse = async ({ key }: IdempotencyKeyedRequest): Promise<void> => {
    const answer = await sendSimulatedHttpRequest(actor, 'send', {
      topic,
      key,
      values: ['another body'],
    });
    if (answer.code === 'NONE') throw new Error(`H1: ${key} was accepted for other records`);
    if (answer.code !== 'INVALID_REQUEST') await backOff(actor, answer);
  };
  const running: Promise<unknown>[] = [];
  while (stage.phase !== 'ending') {
    const key = `key-${requests.length}`;
    const values = Array.from({ length: prng.integer(1, 4) }, (_, at) => `${key}/${at}`);
    const keyed = { key, values, answers: [] };
    requests.push(keyed);
    running.push(attempt(keyed));
    if (prng.chance(0.3)) running.push(attempt(keyed));
    const earlier = prng.pick(requests.slice(-10));
    running.push(
      earlier.answers.length > 0 && prng.chance(0.3) ? reuse(earlier) : attempt(earlier),
    );
    await sleepAsActor(actor, prng.exponential(200));
  }
  await Promise.all([...running, ...requests.map(send)]);
}

/** Consumes and commits records over HTTP. During faults, some commits are left out or sent too late. */
export async function consumeOverHttp(
  actor: SimulatedClientActor,
  { topic, takes, coordinatorEpoch }: HttpConsumeWorkloadState,
): Promise<void> {
  const { stage, prng } = actor;
  for (;;) {
    const [askedMs, epoch, leaseMs] = [
      stage.world.nowMs,
      coordinatorEpoch(),
      prng.pick([100, 600]),
    ];
    const limit = stage.phase === 'ending' ? 100 : prng.pick([1, 3, 100]);
    const wanted = { group: `${topic}-takers`, topic, limit, leaseMs, waitMs: prng.pick(WAITS_MS) };
    const answer = await sendSimulatedHttpRequest(actor, 'take', { ...wanted, start: 'earliest' });
    if (answer.code !== 'NONE') await backOff(actor, answer);
    else if (answer.output !== undefined) {
      const { records, taken } = answer.output;
      const take = {
        id: taken.id,
        records,
        askedMs,
        answeredMs: stage.world.nowMs,
        leaseMs,
        coordinatorEpoch: epoch === coordinatorEpoch() ? epoch : undefined,
        commitSentMs: Infinity,
        commitConfirmedMs: Infinity,
      };
      takes.push(take);
      if (stage.phase !== 'ending') {
        if (prng.chance(0.1)) continue;
        await sleepAsActor(actor, prng.pick([0, 20, prng.between(0.5, 2) * leaseMs]));
      }
      if (prng.chance(0.2)) void commit(actor, take, taken);
      await commit(actor, take, taken);
    } else await sleepAsActor(actor, RETRY_MS);
  }
}

async function commit(
  actor: SimulatedClientActor,
  take: LeasedHttpRead,
  taken: LeasedOffsetRanges,
): Promise<void> {
  const { world } = actor.stage;
  take.commitSentMs = Math.min(take.commitSentMs, world.nowMs);
  for (;;) {
    const answer = await sendSimulatedHttpRequest(actor, 'commit', taken);
    if (answer.code === 'NONE') break;
    if (answer.code === 'INVALID_RECORD_STATE') return;
    await backOff(actor, answer);
  }
  take.commitConfirmedMs = Math.min(take.commitConfirmedMs, world.nowMs);
}

/** Runs a queue worker that uses the HTTP API. The queue workload checks it like its other workers. */
export async function runHttpQueueWorker(actor: QueueActor): Promise<void> {
  const { prng } = actor;
  for (;;) {
    const wanted = {
      group: QUEUE_NAME,
      topic: JOBS_TOPIC,
      limit: prng.integer(1, 4),
      waitMs: prng.pick(WAITS_MS),
    };
    const answer = await sendSimulatedHttpRequest(actor, 'takeJobs', wanted);
    if (answer.code !== 'NONE') await backOff(actor, answer);
    const working = (answer.code === 'NONE' ? answer.output : []).map(({ lock, ...job }) =>
      simulateWorkOnJob(actor, {
        ...job,
        job: formatJobPosition(lock.partition, lock.offset),
        can: ['renew', 'details'],
        send: async (decision) =>
          ackOutcomeOfCode(
            (
              await sendSimulatedHttpRequest(actor, 'acknowledge', {
                group: QUEUE_NAME,
                lock,
                decision,
              })
            ).code,
          ),
      }),
    );
    await Promise.all(working);
  }
}

/** Pauses before a retry. Throws for a non-retriable error or a 404, which a valid request must never get. */
function backOff(
  actor: SimulatedClientActor,
  { code, message }: { readonly code: ErrorCode; readonly message: string },
): Promise<void> {
  const { retriable, status } = ERROR_CODE_TABLE[code];
  if (!retriable || status === 'NOT_FOUND')
    throw new Error(`http-refusal: ${actor.name} got ${code}: ${message}`);
  return sleepAsActor(actor, RETRY_MS);
}
