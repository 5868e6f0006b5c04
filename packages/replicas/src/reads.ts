/**
 * Reads return slices of the log below the high watermark, as stored on disk (P7). Only
 * coordinators, which load their state, read further. A leader serves reads only under a valid
 * lease, checked when the response is ready. Responses about the ends of its log ("latest", "out of
 * range") need a stronger lease: see `Lease`. For reads at followers, see `follower-reads.ts`.
 */
import { untilLoaded } from '@relevo/archive/extent-cache';
import { ApiError } from '@relevo/base/errors';
import { NO_LEADER_EPOCH } from '@relevo/base/ids';
import type { LeaderEpoch, Offset } from '@relevo/base/ids';
import { limitedLogger } from '@relevo/base/limited-logger';
import { isMutated } from '@relevo/base/mutations';
import { StoreError } from '@relevo/base/object-store';
import type { Clock, Logger, Timers } from '@relevo/base/ports';
import type { ClientLatency } from '@relevo/broker/client-latency';
import { judgePosition } from '@relevo/broker/divergence';
import type { EpochEnd } from '@relevo/broker/divergence';
import type { ClusterImage } from '@relevo/controller/image';
import { hasRemotePart } from '@relevo/controller/parts/archive';
import { batchLimit } from '@relevo/controller/size-limits';
import { LogError } from '@relevo/log/files/log-error';
import { rangesText } from '@relevo/log/repair/offset-ranges';
import { NONE_ABORTED } from '@relevo/record/batch-filter';
import type { AbortedTransaction } from '@relevo/record/batch-filter';
import { endOffsetOf } from '@relevo/record/validate';
import type { RemoteReads } from './archive/remote-reads.ts';
import type { DamageChecks } from './integrity/damage-checks.ts';
import { withoutEmpty } from './empty-batches.ts';
import type { FurtherReads } from './empty-batches.ts';
import type { FollowerReads } from './follower-reads.ts';
import { knownProducers } from './known-producers.ts';
import { leaseRefusal } from './lease.ts';
import type { Lease } from './lease.ts';
import type {
  EpochOutcome,
  EpochQuery,
  FollowedPartition,
  FoundOffset,
  KnownProducer,
  LedPartition,
  LogQuery,
  OffsetOutcome,
  OffsetQuery,
  PartitionAddress,
  ReadOptions,
  ReadOutcome,
  ReadRecords,
  ReadRefusal,
  Refusal,
} from './partition-io.ts';
import type { LeaderRole } from './leader-role.ts';
import type { FollowerRole, Partition } from './partition.ts';
import type { PartitionTable } from './partition-table.ts';
import { notLeaderRefusal, refusalOf } from './refusals.ts';

const NOTHING: Uint8Array = new Uint8Array(0);
/** Answered per event-loop turn. */
const QUERIES_PER_TURN = 500;
const ANY_EPOCH = -1;
const NOT_EXPLAINED: Refusal = { code: 'UNKNOWN_SERVER_ERROR', message: '' };

type Led<Answer> = Answer & { readonly kind: 'found'; readonly leaderEpoch: LeaderEpoch };

/** The state of a partition at the start of a read. The whole answer is based on it. */
interface ReadStart {
  readonly leader: LeaderRole | undefined;
  readonly follower: FollowerRole | undefined;
  readonly highWatermark: Offset;
  readonly lastStableOffset: Offset;
}

export interface ReadsDeps {
  readonly clock: Clock;
  readonly timers: Timers;
  readonly table: PartitionTable;
  readonly image: () => ClusterImage;
  readonly lease: Lease;
  readonly checks: DamageChecks;
  readonly latency: ClientLatency;
  readonly logger: Logger;
  readonly remote: RemoteReads;
  readonly followerReads: FollowerReads | undefined;
}

export class Reads {
  readonly #deps: ReadsDeps;

  constructor(deps: ReadsDeps) {
    this.#deps = { ...deps, logger: limitedLogger(deps) };
  }

