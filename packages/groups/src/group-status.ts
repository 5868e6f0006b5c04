/**
 * Computes the lag of consumer groups, in records and in time, by asking the partition leaders.
 *
 * A partition is "stalled" if, for `group.stall.ms`, it has had an unread record and a live owner,
 * but its committed offset has not moved. It is "blocked" instead if that record is behind an open
 * transaction. A partition that its owner has paused is neither, unless it has a reported problem.
 *
 * The lag is a difference of offsets. If some of them may hold no record, it is only an upper bound
 * (`maxLag`). Before the first commit, the broker does not know the member's position. Then the
 * upper bound is the whole log, and the time lag is the age of the first record that arrived after
 * the member got the partition (`timestamp-offset-cache.ts`).
 */
import { partitionName } from '@relevo/base/ids';
import type { Clock } from '@relevo/base/ports';
import type { ClusterImage } from '@relevo/controller/image';
import type {
  GroupDescription,
  MemberDescription,
  GroupPartitionDescription,
} from '@relevo/coordination/groups/group-calls';
import type {
  TransactionDescription,
  TransactionFilter,
} from '@relevo/coordination/transactions/transaction-calls';
import type { BacklogTransaction } from '@relevo/node/peers/backlog-calls';
import { INTERNAL_CALLER } from '@relevo/services/core/access';
import type { Caller } from '@relevo/services/core/caller';
import { isStaleCommit, removedTombstonesEnd } from './missed-deletions.ts';
import { formatGroupReadPosition } from './partition-backlog-client.ts';
import type {
  PartitionBacklogClient,
  PartitionLogBounds,
  GroupReadPosition,
  FirstUnreadRecordInfo,
} from './partition-backlog-client.ts';
import { TimestampOffsetCache } from './timestamp-offset-cache.ts';
import type { LogOffsetLookup } from './log-offset-lookup.ts';

/**
 * The most partitions whose time lag is looked up in one round. Each look-up reads a batch, to get
 * the timestamp of the first record that the group has not read.
 */
const TIMES_MAX = 3_000;
/** The most record keys, and the most transactional ids, that are looked up to explain why groups are stuck. */
const KEYS_MAX = 100;
/**
 * The time that a consumer without a committed offset is assumed to need to seek to the end of a
 * newly assigned partition. Records that arrive after this time count as unread.
 */
const START_MS = 2_000;
/**
 * How long a transaction must be open before it is reported as blocking a consumer group. Shorter
 * waits are normal for read_committed consumers.
 */
const BLOCKED_MS = 5_000;
const UNASSIGNED = { memberId: undefined, assignedMs: 0, reason: '', committed: undefined };

export interface GroupPartitionStatus extends GroupPartitionDescription {
  /** The start and end of the partition's log, or undefined if the leader did not answer. */
  readonly log: PartitionLogBounds | undefined;
  /** The number of unread records. Undefined if there is no committed offset, or the leader did not answer. */
  readonly lag: number | undefined;
  /** The age of the first record that the group has not read. */
  readonly lagMs: number | undefined;
  /** An upper bound of the unread records. It is set only if their exact number is not known. */
  readonly maxLag: number | undefined;
  readonly stall: PartitionStall | undefined;
  readonly blockedBy: BlockingTransaction | undefined;
  /** Set if compaction may have removed tombstones from the committed offset up to this one, while the group was away. */
  readonly missedDeletionsBelow?: number | undefined;
}

interface BlockingTransaction extends BacklogTransaction {
  /** The id of the blocking transaction, or undefined if no coordinator lists its producer. */
  readonly transactionalId: string | undefined;
}

export interface PartitionStall {
  /** When the stall began, in ms since 1970. */
  readonly sinceMs: number;
  /** The record that the group does not get past. */
  readonly offset: number;
  readonly key: Uint8Array | undefined;
}

export interface GroupStatus extends Omit<GroupDescription, 'partitions'> {
  readonly partitions: readonly GroupPartitionStatus[];
}

export interface GroupStatusCalculatorDeps {
  readonly clock: Pick<Clock, 'wallMs'>;
  readonly backlogs: Pick<PartitionBacklogClient, 'ends' | 'firstUnread'>;
  readonly offsets: Pick<LogOffsetLookup, 'find'>;
  readonly image: () => ClusterImage;
  readonly transactionAdmin: {
    list(
      caller: Caller,
      filter: TransactionFilter,
    ): Promise<{ readonly transactions: readonly TransactionDescription[] }>;
  };
}

