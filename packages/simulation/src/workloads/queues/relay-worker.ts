/**
 * A worker without the SDK: one `Queues.Work` stream to any broker. It acknowledges jobs even after
 * losing the lock.
 */
import { defined } from '@relevo/base/assert';
import { utf8Encode } from '@relevo/base/bytes';
import { errorCodeFromWireNumber } from '@relevo/base/errors';
import type { RpcChannel } from '@relevo/base/ports';
import { QueuesService, queueSubscription, workRequest } from '@relevo/rpc/gen/client/queues';
import type { JobAcknowledgementAction, QueueJob } from '@relevo/rpc/gen/client/queues';
import { sleepAsActor } from '../workload-context.ts';
import type { WorkerDecision, AcknowledgementOutcome } from './queue-history.ts';
import { utf8TextOrEmpty } from './queue-logs.ts';
import { JOBS_TOPIC, QUEUE_NAME, formatJobPosition } from './queue-context.ts';
import type { QueueActor } from './queue-context.ts';
import { ackOutcomeOfCode, simulateWorkOnJob } from './work.ts';

const RECONNECT_MS = 200;

export async function runRawGrpcQueueWorker(actor: QueueActor): Promise<void> {
  for (;;) {
    const channel = actor.ports.transport.dial(actor.prng.pick(actor.stage.brokers));
    await new Promise<void>((onEnded) => subscribe(actor, channel, onEnded));
    channel.close();
    await sleepAsActor(actor, RECONNECT_MS);
  }
}

function subscribe(actor: QueueActor, channel: RpcChannel, onEnded: () => void): void {
  const unanswered = new Map<number, (outcome: AcknowledgementOutcome) => void>();
  let isOpen = true;
  const send = (id: number, decision: WorkerDecision): Promise<AcknowledgementOutcome> => {
    if (!isOpen) return Promise.resolve('refused');
    stream.send(
      workRequest({ acknowledgements: [{ id, action: toRpcAcknowledgementAction(decision) }] }),
    );
    return new Promise((resolve) => unanswered.set(id, resolve));
  };
  const work = async ({ id, partition, offset, value, attempt }: QueueJob): Promise<void> => {
    await simulateWorkOnJob(actor, {
      job: formatJobPosition(partition, offset),
      value: utf8TextOrEmpty(value),
      attempt,
      can: ['renew', 'giveBack', 'details'],
      send: (decision) => send(id, decision),
    });
    if (isOpen) stream.send(workRequest({ credit: 1 }));
  };
  const stream = channel.open(QueuesService.work, {
    onMessage: ({ jobs, outcomes }) => {
      for (const { id, error } of outcomes) {
        defined(
          unanswered.get(id),
          'each acknowledgement has one outcome',
        )(ackOutcomeOfCode(errorCodeFromWireNumber(error)));
        unanswered.delete(id);
      }
      for (const job of jobs) work(job).catch((error: unknown) => actor.stage.world.fail(error));
    },
    onEnd: () => {
      isOpen = false;
      for (const answer of unanswered.values()) answer('unknown');
      onEnded();
    },
  });
  const subscription = queueSubscription({
    group: QUEUE_NAME,
    topics: [JOBS_TOPIC],
    clientId: actor.name,
  });
  stream.send(workRequest({ subscribe: subscription, credit: actor.prng.integer(1, 4) }));
}

export function toRpcAcknowledgementAction({
  action,
  delayMs,
  result,
}: WorkerDecision): Exclude<JobAcknowledgementAction, { case: undefined }> {
  switch (action) {
    case 'accept':
      return {
        case: action,
        value: { result: result === undefined ? undefined : utf8Encode(result) },
      };
    case 'release':
      return { case: action, value: { delayMs, error: undefined } };
    case 'reject':
      return { case: action, value: { reason: undefined } };
    case 'renew':
      return { case: action, value: { progress: undefined } };
    case 'postpone':
      return { case: action, value: { delayMs: delayMs ?? 0 } };
    case 'giveBack':
      return { case: action, value: {} };
  }
}
