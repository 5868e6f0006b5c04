/**
 * Lets stateless clients consume with a group's offsets without joining the group. They lease
 * partitions instead, and each step can go through a different broker:
 *
 *     read the free partitions from their committed offsets ──> lease those with records ──> commit
 */
import { ApiError } from '@relevo/base/errors';
import { uuidFromBytes } from '@relevo/base/ids';
import { sleepOrYield } from '@relevo/base/sleep';
import type { LiveTopic } from '@relevo/controller/image';
import { checkGroupId } from '@relevo/coordination/groups/heartbeat-checks';
import { noStartText, stoppedAtGapText } from '@relevo/domain/group-stops';
import { NO_GROUP_MEMBERSHIP } from '@relevo/groups/group-service';
import type { GroupCoordinatorAccess } from '@relevo/node/coordinators/group-host';
import type { InterBrokerCalls } from '@relevo/node/peers/inter-broker-calls';
import type { BrokerCallDefinition } from '@relevo/node/peers/calls/schema';
import type { SearchSkippedOffsetRange } from '@relevo/node/peers/calls/search';
import type {
  CommittedOffsetWithTime,
  CommittedOffsetsWithLeaseState,
  GroupTopicRef,
  LeasedOffsetRanges,
} from '@relevo/node/peers/calls/stateless';
import {
  OFFSET_LEASES_ACQUIRE_CALL,
  OFFSET_LEASES_COMMIT_CALL,
  OFFSET_LEASES_PROGRESS_CALL,
} from '@relevo/node/peers/calls/stateless';
import type { AccessControl } from '@relevo/services/core/access';
import { userNameOfPrincipal } from '@relevo/services/core/caller';
import type { Caller } from '@relevo/services/core/caller';
import { withFailoverRetries } from '@relevo/services/core/failover-retries';
import type { RetryDeps } from '@relevo/services/core/failover-retries';
import { ownRecords } from '@relevo/services/relay/own-records';
import { positionWithNoCommittedOffset } from './group-leases.ts';
import type { GroupOffsetLeases } from './group-leases.ts';
import { HttpClientLeaseRevoker } from './http-client-lease-revoker.ts';
import type { HttpClientLease, HttpClientLeaseRevokerDeps } from './http-client-lease-revoker.ts';
import type { RecordPage, RecordPageRequest, RecordPager } from './record-pager.ts';
import { skippedRange } from './skipped.ts';

/** How often a request that waits for records looks for partitions whose lease has ended. */
const LOOK_MS = 250;
/**
 * An HTTP consume request reads records and then leases them. If another client leases them first,
 * it starts over. It may make this many attempts even if its long-poll time has run out.
 */
const ROUNDS_MIN = 10;

export interface TakeGroupRecordsRequest
  extends
    GroupTopicRef,
    Pick<RecordPageRequest, 'limit' | 'waitMs' | 'signal' | 'reservation' | 'decode'> {
  readonly start?: 'earliest' | 'latest' | undefined;
  /** What to do if records were deleted unread. Default: error. */
  readonly onOutOfRange?: 'error' | 'earliest';
  readonly leaseMs: number;
  readonly temporary?: boolean | undefined;
}

export interface TakenRecords {
  readonly records: RecordPage['records'];
  /** What to commit. Absent if there are no records. */
  readonly taken?: LeasedOffsetRanges;
  /** The offsets that were deleted before the group had read them. */
  readonly skipped: readonly SearchSkippedOffsetRange[];
}

export interface HttpGroupConsumerDeps extends HttpClientLeaseRevokerDeps, RetryDeps {
  readonly access: AccessControl;
  readonly pages: RecordPager;
  readonly leases: GroupOffsetLeases;
  readonly groups: Pick<GroupCoordinatorAccess, 'locate' | 'call'>;
  readonly brokerCalls: InterBrokerCalls;
}

