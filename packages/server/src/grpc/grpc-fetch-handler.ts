/**
 * `Fetch.Stream` and `Fetch.ListOffsets`: record batches for consumers. A stream can have many
 * concurrent requests; each is answered as soon as it is ready. Also `Fetch.DeleteRecords`.
 */
import { defined } from '@relevo/base/assert';
import { ERROR_CODE_TABLE } from '@relevo/base/errors';
import { createRpcRoute } from '@relevo/base/ports';
import type { RpcStreamSender, RpcRoute, StreamEvents } from '@relevo/base/ports';
import {
  FetchService as methods,
  deletedRecords,
  fetchedPartition,
  listedOffset,
  type DeletedRecords,
  type FetchRequest,
  type FetchResponse,
  type FetchedPartition,
  type ListOffsetsPartition,
  type ListedOffset,
} from '@relevo/rpc/gen/client/fetch';
import type { Caller } from '@relevo/services/core/caller';
import { FetchBackpressure } from '@relevo/services/core/fetch-request-handler';
import type {
  FetchResultCallback,
  PartitionFetchOutcome,
  FetchRequestHandler,
  ReadIsolation,
} from '@relevo/services/core/fetch-request-handler';
import type {
  RecordDeletionOutcome,
  OffsetLookupOutcome,
  OffsetQuery,
  PartitionOffsetService,
} from '@relevo/services/core/partition-offset-service';
import type {
  PartitionAddress,
  Refusal,
  TopicMetadataService,
} from '@relevo/services/core/topic-metadata-service';
import { grpcCaller } from './grpc-caller.ts';
import { readIsolationOf } from './isolation.ts';
import { replaceBatchesAboveReceiveLimit } from './receive-limits.ts';

/** Limit for the unanswered fetches on one stream. At the limit, the broker stops reading from the stream. */
export const FETCHES_PER_STREAM_MAX = 16;

const DELETE_TIMEOUT_MS = 30_000;
/** Special values of `ListOffsetsPartition.timestampMs`, for the log's start and end. */
const EARLIEST = -2;
const LATEST = -1;

export interface GrpcFetchHandlerDeps {
  readonly fetches: FetchRequestHandler;
  readonly offsets: PartitionOffsetService;
  readonly topics: TopicMetadataService;
}

export class GrpcFetchHandler {
  readonly #deps: GrpcFetchHandlerDeps;

  constructor(deps: GrpcFetchHandlerDeps) {
    this.#deps = deps;
  }

  routes(): RpcRoute[] {
    const { offsets } = this.#deps;
    return [
      createRpcRoute(methods.stream, (stream, context) => this.#open(stream, grpcCaller(context))),
      createRpcRoute(methods.listOffsets, async ({ partitions, isolation }, context) => {
        const caller = grpcCaller(context);
        const upTo = readIsolationOf(isolation, 'committed');
        const outcomes = await offsets.list(
          caller,
          partitions.map((target) => queryOf(target, upTo)),
        );
        return {
          partitions: partitions.map((target, at) =>
            this.#listed(caller, target, defined(outcomes[at], 'an outcome')),
          ),
        };
      }),
      createRpcRoute(methods.deleteRecords, async ({ partitions, timeoutMs }, context) => {
        const caller = grpcCaller(context);
        const outcomes = await offsets.deleteRecords(
          caller,
          partitions,
          timeoutMs || DELETE_TIMEOUT_MS,
        );
        return {
          partitions: partitions.map((target, at) =>
            this.#deleted(caller, target, defined(outcomes[at], 'an outcome')),
          ),
        };
      }),
    ];
  }

  #open(stream: RpcStreamSender<FetchResponse>, caller: Caller): StreamEvents<FetchRequest> {
    const underWay = new Set<FetchRequest>();
    const cancels = new Map<FetchRequest, () => void>();
    const outlet = new FetchBackpressure();
    let isHalfClosed = false;
    let hasToldStarts = false;
    const endIfDone = (): void => {
      if (isHalfClosed && underWay.size === 0) stream.end();
    };
    return {
      onMessage: (request) => {
        const upTo = readIsolationOf(request.isolation, 'committed');
        underWay.add(request);
        const { correlationId } = request;
        const answer: FetchResultCallback = (parts, release) => {
          underWay.delete(request);
          cancels.delete(request);
          const partitions = parts.map((part) => this.#fetched(caller, part));
          const tellsStarts = !hasToldStarts && partitions.some((one) => one.batches.length > 0);
          hasToldStarts ||= tellsStarts;
          const starts = tellsStarts ? this.#brokerIncarnationIds(caller) : undefined;
          const response = { correlationId, partitions, throttleTimeMs: undefined, starts };
          if (!stream.send(replaceBatchesAboveReceiveLimit(request, response))) outlet.block();
          release();
          if (underWay.size === FETCHES_PER_STREAM_MAX - 1) stream.resume();
          endIfDone();
        };
        const cancel = this.#deps.fetches.fetch(caller, { upTo, ...request }, answer, outlet);
        // Keep the cancel function only if the fetch is still pending: it may have completed at
        // once.
        if (underWay.has(request)) cancels.set(request, cancel);
        if (underWay.size >= FETCHES_PER_STREAM_MAX) stream.pause();
      },
      onDrain: () => outlet.drained(),
      onHalfClose: () => {
        isHalfClosed = true;
        endIfDone();
      },
      onEnd: () => {
        for (const cancel of cancels.values()) cancel();
        cancels.clear();
      },
    };
  }

  /**
   * Lists the unique id that each broker got at its latest start. Clients send these ids with later
   * calls. A broker that does not know its id can then tell that its disk was replaced by an older
   * copy.
   */
  #brokerIncarnationIds(caller: Caller): string {
    const brokers = this.#deps.topics.brokers(caller);
    return brokers.map(({ start }) => start).join(' ');
  }

