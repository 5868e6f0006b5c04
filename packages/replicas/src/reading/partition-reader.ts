/**
 * Serves reads of a partition's batches, on leaders and followers, from the disk or the object
 * store. Reads stop at the high watermark (invariant P7), except when a coordinator loads its
 * state. Each attempt to read has three steps:
 *
 *     1. May this replica answer?   `PartitionReadChecks`, and again after any wait
 *     2. Where are the bytes?       at a follower near the client, or in the remote or the local range
 *     3. Read them.                 `LogRangeReader`
 *
 * An attempt returns the result for the client, or a `Retry`. Reads from memory are synchronous.
 */
import { PendingObjectStoreLoad } from '@relevo/archive/loading';
import { ApiError } from '@relevo/base/errors';
import type { Offset } from '@relevo/base/ids';
import { StoreError } from '@relevo/base/object-store';
import type { Clock } from '@relevo/base/ports';
import type { ClusterImage } from '@relevo/controller/image';
import { LogError } from '@relevo/log/files/log-error';
import { formatOffsetRangeList } from '@relevo/log/repair/offset-ranges';
import { NO_ABORTED_TRANSACTIONS } from '@relevo/record/batch-filter';
import type { AbortedTransaction } from '@relevo/record/batch-filter';
import type { ExcessClientLatencyMonitor } from '@relevo/replication/excess-client-latency-monitor';
import type { TieredStorageReader } from '../archive/tiered-storage-reader.ts';
import type { FollowerReads } from '../follower-reads.ts';
import type {
  PartitionAddress,
  PartitionReadOptions,
  PartitionReadOutcome,
  PartitionReadSuccess,
} from '../partition-io.ts';
import type { LocalReplicaRegistry } from '../local-replica-registry.ts';
import type { Partition } from '../partition.ts';
import { notLeaderRefusal } from '../refusals.ts';
import { LocalLogReader, RemoteLogReader } from './log-ranges.ts';
import type { LogRangeReader, LogRangeReadResult } from './log-ranges.ts';
import { readableEndOffset, refusedRead } from './read-checks.ts';
import type { PartitionReadChecks } from './read-checks.ts';

const NOTHING: Uint8Array = new Uint8Array(0);

/**
 * One attempt at a read. Its whole answer is based on the high watermark and the last stable offset
 * at its start.
 */
interface Attempt {
  readonly at: PartitionAddress;
  readonly options: PartitionReadOptions;
  readonly partition: Partition;
  readonly isAtFollower: boolean;
  readonly highWatermark: Offset;
  readonly lastStableOffset: Offset;
}

/** Says that a read must be repeated with new `options`. If `after` is set, wait for that download first. */
interface Retry {
  readonly kind: 'retry';
  readonly options: PartitionReadOptions;
  readonly after?: PendingObjectStoreLoad;
}

type AttemptResult = PartitionReadOutcome | Retry;

export interface PartitionReaderDeps {
  readonly clock: Clock;
  readonly table: LocalReplicaRegistry;
  readonly image: () => ClusterImage;
  readonly latency: ExcessClientLatencyMonitor;
  readonly readChecks: PartitionReadChecks;
  readonly remote: TieredStorageReader;
  readonly followerReads: FollowerReads | undefined;
}

export class PartitionReader {
  readonly #deps: PartitionReaderDeps;
  readonly #local: LogRangeReader;
  readonly #remote: LogRangeReader;

  constructor(deps: PartitionReaderDeps) {
    this.#deps = deps;
    this.#local = new LocalLogReader(deps);
    this.#remote = new RemoteLogReader(deps.remote);
  }

  /**
   * Reads a partition's batches from the local log or the object store. Returns a promise only if
   * they are not in memory. See `PartitionIo.read`.
   */
  read(
    at: PartitionAddress,
    options: PartitionReadOptions,
  ): PartitionReadOutcome | Promise<PartitionReadOutcome> {
    let result = this.#attempt(at, options);
    while (!(result instanceof Promise)) {
      if (result.kind !== 'retry') return result;
      if (result.after !== undefined) break;
      result = this.#attempt(at, result.options);
    }
    return this.#readWithWaits(at, result);
  }

