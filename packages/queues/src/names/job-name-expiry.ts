/**
 * Deletes a name when its job has been found finished twice, with the retention time in between.
 * The first finding is kept only in memory, so a new coordinator begins that time again.
 */
import { errorMessageOf } from '@relevo/base/errors';
import { uuid } from '@relevo/base/ids';
import type { InjectableIoPorts } from '@relevo/base/ports';
import { nextTurn } from '@relevo/base/sleep';
import type { ClusterImage, LiveTopic } from '@relevo/controller/image';
import type { StoredJobNames } from '@relevo/coordination/idempotency/name-shard';
import type { JobStatus } from '@relevo/coordination/shares/share-types';
import { EARLIEST_TIMESTAMP } from '@relevo/groups/log-offset-lookup';
import type { LogOffsetLookup } from '@relevo/groups/log-offset-lookup';
import { latestWrittenJob, jobNameUnlessLostInFailover } from './job-name.ts';
import type { JobNameEntry } from './job-name.ts';
import { parseJobNameEntry } from './job-name-store.ts';
import type { JobNameStore } from './job-name-store.ts';
import type { CrossQueueJobLookup } from './cross-queue-job-lookup.ts';

const NAMES_PER_STEP = 500;

export interface JobNameExpiryDeps extends Pick<InjectableIoPorts, 'clock' | 'timers' | 'logger'> {
  readonly image: () => ClusterImage;
  readonly names: JobNameStore;
  readonly topicQueues: CrossQueueJobLookup;
  readonly offsets: LogOffsetLookup;
}

interface Candidate {
  readonly key: string;
  readonly entry: object;
  readonly name: JobNameEntry;
}

export class JobNameExpiry {
  readonly #retentionMs: number;
  readonly #deps: JobNameExpiryDeps;
  readonly #sweeping = new WeakSet<StoredJobNames>();
  /** For each entry of a name whose job was found finished: the monotonic time at which it may go. */
  readonly #expiresMs = new WeakMap<object, number>();

  constructor(retentionMs: number, deps: JobNameExpiryDeps) {
    this.#retentionMs = retentionMs;
    this.#deps = deps;
  }

  /** Looks at each name once, unless that is under way already. It never rejects. */
  async sweep(stored: StoredJobNames): Promise<void> {
    const { clock, timers, logger } = this.#deps;
    if (this.#sweeping.has(stored)) return;
    this.#sweeping.add(stored);
    const keys = [...stored.keys()];
    const failedTopics = new Set<string>();
    for (let from = 0; from < keys.length; from += NAMES_PER_STEP) {
      const due = keys.slice(from, from + NAMES_PER_STEP).flatMap((key) => {
        const entry = stored.get(key);
        if (!entry || (this.#expiresMs.get(entry) ?? 0) > clock.monotonicMs()) return [];
        const name = parseJobNameEntry(entry.value);
        return name && !failedTopics.has(name.topicId) ? { key, entry, name } : [];
      });
      for (const topicId of new Set(due.map(({ name }) => name.topicId))) {
        const own = due.filter(({ name }) => name.topicId === topicId);
        await this.#check(topicId, own).catch((error: unknown) => {
          failedTopics.add(topicId);
          logger.debug('names of jobs are kept for now', { topicId, why: errorMessageOf(error) });
        });
      }
      await nextTurn(timers);
    }
    this.#sweeping.delete(stored);
  }

  async #check(topicId: string, all: readonly Candidate[]): Promise<void> {
    const { image, clock, names } = this.#deps;
    const topic = image().topicsById.get(uuid(topicId));
    // A deleted topic keeps its names for as long as the deletion can be undone.
    if (topic === undefined && image().storedTopics.has(uuid(topicId))) return;
    const areNeeded = topic === undefined ? [] : await this.#areNeeded(topic, all);
    const deletions = all.map(async ({ key, entry, name }, at) => {
      if (areNeeded[at] === true) this.#expiresMs.delete(entry);
      else if (this.#expiresMs.has(entry)) await names.swap({ key }, name, undefined);
      else this.#expiresMs.set(entry, clock.monotonicMs() + this.#retentionMs);
    });
    await Promise.all(deletions);
  }

  async #areNeeded(topic: LiveTopic, all: readonly Candidate[]): Promise<boolean[]> {
    const { names, topicQueues, offsets } = this.#deps;
    const jobs = await Promise.all(
      all.map(async ({ key, name: stored }) => {
        const name = jobNameUnlessLostInFailover(topic, stored);
        // A sender may have died after its write.
        return latestWrittenJob(
          name && !name.plan.written ? await names.probe({ topic, key }, name) : name,
        );
      }),
    );
    const starts = new Map<number, number>();
    for (const partition of new Set(jobs.flatMap((job) => job?.partition ?? [])))
      starts.set(partition, await offsets.find(topic.name, partition, EARLIEST_TIMESTAMP));
    const inLog = jobs.flatMap((job) =>
      job && job.offset >= (starts.get(job.partition) ?? 0) ? job : [],
    );
    const statuses = await topicQueues.statuses(topic, inLog);
    return jobs.map((job) => {
      const inQueues = job && statuses.get(job);
      // Without any queue, the job waits for the first one.
      return inQueues !== undefined && (inQueues.length === 0 || !inQueues.every(isOver));
    });
  }
}

/** A failed job can be retried by its name for as long as its error and its attempts are stored. */
const isOver = ({ state, deliveryCount }: JobStatus): boolean =>
  state === 'done' || state === 'accepted' || (state === 'failed' && deliveryCount === 0);
