/**
 * `Fetch.Stream` and `Fetch.ListOffsets`: record batches for consumers. A stream can have many
 * concurrent requests; each is answered as soon as it is ready. Also `Fetch.DeleteRecords`.
 */
import { ERRORS } from '@relevo/base/errors';
import { route } from '@relevo/base/ports';
import type { MessageStream, Route, StreamEvents } from '@relevo/base/ports';
import type { ClusterImage } from '@relevo/controller/image';
import {
  FetchService as methods,
  deleteRecordsResponse,
  deletedRecords,
  fetchedPartition,
  listOffsetsResponse,
  listedOffset,
  type DeleteRecordsPartition,
  type DeletedRecords,
  type FetchRequest,
  type FetchResponse,
  type FetchedPartition,
  type ListOffsetsPartition,
  type ListedOffset,
} from '@relevo/rpc/gen/client/fetch';
import type {
  OffsetOutcome,
  OffsetQuery,
  PartitionIo,
  ReadEnd,
} from '../../partitions/partition-io.ts';
import { FetchOutlet } from '../../services/fetches.ts';
import type { FetchReply, FetchedPart, Fetches } from '../../services/fetches.ts';
import { checkCount } from '../../services/request-limits.ts';
import { leaderOn } from './current-leader.ts';
import { readEndOf } from './isolation.ts';
import { receivable } from './receive-limits.ts';

/** Concurrent requests on a stream. At this limit the stream is paused. */
export const FETCHES_PER_STREAM_MAX = 16;

const DELETE_TIMEOUT_MS = 30_000;
/** In `ListOffsetsPartition.timestampMs`. */
const EARLIEST = -2;
const LATEST = -1;

export interface FetchDoorDeps {
  readonly fetches: Fetches;
  readonly partitions: PartitionIo;
  readonly image: () => ClusterImage;
}

export class FetchDoor {
  readonly #deps: FetchDoorDeps;

  constructor(deps: FetchDoorDeps) {
    this.#deps = deps;
  }

  routes(): Route[] {
    return [
      route(methods.stream, (stream, { listener }) => this.#open(stream, listener)),
      route(methods.listOffsets, async ({ partitions, isolation }, { listener }) => {
        checkCount('partitions', partitions.length);
        const upTo = readEndOf(isolation, 'committed');
        const queries = partitions.map((target) => queryOf(target, upTo));
        const outcomes = await this.#deps.partitions.offsetsFor(queries);
        return listOffsetsResponse({
          partitions: partitions.flatMap((target, at) => {
            const outcome = outcomes[at];
            return outcome === undefined ? [] : [this.#listed(target, outcome, listener)];
          }),
        });
      }),
      route(methods.deleteRecords, async ({ partitions, timeoutMs }, { listener }) => {
        checkCount('partitions', partitions.length);
        const waitMs = timeoutMs === 0 ? DELETE_TIMEOUT_MS : timeoutMs;
        const deleted = partitions.map((target) => this.#delete(target, waitMs, listener));
        return deleteRecordsResponse({ partitions: await Promise.all(deleted) });
      }),
    ];
  }

  #delete(
    target: DeleteRecordsPartition,
    timeoutMs: number,
    listener: string,
  ): Promise<DeletedRecords> {
    const { partitions, image } = this.#deps;
    const { topicId, partition, before } = target;
    return new Promise((resolve) => {
      partitions.deleteBefore(target, before, timeoutMs, (outcome) => {
        if (outcome.kind === 'deleted') {
          const { logStartOffset } = outcome;
          resolve(deletedRecords({ topicId, partition, logStartOffset }));
          return;
        }
        const error = ERRORS[outcome.code].number;
        const currentLeader = leaderOn(image(), listener, target);
        const { message } = outcome;
        const refused = { topicId, partition, error, message, currentLeader, logStartOffset: -1 };
        resolve(deletedRecords(refused));
      });
    });
  }

  #open(stream: MessageStream<FetchResponse>, listener: string): StreamEvents<FetchRequest> {
    const underWay = new Set<FetchRequest>();
    const cancels = new Map<FetchRequest, () => void>();
    const outlet = new FetchOutlet();
    let isHalfClosed = false;
    const endIfDone = (): void => {
      if (isHalfClosed && underWay.size === 0) stream.end();
    };
    return {
      onMessage: (request) => {
        const upTo = readEndOf(request.isolation, 'committed');
        underWay.add(request);
        const { correlationId } = request;
        const answer: FetchReply = (parts, release) => {
          underWay.delete(request);
          cancels.delete(request);
          const partitions = parts.map((part) => this.#fetched(part, listener));
          if (!stream.send(receivable(request, { correlationId, partitions }))) outlet.block();
          release();
          if (underWay.size === FETCHES_PER_STREAM_MAX - 1) stream.resume();
          endIfDone();
        };
        const cancel = this.#deps.fetches.fetch({ ...request, upTo }, answer, outlet);
        // The request may have been answered within that call.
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

  #fetched({ target, outcome }: FetchedPart, listener: string): FetchedPartition {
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
        batches: outcome.batches,
      };
    }
    if (outcome.kind === 'diverging') {
      const { from: diverging, highWatermark, lastStableOffset, logStartOffset } = outcome;
      return fetchedPartition({
        topicId,
        partition,
        highWatermark,
        lastStableOffset,
        logStartOffset,
        diverging,
      });
    }
    const led = this.#deps.partitions.led(target);
    return fetchedPartition({
      topicId,
      partition,
      error: ERRORS[outcome.code].number,
      message: outcome.message,
      highWatermark: led?.highWatermark ?? -1,
      lastStableOffset: led?.lastStableOffset ?? -1,
      logStartOffset: led?.logStartOffset ?? -1,
      currentLeader: leaderOn(this.#deps.image(), listener, target),
    });
  }

  #listed(target: ListOffsetsPartition, outcome: OffsetOutcome, listener: string): ListedOffset {
    const { topicId, partition } = target;
    if (outcome.kind === 'found') {
      const { offset, timestampMs, leaderEpoch } = outcome;
      return listedOffset({ topicId, partition, offset, timestampMs, leaderEpoch });
    }
    return listedOffset({
      topicId,
      partition,
      error: ERRORS[outcome.code].number,
      message: outcome.message,
      offset: -1,
      timestampMs: -1,
      leaderEpoch: -1,
      currentLeader: leaderOn(this.#deps.image(), listener, target),
    });
  }
}

function queryOf(
  { topicId, partition, leaderEpoch, timestampMs }: ListOffsetsPartition,
  upTo: ReadEnd,
): OffsetQuery {
  const spec =
    timestampMs === EARLIEST ? 'earliest' : timestampMs === LATEST ? 'latest' : timestampMs;
  return { topicId, partition, leaderEpoch, spec, upTo };
}