  async #readWithWaits(
    at: PartitionAddress,
    first: Retry | Promise<AttemptResult>,
  ): Promise<PartitionReadOutcome> {
    let result = await first;
    while (result.kind === 'retry') {
      await result.after?.ready;
      result = await this.#attempt(at, result.options);
    }
    return result;
  }

  #attempt(
    at: PartitionAddress,
    options: PartitionReadOptions,
  ): AttemptResult | Promise<AttemptResult> {
    const { table, readChecks } = this.#deps;
    const partition = table.find(at.topicId, at.partition);
    const refusal = readChecks.replicaRefusal(at, options, partition);
    if (partition === undefined) return refusedRead(refusal);
    const isAtFollower = options.zone !== undefined && partition.follower !== undefined;
    if (refusal !== undefined)
      return this.#refuse({ at, options, partition, isAtFollower }, refusedRead(refusal));
    const { highWatermark, lastStableOffset } = partition;
    const attempt = { at, options, partition, isAtFollower, highWatermark, lastStableOffset };
    try {
      return this.#checkPosition(attempt) ?? this.#locateAndRead(attempt);
    } catch (error) {
      return this.#failed(attempt, error);
    }
  }

  /**
   * Checks the fetch offset and last fetched epoch against this log. Returns undefined if the read
   * can proceed. Returns the fetch's result if the client has diverged from the log, or if older
   * leader epochs must be loaded first. Throws if the offset is out of range.
   */
  #checkPosition(attempt: Attempt): AttemptResult | undefined {
    const { partition, options, highWatermark, lastStableOffset } = attempt;
    const from = this.#deps.readChecks.divergence(partition, options);
    if (from instanceof PendingObjectStoreLoad) return whileLoading(attempt, from);
    if (from !== undefined) {
      const ends = { highWatermark, lastStableOffset, logStartOffset: partition.logStartOffset };
      return this.#refuse(attempt, { kind: 'diverging', from, ...ends });
    }
    this.#deps.readChecks.checkRange(partition, options.offset as Offset);
    return undefined;
  }

  #locateAndRead(attempt: Attempt): AttemptResult | Promise<AttemptResult> {
    const { partition, options } = attempt;
    const { offset, upTo, maxBytes, atLeastOne } = options;
    const readReplica = this.#deps.followerReads?.select(partition, options);
    if (readReplica !== undefined) return { ...recordsOf(attempt), readReplica };
    const end = readableEndOffset(partition, upTo);
    if (offset >= end || (maxBytes === 0 && !atLeastOne)) return recordsOf(attempt);
    const range = offset < partition.localLogStartOffset ? this.#remote : this.#local;
    const read = range.read(partition, options, end);
    if (!(read instanceof Promise)) return this.#finish(attempt, read);
    return read.then(
      (found) => this.#finish(attempt, found),
      (error: unknown) => this.#failed(attempt, error),
    );
  }

  #finish(attempt: Attempt, read: LogRangeReadResult): AttemptResult {
    const { at, partition, options } = attempt;
    // Check again that this replica may serve the fetch. During the read, it may have lost its role
    // as leader or follower, or the broker's lease from the controller may have expired.
    const refusal = this.#deps.readChecks.replicaRefusal(at, options, partition);
    if (refusal !== undefined) return this.#refuse(attempt, refusedRead(refusal));
    switch (read.kind) {
      case 'batches':
        return recordsOf(attempt, read.batches, read.aborted);
      case 'loading':
        return whileLoading(attempt, read.loading);
      case 'noMemory':
        return { kind: 'retry', options: { ...options, maxBytes: 0, atLeastOne: false } };
      case 'movedToStore':
        return { kind: 'retry', options };
      case 'onlyEmpty': {
        // The read found only batches without records, so continue after them. A leader omits the
        // client's rack (`zone`) from the retry. Otherwise it might redirect the client to a
        // follower that has `nextOffset`, but not the offset that the client asked for.
        const zone = attempt.isAtFollower ? options.zone : undefined;
        return {
          kind: 'retry',
          options: { ...options, offset: read.nextOffset, lastEpoch: undefined, zone },
        };
      }
      case 'stale': {
        const message = `the log of ${partition.name} has changed during the read: try again`;
        return this.#refuse(attempt, refusedRead({ code: 'OFFSET_NOT_AVAILABLE', message }));
      }
    }
  }

  /**
   * Turns an expected read failure (a StoreError or an ApiError) into a response for the client.
   * Rethrows any other error.
   */
  #failed(attempt: Attempt, error: unknown): PartitionReadOutcome {
    const { partition, options } = attempt;
    if (error instanceof StoreError)
      return this.#refuse(attempt, this.#deps.readChecks.storeFailed(partition, error));
    const cause = damagedPart(partition, options.offset, error);
    if (!(cause instanceof ApiError)) throw cause;
    return this.#refuse(attempt, refusedRead(cause));
  }

  /** Refuses a read. A leader returns `reason`; a follower returns "not leader", so the client asks the leader. */
  #refuse(
    { at, options, partition, isAtFollower }: Omit<Attempt, 'highWatermark' | 'lastStableOffset'>,
    reason: Exclude<PartitionReadOutcome, PartitionReadSuccess>,
  ): PartitionReadOutcome {
    if (!isAtFollower) return reason;
    const { followerReads, image } = this.#deps;
    followerReads?.changed(partition);
    const refusal = refusedRead(notLeaderRefusal(image(), at, partition));
    return followerReads?.shouldHoldFetch(partition, options)
      ? { ...refusal, awaitsFailover: true }
      : refusal;
  }
}

const whileLoading = (attempt: Attempt, loading: PendingObjectStoreLoad): AttemptResult =>
  attempt.options.waitsForStore === false
    ? { ...recordsOf(attempt), loading }
    : { kind: 'retry', options: attempt.options, after: loading };

const recordsOf = (
  { partition: held, highWatermark, lastStableOffset }: Attempt,
  batches: Uint8Array = NOTHING,
  aborted: readonly AbortedTransaction[] = NO_ABORTED_TRANSACTIONS,
): PartitionReadSuccess => ({
  kind: 'records',
  held,
  batches,
  highWatermark,
  lastStableOffset,
  aborted,
  logStartOffset: held.logStartOffset,
});

/**
 * Turns a corruption error into an ApiError that tells the client which offsets are damaged, if the
 * replica stays in use despite the damage. Returns any other error unchanged.
 */
function damagedPart(partition: Partition, offset: number, error: unknown): unknown {
  if (!(error instanceof LogError) || error.kind !== 'corrupt' || !partition.isPartlyDamaged) {
    return error;
  }
  const { missing } = partition.log.repair;
  const next =
    missing.length === 0
      ? 'try again when the log is repaired or another replica leads'
      : `no intact copy of offsets ${formatOffsetRangeList(missing)} was found: skip them (seek), or start the other replicas`;
  const what = `records of ${partition.name} from offset ${offset} on are damaged here`;
  return new ApiError(error.code, `${what}; ${next}`);
}
