/** Looks up the offsets, leader epochs and producers of partitions. */
import { untilLoadedFromObjectStore } from '@relevo/archive/loading';
import { ApiError } from '@relevo/base/errors';
import { NO_LEADER_EPOCH } from '@relevo/base/ids';
import type { LeaderEpoch, Offset } from '@relevo/base/ids';
import { StoreError } from '@relevo/base/object-store';
import type { Clock, Timers } from '@relevo/base/ports';
import { nextTurn } from '@relevo/base/sleep';
import type { ClusterImage } from '@relevo/controller/image';
import { hasRemoteOnlyRecords } from '@relevo/controller/parts/archive';
import { topicBatchSizeLimitOf } from '@relevo/controller/cluster/size-limits';
import type { TieredStorageReader } from '../archive/tiered-storage-reader.ts';
import type { FollowerReads } from '../follower-reads.ts';
import { listPartitionProducers } from '../known-producers.ts';
import type { BrokerLease } from '../lease.ts';
import type {
  LeaderEpochEndOutcome,
  LeaderEpochEndQuery,
  FollowerPartitionState,
  FoundOffset,
  KnownProducer,
  LeaderPartitionState,
  PartitionAddressWithEpoch,
  OffsetLookupOutcome,
  OffsetQuery,
  PartitionAddress,
  PartitionReadRefusal,
} from '../partition-io.ts';
import type { LocalReplicaRegistry } from '../local-replica-registry.ts';
import type { Partition } from '../partition.ts';
import { assertLeaderKnowsHighWatermark, readableEndOffset, refusedRead } from './read-checks.ts';
import type { PartitionReadChecks } from './read-checks.ts';

/**
 * The most queries that are answered in one event-loop turn. A larger request continues in the next
 * turn, so that it holds up no other requests.
 */
const QUERIES_PER_TURN = 500;
/** How often offsets are looked up if the controller's confirmation of the lease is too old after each lookup. */
const ATTEMPTS_MAX = 3;
const ANY_EPOCH = -1;

type Led<Answer> = Answer & { readonly kind: 'found'; readonly leaderEpoch: LeaderEpoch };

export interface PartitionQueriesDeps {
  readonly clock: Clock;
  readonly timers: Timers;
  readonly table: LocalReplicaRegistry;
  readonly image: () => ClusterImage;
  readonly lease: BrokerLease;
  readonly readChecks: PartitionReadChecks;
  readonly remote: TieredStorageReader;
  readonly followerReads: FollowerReads | undefined;
}

export class PartitionQueries {
  readonly #deps: PartitionQueriesDeps;

  constructor(deps: PartitionQueriesDeps) {
    this.#deps = deps;
  }

  /**
   * Returns the partition's current state, or undefined if this broker does not lead it. See
   * `PartitionIo.led`.
   */
  led({ topicId, partition: number }: PartitionAddress): LeaderPartitionState | undefined {
    const held = this.#deps.table.find(topicId, number);
    const replica = held?.leader?.replica;
    if (held === undefined || replica === undefined) return undefined;
    const { logStartOffset, highWatermark, logEndOffset } = held;
    return {
      held,
      leaderEpoch: replica.leaderEpoch,
      logStartOffset,
      localLogStartOffset: held.localLogStartOffset,
      highWatermark,
      lastStableOffset: held.lastStableOffset,
      logEndOffset,
      contiguousFrom: held.log.contiguousFrom,
      tombstonesRemovedBelow: held.log.compaction.tombstonesRemovedBelow,
      isr: replica.isr,
      hasEnoughInSync: replica.hasEnoughInSync,
      mayLackRecords: replica.mayLackRecords,
      isMirrored: held.isMirrored,
      shortage: held.leader?.shortage,
      batchBytesMax: topicBatchSizeLimitOf(held.log.config.maxMessageBytes).bytes,
    };
  }

