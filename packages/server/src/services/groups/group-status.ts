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
interface Behind extends PartitionStatus {
  lag: number | undefined;
  lagMs: number | undefined;
  stall: Stall | undefined;
}

/** Where groups continue, at the latest. Only for partitions that may have unread records. */
type Positions = Map<Behind, ReadPosition>;
/** By topic and partition; undefined: the leader did not answer. */
type Ends = Map<string, Map<number, LogEnds | undefined>>;

export class GroupStatuses {
  readonly #deps: GroupStatusesDeps;
  readonly #stallMs: number;
  readonly #arrivals: FirstArrivals;
  /** From this round. */
  #ends: Ends = new Map();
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
    const statuses = descriptions.map((description) => ({
      ...description,
      partitions: description.partitions.map((at) =>
        compare(at, ends.get(at.topic)?.get(at.partition)),
      ),
    }));
    const positions = await this.#positionsOf(statuses.map(({ partitions }) => partitions));
    if (positions.size === 0) return statuses;
    const unread = await this.#unreadOf(positions);
    const nowMs = this.#deps.clock.wallMs();
    for (const status of statuses) {
      const members = new Map(status.members.map((member) => [member.memberId, member]));
      for (const at of status.partitions) {
        const next = positions.get(at);
        if (next === undefined) continue;
        const first = unread.get(positionName(next));
        if (first?.emptyTo !== undefined) {
          at.lag &&= Math.max(0, (at.log?.highWatermark ?? 0) - first.emptyTo);
          if (at.lag === 0) at.lagMs = 0;
          continue;
        }
        const writtenMs = first?.timestampMs;
        at.lagMs = writtenMs && Math.max(0, nowMs - writtenMs);
        const sinceMs = this.#stalledSince(at, members.get(at.memberId ?? ''), writtenMs, nowMs);
        if (sinceMs !== undefined) at.stall = { sinceMs, offset: next.offset, key: undefined };
      }
    }
    return this.#withKeys(statuses);
  }

  /** Many groups read the same topics: each partition is asked for once in a round. */
  async #endsOf(descriptions: readonly GroupDescription[]): Promise<Ends> {
    const ends = this.#ends;
    const unknown = descriptions.flatMap(({ partitions }) =>
      partitions.filter(({ topic, partition }) => ends.get(topic)?.has(partition) !== true),
    );
    if (unknown.length === 0) return ends;
    const found = await this.#deps.backlogs.ends(unknown);
    for (const { topic, partition } of unknown) {
      const known = ends.get(topic) ?? new Map<number, LogEnds | undefined>();
      ends.set(topic, known.set(partition, found.get(partitionName(topic, partition))));
    }
    return ends;
  }

  /** Without a committed offset, there is a position only if a member has had the partition for long. */
  async #positionsOf(groups: readonly (readonly Behind[])[]): Promise<Positions> {
    const longAgoMs = this.#deps.clock.wallMs() - this.#stallMs;
    const positions: Positions = new Map();
    const searches: Promise<unknown>[] = [];
    for (const partitions of groups) {
      for (const at of partitions) {
        const { topic, partition, log, lag, memberId, assignedMs } = at;
        if (log === undefined || lag === 0) continue;
        // An older coordinator may not know since when.
        const isLongOwned = memberId !== undefined && assignedMs > 0 && assignedMs <= longAgoMs;
        if (lag !== undefined) {
          positions.set(at, { topic, partition, offset: log.highWatermark - lag });
        } else if (isLongOwned) {
          const search = this.#arrivals.find(at, log, Math.ceil(assignedMs) + START_MS);
          searches.push(search.then((next) => next && positions.set(at, next)));
        }
      }
    }
    await Promise.all(searches);
    return positions;
  }

  async #unreadOf(positions: Positions): Promise<ReadonlyMap<string, UnreadRecord>> {
    const unread = this.#unread;
    const unknown: ReadPosition[] = [];
    for (const [{ log }, next] of positions) {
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

/** Field by field: this runs for each partition of each group, and a spread takes many times as long. */
function compare(
  { topic, partition, memberId, assignedMs, reason, committed }: PartitionDescription,
  log: LogEnds | undefined,
): Behind {
  // What retention has deleted cannot be read any more.
  const lag =
    log &&
    committed &&
    Math.max(0, log.highWatermark - Math.max(committed.offset, log.logStartOffset));
  const lagMs = lag === 0 ? 0 : undefined;
  return {
    topic,
    partition,
    memberId,
    assignedMs,
    reason,
    committed,
    log,
    lag,
    lagMs,
    stall: undefined,
  };
}
