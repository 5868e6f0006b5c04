/** `Produce.Send`, `Produce.SendOnce` and `Fetch.Consume`: plain records, for clients that cannot encode batches. */
import { ApiError, ERROR_CODE_TABLE } from '@relevo/base/errors';
import { RpcError, createRpcRoute } from '@relevo/base/ports';
import type { RpcStreamSender, RpcRoute, StreamEvents } from '@relevo/base/ports';
import { rpcErrorOf } from '@relevo/base/rpc-error';
import { mistakenHeaderText } from '@relevo/domain/mistaken-time';
import type { NamedSendOutcome, NamedJobWriter } from '@relevo/queues/names/named-job-writer';
import { FetchService } from '@relevo/rpc/gen/client/fetch';
import type { ConsumeRequest, ConsumedRecords } from '@relevo/rpc/gen/client/fetch';
import { ProduceService, sendOnceOutcome } from '@relevo/rpc/gen/client/produce';
import type { PlainRecord, SendOnceOutcome } from '@relevo/rpc/gen/client/produce';
import type { Caller } from '@relevo/services/core/caller';
import { PartitionReadError } from '@relevo/services/relay/records';
import type { ConsumeRequest as Wanted } from '@relevo/services/relay/records';
import type { ProduceConsumeProxy } from '@relevo/services/relay/produce-consume-proxy';
import { grpcCaller } from './grpc-caller.ts';
import { readIsolationOf } from './isolation.ts';

const STATUSES = {
  unavailable: 'UNAVAILABLE',
  damaged: 'DATA_LOSS',
  tooLarge: 'RESOURCE_EXHAUSTED',
} as const;

export interface ProduceConsumeProxyGrpcRoutesDeps {
  readonly relay: ProduceConsumeProxy;
  readonly namedSends: NamedJobWriter;
}

export const produceConsumeProxyGrpcRoutes = (
  deps: ProduceConsumeProxyGrpcRoutesDeps,
): RpcRoute[] => [
  createRpcRoute(ProduceService.send, async (request, context) => {
    for (const record of request.records) checkDeliverAt(record);
    return { receipts: await deps.relay.send(grpcCaller(context), request) };
  }),
  createRpcRoute(ProduceService.sendOnce, async (request, context) => {
    // A record with a timestamp may be a stored one, which the SDK must be able to pass on as it is.
    for (const record of request.records)
      if (record.timestampMs === undefined) checkDeliverAt(record);
    const outcomes = await deps.namedSends.send(grpcCaller(context), request);
    return { outcomes: outcomes.map(outcomeMessage) };
  }),
  createRpcRoute(FetchService.consume, (request, stream, context) =>
    openConsumeStream(deps.relay, grpcCaller(context), request, stream),
  ),
];

function checkDeliverAt({ headers }: Pick<PlainRecord, 'headers'>): void {
  for (const { key, value } of headers) {
    const mistake = mistakenHeaderText(key, value);
    if (mistake !== undefined) throw new ApiError('INVALID_RECORD', mistake);
  }
}

function outcomeMessage(one: NamedSendOutcome): SendOnceOutcome {
  if (one instanceof ApiError)
    return sendOnceOutcome({ error: ERROR_CODE_TABLE[one.code].number, message: one.message });
  return sendOnceOutcome(one);
}

export function openConsumeStream(
  relay: ProduceConsumeProxy,
  caller: Caller,
  request: ConsumeRequest,
  stream: Pick<RpcStreamSender<ConsumedRecords>, 'send' | 'end' | 'cancel'>,
): Pick<StreamEvents<never>, 'onDrain' | 'onEnd'> {
  const upTo = readIsolationOf(request.isolation, 'stable');
  const wanted = { ...request, upTo, from: startOf(request) };
  const consumer = relay.consume(caller, wanted, {
    records: (records) => stream.send({ records }),
    end: (error) => (error === undefined ? stream.end() : stream.cancel(failureOf(error))),
  });
  return { onDrain: () => consumer.drained(), onEnd: () => consumer.stop() };
}

function startOf({ from, leaderEpoch = -1 }: ConsumeRequest): NonNullable<Wanted['from']> {
  if (from.case === undefined) return 'latest';
  if (from.case === 'offset') return { offset: from.value, leaderEpoch };
  if (from.case === 'timestampMs') return { timestampMs: from.value };
  if (from.value) return from.case;
  const other = from.case === 'earliest' ? 'omit it to start with new records' : 'omit it';
  const message = `${from.case} is false, which does not say where to start: set it to true, or ${other}`;
  throw new ApiError('INVALID_REQUEST', message);
}

const failureOf = (error: ApiError): RpcError =>
  error instanceof PartitionReadError
    ? new RpcError(STATUSES[error.kind], error.message, { code: error.code })
    : rpcErrorOf(error);