interface Behind extends GroupPartitionStatus {
  lag: number | undefined;
  lagMs: number | undefined;
  stall: PartitionStall | undefined;
  maxLag: number | undefined;
  blockedBy: BlockingTransaction | undefined;
  missedDeletionsBelow?: number | undefined;
}

interface Unread extends FirstUnreadRecordInfo {
  /**
   * The last time at which the group had nothing to read in this partition. A stall cannot have
   * begun earlier, even if the first unread record is older: a transaction's records become
   * readable only when the transaction ends.
   */
  readonly emptyAtMs: number;
}

/** The offset from which to look for a group's first unread record, for each partition that may have one. */
type Positions = Map<Behind, GroupReadPosition>;
/**
 * The start and end offsets of logs, by topic and partition; undefined if the leader did not
 * answer.
 */
type Ends = Map<string, Map<number, PartitionLogBounds | undefined>>;

export class GroupStatusCalculator {
  readonly #deps: GroupStatusCalculatorDeps;
  readonly #stallMs: number;
  readonly #arrivals: TimestampOffsetCache;
  /** Caches the partitions' start and end offsets during one computation of the groups' lag. */
  #ends: Ends = new Map();
  /**
   * Caches the first unread record, by partition and by the offset that a group reads next. Each
   * round of computing lag starts a new map, and keeps the previous map as `#earlierUnread`.
   */
  #unread = new Map<string, Unread>();
  #earlierUnread: ReadonlyMap<string, Unread> = new Map();
  /**
   * To compute a partition's time lag, its first unread record must be read. This counts such reads
   * in the current round, so that those beyond `TIMES_MAX` can be skipped.
   */
  #lookUps = 0;

  /**
   * `stallMs` is the time without progress after which a partition is stalled (`group.stall.ms`).
   */
  constructor(deps: GroupStatusCalculatorDeps, stallMs: number) {
    this.#deps = deps;
    this.#stallMs = stallMs;
    this.#arrivals = new TimestampOffsetCache(deps.offsets);
  }

  /**
   * Computes the lag and stalls of the described groups, in order. Many groups can be split over
   * several calls: with `continued`, a call shares the caches and look-up limits of the one before.
   */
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
    const whole = descriptions.map((description) => this.#withAllPartitions(description));
    const ends = await this.#endsOf(whole);
    const statuses = whole.map((description) => ({
      ...description,
      partitions: description.partitions
        .map((at) => compare(at, ends.get(at.topic)?.get(at.partition)))
        .filter((at) => at.maxLag !== 0 || at.memberId !== undefined || at.reason !== ''),
    }));
    const positions = await this.#positionsOf(statuses.map(({ partitions }) => partitions));
    const unread = await this.#unreadOf(positions);
    const nowMs = this.#deps.clock.wallMs();
    for (const status of statuses) {
      const members = new Map(status.members.map((member) => [member.memberId, member]));
      for (const at of status.partitions) {
        this.#noteMissedDeletions(at, nowMs);
        const next = positions.get(at);
        const first = next && unread.get(formatGroupReadPosition(next));
        if (first !== undefined) refine(at, first, nowMs);
        if (isPausedBy(members.get(at.memberId ?? ''), at)) continue;
        at.blockedBy = this.#blockerOf(at, first, nowMs);
        if (next === undefined || first?.emptyTo !== undefined || at.blockedBy) continue;
        const sinceMs = this.#stalledSince(at, members.get(at.memberId ?? ''), first, nowMs);
        if (sinceMs !== undefined) at.stall = { sinceMs, offset: next.offset, key: undefined };
      }
    }
    await this.#nameTransactions(statuses.flatMap(({ partitions }) => partitions));
    return this.#withKeys(statuses);
  }

