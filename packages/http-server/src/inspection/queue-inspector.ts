/** Looks at whole queues, across their topics and partitions. A part that cannot be read does not hide the others. */
import { ApiError, ignoreApiError } from '@relevo/base/errors';
import { partitionName } from '@relevo/base/ids';
import type { Timers } from '@relevo/base/ports';
import { summarizeQueue, type QueueSummary } from '@relevo/domain/queue-summary';
import type { ValidatedHttpRouteInput } from '@relevo/http-api/api';
import type { PeekedJob } from '@relevo/node/peers/calls/queues';
import type { SingleJobService } from '@relevo/queues/names/job-calls';
import type { QueueAdmin } from '@relevo/queues/services/queue-admin';
import type { AccessControl } from '@relevo/services/core/access';
import type { Caller } from '@relevo/services/core/caller';
import { forEachWithin } from './for-each-within.ts';

/** The time allows for a leader that is down, which delays a description by 3 s. */
const SUMMARIES = { ms: 5_000, concurrency: 20 };

type JobQuery = ValidatedHttpRouteInput<'peekJobs'>;
type Place = Readonly<{ topic: string; partition: number }>;
export type ListedJob = PeekedJob & Place;

export interface QueueInspectorDeps {
  readonly timers: Timers;
  readonly access: AccessControl;
  readonly queues: QueueAdmin;
  readonly jobCalls: SingleJobService;
}

export class QueueInspector {
  readonly #deps: QueueInspectorDeps;

  constructor(deps: QueueInspectorDeps) {
    this.#deps = deps;
  }

  /** Leaves out the queues that the caller may not describe, or that do not answer in time. */
  async summaries(caller: Caller, names: readonly string[]): Promise<Map<string, QueueSummary>> {
    const { timers, access, queues } = this.#deps;
    const summaries = new Map<string, QueueSummary>();
    await forEachWithin(names, { timers, ...SUMMARIES }, async (name) => {
      if (!access.allows(caller, 'describeGroup', 'group', name)) return;
      const queue = await queues.describe(caller, name).catch(ignoreApiError);
      if (queue) summaries.set(name, summarizeQueue({ ...queue, workers: queue.members }));
    });
    return summaries;
  }

  /** Counts the failed and deleted jobs. Returns undefined if the caller may not, or nobody answers. */
  async failedCount(caller: Caller, group: string): Promise<number | undefined> {
    const { access, queues } = this.#deps;
    if (!access.allows(caller, 'peekJobs', 'group', group)) return undefined;
    return (await queues.failed(caller, { group, skip: 0, limit: 1 }).catch(ignoreApiError))?.total;
  }

  /** Returns jobs by topic, partition and offset, and adds to `gaps` what it could not read. */
  async jobs(caller: Caller, query: JobQuery, gaps: string[]): Promise<ListedJob[]> {
    const { access, queues, jobCalls } = this.#deps;
    const { queue: group, topic: only, partition, jobId } = query;
    if (only !== undefined && partition !== undefined)
      return this.#peek(caller, query, { topic: only, partition });
    access.check(caller, 'peekJobs', 'group', group);
    const { partitions } = await queues.describe(caller, group);
    const topics = new Set(partitions.map(({ topic }) => topic));
    for (const topic of topics) {
      if (access.allows(caller, 'peekJobs', 'topic', topic)) continue;
      topics.delete(topic);
      gaps.push(`${topic}: you may not read this topic`);
    }
    if (jobId === undefined)
      return this.#peekEach(
        caller,
        query,
        partitions.filter(({ topic }) => topics.has(topic)),
        gaps,
      );
    const named = [...topics].map(async (topic) => {
      try {
        const name = { group, topic, partition: 0, offset: -1, jobId };
        return [{ ...(await jobCalls.job(caller, name)), topic }];
      } catch (error) {
        const isAbsent = error instanceof ApiError && error.code === 'RESOURCE_NOT_FOUND';
        if (!isAbsent) gaps.push(gapText(topic, error));
        return [];
      }
    });
    return (await Promise.all(named)).flat();
  }

  /** The partitions share the limit. What the short ones leave goes to the others in the next round. */
  async #peekEach(
    caller: Caller,
    query: JobQuery,
    places: readonly Place[],
    gaps: string[],
  ): Promise<ListedJob[]> {
    const lists = places.map((at): { at: Place; jobs: ListedJob[] } => ({ at, jobs: [] }));
    const open = [...lists];
    for (let left = query.limit; open.length > 0 && left > 0;) {
      const limit = Math.max(1, Math.floor(left / open.length));
      const round = open.splice(0, left).map(async ({ at, jobs }) => {
        const fromOffset = (jobs.at(-1)?.offset ?? -1) + 1;
        try {
          const more = await this.#peek(caller, { ...query, limit, fromOffset }, at);
          jobs.push(...more);
          left -= more.length;
          return more.length === limit ? [{ at, jobs }] : [];
        } catch (error) {
          gaps.push(gapText(partitionName(at.topic, at.partition), error));
          return [];
        }
      });
      open.push(...(await Promise.all(round)).flat());
    }
    return lists.flatMap(({ jobs }) => jobs);
  }

  async #peek(caller: Caller, query: JobQuery, { topic, partition }: Place): Promise<ListedJob[]> {
    const request = { ...query, group: query.queue, topic, partition };
    const jobs = await this.#deps.queues.peek(caller, request);
    return jobs.map((job) => ({ ...job, topic, partition }));
  }
}

/** Says why a topic or partition could not be read. An error that is a bug is thrown again. */
export function gapText(place: string, error: unknown): string {
  if (!(error instanceof ApiError)) throw error;
  return error.message.startsWith(place) ? error.message : `${place}: ${error.message}`;
}
