/**
 * A stand-in for the broker's HTTP server, which needs real sockets. It passes requests from the
 * simulated network to the same services. Each request has its own connection, so a request or its
 * response can be lost, and a client that disconnects aborts its request.
 */
import { utf8Decode, utf8Encode } from '@relevo/base/bytes';
import { ApiError } from '@relevo/base/errors';
import type { ErrorCode } from '@relevo/base/errors';
import { createRpcRoute } from '@relevo/base/ports';
import type { RpcMessageCodec, Method } from '@relevo/base/ports';
import type { HttpConsumeServices } from '@relevo/http-server/stateless/create-stateless';
import type { TakeGroupRecordsRequest } from '@relevo/http-server/stateless/http-group-consumer';
import type { JobLock, JobTakeRequest } from '@relevo/http-server/stateless/http-queue-worker';
import type { NodeComponent } from '@relevo/node/component';
import type { LeasedOffsetRanges } from '@relevo/node/peers/calls/stateless';
import type { BrokerParts } from '@relevo/server/node-types';
import type { Caller } from '@relevo/services/core/caller';
import type { WorkerDecision } from '../queues/queue-history.ts';
import { utf8TextOrEmpty } from '../queues/queue-logs.ts';
import { toRpcAcknowledgementAction } from '../queues/relay-worker.ts';
import type { SimulatedClientActor } from '../workload-context.ts';
import type { RecordAtLogPosition } from './http-history.ts';

/** The input and output of each operation. */
interface Operations {
  send: [{ topic: string; key: string; values: readonly string[] }, RecordAtLogPosition[]];
  take: [
    Omit<TakeGroupRecordsRequest, 'signal' | 'reservation'>,
    { records: RecordAtLogPosition[]; taken: LeasedOffsetRanges } | undefined,
  ];
  commit: [LeasedOffsetRanges, void];
  takeJobs: [
    Omit<JobTakeRequest, 'signal' | 'reservation'>,
    { value: string; attempt: number; lock: JobLock }[],
  ];
  acknowledge: [{ group: string; lock: JobLock; decision: WorkerDecision }, void];
}

type Name = keyof Operations;
type Handlers = { [Of in Name]: (input: Operations[Of][0]) => Promise<Operations[Of][1]> };

interface Request<Of extends Name> {
  readonly name: Of;
  readonly input: Operations[Of][0];
}

export type SimulatedHttpCallResult<Of extends Name> =
  | { readonly code: 'NONE'; readonly output: Operations[Of][1] }
  | { readonly code: Exclude<ErrorCode, 'NONE'>; readonly message: string };

const NO_ANSWER = { code: 'REQUEST_TIMED_OUT', message: 'there was no answer' } as const;

export function simulatedHttpServer({ stateless, fetchBudget }: BrokerParts): NodeComponent {
  const served = createRpcRoute(method(), (request, stream, { principal, listener, address }) => {
    const caller = { principal, listener, address, clientId: '', protocol: 'http' };
    const ending = new AbortController();
    const call = { signal: ending.signal, reservation: fetchBudget.responses.reservation() };
    void answerOf(handlersOf(stateless, caller, call), request).then((answer) => {
      call.reservation.release();
      if (!ending.signal.aborted) stream.send(answer);
    });
    return { onEnd: () => ending.abort() };
  });
  return { name: 'the simulated HTTP door', routes: () => [served] };
}

/** Sends a simulated HTTP request to a random broker. During the faults, it sometimes disconnects early. */
export async function sendSimulatedHttpRequest<Of extends Name>(
  { ports, prng, stage }: SimulatedClientActor,
  name: Of,
  input: Operations[Of][0],
): Promise<SimulatedHttpCallResult<Of>> {
  const isHasty = stage.phase !== 'ending' && prng.chance(0.1);
  const channel = ports.transport.dial(prng.pick(stage.brokers));
  const answer = await new Promise<SimulatedHttpCallResult<Of>>((resolve) => {
    const onEnd = (): void => resolve(NO_ANSWER);
    ports.timers.after(isHasty ? prng.exponential(10) : 1_000, onEnd);
    channel.subscribe(method<Of>(), { name, input }, { onMessage: resolve, onEnd });
  });
  channel.close();
  stage.world.count(`http ${name}: ${answer.code}`);
  stage.world.note('http', name, `${JSON.stringify(input)}: ${JSON.stringify(answer)}`);
  return answer;
}

/** An error that HTTP would answer with status 500 fails the run. */
async function answerOf<Of extends Name>(
  handlers: Handlers,
  { name, input }: Request<Of>,
): Promise<SimulatedHttpCallResult<Of>> {
  try {
    return { code: 'NONE', output: await handlers[name](input) };
  } catch (error) {
    if (!(error instanceof ApiError) || error.code === 'NONE') throw error;
    return { code: error.code, message: error.message };
  }
}

const handlersOf = (
  { keyedSends, groupTakes, jobTakes }: HttpConsumeServices,
  caller: Caller,
  call: Pick<JobTakeRequest, 'signal' | 'reservation'>,
): Handlers => ({
  send: async ({ topic, key, values }) => {
    const source = values.map((value) => utf8Encode(value));
    // Records with a key spread over the partitions, and the broker chooses for the others.
    const records = source.map((value, at) => ({ value, key: at % 2 === 0 ? undefined : value }));
    const receipts = await keyedSends.send(caller, { topic, key, source, records });
    return receipts.map(({ partition, offset }, at) => ({
      partition,
      offset,
      value: values[at] ?? '',
    }));
  },
  take: async (input) => {
    const { records = [], taken } = (await groupTakes.take(caller, { ...input, ...call })) ?? {};
    const placed = records.map(({ partition, offset, value }) => ({
      partition,
      offset,
      value: utf8TextOrEmpty(value),
    }));
    return taken && { taken, records: placed };
  },
  commit: (taken) => groupTakes.commit(caller, taken),
  takeJobs: async (input) => {
    const jobs = await jobTakes.take(caller, { ...input, ...call });
    return jobs.map(({ record, attempt, lock }) => ({
      value: utf8TextOrEmpty(record.value),
      attempt,
      lock,
    }));
  },
  acknowledge: ({ group, lock, decision }) =>
    jobTakes.acknowledge(caller, group, lock, toRpcAcknowledgementAction(decision)),
});

const method = <Of extends Name>(): Method<
  Request<Of>,
  SimulatedHttpCallResult<Of>,
  'serverStream'
> => ({
  path: '/simulation.Http/Request',
  kind: 'serverStream',
  audience: 'client',
  request: json(),
  response: json(),
});

const json = <Message>(): RpcMessageCodec<Message> => ({
  encode: (message) => utf8Encode(JSON.stringify(message)),
  // The cast is safe, because only this file encodes these messages.
  decode: (bytes) => JSON.parse(utf8Decode(bytes)) as Message,
});
