/**
 * Retries one failed job, by writing a copy of it to its partition. A job gets only one copy:
 *
 * - If the job has a dead letter, the retry is a redrive of that letter. So it shares the position
 *   and the fencing of all other redrives, and the letter no longer counts as waiting.
 * - Otherwise no redrive can copy the job. The retry is then a send whose idempotency key is the job.
 *
 * Both end with a link from the job to the copy (`retried-job-copy-tracker.ts`), by which a repeat is answered.
 */
import { defined } from '@relevo/base/assert';
import { ApiError } from '@relevo/base/errors';
import type { ErrorCode } from '@relevo/base/errors';
import { partitionName } from '@relevo/base/ids';
import { parseDeadLetterHeaders } from '@relevo/client-core/work/dead-letter';
import { jobCopyHeaders } from '@relevo/client-core/work/job-copy';
import { isCompacted } from '@relevo/controller/settings/topic-config';
import { shownJobState } from '@relevo/coordination/shares/share-types';
import type { MetadataFreshness } from '@relevo/node/lifecycle/metadata-freshness';
import type { PeekedJob } from '@relevo/node/peers/calls/queues';
import type { ConsumedRecord } from '@relevo/node/peers/calls/records';
import { deadLetterTopicOfSettings } from '@relevo/queues/services/queue-checks';
import type { BrokerShareGroupApi } from '@relevo/queues/shares/share-io';
import { INTERNAL_CALLER } from '@relevo/services/core/access';
import type { Caller } from '@relevo/services/core/caller';
import { withFailoverRetries } from '@relevo/services/core/failover-retries';
import type { PartitionAddress } from '@relevo/services/core/topic-metadata-service';
import type { IdempotentSends } from '@relevo/services/relay/idempotent-sends';
import { hiddenDeadLettersWarning } from './redrive-positions.ts';
import type { RedriveService, RedriveServiceDeps } from './redrives.ts';

/** A dead letter is written just before its job finishes. The search for it starts this long before. */
const LETTER_LEAD_MS = 2_000;
const SEARCH_MS = 10_000;
/** The errors of a redrive that another one has interrupted. */
const INTERRUPTED: readonly ErrorCode[] = [
  'PRODUCER_FENCED',
  'INVALID_PRODUCER_EPOCH',
  'INVALID_TXN_STATE',
  'TRANSACTION_ABORTABLE',
];

interface Place {
  readonly topic: string;
  readonly partition: number;
  readonly offset: number;
}

interface Retry extends Place {
  readonly group: string;
}

/** See `RetryJobResponse` in `queue_admin.proto`. */
interface Copy extends Omit<Place, 'topic'> {
  readonly isRepeat: boolean;
}

export interface JobRetriesDeps extends RedriveServiceDeps {
  readonly freshness: Pick<MetadataFreshness, 'untilCurrent'>;
  readonly shares: Pick<BrokerShareGroupApi, 'status' | 'peek'>;
  readonly keyedSends: IdempotentSends;
  readonly redrives: RedriveService;
}

export class JobRetries {
  readonly #deps: JobRetriesDeps;

  constructor(deps: JobRetriesDeps) {
    this.#deps = deps;
  }

  async retry(caller: Caller, { group, topic, partition, offset }: Retry): Promise<Copy> {
    const job = { group, topic, partition, offset };
    const at = await this.#deps.queues.admitRetry(caller, job);
    const copy = withFailoverRetries(this.#deps, () => this.#attempt(caller, job, at));
    return this.#deps.access.audited(caller, 'retryJob', job, copy);
  }

  async #attempt(caller: Caller, job: Retry, at: PartitionAddress): Promise<Copy> {
    const { shares, queues } = this.#deps;
    const { group, partition, offset } = job;
    const look = async (): Promise<[PeekedJob, number | 'open' | undefined]> => {
      const status = { ...(await shares.status(group, at, offset)), offset };
      return [status, await queues.copies.copyOf(group, at, status)];
    };
    const [status, earlier] = await look();
    if (typeof earlier === 'number') return { partition, offset: earlier, isRepeat: true };
    if (status.isCancelled || (status.state !== 'failed' && status.state !== 'done'))
      throw notFailed(job, status);
    // Only a finished job has a time, and is sure to get no further dead letter.
    if (status.finishedAtMs === undefined) {
      const [unfinished] = await shares.peek(group, at, 1, { from: offset });
      if (unfinished?.offset === offset) throw busy(job, 'its dead letter is not written yet');
    }
    const name = await this.#deadLetterTopicOf(group);
    const letter =
      name === undefined
        ? undefined
        : await this.#findLetter(caller, job, name, status.finishedAtMs);
    if (letter === undefined && earlier === undefined) {
      if (status.state !== 'failed') throw notFailed(job, status);
      return this.#sendCopy(job, at);
    }
    const isSent = letter !== undefined && (await this.#redrive(caller, job, letter));
    const [, copy] = await look();
    if (typeof copy === 'number') return { partition, offset: copy, isRepeat: !isSent };
    if (copy === 'open' || letter === undefined) throw busy(job, 'a redrive is copying it');
    const message = `the dead letter of ${nameOf(job)} was discarded or already sent back: to run the job again, send it as a new one`;
    throw new ApiError('INVALID_RECORD_STATE', message);
  }

  /** Returns false if the dead letter was already sent back or discarded. */
  async #redrive(caller: Caller, job: Retry, letter: Place): Promise<boolean> {
    const request = { group: job.group, topic: letter.topic, letters: [letter], execute: true };
    try {
      const { topics, isComplete } = await this.#deps.redrives.run(caller, request);
      if (!isComplete && topics.length === 0) throw busy(job, 'its dead letter was not reached');
      return topics.length > 0;
    } catch (error) {
      const isInterrupted = error instanceof ApiError && INTERRUPTED.includes(error.code);
      throw isInterrupted ? busy(job, 'other redrives or retries interrupt this one') : error;
    }
  }