  /** See `PartitionIo.led`. */
  led({ topicId, partition: number }: PartitionAddress): LedPartition | undefined {
    const held = this.#deps.table.find(topicId, number);
    const replica = held?.leader?.replica;
    if (held === undefined || replica === undefined) return undefined;
    const { firstOffset: logStartOffset, highWatermark, logEndOffset } = held;
    return {
      held,
      leaderEpoch: replica.leaderEpoch,
      logStartOffset,
      localStartOffset: held.logStartOffset,
      highWatermark,
      lastStableOffset: held.lastStableOffset,
      logEndOffset,
      contiguousFrom: held.log.contiguousFrom,
      isr: replica.isr,
      hasEnoughInSync: replica.hasEnoughInSync,
      mayLackRecords: replica.mayLackRecords,
      isMirrored: held.isMirrored,
      shortage: held.leader?.shortage,
      batchBytesMax: batchLimit(this.#deps.image().features, held.log.config.maxMessageBytes).bytes,
    };
  }

  /** See `PartitionIo.followed`. */
  followed({ topicId, partition }: PartitionAddress): FollowedPartition | undefined {
    const held = this.#deps.table.find(topicId, partition);
    if (!held || this.#deps.followerReads?.readableFrom(held) === undefined) return undefined;
    return { held, highWatermark: held.highWatermark, lastStableOffset: held.lastStableOffset };
  }

  /** See `PartitionIo.read`. */
  read(at: PartitionAddress, options: ReadOptions): ReadOutcome | Promise<ReadOutcome> {
    const partition = this.#deps.table.find(at.topicId, at.partition);
    const isAtFollower = options.zone !== undefined && partition?.follower !== undefined;
    const outcome = this.#read(at, options, partition);
    if (!isAtFollower) return outcome;
    const recordsOnly = (read: ReadOutcome): ReadOutcome => {
      if (read.kind === 'records') return read;
      if (isMutated('follower-says-out-of-range') && options.offset > partition.logEndOffset)
        return refused({ code: 'OFFSET_OUT_OF_RANGE', message: read.kind });
      this.#deps.followerReads?.changed(partition);
      return refused(notLeaderRefusal(this.#deps.image(), at, partition));
    };
    return outcome instanceof Promise ? outcome.then(recordsOnly) : recordsOnly(outcome);
  }

  #read(
    at: PartitionAddress,
    options: ReadOptions,
    partition: Partition | undefined,
  ): ReadOutcome | Promise<ReadOutcome> {
    const refusal = this.#readRefusal(at, options, partition);
    if (refusal !== undefined || partition === undefined) {
      return refused(refusal ?? NOT_EXPLAINED);
    }
    const { leader, follower, highWatermark, lastStableOffset } = partition;
    const start = { leader, follower, highWatermark, lastStableOffset };
    const offset = options.offset as Offset;
    try {
      const from = this.#divergence(partition, options);
      if (from instanceof Promise) return this.#onceLoaded(at, options, partition, from);
      if (from !== undefined) {
        this.#assertCertain(partition);
        // It may be this log that has lost the records.
        if (!partition.state.isVerified && !isMutated('unconfirmed-leader-diverges'))
          assertKnowsLatest(partition);
        return {
          kind: 'diverging',
          from,
          highWatermark,
          lastStableOffset,
          logStartOffset: partition.firstOffset,
        };
      }
      this.#checkRange(partition, offset);
      const readReplica = this.#deps.followerReads?.select(partition, options);
      if (readReplica !== undefined) return { ...recordsOf(partition, start), readReplica };
      const readsAgain =
        isMutated('watermark-read-twice') && options.upTo === 'stable' && offset < lastStableOffset;
      const end = endOf(partition, readsAgain ? 'committed' : options.upTo);
      const isNothing = offset >= end || (options.maxBytes === 0 && !options.atLeastOne);
      if (offset < partition.logStartOffset)
        return isNothing
          ? recordsOf(partition, partition)
          : this.#readRemote(at, options, partition, end);
      const { maxBytes, atLeastOne, allocate, skipsEmpty } = options;
      const read: FurtherReads['read'] = (from) =>
        partition.log.read(from, maxBytes, end, atLeastOne, allocate);
      let batches = isNothing ? NOTHING : read(offset);
      if (skipsEmpty !== undefined) batches = withoutEmpty(batches, { skipsEmpty, end, read });
      if (batches instanceof Promise) {
        const { clock, latency } = this.#deps;
        const askedMs = clock.monotonicMs();
        return batches.then(
          (bytes) => {
            const nowMs = clock.monotonicMs();
            latency.observe(nowMs - askedMs, nowMs);
            return this.#records(at, options, partition, start, bytes);
          },
          (error: unknown) => {
            // Local retention has deleted the segment during the read, but the store has the records.
            const isRemote =
              error instanceof LogError &&
              error.kind === 'outOfRange' &&
              partition.pointer.isTiered;
            return isRemote ? this.read(at, options) : notRead(partition, offset, error);
          },
        );
      }
      return this.#records(at, options, partition, start, batches);
    } catch (error) {
      if (error instanceof StoreError) return this.#storeFailed(partition, error);
      return notRead(partition, offset, error);
    }
  }

  #readRemote(
    at: PartitionAddress,
    options: ReadOptions,
    partition: Partition,
    end: Offset,
  ): ReadOutcome | Promise<ReadOutcome> {
    const block = this.#deps.remote.read(partition, options, end);
    if (block instanceof Promise) return this.#onceLoaded(at, options, partition, block);
    const { skipsEmpty, upTo, offset } = options;
    const next = endOffsetOf(block.batches) ?? end;
    // A topic that was compacted once. A further read has other aborted transactions, so it starts from the top.
    const batches = skipsEmpty
      ? withoutEmpty(block.batches, { skipsEmpty, end, read: () => NOTHING })
      : block.batches;
    if (batches instanceof Promise || (batches.length === 0 && next < end))
      // A redirect would be for the next offset, not for the one that the client has asked for.
      return this.read(at, {
        ...options,
        offset: next,
        lastEpoch: undefined,
        zone: partition.follower && options.zone,
      });
    const aborted = isMutated('remote-aborts-from-local-log')
      ? abortedIn(partition, offset, batches)
      : block.aborted;
    return recordsOf(partition, partition, batches, upTo === 'stable' ? aborted : NONE_ABORTED);
  }

  #onceLoaded(
    at: PartitionAddress,
    options: ReadOptions,
    partition: Partition,
    loaded: Promise<void>,
  ): ReadOutcome | Promise<ReadOutcome> {
    if (options.onLoading === undefined) return loaded.then(() => this.read(at, options));
    options.onLoading(loaded);
    return recordsOf(partition, partition);
  }

  /** All clients retry this code at the same offset. Kafka's do not get the message. */
  #storeFailed(partition: Partition, { message }: StoreError): ReadRefusal {
    const { name } = partition;
    this.#deps.followerReads?.storeFailed(partition);
    this.#deps.logger.warn('could not read from the store', { partition: name, why: message });
    return {
      kind: 'refused',
      code: 'STORAGE_ERROR',
      message: `old records of ${name} cannot be read: ${message}`,
      isOfStore: true,
    };
  }

