/** Asks partition leaders for the data to compute consumer lag: log offsets, and the oldest unread record. */
import type { BrokerId } from '@relevo/base/ids';
import { createRpcRoute } from '@relevo/base/ports';
import type { RpcRoute } from '@relevo/base/ports';
import { BacklogsService, backlog } from '@relevo/rpc/gen/cluster/backlog';
import type { InterBrokerConnections } from './inter-broker-connections.ts';

/** Timeout for asking a leader for its offsets. It is short, since one slow leader delays the whole lag report. */
const DEADLINE_MS = 2_000;

export interface PartitionBacklogQuery {
  readonly topicId: string;
  readonly partition: number;
  /**
   * The offset at which to look for the first record, or -1 to get only the start and end of the
   * log.
   */
  readonly offset: number;
  readonly withKey: boolean;
}

export interface PartitionBoundsAndFirstUnread extends Omit<PartitionBacklogQuery, 'withKey'> {
  readonly logStartOffset: number;
  readonly highWatermark: number;
  /** The timestamp of the first record at or after the requested offset. */
  readonly timestampMs?: number | undefined;
  readonly key?: Uint8Array | undefined;
  /** If set, the offsets from the requested one up to this one hold no records that a consumer would receive. */
  readonly emptyTo?: number | undefined;
  /** The offset of the first record at or after the requested offset. Set only if the request asked for its key. */
  readonly recordOffset?: number | undefined;
  /**
   * The offset from which the log has no gaps and no transactions, so that a difference of offsets
   * is a number of records.
   */
  readonly contiguousFrom?: number | undefined;
  /** Compaction may have removed tombstones below this offset. Undefined if it has removed none. */
  readonly tombstonesRemovedBelow?: number | undefined;
  /** The oldest open transaction, if it hides records from read_committed consumers. */
  readonly transaction?: BacklogTransaction | undefined;
}

export interface BacklogTransaction {
  readonly producerId: number;
  readonly firstOffset: number;
  readonly sinceMs: number;
}

/**
 * Asks a broker for each partition's start and end offsets, and for the first record at or after a
 * given offset. Partitions that the broker does not lead are missing from the answer.
 */
export type FetchBacklogs = (
  broker: BrokerId,
  positions: readonly PartitionBacklogQuery[],
) => Promise<readonly PartitionBoundsAndFirstUnread[]>;

export const fetchBacklogs =
  (connections: InterBrokerConnections): FetchBacklogs =>
  async (broker, positions) =>
    (await connections.call(broker, BacklogsService.getBacklogs, { positions }, DEADLINE_MS))
      .backlogs;

export const backlogRoute = (
  serve: (
    positions: readonly PartitionBacklogQuery[],
  ) => Promise<readonly PartitionBoundsAndFirstUnread[]>,
): RpcRoute =>
  createRpcRoute(BacklogsService.getBacklogs, async ({ positions }) => ({
    backlogs: (await serve(positions)).map((found) => backlog(found)),
  }));
