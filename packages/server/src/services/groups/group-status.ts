/**
 * Adds to the descriptions of groups what only the leaders of the partitions know: how far each group is behind, in
 * records and in time, and where it is stalled.
 *
 * A partition is stalled if all of this has been so for `group.stall.ms`: there is a record that the group has not read, a
 * member owns the partition and sends heartbeats, and the committed offset has not moved. Before the first commit, only
 * records count that arrived after the member got the partition (`first-arrivals.ts`).
 *
 * Markers, aborted records and records behind an open transaction do not count as unread.
 */
import { partitionName } from '@relevo/base/ids';
import type { Clock } from '@relevo/base/ports';
import type {
  GroupDescription,
  MemberDescription,
  PartitionDescription,
} from '@relevo/coordination/groups/group-calls';
import { positionName } from './backlogs.ts';
import type { Backlogs, LogEnds, ReadPosition, UnreadRecord } from './backlogs.ts';
import { FirstArrivals } from './first-arrivals.ts';
import type { LogOffsets } from './log-offsets.ts';

/** The time of the first unread record is looked up for at most this many partitions in a round: it takes reading a batch. */
const TIMES_MAX = 3_000;
/** The same for the keys where groups are stalled. */
const KEYS_MAX = 100;
/** The time that a member may take to find the end of a partition that it has got. */
const START_MS = 2_000;

export interface PartitionStatus extends PartitionDescription {
  /** Undefined: the leader did not answer. */
  readonly log: LogEnds | undefined;
  /** Records that the group has not read; undefined: nothing was committed, or the leader did not answer. */
  readonly lag: number | undefined;
  /** Age of the first of them. */
  readonly lagMs: number | undefined;
  readonly stall: Stall | undefined;
}

export interface Stall {
  /** Since when, ms since 1970. */
  readonly sinceMs: number;
  /** The record that the group does not get past. Before its first commit, it may hang at an earlier one. */
  readonly offset: number;
  readonly key: Uint8Array | undefined;
}

export interface GroupStatus extends Omit<GroupDescription, 'partitions'> {
  readonly partitions: readonly PartitionStatus[];
}

export interface GroupStatusesDeps {
  readonly clock: Pick<Clock, 'wallMs'>;
  readonly backlogs: Pick<Backlogs, 'ends' | 'firstUnread'>;
  readonly offsets: Pick<LogOffsets, 'find'>;
}

/** A partition of a group, with what is known about it so far. */
interface Behind extends PartitionDescription {
  readonly log: LogEnds | undefined;
  readonly lag: number | undefined;
  /** Where the group continues, at the latest; undefined: not known. */
  next: ReadPosition | undefined;
}

export class GroupStatuses {
  readonly #deps: GroupStatusesDeps;
  readonly #stallMs: number;
  readonly #arrivals: FirstArrivals;
  /** By partition name, from this round; undefined: the leader did not answer. */
  #ends = new Map<string, LogEnds | undefined>();
  /** First unread records by position. From this round, and the one before. */
  #unread = new Map<string, UnreadRecord>();
  #earlierUnread: ReadonlyMap<string, UnreadRecord> = new Map();
  /** In this round. */
  #lookUps = 0;

  /** `stallMs`: `group.stall.ms`. */
  constructor(deps: GroupStatusesDeps, stallMs: number) {
    this.#deps = deps;
    this.#stallMs = stallMs;
    this.#arrivals = new FirstArrivals(deps.offsets);
  }

  /** One status per description, in order. A round can take several calls, for some groups each. */
  async of(
    descriptions: readonly GroupDescription[],
    round: 'new' | 'continued' = 'new',
  ): Promise<GroupStatus[]> {
    if (round === 'new') {
      this.#ends = new Map();
      this.#earlierUnread = this.#unread;
      this.#unread = new Map();
      this.#lookUps = 0;
      this.#arrivals.startRound();
    }
    const ends = await this.#endsOf(descriptions);
    const behind = descriptions.map(({ partitions }) =>
      partitions.map((partition) =>
        compare(partition, ends.get(partitionName(partition.topic, partition.partition))),
      ),
    );
    const all = behind.flat();
    await this.#placeUncommitted(all);
    const unread = await this.#unreadOf(all);
    const nowMs = this.#deps.clock.wallMs();
    const statuses = descriptions.map((description, at) => {
      const members = new Map(description.members.map((member) => [member.memberId, member]));
      const partitions = (behind[at] ?? []).map(({ next, ...partition }): PartitionStatus => {
        const first = next && unread.get(positionName(next));
        if (first?.emptyTo !== undefined) {
          const heldBack = Math.max(0, (partition.log?.highWatermark ?? 0) - first.emptyTo);
          const lag = partition.lag && heldBack;
          return { ...partition, lag, lagMs: lag === 0 ? 0 : undefined, stall: undefined };
        }
        const writtenMs = first?.timestampMs;
        const lagMs = partition.lag === 0 ? 0 : writtenMs && Math.max(0, nowMs - writtenMs);
        const owner = members.get(partition.memberId ?? '');
        const sinceMs = this.#stalledSince(partition, owner, writtenMs, nowMs);
        const isStalled = sinceMs !== undefined && next !== undefined;
        const stall = isStalled ? { sinceMs, offset: next.offset, key: undefined } : undefined;
        return { ...partition, lagMs, stall };
      });
      return { ...description, partitions };
    });
    return this.#withKeys(statuses);
  }

