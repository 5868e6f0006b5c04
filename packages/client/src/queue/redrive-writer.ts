/**
 * Resends dead letters ("redrive") and commits their offsets in one transaction. The group and the
 * transactional id are both `QUEUE.redrive`, so a new redrive fences one that is still running.
 * The queue is told where the copies are, before and after the commit (see the brokers' `retried-job-copy-tracker.ts`).
 */
import { BATCH_BYTES_MAX } from '@relevo/base/limits';
import { jobCopyHeaders } from '@relevo/client-core/work/job-copy';
import type { JobCopyOffsetLink, FailedRecord } from '@relevo/client-core/work/job-copy';
import { redriveTransactionalAndGroupId } from '@relevo/client-core/work/redrive-id';
import { GROUPS_TOPIC } from '@relevo/domain/groups-topic';
import { COPY_HEADERS_BYTES_MAX } from '@relevo/record/job-copies';
import { GroupsService, committedOffset } from '@relevo/rpc/gen/client/groups';
import { QueueAdminService } from '@relevo/rpc/gen/client/queue-admin';
import { RelevoError, abortedError } from '@relevo/client-connection/errors';
import type { AdminCallOptions } from '../admin-options.ts';
import { ClientMetricCounters } from '../figures.ts';
import type { GroupsAdminRpcCall } from '../groups-admin.ts';
import { CoarseClock } from '../producer/coarse-clock.ts';
import { RecordPreparer } from '../producer/prepared-record.ts';
import { producerSettings } from '../producer/producer-options.ts';
import type { ProducerRecord } from '../producer/producer-options.ts';
import { callCoordinator } from '../transactions/coordinator-call.ts';
import { createTransactionHandle } from '../transactions/transaction-calls.ts';
import { TransactionRunner } from '../transactions/transaction-runner.ts';
import type { TransactionRunRequest } from '../transactions/transaction-runner.ts';
import { JOB_READ_TIMEOUT_MS } from './job-records.ts';
import type { RecordReadingDeps } from './job-records.ts';
import type { JobReceipt } from './queues-admin-types.ts';

/** If a process dies while resending dead letters, its open transaction blocks consumers for up to this long. */
const TRANSACTION_TIMEOUT_MS = 30_000;
const NO_MEMBER = { memberId: '', memberEpoch: -1, temporary: false };

type Bytes = Uint8Array | null;
export type RedriveDeps = RecordReadingDeps & { readonly call: GroupsAdminRpcCall };

/** The next offset to read in a dead-letter topic. */
interface Position extends JobReceipt {
  /** The metadata of the committed offset. It holds the topic id, to detect a re-created dead-letter topic. */
  readonly metadata: string;
}

export class RedriveWriter {
  readonly #queue: string;
  readonly #group: string;
  readonly #timeoutMs: number;
  readonly #signal: AbortSignal;
  readonly #deps: RedriveDeps;
  readonly #preparer: RecordPreparer<Bytes, Bytes>;
  readonly #transactor: TransactionRunner;
  /** For each topic that has got a copy: whether it is compacted. */
  readonly #compacted = new Map<string, boolean>();

