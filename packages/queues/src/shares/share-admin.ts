/**
 * Queries and changes of a share group's state that work on any broker. They go to the group's
 * coordinator and to the leaders of its partitions.
 */
import { ApiError, ignoreApiError } from '@relevo/base/errors';
import type { BrokerId } from '@relevo/base/ids';
import type { RpcRoute } from '@relevo/base/ports';
import { SHARE_PARTITIONS_PER_CALL_MAX } from '@relevo/coordination/shares/share-calls';
import type {
  FailedJobCopyLinks,
  ShareCoordinatorCalls,
  SharePartitionId,
} from '@relevo/coordination/shares/share-calls';
import { shownJobState } from '@relevo/coordination/shares/share-types';
import type { JobStatus } from '@relevo/coordination/shares/share-types';
import type { UnfinishedJobs } from '@relevo/coordination/shares/unfinished-jobs';
import { FINISHED_JOB_STATES } from '@relevo/domain/queue-headers';
import { retryWhile } from '@relevo/node/coordinators/retries';
import type { InterBrokerCall, InterBrokerCalls } from '@relevo/node/peers/inter-broker-calls';
import type {
  SharePartitionInspection,
  PeekedJob,
  SharePartitionDescription,
  ShareGroupJobQuery,
} from '@relevo/node/peers/calls/queues';
import {
  INSPECT_SHARE_PARTITION_CALL,
  UNLOAD_SHARE_PARTITION_CALL,
} from '@relevo/node/peers/calls/queues';
import {
  failedJobCopyLocationsRpcRoute,
  sendFailedJobCopyLocations,
} from '@relevo/node/peers/copy-link-calls';
import type {
  LeaderPartitionState,
  PartitionAddress,
  Refusal,
} from '@relevo/replicas/partition-io';
import { groupNameRefusal } from './share-partition-manager.ts';
import type { SharePartitionManager } from './share-partition-manager.ts';
import { leaderOf, findTopicOfPartition } from './partition-leaders.ts';
import { RunningSharePartition } from './running-share-partition.ts';
import type { SharePartitionDeps } from './share-deps.ts';
import type { JobListFilter, SharePartitionStartOffset } from './share-io.ts';

const PEEK_MAX = 1_000;
/** The most jobs whose errors and progress are fetched in one call to the share coordinator. Each can be large. */
const HISTORIES_PER_CALL_MAX = 100;
/** The timeout of a call to a partition leader, and also how long failed calls are retried. */
const RETRY_TIMEOUT_MS = 3_000;
const UNKNOWN_JOB: JobStatus = { state: 'unknown', deliveryCount: 0 };

/** Inspects, resets and deletes the state of share groups. See `BrokerShareGroupApi` for the methods. */
export class ShareAdmin {
  readonly #localId: BrokerId;
  readonly #shares: SharePartitionManager;
  readonly #deps: SharePartitionDeps;
  readonly #brokerCalls: InterBrokerCalls;
  readonly #inspect: InterBrokerCall<ShareGroupJobQuery, SharePartitionInspection>;
  readonly #unload: InterBrokerCall<SharePartitionId, null>;