  /** See `PartitionIo.offsetsFor`. */
  offsetsFor(queries: readonly OffsetQuery[]): Promise<OffsetOutcome[]> {
    return this.#findAll(queries, (query, partition) =>
      offsetIn(partition, query, this.#deps.remote),
    );
  }

  /** See `PartitionIo.epochEnds`. */
  epochEnds(queries: readonly EpochQuery[]): Promise<EpochOutcome[]> {
    return this.#findAll(queries, ({ epoch }, partition) =>
      endOfEpoch(partition, epoch, this.#deps.remote),
    );
  }

  /** See `PartitionIo.producers`. */
  producers(at: PartitionAddress): readonly KnownProducer[] | ReadRefusal {
    const partition = this.#deps.table.find(at.topicId, at.partition);
    const refusal = this.#refusal(at, ANY_EPOCH, partition);
    if (refusal !== undefined || partition === undefined) return refused(refusal ?? NOT_EXPLAINED);
    return knownProducers(partition, this.#deps.clock);
  }

  async #findAll<Query extends LogQuery, Answer extends object>(
    queries: readonly Query[],
    find: (query: Query, partition: Partition) => Answer | Promise<Answer>,
  ): Promise<(Led<Answer> | ReadRefusal)[]> {
    await this.#deps.lease.untilCertain();
    const found: (Led<Answer> | ReadRefusal)[] = [];
    while (found.length < queries.length) {
      if (found.length > 0) await this.#nextTurn();
      const some = queries.slice(found.length, found.length + QUERIES_PER_TURN);
      found.push(...(await Promise.all(some.map((query) => this.#find(query, find)))));
    }
    // Check again before responding: the lookup may have taken long, or the process was paused.
    return found.map((outcome, at) => this.#stillTrue(queries[at], outcome));
  }

  async #find<Query extends LogQuery, Answer extends object>(
    query: Query,
    find: (query: Query, partition: Partition) => Answer | Promise<Answer>,
  ): Promise<Led<Answer> | ReadRefusal> {
    const partition = this.#deps.table.find(query.topicId, query.partition);
    const refusal = this.#refusal(query, query.leaderEpoch, partition);
    if (refusal !== undefined || partition?.leader === undefined) {
      return refused(refusal ?? NOT_EXPLAINED);
    }
    const { leaderEpoch } = partition.leader.replica;
    try {
      return { ...(await find(query, partition)), kind: 'found', leaderEpoch };
    } catch (error) {
      if (error instanceof StoreError) return this.#storeFailed(partition, error);
      if (!(error instanceof ApiError)) throw error;
      return refused(error);
    }
  }

  /** The outcome, if this broker still leads under the same epoch and is certain of it. */
  #stillTrue<Answer extends object>(
    at: PartitionAddress | undefined,
    outcome: Led<Answer> | ReadRefusal,
  ): Led<Answer> | ReadRefusal {
    if (at === undefined || outcome.kind === 'refused') return outcome;
    const partition = this.#deps.table.find(at.topicId, at.partition);
    const refusal = this.#refusal(at, outcome.leaderEpoch, partition);
    if (refusal !== undefined) return refused(refusal);
    // Replicas take their new roles some turns after the image has changed.
    const topic = partition && this.#deps.image().topicsById.get(partition.topicId);
    const isCurrent = topic?.partitions[at.partition]?.leaderEpoch === outcome.leaderEpoch;
    if (this.#isCertain && isCurrent) return outcome;
    const message =
      'no controller has confirmed recently that this broker still leads: try again shortly';
    return refused({ code: 'OFFSET_NOT_AVAILABLE', message });
  }

  #nextTurn(): Promise<void> {
    return new Promise((resume) => this.#deps.timers.soon(resume));
  }

  damageReported({ topicId, partition: number }: PartitionAddress, offset: number): void {
    const partition = this.#deps.table.find(topicId, number);
    if (partition !== undefined) this.#deps.checks.reported(partition, offset, 'client');
  }

  #records(
    at: PartitionAddress,
    options: ReadOptions,
    partition: Partition,
    start: ReadStart,
    batches: Uint8Array,
  ): ReadOutcome {
    // Leadership may have changed during the read, and the log may have been truncated.
    const refusal = this.#readRefusal(at, options, partition);
    if (refusal !== undefined) return refused(refusal);
    const { offset, upTo } = options;
    const { logStartOffset, name } = partition;
    // The index of aborted transactions must still describe the batches that were read.
    const mayLackAborts =
      upTo === 'stable' && (partition.leader !== start.leader || offset < logStartOffset);
    if (mayLackAborts || partition.follower !== start.follower) {
      const message = `the log of ${name} has changed during the read: try again`;
      return refused({ code: 'OFFSET_NOT_AVAILABLE', message });
    }
    const aborted = upTo === 'stable' ? abortedIn(partition, offset, batches) : NONE_ABORTED;
    return recordsOf(partition, start, batches, aborted);
  }

  #readRefusal(
    at: PartitionAddress,
    options: ReadOptions,
    partition: Partition | undefined,
  ): Refusal | undefined {
    if (partition?.follower && this.#deps.followerReads?.serves(partition, options))
      return undefined;
    return this.#refusal(at, options.leaderEpoch, partition);
  }

  /** Why this broker cannot serve the partition as its leader now. */
  #refusal(
    at: PartitionAddress,
    leaderEpoch: number,
    partition: Partition | undefined,
  ): Refusal | undefined {
    const { lease, image } = this.#deps;
    if (!lease.isValidOrExtended() && !isMutated('reads-without-lease')) return leaseRefusal(lease);
    return refusalOf(image(), at, isMutated('fetch-epoch-ignored') ? -1 : leaderEpoch, partition);
  }

  get #isCertain(): boolean {
    return this.#deps.lease.isCertain() || isMutated('reads-without-lease');
  }

  #assertCertain({ name }: Partition): void {
    if (this.#isCertain) return;
    // Renew it for the next attempt.
    void this.#deps.lease.untilCertain();
    const message = `this broker cannot confirm that it still leads ${name}: try again shortly`;
    throw new ApiError('OFFSET_NOT_AVAILABLE', message);
  }

  /**
   * Where the client's records diverge from this log, by the epoch of its last record (KIP-320).
   * Undefined: they do not, or cannot be compared.
   */
  #divergence(
    partition: Partition,
    { offset, lastEpoch }: ReadOptions,
  ): EpochEnd | undefined | Promise<void> {
    if (lastEpoch === undefined || lastEpoch < 0 || isMutated('truncation-untold'))
      return undefined;
    const epoch = (partition.leader ?? partition.follower)?.replica.leaderEpoch ?? NO_LEADER_EPOCH;
    if (lastEpoch > epoch) {
      const message =
        `the client has read ${partition.name} at leader epoch ${lastEpoch}, but this broker ` +
        `knows only epoch ${epoch}: try again shortly`;
      throw new ApiError('UNKNOWN_LEADER_EPOCH', message);
    }
    const position = { lastEpoch: lastEpoch as LeaderEpoch, endOffset: offset as Offset };
    const { firstOffset: logStartOffset, logEndOffset } = partition;
    const own = this.#deps.remote.endOfEpoch(partition, position.lastEpoch);
    if (own instanceof Promise) return own;
    const verdict = judgePosition(
      { logStartOffset, logEndOffset, endOffsetForEpoch: () => own },
      position,
    );
    return verdict.kind === 'diverging' ? verdict.from : undefined;
  }

