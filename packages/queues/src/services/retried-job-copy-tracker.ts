/**
 * Leads from a failed job to its copy, which a retry or a redrive has written to the same partition.
 * The link is a note at the share coordinator, and so cannot be part of a redrive's transaction:
 *
 *     write the copies ──> store open links ──> commit ──> store committed links
 *
 * If a redrive is killed in between, a link stays open. Whoever follows it then asks the log
 * whether the copy was committed. So every committed copy can be found, and no aborted one.
 */
import { ApiError } from '@relevo/base/errors';
import type { JobCopyOffsetLink } from '@relevo/client-core/work/job-copy';
import type { ClusterImage } from '@relevo/controller/image';
import type { MetadataFreshness } from '@relevo/node/lifecycle/metadata-freshness';
import type { PeekedJob } from '@relevo/node/peers/calls/queues';
import type { PartitionLeaderCalls } from '@relevo/node/peers/leaders';
import { ReadBatchFilter } from '@relevo/record/batch-filter';
import { readBatchHeader } from '@relevo/record/batch-header';
import type { PartitionAddress } from '@relevo/replicas/partition-io';
import { leaderOf } from '../shares/partition-leaders.ts';
import type { BrokerShareGroupApi } from '../shares/share-io.ts';

export interface RetriedJobCopyTrackerDeps {
  readonly image: () => ClusterImage;
  readonly freshness: Pick<MetadataFreshness, 'untilCurrent'>;
  readonly shares: Pick<BrokerShareGroupApi, 'status' | 'link'>;
  readonly leaders: PartitionLeaderCalls;
}

export class RetriedJobCopyTracker {
  readonly #deps: RetriedJobCopyTrackerDeps;

  constructor(deps: RetriedJobCopyTrackerDeps) {
    this.#deps = deps;
  }

  /** Returns the status of the job's newest copy, or of the job itself if it has none. */
  async newest(group: string, at: PartitionAddress, first: number): Promise<PeekedJob> {
    // Each copy has a higher offset than its job, so the loop ends.
    for (let offset = first; ;) {
      const job = { ...(await this.#deps.shares.status(group, at, offset)), offset };
      const copy = await this.copyOf(group, at, job);
      if (typeof copy !== 'number') return job;
      offset = copy;
    }
  }

  /** Returns the offset of the job's own copy, or `open` while a transaction hides whether it has one. */
  async copyOf(
    group: string,
    at: PartitionAddress,
    { offset, state, copy }: PeekedJob,
  ): Promise<number | 'open' | undefined> {
    // After a reset, a job can run again although its dead letter is redriven.
    if (copy === undefined || (state !== 'failed' && state !== 'done')) return undefined;
    if (copy.isCommitted) return copy.offset;
    const outcome = await this.#outcomeAt(at, copy.offset);
    if (outcome !== 'committed') return outcome;
    const links = [{ ...at, offset, copyOffset: copy.offset }];
    await this.#deps.shares.link({ group, links, isCommitted: true });
    return copy.offset;
  }

  /** Stores links, if the cluster supports them. A forged dead letter, or one of a re-created topic, can make some void. */
  async link(
    group: string,
    all: readonly JobCopyOffsetLink[],
    isCommitted: boolean,
  ): Promise<void> {
    const { image, freshness, shares } = this.#deps;
    const valid = all.filter(({ offset, copyOffset }) => offset >= 0 && copyOffset > offset);
    if (group === '' || valid.length === 0) return;
    if (valid.some(({ topic }) => !image().topicsByName.has(topic))) await freshness.untilCurrent();
    const links = valid.flatMap(({ topic, ...link }) => {
      const topicId = image().topicsByName.get(topic)?.id;
      return topicId === undefined ? [] : [{ ...link, topicId }];
    });
    await shares.link({ group, links, isCommitted });
  }

  /** Asks the log about the transaction of the record at `offset`. Undefined: it was aborted, or the record is gone. */
  async #outcomeAt(
    at: PartitionAddress,
    offset: number,
  ): Promise<'committed' | 'open' | undefined> {
    const { leaders, image } = this.#deps;
    const [fetched] = await leaders.fetch(leaderOf(image(), at), {
      partitions: [{ ...at, offset, maxBytes: 1, lastEpoch: undefined, damaged: false }],
      upTo: 'stable',
      maxBytes: 1,
      maxWaitMs: 0,
    });
    if (fetched?.kind === 'refused') {
      if (fetched.code === 'OFFSET_OUT_OF_RANGE') return undefined;
      throw new ApiError(fetched.code, fetched.message);
    }
    if (fetched?.kind !== 'records' || fetched.batches.length === 0) return 'open';
    const header = readBatchHeader(fetched.batches);
    const isGone =
      header.baseOffset > offset || new ReadBatchFilter(fetched.aborted).isAborted(header);
    return isGone ? undefined : 'committed';
  }
}