  /** Many groups read the same topics: each partition is asked for once in a round. */
  async #endsOf(
    descriptions: readonly GroupDescription[],
  ): Promise<ReadonlyMap<string, LogEnds | undefined>> {
    const ends = this.#ends;
    const unknown = new Map<string, PartitionDescription>();
    for (const { partitions } of descriptions) {
      for (const at of partitions) {
        const name = partitionName(at.topic, at.partition);
        if (!ends.has(name)) unknown.set(name, at);
      }
    }
    if (unknown.size === 0) return ends;
    const found = await this.#deps.backlogs.ends([...unknown.values()]);
    for (const name of unknown.keys()) ends.set(name, found.get(name));
    return ends;
  }

  /** Sets `next` where a member has had a partition for long, and has committed nothing. */
  async #placeUncommitted(partitions: readonly Behind[]): Promise<void> {
    const longAgoMs = this.#deps.clock.wallMs() - this.#stallMs;
    const suspects = partitions.filter(
      ({ committed, memberId, assignedMs }) =>
        // An older coordinator may not know since when.
        committed === undefined &&
        memberId !== undefined &&
        assignedMs > 0 &&
        assignedMs <= longAgoMs,
    );
    await Promise.all(
      suspects.map(async (at) => {
        at.next =
          at.log && (await this.#arrivals.find(at, at.log, Math.ceil(at.assignedMs) + START_MS));
      }),
    );
  }

  async #unreadOf(partitions: readonly Behind[]): Promise<ReadonlyMap<string, UnreadRecord>> {
    const unread = this.#unread;
    const unknown: ReadPosition[] = [];
    for (const { lag, log, next } of partitions) {
      if (lag === 0 || next === undefined) continue;
      const name = positionName(next);
      const known = unread.get(name) ?? this.#earlierUnread.get(name);
      // A record does not change, but where there was none, one may have arrived.
      const isCurrent = (known?.emptyTo ?? Infinity) >= (log?.highWatermark ?? 0);
      if (known !== undefined && isCurrent) unread.set(name, known);
      else if (this.#lookUps++ < TIMES_MAX) unknown.push(next);
    }
    const found = await this.#deps.backlogs.firstUnread(unknown, { withKeys: false });
    for (const [name, first] of found) {
      if ((first.timestampMs ?? -1) > 0 || first.emptyTo !== undefined) unread.set(name, first);
    }
    return unread;
  }

  /** Undefined: it is not stalled. */
  #stalledSince(
    { lag, committed, assignedMs }: Pick<Behind, 'lag' | 'committed' | 'assignedMs'>,
    owner: MemberDescription | undefined,
    writtenMs: number | undefined,
    nowMs: number,
  ): number | undefined {
    const hasUnread = lag === undefined ? writtenMs !== undefined : lag > 0;
    if (!hasUnread || owner === undefined || owner.isDisconnected) return undefined;
    const sinceMs = Math.max(committed?.movedMs ?? 0, assignedMs, writtenMs ?? 0);
    return nowMs - sinceMs >= this.#stallMs ? sinceMs : undefined;
  }

  /** Adds the keys of the records at which groups are stalled. */
  async #withKeys(statuses: GroupStatus[]): Promise<GroupStatus[]> {
    const stalled = statuses
      .flatMap(({ partitions }) => partitions)
      .flatMap(({ topic, partition, stall }) =>
        stall === undefined ? [] : [{ topic, partition, offset: stall.offset }],
      );
    if (stalled.length === 0) return statuses;
    const some = stalled.slice(0, KEYS_MAX);
    const found: ReadonlyMap<string, UnreadRecord> = await this.#deps.backlogs.firstUnread(some, {
      withKeys: true,
    });
    return statuses.map((status) => ({
      ...status,
      partitions: status.partitions.map((at) => {
        if (at.stall === undefined) return at;
        const key = found.get(positionName({ ...at, offset: at.stall.offset }))?.key;
        return { ...at, stall: { ...at.stall, key } };
      }),
    }));
  }
}

function compare(partition: PartitionDescription, log: LogEnds | undefined): Behind {
  const { topic, partition: number, committed } = partition;
  if (log === undefined || committed === undefined) {
    return { ...partition, log, lag: undefined, next: undefined };
  }
  // What retention has deleted cannot be read any more.
  const offset = Math.max(committed.offset, log.logStartOffset);
  const lag = Math.max(0, log.highWatermark - offset);
  return { ...partition, log, lag, next: { topic, partition: number, offset } };
}
