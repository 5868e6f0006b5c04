/**
 * Leases on the partitions of a consumer group whose clients read without joining it. A lease keeps
 * two clients from getting the same records at the same time. The group's coordinator holds the
 * leases, and they are lost in a failover. Offset commits are safe without them, because a commit
 * only succeeds if the committed offset is still where the client began to read.
 */
import { ApiError } from '@relevo/base/errors';
import { partitionName } from '@relevo/base/ids';
import type { TimerHandle, Timers } from '@relevo/base/ports';
import type { ReportStateHeapBytes, StateMemoryBudgets } from '@relevo/base/state-budgets';
import { NO_GROUP_MEMBERSHIP, offsetLifetimeOf } from '@relevo/groups/group-service';
import type { GroupCoordinatorAccess } from '@relevo/node/coordinators/group-host';
import type {
  CommittedOffsetWithTime,
  CommittedOffsetsWithLeaseState,
  GroupTopicRef,
  LeasedPartitionRange,
  LeasedOffsetRanges,
} from '@relevo/node/peers/calls/stateless';

/** The estimated heap memory of one partition lease, including its timer. */
const LEASE_BYTES = 700;

export interface GroupOffsetLeasesDeps {
  readonly stateBudgets: StateMemoryBudgets;
  readonly timers: Timers;
  readonly groups: Pick<GroupCoordinatorAccess, 'callHere'>;
}

type Offsets = ReadonlyMap<number, CommittedOffsetWithTime & { readonly metadata: string }>;

export class GroupOffsetLeases {
  readonly #deps: GroupOffsetLeasesDeps;
  readonly #reportSizes: ReportStateHeapBytes;
  /**
   * The leases that reserve a partition's next records for one HTTP client. The map key includes
   * the group's committed offset, so an offset reset voids the lease. `timer` expires the lease,
   * and is undefined while the client is committing.
   */
  readonly #leases = new Map<
    string,
    { readonly id: string; readonly timer: TimerHandle | undefined }
  >();

  constructor(deps: GroupOffsetLeasesDeps) {
    this.#deps = deps;
    this.#reportSizes = deps.stateBudgets.reporter();
  }

  async progress(where: GroupTopicRef): Promise<CommittedOffsetsWithLeaseState> {
    const offsets = await this.#committed(where);
    return [...offsets.values()].map((at) => ({
      isLeased: this.#leases.has(keyOf(where, at)),
      ...at,
    }));
  }

  /**
   * Leases the offset ranges in `taken` to one client, and returns the granted ones. A `leaseMs` of
   * 0 releases them.
   */
  async acquire(
    taken: LeasedOffsetRanges,
    leaseMs: number,
  ): Promise<readonly LeasedPartitionRange[]> {
    const isNew = leaseMs > 0 && !taken.spans.every((span) => this.#leases.has(keyOf(taken, span)));
    const refusal = isNew ? this.#deps.stateBudgets.whyNoRoom('http_leases') : undefined;
    if (refusal !== undefined) throw new ApiError('THROTTLED', refusal);
    const free = this.#leaseFreeRanges(taken, leaseMs);
    let granted: readonly LeasedPartitionRange[] = [];
    try {
      // Read the committed offsets only after leasing the partitions, so that no other client can
      // commit between this read and this call's own commit.
      const offsets = await this.#committed(taken);
      granted = free.filter((span) => isCurrent(span, offsets));
      return granted;
    } finally {
      for (const span of free) if (!granted.includes(span)) this.#release(taken, span);
    }
  }

  /**
   * Commits the group's offsets past the records that were handed to a caller (`taken`),
   * atomically. Returns false if another caller has leased some of the records, or the group's
   * offsets have changed.
   */
  async commit(taken: LeasedOffsetRanges, user: string | undefined): Promise<boolean> {
    const { id, group, topic, topicId, spans } = taken;
    const free = this.#leaseFreeRanges(taken);
    try {
      const committed = await this.#committed(taken);
      // Each commit stores its id as the offset metadata. If that id is already there, this is a
      // retry of a commit that has succeeded.
      if (
        spans.length === 0 ||
        spans.some(({ partition }) => committed.get(partition)?.metadata === id)
      )
        return true;
      const isStale = !spans.every((span) => isCurrent(span, committed));
      if (free.length < spans.length || isStale) return false;
      const offsets = spans.map(({ partition, to }) => ({
        topic,
        topicId,
        partition,
        offset: to,
        leaderEpoch: -1,
        metadata: id,
      }));
      const [refusal] = await this.#deps.groups.callHere('commitOffsets', {
        group,
        offsets,
        ...NO_GROUP_MEMBERSHIP,
        lifetime: offsetLifetimeOf(taken.temporary),
        user,
      });
      if (refusal !== undefined) throw new ApiError(refusal.code, refusal.message);
      return true;
    } finally {
      for (const span of free) this.#release(taken, span);
    }
  }

  stop(): void {
    for (const { timer } of this.#leases.values()) timer?.cancel();
  }

  /** Leases the offset ranges in `taken` that no other caller holds, and returns them. */
  #leaseFreeRanges(taken: LeasedOffsetRanges, leaseMs?: number): LeasedPartitionRange[] {
    return taken.spans.filter((span) => {
      const key = keyOf(taken, span);
      this.#release(taken, span);
      if (this.#leases.has(key)) return false;
      const timer =
        leaseMs === undefined
          ? undefined
          : this.#deps.timers.after(leaseMs, () => this.#delete(key));
      this.#leases.set(key, { id: taken.id, timer });
      this.#reportSizes({ http_leases: LEASE_BYTES * this.#leases.size });
      return true;
    });
  }

  #release(taken: LeasedOffsetRanges, span: LeasedPartitionRange): void {
    const lease = this.#leases.get(keyOf(taken, span));
    if (lease?.id !== taken.id) return;
    lease.timer?.cancel();
    this.#delete(keyOf(taken, span));
  }

  #delete(key: string): void {
    this.#leases.delete(key);
    this.#reportSizes({ http_leases: LEASE_BYTES * this.#leases.size });
  }

  async #committed({ group, topic }: GroupTopicRef): Promise<Offsets> {
    const found = await this.#deps.groups
      .callHere('describeGroup', { group })
      .catch((error: unknown) => {
        if (error instanceof ApiError && error.code === 'GROUP_ID_NOT_FOUND')
          return { members: [], partitions: [] };
        throw error;
      });
    if (found.members.length > 0) {
      throw new ApiError(
        'NON_EMPTY_GROUP',
        `group "${group}" has members, which own its partitions: stop them, or use another group`,
      );
    }
    const offsets = found.partitions.flatMap(({ topic: name, partition, committed: at }) =>
      name === topic && at
        ? [
            {
              partition,
              from: at.offset,
              committedMs: Math.floor(at.committedMs),
              metadata: at.metadata,
            },
          ]
        : [],
    );
    return new Map(offsets.map((at) => [at.partition, at]));
  }
}

export const positionWithNoCommittedOffset = (partition: number): CommittedOffsetWithTime => ({
  partition,
  from: -1,
  committedMs: -1,
});

function isCurrent(
  { partition, from, committedMs }: CommittedOffsetWithTime,
  offsets: Offsets,
): boolean {
  const present = offsets.get(partition) ?? positionWithNoCommittedOffset(partition);
  return present.from === from && present.committedMs === committedMs;
}

const keyOf = (
  { group, topic }: GroupTopicRef,
  { partition, from, committedMs }: CommittedOffsetWithTime,
): string => `${partitionName(topic, partition)} ${from} ${committedMs} ${group}`;
