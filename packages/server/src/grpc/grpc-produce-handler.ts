/** `Produce.Stream` and `Produce.InitProducerId`: record batches from producers. */
import { ERROR_CODE_TABLE } from '@relevo/base/errors';
import { createRpcRoute } from '@relevo/base/ports';
import type { RpcStreamSender, RpcRoute, StreamEvents } from '@relevo/base/ports';
import {
  ProduceService as methods,
  initProducerIdResponse,
  type ProduceRequest,
  type ProduceResponse,
} from '@relevo/rpc/gen/client/produce';
import type { Caller } from '@relevo/services/core/caller';
import type { ProducerIdAllocator } from '@relevo/services/core/producer-id-allocator';
import type {
  AppendOutcome,
  ProduceRequestHandler,
} from '@relevo/services/core/produce-request-handler';
import type { TopicMetadataService } from '@relevo/services/core/topic-metadata-service';
import { grpcCaller } from './grpc-caller.ts';
import { ProduceStream } from './produce-stream.ts';

export interface GrpcProduceHandlerDeps {
  readonly produces: ProduceRequestHandler;
  readonly producerIds: ProducerIdAllocator;
  readonly topics: TopicMetadataService;
}

export class GrpcProduceHandler {
  readonly #deps: GrpcProduceHandlerDeps;

  constructor(deps: GrpcProduceHandlerDeps) {
    this.#deps = deps;
  }

  routes(): RpcRoute[] {
    const { producerIds } = this.#deps;
    return [
      createRpcRoute(methods.stream, (stream, context) => this.#open(stream, grpcCaller(context))),
      createRpcRoute(methods.initProducerId, async (request, context) => {
        const { id, epoch } = await producerIds.init(
          grpcCaller(context),
          request.producerId,
          request.producerEpoch,
          // Treat 0 as absent: some clients send protobuf's default value instead of omitting the
          // field.
          request.formerProducerId || undefined,
        );
        return initProducerIdResponse({ producerId: id, producerEpoch: epoch });
      }),
    ];
  }

  #open(stream: RpcStreamSender<ProduceResponse>, caller: Caller): StreamEvents<ProduceRequest> {
    const { produces } = this.#deps;
    const producer = new ProduceStream(stream);
    const detach = produces.attach(producer);
    return {
      onMessage: (request) => {
        producer.countRequest();
        const done = (outcome: AppendOutcome): void => {
          const isSilent = request.acks === 0 && outcome.kind === 'appended';
          producer.settle(isSilent ? undefined : this.#response(request, outcome, caller));
        };
        produces.produce(caller, request, done, producer);
      },
      onDrain: () => producer.drained(),
      onHalfClose: () => producer.halfClosed(),
      onEnd: detach,
    };
  }

  #response(request: ProduceRequest, outcome: AppendOutcome, caller: Caller): ProduceResponse {
    const { correlationId } = request;
    if (outcome.kind === 'appended') {
      return {
        correlationId,
        error: 0,
        message: '',
        baseOffset: outcome.baseOffset,
        leaderEpoch: outcome.leaderEpoch,
        logAppendTimeMs: outcome.logAppendTimeMs,
        logStartOffset: outcome.logStartOffset,
        syncedOn: outcome.syncedOn,
        currentLeader: undefined,
        repeatedTimestampMs: outcome.repeatedTimestampMs,
        notWritten: false,
        throttleTimeMs: undefined,
        recordErrors: [],
      };
    }
    return {
      correlationId,
      error: ERROR_CODE_TABLE[outcome.code].number,
      message: outcome.message,
      baseOffset: -1,
      leaderEpoch: -1,
      logAppendTimeMs: -1,
      logStartOffset: 0,
      syncedOn: [],
      currentLeader: this.#deps.topics.leader(caller, request),
      repeatedTimestampMs: undefined,
      notWritten: outcome.written === 'no',
      throttleTimeMs: undefined,
      recordErrors: outcome.recordErrors ?? [],
    };
  }
}