  /**
   * Adds the other partitions of the group's topics to its description. The coordinator lists only
   * those with an owner or a committed offset, but the others have unread records too.
   */
  #withAllPartitions(description: GroupDescription): GroupDescription {
    const { topicsByName } = this.#deps.image();
    const topics = new Map<string, Map<number, GroupPartitionDescription>>();
    for (const at of description.partitions)
      topics.set(at.topic, (topics.get(at.topic) ?? new Map()).set(at.partition, at));
    const partitions = [...topics].flatMap(([topic, known]) => {
      for (const partition of topicsByName.get(topic)?.partitions.keys() ?? [])
        if (!known.has(partition)) known.set(partition, { topic, partition, ...UNASSIGNED });
      return [...known.values()].sort((a, b) => a.partition - b.partition);
    });
    return { ...description, partitions };
  }

  /** Fetches the log start and end offsets of the groups' partitions, unless they are already cached. */
  async #endsOf(descriptions: readonly GroupDescription[]): Promise<Ends> {
    const ends = this.#ends;
    const unknown = descriptions.flatMap(({ partitions }) =>
      partitions.filter(({ topic, partition }) => ends.get(topic)?.has(partition) !== true),
    );
    if (unknown.length === 0) return ends;
    const found = await this.#deps.backlogs.ends(unknown);
    for (const { topic, partition } of unknown) {
      const known = ends.get(topic) ?? new Map<number, PartitionLogBounds | undefined>();
      ends.set(topic, known.set(partition, found.get(partitionName(topic, partition))));
    }
    return ends;
  }

  /**
   * Finds the next offset that each group will read in each partition. Without a committed offset
   * it is estimated, but only once a member has owned the partition for `group.stall.ms`.
   */
  async #positionsOf(groups: readonly (readonly Behind[])[]): Promise<Positions> {
    const longAgoMs = this.#deps.clock.wallMs() - this.#stallMs;
    const positions: Positions = new Map();
    const searches: Promise<unknown>[] = [];
    for (const partitions of groups) {
      for (const at of partitions) {
        const { topic, partition, log, lag, memberId, assignedMs } = at;
        if (log === undefined || lag === 0) continue;
        // `assignedMs` is 0 if the coordinator does not know when the member got the partition.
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

  async #unreadOf(positions: Positions): Promise<ReadonlyMap<string, Unread>> {
    const unread = this.#unread;
    const earlier = this.#earlierUnread;
    const unknown: GroupReadPosition[] = [];
    for (const [{ log }, next] of positions) {
      const name = formatGroupReadPosition(next);
      const known = unread.get(name) ?? earlier.get(name);
      // A cached lookup of the group's first unread record stays valid, unless it found no record
      // and the log extends beyond the offset where it stopped (`emptyTo`).
      const isCurrent = (known?.emptyTo ?? Infinity) >= (log?.highWatermark ?? 0);
      if (known !== undefined && isCurrent) unread.set(name, known);
      else if (this.#lookUps++ < TIMES_MAX) unknown.push(next);
    }
    const found = await this.#deps.backlogs.firstUnread(unknown, { withKeys: false });
    for (const [name, first] of found) {
      const isEmpty = first.emptyTo !== undefined;
      const emptyAtMs = isEmpty
        ? Math.floor(this.#deps.clock.wallMs())
        : (earlier.get(name)?.emptyAtMs ?? 0);
      if ((first.timestampMs ?? -1) > 0 || isEmpty) unread.set(name, { ...first, emptyAtMs });
    }
    return unread;
  }

  #noteMissedDeletions(at: Behind, nowMs: number): void {
    const { topic, committed, log } = at;
    if (committed === undefined || log === undefined) return;
    const end = removedTombstonesEnd(committed.offset, log);
    if (end !== undefined && isStaleCommit(this.#deps.image(), topic, committed, nowMs))
      at.missedDeletionsBelow = end;
  }

  #blockerOf(
    { log, lag, lagMs = 0, committed }: Behind,
    first: Unread | undefined,
    nowMs: number,
  ): BlockingTransaction | undefined {
    const open = log?.transaction;
    if (open === undefined || lag === 0) return undefined;
    if (nowMs - open.sinceMs < Math.min(BLOCKED_MS, this.#stallMs)) return undefined;
    if (committed !== undefined) {
      if ((first?.emptyTo ?? committed.offset) < open.firstOffset) return undefined;
      // A group whose committed offset is past the start of the open transaction, and still
      // advances, must be using read_uncommitted. The transaction does not block such a group.
      const waitedMs = Math.min(lagMs, nowMs - committed.movedMs);
      if (committed.offset > open.firstOffset && waitedMs < this.#stallMs) return undefined;
    }
    return { ...open, transactionalId: undefined };
  }

  async #nameTransactions(partitions: readonly Behind[]): Promise<void> {
    const blocking = new Set(partitions.flatMap(({ blockedBy }) => blockedBy?.producerId ?? []));
    if (blocking.size === 0) return;
    const filter = { producerIds: [...blocking].slice(0, KEYS_MAX), minOpenMs: 0 };
    const { transactions } = await this.#deps.transactionAdmin.list(INTERNAL_CALLER, filter);
    const ids = new Map(transactions.map((found) => [found.producerId, found.transactionalId]));
    for (const at of partitions)
      at.blockedBy &&= { ...at.blockedBy, transactionalId: ids.get(at.blockedBy.producerId) };
  }

  /** Returns the time since which the partition is stalled, or undefined if it is not stalled. */
  #stalledSince(
    { committed, assignedMs }: Behind,
    owner: MemberDescription | undefined,
    first: Unread | undefined,
    nowMs: number,
  ): number | undefined {
    if (committed === undefined || owner === undefined || owner.isDisconnected) return undefined;
    const { timestampMs = 0, emptyAtMs = 0 } = first ?? {};
    const sinceMs = Math.max(
      committed.movedMs,
      assignedMs,
      timestampMs,
      emptyAtMs,
      owner.resumedMs ?? 0,
    );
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
    const found: ReadonlyMap<string, FirstUnreadRecordInfo> = await this.#deps.backlogs.firstUnread(
      some,
      {
        withKeys: true,
      },
    );
    return statuses.map((status) => ({
      ...status,
      partitions: status.partitions.map((at) => {
        if (at.stall === undefined) return at;
        const first = found.get(formatGroupReadPosition({ ...at, offset: at.stall.offset }));
        // Report the offset of the first unread record. It is above the committed offset if that
        // points at a transaction marker, or at a record that compaction has removed.
        const offset = first?.recordOffset ?? at.stall.offset;
        return { ...at, stall: { ...at.stall, offset, key: first?.key } };
      }),
    }));
  }
}

function isPausedBy(owner: MemberDescription | undefined, { topic, partition }: Behind): boolean {
  if (owner?.report === undefined) return false;
  const { problems, isPaused, pausedPartitions } = owner.report;
  if (problems.some((problem) => problem.topic === topic && problem.partition === partition))
    return false;
  return isPaused || pausedPartitions.includes(partitionName(topic, partition));
}

/**
 * Sets a partition's time lag to the age of the group's first unread record. Also reduces the lag
 * in records if the search for that record found only transaction markers and aborted records.
 */
function refine(at: Behind, { emptyTo, timestampMs = 0 }: Unread, nowMs: number): void {
  if (emptyTo !== undefined && at.lag !== undefined) {
    at.lag = Math.max(0, (at.log?.highWatermark ?? 0) - emptyTo);
    at.maxLag = at.lag === 0 ? undefined : at.lag;
  }
  if (at.lag === 0) at.lagMs = 0;
  else if (timestampMs > 0) at.lagMs = Math.max(0, nowMs - timestampMs);
}

/**
 * Computes a partition's lag from its committed offset and its log. Fields are copied one by one:
 * this runs for each partition of each group, and a spread takes many times as long.
 */
function compare(
  { topic, partition, memberId, assignedMs, reason, committed }: GroupPartitionDescription,
  log: PartitionLogBounds | undefined,
): Behind {
  // Records that retention has deleted cannot be read any more, so they are not part of the lag.
  const offsets =
    log && Math.max(0, log.highWatermark - Math.max(committed?.offset ?? 0, log.logStartOffset));
  const lag = committed && offsets;
  // From `exactFrom` on, every offset holds a record, so a difference of offsets is an exact count.
  // Below it, offsets may belong to transaction markers, or to compacted or deleted records.
  const exactFrom = Math.max(log?.contiguousFrom ?? Infinity, log?.logStartOffset ?? 0);
  const isExact = lag === 0 || (committed?.offset ?? -1) >= exactFrom;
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
    maxLag: isExact ? undefined : offsets,
    stall: undefined,
    blockedBy: undefined,
  };
}