  #fetched(caller: Caller, { target, outcome }: PartitionFetchOutcome): FetchedPartition {
    const { topicId, partition } = target;
    if (outcome.kind === 'records') {
      return {
        topicId,
        partition,
        error: 0,
        message: '',
        highWatermark: outcome.highWatermark,
        logStartOffset: outcome.logStartOffset,
        currentLeader: undefined,
        diverging: undefined,
        lastStableOffset: outcome.lastStableOffset,
        aborted: outcome.aborted,
        readReplica: outcome.readReplica,
        batches: outcome.batches,
      };
    }
    const { highWatermark, lastStableOffset, logStartOffset } = outcome;
    return fetchedPartition({
      topicId,
      partition,
      highWatermark,
      lastStableOffset,
      logStartOffset,
      ...(outcome.kind === 'diverging'
        ? { diverging: outcome.from }
        : this.#partitionErrorFields(caller, target, outcome)),
    });
  }

  #listed(
    caller: Caller,
    target: ListOffsetsPartition,
    outcome: OffsetLookupOutcome,
  ): ListedOffset {
    if (outcome.kind === 'found') return listedOffset({ ...target, ...outcome });
    const nothing = { offset: -1, timestampMs: -1, leaderEpoch: -1 };
    return listedOffset({ ...this.#partitionErrorFields(caller, target, outcome), ...nothing });
  }

  #deleted(
    caller: Caller,
    target: PartitionAddress,
    outcome: RecordDeletionOutcome,
  ): DeletedRecords {
    if (outcome.kind === 'deleted') return deletedRecords({ ...target, ...outcome });
    return deletedRecords({
      ...this.#partitionErrorFields(caller, target, outcome),
      logStartOffset: -1,
    });
  }

  /** The error fields for a partition. They name its leader, so the client can retry there. */
  #partitionErrorFields(
    caller: Caller,
    { topicId, partition }: PartitionAddress,
    { code, message }: Refusal,
  ): Omit<DeletedRecords, 'logStartOffset'> {
    const currentLeader = this.#deps.topics.leader(caller, { topicId, partition });
    return { topicId, partition, error: ERROR_CODE_TABLE[code].number, message, currentLeader };
  }
}

function queryOf(
  { topicId, partition, leaderEpoch, timestampMs }: ListOffsetsPartition,
  upTo: ReadIsolation,
): OffsetQuery {
  const spec =
    timestampMs === EARLIEST ? 'earliest' : timestampMs === LATEST ? 'latest' : timestampMs;
  return { topicId, partition, leaderEpoch, spec, upTo };
}