  constructor(
    queue: string,
    { timeoutMs = JOB_READ_TIMEOUT_MS, signal }: AdminCallOptions,
    deps: RedriveDeps,
  ) {
    this.#queue = queue;
    this.#group = redriveTransactionalAndGroupId(queue);
    this.#timeoutMs = timeoutMs;
    this.#signal = signal ?? new AbortController().signal;
    this.#deps = deps;
    this.#preparer = new RecordPreparer(new CoarseClock(deps.ports.clock), {});
    const producer = {
      ...producerSettings({ deliveryTimeoutMs: timeoutMs }),
      maxRecordBytes: BATCH_BYTES_MAX + COPY_HEADERS_BYTES_MAX,
      compressesOversized: () => true,
    };
    this.#transactor = new TransactionRunner(
      {
        transactionalId: this.#group,
        isRandomId: false,
        timeoutMs: TRANSACTION_TIMEOUT_MS,
        producer,
      },
      { ...deps, figures: new ClientMetricCounters() },
    );
  }

  /** Runs an empty transaction, to fence any other process that is resending this queue's dead letters. */
  fenceOthers(): Promise<void> {
    return this.#transact({ work: () => undefined });
  }

  /** Fetches the committed offsets in the dead-letter topic. With `requireStable`, it waits for open transactions. */
  async positions(requireStable: boolean): Promise<readonly Position[]> {
    const group = this.#group;
    const signal = this.#signal;
    const what = `reading the position of the last redrive of queue "${this.#queue}"`;
    const { offsets } = await callCoordinator(this.#deps, {
      what,
      topic: GROUPS_TOPIC,
      key: group,
      method: GroupsService.fetchOffsets,
      request: { group, ...NO_MEMBER, topics: [], requireStable },
      timeoutMs: this.#timeoutMs,
      signal,
    }).catch((error: unknown) => {
      throw signal.aborted ? abortedError(what, { cause: signal.reason }) : error;
    });
    return offsets;
  }

  async write(jobs: readonly FailedRecord[], position: Position): Promise<void> {
    const copies: ProducerRecord<Bytes, Bytes>[] = [];
    for (const job of jobs) {
      const { topic, partition, key = null, value = null } = job;
      const headers = jobCopyHeaders(job, { isCompacted: await this.#isCompacted(topic) });
      copies.push({
        topic,
        partition,
        key,
        value,
        headers: headers.map((header) => [header.key, header.value ?? null] as const),
      });
    }
    let links: JobCopyOffsetLink[] = [];
    const group = this.#group;
    const commit = {
      group,
      ...NO_MEMBER,
      offsets: [committedOffset(position)],
    };
    await this.#transact({
      work: async (open) => {
        const receipts = await createTransactionHandle(open, this.#preparer).send(copies);
        links = jobs.map(({ topic, partition, offset }, at) => ({
          topic,
          partition,
          offset,
          copyOffset: receipts[at]?.offset ?? -1,
        }));
        await this.#link(links, false);
      },
      offsets: { group, isEmpty: false, isPermanent: true, requests: () => [commit] },
    });
    // If this fails, the links stay open, and whoever follows one completes it.
    await Promise.allSettled([this.#link(links, true)]);
  }

  close(): Promise<void> {
    return this.#transactor.close(0);
  }

  async #link(links: readonly JobCopyOffsetLink[], isCommitted: boolean): Promise<void> {
    if (links.length === 0) return;
    const request = { group: this.#queue, links, isCommitted };
    const what = `telling queue "${this.#queue}" where the copies of its jobs are`;
    const options = { timeoutMs: this.#timeoutMs, signal: this.#signal };
    await this.#deps.call(QueueAdminService.linkCopies, request, what, options);
  }

  async #isCompacted(topic: string): Promise<boolean> {
    const known = this.#compacted.get(topic);
    if (known !== undefined) return known;
    const options = { timeoutMs: this.#timeoutMs, signal: this.#signal };
    // If the topic is missing or forbidden, the write reports that.
    const [found] = await Promise.allSettled([this.#deps.describeTopic(topic, options)]);
    const config = found.status === 'fulfilled' ? found.value.config : [];
    const isCompacted = config.some(
      ({ name, value }) => name === 'cleanup.policy' && value.includes('compact'),
    );
    this.#compacted.set(topic, isCompacted);
    return isCompacted;
  }

  async #transact(request: TransactionRunRequest<unknown>): Promise<void> {
    try {
      await this.#transactor.run({ ...request, signal: this.#signal });
    } catch (cause) {
      if (!(cause instanceof RelevoError) || cause.code !== 'PRODUCER_FENCED') throw cause;
      const message = `another redrive of queue "${this.#queue}" has started, or someone retries or discards a job; run this one again afterwards`;
      throw new RelevoError(cause.code, message, { cause, outcomeUnknown: cause.outcomeUnknown });
    }
  }
}
