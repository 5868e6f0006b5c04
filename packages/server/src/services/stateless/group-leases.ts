/**
 * Leases on the partitions of a group without members, on the broker that coordinates it. They keep callers
 * from getting the same records at the same time, and are lost in a failover. A commit does not depend on
 * them: it moves an offset only from where the caller began to read.
 */
import { ApiError } from '@relevo/base/errors';
import { partitionName } from '@relevo/base/ids';
import type { TimerHandle, Timers } from '@relevo/base/ports';
import type { GroupHost } from '../../coordinators/group-host.ts';

export const NO_MEMBER: {
  readonly memberId: string;
  readonly memberEpoch: number;
  readonly instanceId: undefined;
} = { memberId: '', memberEpoch: -1, instanceId: undefined };
export const NO_OFFSET = -1;

export interface InGroup {
  readonly group: string;
  readonly topic: string;
}

/** The records of one take. */
export interface Taken extends InGroup {
  readonly id: string;
  readonly topicId: string;
  readonly spans: readonly (readonly [partition: number, from: number, to: number])[];
}

export interface GroupProgress {
  readonly offsets: readonly (readonly [partition: number, offset: number])[];
  readonly leased: readonly number[];
}

export interface GroupLeasesDeps {
  readonly timers: Timers;
  readonly groups: Pick<GroupHost, 'callHere'>;
}

export class GroupLeases {
  readonly #deps: GroupLeasesDeps;
  /** Without a timer, its commit is under way. */
  readonly #leases = new Map<
    string,
    { readonly id: string; readonly timer: TimerHandle | undefined }
  >();

  constructor(deps: GroupLeasesDeps) {
    this.#deps = deps;
  }

  async progress(where: InGroup): Promise<GroupProgress> {
    const offsets = await this.#committed(where);
    const leased = [...offsets.keys()].filter((partition) =>
      this.#leases.has(keyOf(where, partition)),
    );
    return { offsets: [...offsets], leased };
  }

  /** Returns the spans that are granted. With `leaseMs` 0, it gives them back. */
  async acquire(taken: Taken, leaseMs: number): Promise<Taken['spans']> {
    const free = taken.spans.filter(([partition]) => this.#isFree(taken, partition));
    let granted: Taken['spans'] = [];
    this.#hold(taken, free, leaseMs);
    try {
      // Only now can no commit get in between.
      const offsets = await this.#committed(taken);
      granted = free.filter(([partition, from]) => offsets.get(partition) === from);
      return granted;
    } finally {
      this.#release(
        taken,
        free.filter((span) => !granted.includes(span)),
      );
    }
  }

  /** All or nothing. False: another caller has some of the records, or the group has moved on. */
  async commit(taken: Taken): Promise<boolean> {
    const { group, topic, topicId, spans } = taken;
    const free = spans.filter(([partition]) => this.#isFree(taken, partition));
    this.#hold(taken, free);
    try {
      const committed = await this.#committed(taken);
      const at = (partition: number): number => committed.get(partition) ?? NO_OFFSET;
      // A repeat finds its work done.
      const open = spans.filter(([partition, , to]) => at(partition) !== to);
      if (open.some((span) => !free.includes(span) || at(span[0]) !== span[1])) return false;
      const offsets = open.map(([partition, , offset]) => ({
        topic,
        topicId,
        partition,
        offset,
        leaderEpoch: -1,
        metadata: '',
      }));
      const [refusal] =
        offsets.length === 0
          ? []
          : await this.#deps.groups.callHere('commitOffsets', { group, offsets, ...NO_MEMBER });
      if (refusal !== undefined) throw new ApiError(refusal.code, refusal.message);
      return true;
    } finally {
      this.#release(taken, free);
    }
  }

  stop(): void {
    for (const { timer } of this.#leases.values()) timer?.cancel();
  }

  #isFree(taken: Taken, partition: number): boolean {
    return (this.#leases.get(keyOf(taken, partition))?.id ?? taken.id) === taken.id;
  }

  #hold(taken: Taken, spans: Taken['spans'], leaseMs?: number): void {
    this.#release(taken, spans);
    for (const [partition] of spans) {
      const key = keyOf(taken, partition);
      const timer =
        leaseMs === undefined
          ? undefined
          : this.#deps.timers.after(leaseMs, () => void this.#leases.delete(key));
      this.#leases.set(key, { id: taken.id, timer });
    }
  }

  #release(taken: Taken, spans: Taken['spans']): void {
    for (const [partition] of spans) {
      if (!this.#isFree(taken, partition)) continue;
      this.#leases.get(keyOf(taken, partition))?.timer?.cancel();
      this.#leases.delete(keyOf(taken, partition));
    }
  }

  async #committed({ group, topic }: InGroup): Promise<ReadonlyMap<number, number>> {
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
    return new Map(
      found.partitions.flatMap((at) =>
        at.topic === topic && at.committed ? [[at.partition, at.committed.offset]] : [],
      ),
    );
  }
}

const keyOf = ({ group, topic }: InGroup, partition: number): string =>
  `${partitionName(topic, partition)} ${group}`;