  /**
   * Nothing is served between the high watermark and the log end, but that is no error: a new
   * leader may not know yet how far the old one had committed. An offset outside the log is only
   * out of range if this broker knows that it still leads, and what was committed before its epoch.
   */
  #checkRange(partition: Partition, offset: Offset): void {
    const { firstOffset: logStartOffset, logEndOffset, name } = partition;
    if (offset >= logStartOffset && offset <= logEndOffset) return;
    if (!this.#isCertain || !partition.knowsLatest) {
      // Renew it for the next attempt.
      void this.#deps.lease.untilCertain();
      const message =
        `this broker has no offset ${offset} of ${name}, but its log may be outdated: it has just become ` +
        'leader, or has lost contact with the controller. Try again shortly';
      throw new ApiError('OFFSET_NOT_AVAILABLE', message);
    }
    throw new ApiError(
      'OFFSET_OUT_OF_RANGE',
      `${name} has offsets ${logStartOffset} to ${partition.highWatermark}, not ${offset}: ` +
        'choose where to continue (earliest, latest, an offset or a time)',
    );
  }
}

const recordsOf = (
  held: Partition,
  { highWatermark, lastStableOffset }: ReadStart,
  batches: Uint8Array = NOTHING,
  aborted: readonly AbortedTransaction[] = NONE_ABORTED,
): ReadRecords => ({
  kind: 'records',
  held,
  batches,
  highWatermark,
  lastStableOffset,
  aborted,
  logStartOffset: held.firstOffset,
});