  /**
   * Returns the partition's offsets if this broker follows it and may serve clients, else
   * undefined. See `PartitionIo.followed`.
   */
  followed({ topicId, partition }: PartitionAddress): FollowerPartitionState | undefined {
    const held = this.#deps.table.find(topicId, partition);
    if (!held || this.#deps.followerReads?.readableFrom(held) === undefined) return undefined;
    return { held, highWatermark: held.highWatermark, lastStableOffset: held.lastStableOffset };
  }

  /** Looks up offsets, like Kafka's ListOffsets. See `PartitionIo.offsetsFor`. */
  offsetsFor(queries: readonly OffsetQuery[]): Promise<OffsetLookupOutcome[]> {
    return this.#findAll(queries, (query, partition) =>
      offsetIn(partition, query, this.#deps.remote),
    );
  }

  /** Looks up where leader epochs end (KIP-101). See `PartitionIo.epochEnds`. */
  epochEnds(queries: readonly LeaderEpochEndQuery[]): Promise<LeaderEpochEndOutcome[]> {
    return this.#findAll(queries, ({ epoch }, partition) =>
      endOfEpoch(partition, epoch, this.#deps.remote),
    );
  }

  /**
   * Lists the producers that the partition knows, like Kafka's DescribeProducers. See
   * `PartitionIo.producers`.
   */
  producers(at: PartitionAddress): readonly KnownProducer[] | PartitionReadRefusal {
    const partition = this.#deps.table.find(at.topicId, at.partition);
    const refusal = this.#deps.readChecks.leaderRefusal(at, ANY_EPOCH, partition);
    if (refusal !== undefined || partition === undefined) return refusedRead(refusal);
    return listPartitionProducers(partition, this.#deps.clock);
  }

  async #findAll<Query extends PartitionAddressWithEpoch, Answer extends object>(
    queries: readonly Query[],
    find: (query: Query, partition: Partition) => Answer | Promise<Answer>,
    attempt = 1,
  ): Promise<(Led<Answer> | PartitionReadRefusal)[]> {
    const { lease } = this.#deps;
    await lease.untilCertain();
    const found: (Led<Answer> | PartitionReadRefusal)[] = [];
    while (found.length < queries.length) {
      if (found.length > 0) await nextTurn(this.#deps.timers);
      const some = queries.slice(found.length, found.length + QUERIES_PER_TURN);
      found.push(...(await Promise.all(some.map((query) => this.#find(query, find)))));
    }
    // Check again that this broker may answer as the leader: the lookup may have taken long, or the
    // process may have been paused.
    const outcomes = found.map((outcome, at) => this.#ifStillLeader(queries[at], outcome));
    // A heartbeat that is merely late must not cause a refusal: with thousands of partitions,
    // librdkafka takes many seconds to ask again.
    if (!lease.isCertain() && lease.isValidOrExtended() && attempt < ATTEMPTS_MAX)
      return this.#findAll(queries, find, attempt + 1);
    return outcomes;
  }

  async #find<Query extends PartitionAddressWithEpoch, Answer extends object>(
    query: Query,
    find: (query: Query, partition: Partition) => Answer | Promise<Answer>,
  ): Promise<Led<Answer> | PartitionReadRefusal> {
    const partition = this.#deps.table.find(query.topicId, query.partition);
    const refusal = this.#deps.readChecks.leaderRefusal(query, query.leaderEpoch, partition);
    if (refusal !== undefined || partition?.leader === undefined) {
      return refusedRead(refusal);
    }
    const { leaderEpoch } = partition.leader.replica;
    try {
      return { ...(await find(query, partition)), kind: 'found', leaderEpoch };
    } catch (error) {
      if (error instanceof StoreError) return this.#deps.readChecks.storeFailed(partition, error);
      if (!(error instanceof ApiError)) throw error;
      return refusedRead(error);
    }
  }

  /**
   * Returns `outcome` if this broker is certain that it still leads under the same epoch, else a
   * refusal.
   */
  #ifStillLeader<Answer extends object>(
    at: PartitionAddress | undefined,
    outcome: Led<Answer> | PartitionReadRefusal,
  ): Led<Answer> | PartitionReadRefusal {
    if (at === undefined || outcome.kind === 'refused') return outcome;
    const partition = this.#deps.table.find(at.topicId, at.partition);
    const refusal = this.#deps.readChecks.leaderRefusal(at, outcome.leaderEpoch, partition);
    if (refusal !== undefined) return refusedRead(refusal);
    // Also check the leader epoch in the cluster metadata. If that names a new leader, the local
    // replica may still act as leader for a few event-loop turns.
    const topic = partition && this.#deps.image().topicsById.get(partition.topicId);
    const isCurrent = topic?.partitions[at.partition]?.leaderEpoch === outcome.leaderEpoch;
    if (this.#deps.readChecks.isCertain && isCurrent) return outcome;
    const message =
      'no controller has confirmed recently that this broker still leads: try again shortly';
    return refusedRead({ code: 'OFFSET_NOT_AVAILABLE', message });
  }
}

type OffsetAnswer = Pick<FoundOffset, 'offset' | 'timestampMs' | 'recordEpoch'>;

const NOT_FOUND: OffsetAnswer = { offset: -1, timestampMs: -1, recordEpoch: NO_LEADER_EPOCH };

async function offsetIn(
  partition: Partition,
  { spec, upTo }: OffsetQuery,
  remote: TieredStorageReader,
): Promise<OffsetAnswer> {
  const end = readableEndOffset(partition, upTo);
  const { logStartOffset, localLogStartOffset, pointer } = partition;
  if (spec === 'earliest') return boundOf(partition, logStartOffset);
  if (spec === 'earliestLocal')
    return boundOf(partition, Math.max(logStartOffset, localLogStartOffset) as Offset);
  if (spec === 'latestTiered' || spec === 'earliestPending') {
    if (!hasRemoteOnlyRecords(pointer))
      return spec === 'earliestPending' && partition.isTiered
        ? boundOf(partition, logStartOffset)
        : NOT_FOUND;
    if (spec === 'earliestPending') return boundOf(partition, pointer.endOffset as Offset);
    return {
      offset: pointer.endOffset - 1,
      timestampMs: -1,
      recordEpoch: pointer.lastEpoch as LeaderEpoch,
    };
  }
  if (typeof spec === 'number' && spec < 0) {
    const message = `${spec} is not a valid time: use earliest, latest, or ms since 1970 (0 or greater)`;
    throw new ApiError('INVALID_REQUEST', message);
  }
  assertLeaderKnowsHighWatermark(partition);
  if (spec === 'latest') return boundOf(partition, end);
  const wanted = spec === 'latestTimestamp' ? 'latest' : spec;
  const found = await remote.offsetForTimestamp(partition, wanted, end);
  if (found === undefined) return NOT_FOUND;
  const { offset, timestamp: timestampMs, leaderEpoch: recordEpoch } = found;
  return { offset, timestampMs, recordEpoch };
}

const boundOf = (partition: Partition, offset: Offset): OffsetAnswer => ({
  offset,
  timestampMs: -1,
  recordEpoch: partition.epochAt(Math.min(offset, partition.highWatermark - 1)),
});

async function endOfEpoch(
  partition: Partition,
  asked: number,
  remote: TieredStorageReader,
): Promise<{ readonly epoch: number; readonly endOffset: number }> {
  assertLeaderKnowsHighWatermark(partition);
  if (asked < 0 || asked > partition.log.latestEpoch) return { epoch: -1, endOffset: -1 };
  return untilLoadedFromObjectStore(() => {
    // Check again: this broker may have stopped leading while it waited for the object store.
    assertLeaderKnowsHighWatermark(partition);
    return remote.endOfEpoch(partition, asked as LeaderEpoch);
  });
}
