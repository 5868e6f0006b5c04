import { ApiError } from '@relevo/base/errors';
import { GROUPS_TOPIC } from '@relevo/domain/groups-topic';
import type { WriteMarkerRequest } from '@relevo/node/peers/calls/transactions';
import type {
  LeaderPartitionState,
  PartitionAddress,
  PartitionIo,
  TransactionMarker,
} from '@relevo/replicas/partition-io';

/** How long the replicas may take to commit a marker. */
export const TRANSACTION_MARKER_TIMEOUT_MS = 3_000;
/** The most (producer, partition) pairs whose last transaction marker is remembered, to detect duplicates. */
const REMEMBERED_MAX = 100_000;

export interface MarkerWriterDeps {
  readonly partitions: Pick<
    PartitionIo,
    'ledForMarkers' | 'appendMarker' | 'untilCertain' | 'knowsLatest'
  >;
  /** Writes the markers for `__consumer_offsets`, where only the group coordinator may append. */
  readonly groups: { writeMarker(partition: number, marker: TransactionMarker): Promise<void> };
}

export class TransactionMarkerWriter {
  readonly #deps: MarkerWriterDeps;
  /**
   * The last committed marker per partition and producer, least recent first, for producers with
   * transaction.version 1. Such a producer uses one epoch for all its transactions, so without this
   * map, a delayed duplicate of a marker would end its next transaction. The map need not be
   * durable, because markers sent for an earlier leader epoch are refused anyway.
   */
  readonly #committed = new Map<string, WriteMarkerRequest>();

  constructor(deps: MarkerWriterDeps) {
    this.#deps = deps;
  }

  /**
   * Writes a marker that a transaction coordinator has sent. Refuses it if it is meant for another
   * leader epoch, and ignores delayed duplicates of earlier markers.
   */
  async writeForCoordinator(ordered: WriteMarkerRequest): Promise<void> {
    const { topicId, partition, leaderEpoch, marker } = ordered;
    const led = this.#led(ordered);
    if (led.leaderEpoch !== leaderEpoch) throw notLeader(ordered);
    if (led.isMirrored) return this.#confirmMirrored(ordered);
    if (marker.transactionVersion >= 2) return this.write(ordered, marker);
    const key = `${topicId} ${partition} ${marker.producerId}`;
    if (!isNewer(ordered, this.#committed.get(key))) return;
    await this.write(ordered, marker);
    if (!isNewer(ordered, this.#committed.get(key))) return;
    this.#committed.delete(key);
    this.#committed.set(key, ordered);
    if (this.#committed.size > REMEMBERED_MAX) {
      const [oldest = key] = this.#committed.keys();
      this.#committed.delete(oldest);
    }
  }

  /** Resolves when the marker is committed. Rejects with an ApiError. */
  async write(at: PartitionAddress, marker: TransactionMarker): Promise<void> {
    const { partitions, groups } = this.#deps;
    if (this.#led(at).held.topic === GROUPS_TOPIC) return groups.writeMarker(at.partition, marker);
    return new Promise((resolve, reject) => {
      partitions.appendMarker(at, marker, TRANSACTION_MARKER_TIMEOUT_MS, (outcome) => {
        if (outcome.kind === 'appended') resolve();
        else reject(new ApiError(outcome.code, outcome.message));
      });
    });
  }

  /**
   * Confirms that this broker still leads the partition, and that it is a read-only mirrored copy;
   * throws otherwise. Producers cannot write to such a partition, so it needs no transaction
   * marker.
   */
  async #confirmMirrored(at: PartitionAddress): Promise<void> {
    const { partitions } = this.#deps;
    await partitions.untilCertain();
    if (!partitions.knowsLatest(at) || !this.#led(at).isMirrored) throw notLeader(at);
  }

  #led(at: PartitionAddress): LeaderPartitionState {
    const led = this.#deps.partitions.ledForMarkers(at);
    if (led === undefined) throw notLeader(at);
    return led;
  }
}

function isNewer(ordered: WriteMarkerRequest, last: WriteMarkerRequest | undefined): boolean {
  if (last === undefined) return true;
  const epochs = ordered.marker.coordinatorEpoch - last.marker.coordinatorEpoch;
  return epochs === 0 ? ordered.orderId > last.orderId : epochs > 0;
}

const notLeader = ({ topicId, partition }: PartitionAddress): ApiError =>
  new ApiError(
    'NOT_LEADER_OR_FOLLOWER',
    `the leader of partition ${partition} of the topic with id ${topicId} has changed: try again`,
  );