export class HttpGroupConsumer {
  readonly #deps: HttpGroupConsumerDeps;
  readonly #open: HttpClientLeaseRevoker<HttpClientLease & LeasedOffsetRanges>;
  readonly #progress: (where: GroupTopicRef) => Promise<CommittedOffsetsWithLeaseState>;
  readonly #acquire: (
    taken: LeasedOffsetRanges & { readonly leaseMs: number },
  ) => Promise<LeasedOffsetRanges['spans']>;
  readonly #commit: (caller: Caller, taken: LeasedOffsetRanges) => Promise<boolean>;

  constructor(deps: HttpGroupConsumerDeps) {
    const { leases } = deps;
    this.#deps = deps;
    this.#progress = defineGroupCoordinatorCall(deps, OFFSET_LEASES_PROGRESS_CALL, (where) =>
      leases.progress(where),
    );
    this.#acquire = defineGroupCoordinatorCall(deps, OFFSET_LEASES_ACQUIRE_CALL, (taken) =>
      leases.acquire(taken, taken.leaseMs),
    );
    const commit = defineGroupCoordinatorCall(deps, OFFSET_LEASES_COMMIT_CALL, (taken) =>
      leases.commit(taken, taken.user),
    );
    this.#commit = ({ principal }, taken) =>
      commit({ ...taken, user: userNameOfPrincipal(principal) });
    // The callback releases a client's partition leases. If that fails, they expire by themselves.
    this.#open = new HttpClientLeaseRevoker(
      deps,
      (taken) => void Promise.allSettled([this.#acquire({ ...taken, leaseMs: 0 })]),
    );
  }

  /**
   * Reads the group's next records and leases them to the caller. Returns undefined if no unleased
   * partition has records, or has lost any.
   */
  async take(caller: Caller, request: TakeGroupRecordsRequest): Promise<TakenRecords | undefined> {
    const { clock, pages } = this.#deps;
    const endMs = clock.monotonicMs() + request.waitMs;
    for (let round = 1; !request.signal.aborted; round++) {
      this.#check(caller, request);
      const topic = await pages.open(caller, request.topic);
      const waitMs = Math.min(LOOK_MS, Math.max(0, endMs - clock.monotonicMs()));
      const outcome = await this.#round(caller, topic, { ...request, waitMs });
      if (typeof outcome === 'object') {
        const { taken } = outcome;
        if (taken)
          this.#open.add(
            taken.id,
            { ...taken, caller, operation: 'commitOffsets' },
            request.leaseMs,
          );
        return outcome;
      }
      if (waitMs === 0 && (outcome === 'nothing' || round >= ROUNDS_MIN)) break;
    }
    return undefined;
  }

  async commit(caller: Caller, taken: LeasedOffsetRanges): Promise<void> {
    this.#check(caller, taken);
    if (await this.#commit(caller, taken)) return this.#open.finished(taken.id);
    const message =
      'the group has moved on since this take, or another take has its records now: take again';
    throw new ApiError('INVALID_RECORD_STATE', message);
  }

  #check(caller: Caller, { group, topic }: GroupTopicRef): void {
    this.#deps.access.check(caller, 'commitOffsets', 'group', group);
    this.#deps.access.check(caller, 'commitOffsets', 'topic', topic);
    checkGroupId(group);
  }

  async #round(
    caller: Caller,
    topic: LiveTopic,
    request: TakeGroupRecordsRequest,
  ): Promise<TakenRecords | 'nothing' | 'again'> {
    const { random, timers } = this.#deps;
    const take = {
      group: request.group,
      topic: topic.name,
      topicId: topic.id,
      id: uuidFromBytes(random.bytes(16)),
      temporary: request.temporary,
    };
    const offsets = await this.#progress(take);
    const committed = new Map(offsets.map((at) => [at.partition, at]));
    if (committed.size < topic.partitions.length)
      return this.#initOrResetOffsets(caller, take, topic, committed, request);
    const free = offsets.filter(({ isLeased }) => !isLeased);
    if (free.length === 0) await sleepOrYield(timers, request.waitMs);
    free.push(...free.splice(0, Math.floor(random.float() * free.length)));
    const page = await this.#read(caller, topic, free, request);
    if (page === undefined)
      return this.#initOrResetOffsets(caller, take, topic, committed, request);
    const gap = free
      .map(({ partition, from }) => ({
        topic: topic.name,
        partition,
        from,
        to: page.logStarts.get(partition) ?? from,
      }))
      .find(({ from, to }) => from < to);
    if (gap !== undefined && request.onOutOfRange !== 'earliest') {
      // Another take may have committed the records just before they were deleted.
      const now = (await this.#progress(take)).find(({ partition }) => partition === gap.partition);
      if (now?.from !== gap.from) return 'again';
      const message = stoppedAtGapText(take.group, gap, '"onOutOfRange": "earliest"');
      throw new ApiError('OFFSET_OUT_OF_RANGE', message);
    }
    const read = free
      .map((at) => ({ to: page.positions.get(at.partition)?.offset ?? at.from, ...at }))
      .filter(({ from, to }) => to > from);
    if (read.length === 0) return 'nothing';
    const taken = {
      ...take,
      spans: await this.#acquire({ ...take, spans: read, leaseMs: request.leaseMs }),
    };
    const granted = new Set(taken.spans.map(({ partition }) => partition));
    const records = ownRecords(page.records, take).filter(({ partition }) =>
      granted.has(partition),
    );
    const skipped = taken.spans.flatMap(({ partition, from }) =>
      skippedRange('deleted', partition, from, page.logStarts.get(partition) ?? from),
    );
    // The offsets that were read may hold only transaction markers and aborted records. The client
    // then has nothing to process, so commit those offsets on its behalf.
    if (records.length === 0) {
      if ((await this.#commit(caller, taken)) && skipped.length > 0) return { records, skipped };
    } else if (request.signal.aborted) await this.#acquire({ ...taken, leaseMs: 0 });
    else return { records, taken, skipped };
    return 'again';
  }

  /**
   * Reads from the committed offsets, or from the log's start where those are deleted. The group
   * passes a deleted range only with the take's commit, so a take that is lost names it again.
   * Returns undefined if an offset is still out of range.
   */
  async #read(
    caller: Caller,
    topic: LiveTopic,
    free: readonly CommittedOffsetWithTime[],
    request: TakeGroupRecordsRequest,
  ): Promise<(RecordPage & { readonly logStarts: ReadonlyMap<number, number> }) | undefined> {
    const { pages } = this.#deps;
    const logStarts = new Map<number, number>();
    const read = (): Promise<RecordPage | void> => {
      const positions = new Map(
        free.map(({ partition, from }) => [
          partition,
          { offset: Math.max(from, logStarts.get(partition) ?? 0), leaderEpoch: -1 },
        ]),
      );
      return pages
        .read(caller, { ...request, topic, positions, upTo: 'stable' })
        .catch((error: unknown) => {
          if (!(error instanceof ApiError) || error.code !== 'OFFSET_OUT_OF_RANGE') throw error;
        });
    };
    let page = await read();
    if (page === undefined) {
      for (const { partition, from } of await pages.ranges(
        topic,
        'earliest',
        undefined,
        'committed',
      ))
        logStarts.set(partition, from);
      page = await read();
    }
    return page === undefined ? undefined : { ...page, logStarts };
  }

  /** Initializes or resets the group's offset in each partition whose committed offset is missing or beyond the end. */
  async #initOrResetOffsets(
    caller: Caller,
    take: Omit<LeasedOffsetRanges, 'spans'>,
    topic: LiveTopic,
    committed: ReadonlyMap<number, CommittedOffsetWithTime>,
    { start }: TakeGroupRecordsRequest,
  ): Promise<'again'> {
    const { pages } = this.#deps;
    // `start` applies only if the group has no committed offsets.
    const ranges = await (committed.size === 0
      ? pages.ranges(topic, start ?? 'earliest')
      : pages.ranges(topic, 'earliest', undefined, 'committed'));
    const isUnsaid = start === undefined && committed.size === 0;
    if (isUnsaid && ranges.some(({ from, end }) => from < end)) await this.#refuseIfNew(take);
    // An added partition starts at 0, so that its deleted beginning is a gap. In a temporary group,
    // it cannot be told from an idle partition whose offset has expired.
    const isLasting = committed.size > 0 && take.temporary !== true;
    const lastKnown = isLasting ? Math.max(...committed.keys()) : Infinity;
    const spans = ranges.flatMap(({ partition, from, end }) => {
      const to = partition > lastKnown ? 0 : from;
      const at = committed.get(partition) ?? positionWithNoCommittedOffset(partition);
      return at.from < 0 || at.from > end ? [{ to, ...at }] : [];
    });
    await this.#commit(caller, { ...take, spans });
    return 'again';
  }

  async #refuseIfNew({ group, topic }: GroupTopicRef): Promise<void> {
    const request = { group, topics: undefined, ...NO_GROUP_MEMBERSHIP };
    const offsets = await withFailoverRetries(this.#deps, () =>
      this.#deps.groups.call('fetchOffsets', request),
    );
    if (offsets.length > 0) return;
    throw new ApiError(
      'INVALID_REQUEST',
      noStartText(group, topic, (start) => `"start": "${start}"`),
    );
  }
}

/** Defines an inter-broker call that is sent to the coordinator of `request.group`, and retried in a failover. */
export function defineGroupCoordinatorCall<Request extends { readonly group: string }, Response>(
  deps: RetryDeps & Pick<HttpGroupConsumerDeps, 'groups' | 'brokerCalls'>,
  declared: BrokerCallDefinition<Request, Response>,
  handler: (request: Request) => Promise<Response>,
): (request: Request) => Promise<Response> {
  const call = deps.brokerCalls.define(declared, handler);
  return (request) =>
    withFailoverRetries(deps, async () =>
      call((await deps.groups.locate(request.group)).brokerId, request),
    );
}