  async #deadLetterTopicOf(group: string): Promise<string | undefined> {
    const { image, freshness } = this.#deps;
    await freshness.untilCurrent();
    const name = deadLetterTopicOfSettings(image().groupSettings.get(group) ?? new Map());
    return image().topicsByName.has(name) ? name : undefined;
  }

  /** Searches the dead-letter topic `name`. Returns undefined only if the job's letter is surely not there. */
  async #findLetter(
    caller: Caller,
    job: Retry,
    name: string,
    failedMs = 0,
  ): Promise<Place | undefined> {
    const { pages, scanner, clock } = this.#deps;
    const topic = await pages.open(caller, name);
    const written = await pages.ranges(topic, 'latest', undefined, 'committed');
    const since = { timestampMs: Math.max(0, failedMs - LETTER_LEAD_MS) };
    const likely = await pages.ranges(topic, since, [job.partition % topic.partitions.length]);
    const scans = [...likely, ...(await pages.ranges(topic, 'earliest'))].map((range) => ({
      ...range,
      topicId: topic.id,
      to: range.from,
      bytes: 0,
    }));
    const found: Place[] = [];
    const visit = (record: ConsumedRecord): boolean => {
      const letter = parseDeadLetterHeaders(record);
      if (letter?.group !== job.group || nameOf(letter) !== nameOf(job)) return true;
      found.push({ topic: name, partition: record.partition, offset: record.offset });
      return false;
    };
    const untilMs = clock.monotonicMs() + SEARCH_MS;
    for (const scan of scans) if (!(await scanner.scan(scan, { untilMs, visit }))) break;
    if (found.length > 0) return found[0];
    if (scans.some(({ to, end }) => to < end)) {
      const message = `"${name}" is too large to find the dead letter of ${nameOf(job)}: retry it from the list of dead letters, or redrive the queue`;
      throw new ApiError('POLICY_VIOLATION', message);
    }
    const hidden = hiddenDeadLettersWarning(scans, written);
    if (hidden !== undefined) throw busy(job, `in "${name}", ${hidden}`);
    return undefined;
  }

  async #sendCopy(job: Retry, at: PartitionAddress): Promise<Copy> {
    const { relay, keyedSends, queues, random } = this.#deps;
    const { group, topic, partition, offset } = job;
    const { key, value, headers } = await this.#recordOf(job, at);
    const target = { isCompacted: isCompacted(relay.producer.settingsOf(topic)) };
    const copy = {
      key,
      value,
      headers: jobCopyHeaders({ ...job, reader: group, key, value, headers }, target),
    };
    // Each user has its own idempotency keys, so the cluster sends. No key of a client has this line break.
    const claim = await keyedSends.claim(INTERNAL_CALLER, {
      topic,
      key: `retry\n${partition} ${offset} ${group}`,
      records: [copy],
      details: { partition, headers: [] },
      source: [],
      sendId: Math.floor(random.float() * Number.MAX_SAFE_INTEGER),
    });
    const { receipts, isRepeat } = await claim.carryOut();
    const copyOffset = defined(receipts[0], 'the receipt of the copy').offset;
    await queues.copies.link(group, [{ topic, partition, offset, copyOffset }], true);
    return { partition, offset: copyOffset, isRepeat };
  }

  async #recordOf(job: Retry, at: PartitionAddress): Promise<ConsumedRecord> {
    const { scanner } = this.#deps;
    try {
      const fetched = await scanner.read(at, job.offset, 'committed');
      const [record] = (await scanner.decode(fetched, job.offset)).records;
      if (record?.offset === job.offset) return record;
      if (fetched.batches.length === 0) throw busy(job, 'its partition has a new leader');
    } catch (error) {
      if (!(error instanceof ApiError) || error.code !== 'OFFSET_OUT_OF_RANGE') throw error;
    }
    const message = `the record of ${nameOf(job)} was deleted or compacted, and it has no dead letter: send it as a new job`;
    throw new ApiError('RESOURCE_NOT_FOUND', message);
  }
}

const nameOf = ({ topic, partition, offset }: Place): string =>
  `job ${offset} of ${partitionName(topic, partition)}`;

const busy = (job: Retry, why: string): ApiError =>
  new ApiError(
    'CONCURRENT_TRANSACTIONS',
    `${nameOf(job)} cannot be retried now, because ${why}: try again`,
  );

const ADVICE: Readonly<Record<string, string>> = {
  unknown: "check the queue's name and the receipt",
  done: 'the queue knows of no failure, and has no dead letter for it',
  forgotten: 'it may have succeeded or been retried; to run it again, send it as a new job',
};

function notFailed(job: Retry, status: PeekedJob): ApiError {
  const state = status.isCancelled ? 'cancelled' : shownJobState(status);
  const advice = ADVICE[state] ?? 'only a failed job can be retried';
  const message = `${nameOf(job)} is ${state} in queue "${job.group}": ${advice}`;
  return new ApiError('INVALID_RECORD_STATE', message);
}