  constructor(
    localId: BrokerId,
    shares: SharePartitionManager,
    brokerCalls: InterBrokerCalls,
    deps: SharePartitionDeps,
  ) {
    this.#localId = localId;
    this.#shares = shares;
    this.#deps = deps;
    this.#brokerCalls = brokerCalls;
    this.#inspect = brokerCalls.define(
      INSPECT_SHARE_PARTITION_CALL,
      (question: ShareGroupJobQuery) => this.#inspectHere(question),
    );
    this.#unload = brokerCalls.define(UNLOAD_SHARE_PARTITION_CALL, (id: SharePartitionId) => {
      shares.find(id.group, id)?.close();
      return Promise.resolve(null);
    });
  }

  async starts(group: string): Promise<ShareCoordinatorCalls['describe'][1]> {
    return (await this.#hasState()) ? this.#call(group, 'describe', { group }) : [];
  }

  async describe(group: string): Promise<readonly SharePartitionDescription[]> {
    const described = (await this.starts(group)).map(async (start) => {
      const view = await this.#ask(this.#inspect, idOf(group, start)).catch(ignoreApiError);
      const leaderEpoch =
        findTopicOfPartition(this.#deps.image(), start)?.partitions[start.partition]?.leaderEpoch ??
        -1;
      return { ...start, leaderEpoch, lag: -1, held: 0, delayed: 0, ...view?.figures };
    });
    return Promise.all(described);
  }

  async status(group: string, at: PartitionAddress, offset: number): Promise<JobStatus> {
    checkOffset(offset);
    const [job] = await this.#jobs({ ...idOf(group, at), offset });
    return job ?? UNKNOWN_JOB;
  }

  statuses(group: string, at: PartitionAddress, offsets: readonly number[]): Promise<PeekedJob[]> {
    return this.#jobs({ ...idOf(group, at), offsets });
  }

  async cancel(group: string, at: PartitionAddress, offset: number): Promise<JobStatus> {
    checkOffset(offset);
    await this.#call(group, 'admitCancellation', { group });
    const [job] = await this.#jobs({ ...idOf(group, at), offset, cancels: true });
    return job ?? UNKNOWN_JOB;
  }

  failed(query: ShareCoordinatorCalls['failed'][0]): Promise<ShareCoordinatorCalls['failed'][1]> {
    return this.#call(query.group, 'failed', query);
  }

  async peek(
    group: string,
    at: PartitionAddress,
    wanted: number,
    { state, from = 0 }: JobListFilter = {},
  ): Promise<readonly PeekedJob[]> {
    const [id, limit] = [idOf(group, at), Math.min(wanted, PEEK_MAX)];
    const isDeleted = state === 'deleted';
    const finished = isDeleted ? 'failed' : FINISHED_JOB_STATES.find((one) => one === state);
    if (finished === undefined) {
      return this.#jobs({ ...id, limit, from, state });
    }
    if (!(await this.#hasState())) return [];
    // The question also makes the leader store which jobs are deleted.
    const view = await this.#ask(this.#inspect, id).catch(ignoreApiError);
    const { jobs } = await this.failed({
      group,
      topicIds: [at.topicId],
      skip: 0,
      limit,
      only: { partition: at.partition, state: finished, isDeleted, from },
      logStarts: [{ ...id, startOffset: view?.figures?.logStartOffset ?? 0 }],
    });
    const found = await this.#withHistories(
      id,
      jobs.map(({ offset }) => ({ offset, state: 'done', deliveryCount: 0 })),
    );
    // An older coordinator lists failed jobs in place of deleted ones.
    return isDeleted ? found.filter((job) => shownJobState(job) === state) : found;
  }

  async link(links: FailedJobCopyLinks): Promise<void> {
    if (!(await this.#hasState())) return;
    const { coordinators } = this.#deps;
    await this.#withRetries(async () => {
      const { brokerId } = await coordinators.locate(links.group);
      return brokerId === this.#localId
        ? this.#linkHere(links)
        : sendFailedJobCopyLocations(this.#brokerCalls, brokerId, links);
    });
  }

  routes(): RpcRoute[] {
    return [failedJobCopyLocationsRpcRoute((links) => this.#linkHere(links))];
  }

  #linkHere(links: FailedJobCopyLinks): Promise<null> {
    return this.#deps.coordinators.callHere(links.group, 'linkCopies', links);
  }

  async reset(group: string, all: readonly SharePartitionStartOffset[]): Promise<void> {
    throwIfRefused(groupNameRefusal(group));
    for (const { startOffset } of all) checkOffset(startOffset);
    for (let from = 0; from < all.length; from += SHARE_PARTITIONS_PER_CALL_MAX) {
      const starts = all.slice(from, from + SHARE_PARTITIONS_PER_CALL_MAX);
      await this.#call(group, 'reset', { group, starts });
      await this.#unloadAtLeaders(group, starts);
    }
  }

  async delete(group: string, topicIds?: readonly string[]): Promise<void> {
    for (let hasMore = await this.#hasState(); hasMore;) {
      const deleted = await this.#call(group, 'delete', { group, topicIds });
      await this.#unloadAtLeaders(group, deleted);
      hasMore = deleted.length === SHARE_PARTITIONS_PER_CALL_MAX;
    }
  }

  /**
   * Whether `__share_group_state` exists. Queries check this first, so that they do not create it.
   */
  async #hasState(): Promise<boolean> {
    const { coordinators, freshness } = this.#deps;
    if (coordinators.topic === undefined) await freshness.untilCurrent();
    return coordinators.topic !== undefined;
  }

  async #jobs(question: ShareGroupJobQuery): Promise<PeekedJob[]> {
    if (!(await this.#hasState())) return [];
    const { jobs } = await this.#withRetries(() => this.#ask(this.#inspect, question));
    return this.#withHistories(
      idOf(question.group, question),
      jobs,
      question.offsets !== undefined,
    );
  }

  /** Adds what the share coordinator has stored about each job. `marksRunning` sets `isCancelled` for unfinished ones too. */
  async #withHistories(
    id: SharePartitionId,
    jobs: readonly PeekedJob[],
    marksRunning = false,
  ): Promise<PeekedJob[]> {
    const found: PeekedJob[] = [];
    while (found.length < jobs.length) {
      const some = jobs.slice(found.length, found.length + HISTORIES_PER_CALL_MAX);
      const offsets = some.map(({ offset }) => offset);
      const histories = await this.#call(id.group, 'histories', { ...id, offsets });
      for (const [index, job] of some.entries()) {
        const {
          state,
          deliveryCount,
          progress,
          result,
          error,
          isCancelled,
          isDeleted,
          mayHaveFailed,
          finishedAtMs,
          copy,
        } = histories[index] ?? job;
        found.push({
          ...job,
          // A job that was postponed in its first attempt can leave its progress report behind.
          progress: job.state === 'done' ? undefined : progress,
          error,
          copy,
          ...(marksRunning && { isCancelled }),
          ...(job.state === 'done' && {
            state,
            deliveryCount,
            result,
            finishedAtMs,
            isDeleted,
            isCancelled: job.isCancelled ?? isCancelled,
            mayHaveFailed: job.isCancelled === true ? undefined : mayHaveFailed,
          }),
        });
      }
    }
    return found;
  }

  async #inspectHere(question: ShareGroupJobQuery): Promise<SharePartitionInspection> {
    const share = this.#shares.open(question.group, question);
    if (!(share instanceof RunningSharePartition)) throw new ApiError(share.code, share.message);
    const cancelled = question.cancels === true ? question.offset : undefined;
    if (cancelled !== undefined) share.usedByMember();
    throwIfRefused(await share.loaded);
    // This finishes the jobs whose records have just been deleted.
    share.advance();
    const isCancelled = cancelled !== undefined && share.cancel(cancelled);
    const led = this.#deps.partitions.led(question);
    if (share.jobs === undefined || led === undefined) return { jobs: [] };
    const view = viewOf(share.jobs, question, led);
    const { stall } = share;
    // Wait until the state is replicated, so that nobody learns of a change that could be lost.
    throwIfRefused(await share.stored());
    const isForFigures = (question.offset ?? question.offsets ?? question.limit) === undefined;
    if (isForFigures && stall !== undefined && view.figures !== undefined) {
      const key = await share.keyOf(stall.offset);
      return { ...view, figures: { ...view.figures, stall: { ...stall, key } } };
    }
    return isCancelled ? { jobs: view.jobs.map((job) => ({ ...job, isCancelled })) } : view;
  }

  /**
   * Tells the leaders to unload these share partitions after a reset or deletion. A leader that
   * misses this call finds out when it next contacts the share coordinator.
   */
  async #unloadAtLeaders(group: string, partitions: readonly PartitionAddress[]): Promise<void> {
    await Promise.all(
      partitions.map((at) => this.#ask(this.#unload, idOf(group, at)).catch(ignoreApiError)),
    );
  }

  async #ask<Response>(
    call: InterBrokerCall<ShareGroupJobQuery, Response>,
    question: ShareGroupJobQuery,
  ): Promise<Response> {
    return call(leaderOf(this.#deps.image(), question), question, RETRY_TIMEOUT_MS);
  }

  #call<Kind extends keyof ShareCoordinatorCalls>(
    group: string,
    kind: Kind,
    request: ShareCoordinatorCalls[Kind][0],
  ): Promise<ShareCoordinatorCalls[Kind][1]> {
    return this.#withRetries(() => this.#deps.coordinators.call(group, kind, request));
  }

  #withRetries<Result>(call: () => Promise<Result>): Promise<Result> {
    const { clock } = this.#deps;
    const untilMs = clock.monotonicMs() + RETRY_TIMEOUT_MS;
    return retryWhile(this.#deps, () => clock.monotonicMs() < untilMs, call);
  }
}

function viewOf(
  jobs: UnfinishedJobs,
  { offset: asked, offsets: several, limit = 0, from, state }: ShareGroupJobQuery,
  { highWatermark, logStartOffset }: LeaderPartitionState,
): SharePartitionInspection {
  const offsets =
    several ??
    (asked === undefined
      ? jobs.firstOffsets(Math.max(0, limit), highWatermark, from, state)
      : [asked]);
  return {
    figures: {
      startOffset: jobs.startOffset,
      lag: jobs.lag(highWatermark),
      held: jobs.window.counts.acquired,
      delayed: jobs.delayed.count,
      logStartOffset,
    },
    jobs: offsets.map((offset) => ({ offset, ...jobs.statusOf(offset, highWatermark) })),
  };
}

const idOf = (group: string, { topicId, partition }: PartitionAddress): SharePartitionId => ({
  group,
  topicId,
  partition,
});

function checkOffset(offset: number): void {
  if (Number.isSafeInteger(offset) && offset >= 0) return;
  throw new ApiError(
    'INVALID_REQUEST',
    `${offset} is not a valid offset: use a whole number, 0 or greater`,
  );
}

function throwIfRefused(refusal: Refusal | undefined): void {
  if (refusal !== undefined) throw new ApiError(refusal.code, refusal.message);
}