function endOf(partition: Partition, upTo: ReadOptions['upTo']): Offset {
  if (isMutated('follower-serves-uncommitted') && partition.follower) return partition.logEndOffset;
  if (upTo === 'stable') return partition.lastStableOffset;
  return upTo === 'logEnd' ? partition.logEndOffset : partition.highWatermark;
}

/** Transactions that were aborted during the read begin after the batches, so they are not listed. */
function abortedIn(
  { log, follower }: Partition,
  from: number,
  batches: Uint8Array,
): readonly AbortedTransaction[] {
  const { aborted } = log.transactions;
  if (isMutated('follower-omits-aborts') && follower) return NONE_ABORTED;
  if (aborted.parts.length === 0) return NONE_ABORTED;
  return aborted.between(from, endOffsetOf(batches) ?? from);
}

type OffsetAnswer = Pick<FoundOffset, 'offset' | 'timestampMs' | 'recordEpoch'>;

const NOT_FOUND: OffsetAnswer = { offset: -1, timestampMs: -1, recordEpoch: NO_LEADER_EPOCH };

async function offsetIn(
  partition: Partition,
  { spec, upTo }: OffsetQuery,
  remote: RemoteReads,
): Promise<OffsetAnswer> {
  const end = endOf(partition, upTo);
  const { firstOffset, logStartOffset, pointer } = partition;
  if (spec === 'earliest') return boundOf(partition, firstOffset);
  if (spec === 'earliestLocal')
    return boundOf(partition, Math.max(firstOffset, logStartOffset) as Offset);
  if (spec === 'latestTiered' || spec === 'earliestPending') {
    if (!hasRemotePart(pointer))
      return spec === 'earliestPending' && partition.isTiered
        ? boundOf(partition, firstOffset)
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
  assertKnowsLatest(partition);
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
  remote: RemoteReads,
): Promise<{ readonly epoch: number; readonly endOffset: number }> {
  assertKnowsLatest(partition);
  if (asked < 0 || asked > partition.log.latestEpoch) return { epoch: -1, endOffset: -1 };
  return untilLoaded(() => {
    // Also after a wait: the replica may be gone.
    assertKnowsLatest(partition);
    return remote.endOfEpoch(partition, asked as LeaderEpoch);
  });
}

function assertKnowsLatest({ knowsLatest, name }: Partition): void {
  if (knowsLatest) return;
  const message =
    `the new leader of ${name} does not know yet what the old one had committed: ` +
    'try again shortly';
  throw new ApiError('OFFSET_NOT_AVAILABLE', message);
}

const refused = ({ code, message }: Refusal): ReadRefusal => ({ kind: 'refused', code, message });

function notRead(partition: Partition, offset: number, error: unknown): ReadRefusal {
  const refusal = damagedPart(partition, offset, error);
  if (!(refusal instanceof ApiError)) throw refusal;
  return refused(refusal);
}

/** If the replica stays in use despite damage, names the damaged part to the reader. */
function damagedPart(partition: Partition, offset: number, error: unknown): unknown {
  if (!(error instanceof LogError) || error.kind !== 'corrupt' || !partition.isDamagedInPart) {
    return error;
  }
  const { missing } = partition.log.repair;
  const next =
    missing.length === 0
      ? 'try again when the log is repaired or another replica leads'
      : `no intact copy of offsets ${rangesText(missing)} was found: skip them (seek), or start the other replicas`;
  const what = `records of ${partition.name} from offset ${offset} on are damaged here`;
  return new ApiError(error.code, `${what}; ${next}`);
}
