/** The calls about one job of a queue. They take its receipt, or its name, which they resolve to the receipt first. */
import { ApiError } from '@relevo/base/errors';
import type { PeekedJob } from '@relevo/node/peers/calls/queues';
import { existingTopic } from '@relevo/services/core/access';
import type { TopicLookupDeps } from '@relevo/services/core/access';
import type { Caller } from '@relevo/services/core/caller';
import type { CancelJobResult, QueueAdmin } from '../services/queue-admin.ts';
import { latestWrittenJob, jobNameUnlessLostInFailover } from './job-name.ts';
import type { JobNameEntry } from './job-name.ts';
import type { JobNameKey, JobNameStore, JobNameStoreDeps } from './job-name-store.ts';

/** How often a look-up follows a name whose job is replaced meanwhile. */
const LOOK_UPS_MAX = 20;

interface PlacedJob {
  readonly group: string;
  readonly topic: string;
  readonly partition: number;
  readonly offset: number;
}

/** A job that is asked for by `jobId` alone has the offset -1. */
export interface SingleJobLookup extends PlacedJob {
  readonly jobId?: string | undefined;
}

interface Resolved {
  readonly job: PlacedJob;
  readonly stored?: { readonly at: JobNameKey; readonly name: JobNameEntry };
}

export interface SingleJobServiceDeps extends TopicLookupDeps, Pick<JobNameStoreDeps, 'freshness'> {
  readonly names: JobNameStore;
  readonly queues: QueueAdmin;
}

export class SingleJobService {
  readonly #deps: SingleJobServiceDeps;

  constructor(deps: SingleJobServiceDeps) {
    this.#deps = deps;
  }

  async job(
    caller: Caller,
    asked: SingleJobLookup,
  ): Promise<PeekedJob & { readonly partition: number }> {
    let { job } = await this.#resolve(caller, 'peekJobs', asked);
    for (let lookUp = 1; ; lookUp++) {
      const status = { ...(await this.#deps.queues.job(caller, job)), partition: job.partition };
      if (status.isCancelled !== true || lookUp === LOOK_UPS_MAX) return status;
      // Whoever waits for a name must not take a replacement for a cancellation.
      const { job: next } = await this.#resolve(caller, 'peekJobs', asked);
      if (next.partition === job.partition && next.offset === job.offset) return status;
      job = next;
    }
  }

  /** Returns the place of the job. A name leads to the newest copy. */
  async locate(caller: Caller, asked: SingleJobLookup): Promise<PlacedJob> {
    const { partition, offset } = asked.jobId === undefined ? asked : await this.job(caller, asked);
    return { group: asked.group, topic: asked.topic, partition, offset };
  }

  /** With both a name and a receipt, it cancels the receipt's job, so that a late repeat spares the name's next one. */
  async cancel(caller: Caller, asked: SingleJobLookup): Promise<CancelJobResult> {
    const { queues, names } = this.#deps;
    const { job, stored } = await this.#resolve(caller, 'cancelJobs', asked);
    const meant = asked.offset < 0 ? job : asked;
    const cancellation = await queues.cancel(caller, meant);
    if (stored?.name.plan.written === undefined || cancellation.outcome === 'finished')
      return cancellation;
    const isOfName =
      meant.partition === job.partition &&
      (meant.offset === job.offset || meant.offset === (await queues.job(caller, job)).offset);
    if (isOfName) await names.swap(stored.at, stored.name, { ...stored.name, isCancelled: true });
    return cancellation;
  }

  async #resolve(
    caller: Caller,
    operation: 'peekJobs' | 'cancelJobs',
    { jobId, ...asked }: SingleJobLookup,
  ): Promise<Resolved> {
    if (jobId === undefined) return { job: asked };
    const { access, names, image, freshness } = this.#deps;
    access.check(caller, operation, 'group', asked.group);
    access.check(caller, operation, 'topic', asked.topic);
    if (!image().topicsByName.has(asked.topic)) await freshness.untilCurrent();
    const at = names.keyOf(existingTopic(this.#deps, caller, asked.topic), jobId);
    const name = jobNameUnlessLostInFailover(at.topic, await names.settled(at));
    const { partition, offset } = latestWrittenJob(name) ?? {};
    if (name && partition !== undefined && offset !== undefined)
      return { job: { ...asked, partition, offset }, stored: { at, name } };
    const message = `topic "${asked.topic}" has no job with the jobId ${JSON.stringify(jobId.slice(0, 300))}: none was sent, or it has been finished for longer than share.job.names.retention.ms`;
    throw new ApiError('RESOURCE_NOT_FOUND', message);
  }
}
