/**
 * Decides whether this replica may answer a read (invariants P7 and P8). A leader must have been
 * confirmed recently by the controller or by its followers. Some answers would be wrong if a newer
 * leader existed: the latest offset, OFFSET_OUT_OF_RANGE and a diverging epoch. Only a leader that
 * cannot have been replaced gives those (see `lease.ts`); a follower never does.
 */
import { PendingObjectStoreLoad } from '@relevo/archive/loading';
import { ApiError } from '@relevo/base/errors';
import { NO_LEADER_EPOCH } from '@relevo/base/ids';
import type { LeaderEpoch, Offset } from '@relevo/base/ids';
import { rateLimitedLogger } from '@relevo/base/rate-limited-logger';
import type { StoreError } from '@relevo/base/object-store';
import type { Clock, Logger, Timers } from '@relevo/base/ports';
import type { ClusterImage } from '@relevo/controller/image';
import { compareWithLeaderLog } from '@relevo/replication/divergence';
import type { EpochEnd } from '@relevo/replication/divergence';
import type { TieredStorageReader } from '../archive/tiered-storage-reader.ts';
import type { ExtendedBrokerLeases } from '../extended-leases.ts';
import type { FollowerReads } from '../follower-reads.ts';
import { invalidBrokerLeaseError } from '../lease.ts';
import type { BrokerLease } from '../lease.ts';
import type {
  PartitionAddress,
  PartitionReadOptions,
  PartitionReadRefusal,
  Refusal,
} from '../partition-io.ts';
import type { Partition } from '../partition.ts';
import { leadershipError } from '../refusals.ts';

export interface ReadChecksDeps {
  readonly clock: Clock;
  readonly timers: Timers;
  readonly logger: Logger;
  readonly image: () => ClusterImage;
  readonly lease: BrokerLease;
  readonly extendedLeases: ExtendedBrokerLeases;
  readonly remote: TieredStorageReader;
  readonly followerReads: FollowerReads | undefined;
}

export class PartitionReadChecks {
  readonly #deps: ReadChecksDeps;

  constructor(deps: ReadChecksDeps) {
    this.#deps = { ...deps, logger: rateLimitedLogger(deps) };
  }

  /** Returns why this broker cannot serve the read now, as the leader or as a follower. */
  replicaRefusal(
    at: PartitionAddress,
    options: PartitionReadOptions,
    partition: Partition | undefined,
  ): Refusal | undefined {
    if (partition?.follower && this.#deps.followerReads?.serves(partition, options))
      return undefined;
    return this.leaderRefusal(at, options.leaderEpoch, partition);
  }

  /** Returns the error for the client if this broker may not serve the partition as its leader, else undefined. */
  leaderRefusal(
    at: PartitionAddress,
    leaderEpoch: number,
    partition: Partition | undefined,
  ): Refusal | undefined {
    const { lease, extendedLeases, image } = this.#deps;
    const hasLease = lease.isValidOrExtended() || extendedLeases.covers(partition);
    if (!hasLease) return invalidBrokerLeaseError(lease);
    return leadershipError(image(), at, leaderEpoch, partition);
  }

  get isCertain(): boolean {
    return this.#deps.lease.isCertain();
  }

  /**
   * Where the client's records diverge from this log, by the epoch of its last record (KIP-320).
   * Returns undefined if there is no divergence, or no comparison is possible.
   */
  divergence(
    partition: Partition,
    { offset, lastEpoch }: PartitionReadOptions,
  ): EpochEnd | undefined | PendingObjectStoreLoad {
    if (lastEpoch === undefined || lastEpoch < 0) return undefined;
    const epoch = (partition.leader ?? partition.follower)?.replica.leaderEpoch ?? NO_LEADER_EPOCH;
    if (lastEpoch > epoch) {
      const message =
        `the client has read ${partition.name} at leader epoch ${lastEpoch}, but this broker ` +
        `knows only epoch ${epoch}: try again shortly`;
      throw new ApiError('UNKNOWN_LEADER_EPOCH', message);
    }
    const position = { lastEpoch: lastEpoch as LeaderEpoch, endOffset: offset as Offset };
    const { logStartOffset, localLogStartOffset, logEndOffset } = partition;
    const own = this.#deps.remote.endOfEpoch(partition, position.lastEpoch);
    if (own instanceof PendingObjectStoreLoad) return own;
    const verdict = compareWithLeaderLog(
      { localLogStartOffset, logEndOffset, endOffsetForEpoch: () => own },
      position,
      logStartOffset,
    );
    if (verdict.kind !== 'diverging') return undefined;
    this.#requireConfirmedLeadership(partition);
    // Report no divergence until this leader's log is known to have all acknowledged records
    // (`isVerified`). Until then, the leader may be the one that is wrong, not the client.
    if (!partition.state.isVerified) assertLeaderKnowsHighWatermark(partition);
    return verdict.from;
  }

  /**
   * Throws if `offset` is outside the log. An offset between the high watermark and the log end is
   * no error, because a new leader's high watermark may lag behind the old leader's. The error is
   * OFFSET_OUT_OF_RANGE only if this broker is sure that it still leads, and knows what was
   * committed before its epoch. Otherwise it is the retriable OFFSET_NOT_AVAILABLE.
   */
  checkRange(partition: Partition, offset: Offset): void {
    const { logStartOffset, logEndOffset, name } = partition;
    if (offset >= logStartOffset && offset <= logEndOffset) return;
    if (!this.isCertain || !partition.knowsLatest) {
      // Ask the controller in the background whether this broker still leads. When the client
      // retries, the broker can then tell whether the offset really is out of range.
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

  /**
   * Returns the refusal for an error of the object store, which all clients retry at the same offset.
   * The error is logged, because Kafka's clients do not get the message.
   */
  storeFailed(partition: Partition, { message }: StoreError): PartitionReadRefusal {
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

  #requireConfirmedLeadership({ name }: Partition): void {
    if (this.isCertain) return;
    // Contact the controller in the background, so that leadership is confirmed for the retry.
    void this.#deps.lease.untilCertain();
    const message = `this broker cannot confirm that it still leads ${name}: try again shortly`;
    throw new ApiError('OFFSET_NOT_AVAILABLE', message);
  }
}

/** Returns the offset below which a reader with this isolation may read. */
export function readableEndOffset(
  partition: Partition,
  upTo: PartitionReadOptions['upTo'],
): Offset {
  if (upTo === 'stable') return partition.lastStableOffset;
  return upTo === 'logEnd' ? partition.logEndOffset : partition.highWatermark;
}

export function assertLeaderKnowsHighWatermark({ knowsLatest, name }: Partition): void {
  if (knowsLatest) return;
  const message =
    `the new leader of ${name} does not know yet what the old one had committed: ` +
    'try again shortly';
  throw new ApiError('OFFSET_NOT_AVAILABLE', message);
}

/** Converts a refusal into a read result. A missing refusal is a bug, and gives UNKNOWN_SERVER_ERROR. */
export const refusedRead = (refusal: Refusal | undefined): PartitionReadRefusal => ({
  kind: 'refused',
  code: refusal?.code ?? 'UNKNOWN_SERVER_ERROR',
  message: refusal?.message ?? '',
});
