/**
 * A redrive sends dead letters back to the partitions that they came from. Each of its transactions
 * writes some letters and commits the read position in the dead-letter topic, so every letter is
 * sent exactly once. A new redrive fences the previous redrive's producer. Discarding letters works
 * the same way, but commits only the position.
 */
import { defined } from '@relevo/base/assert';
import { ApiError } from '@relevo/base/errors';
import { producerEpoch, producerId } from '@relevo/base/ids';
import type { Crc32c } from '@relevo/base/ports';
import { jobCopyHeaders } from '@relevo/client-core/work/job-copy';
import type { JobCopyOffsetLink, FailedRecord } from '@relevo/client-core/work/job-copy';
import { RedriveTargetTopicGuard } from '@relevo/client-core/work/redrive-target-topic-guard';
import type { ClusterImage, LiveTopic } from '@relevo/controller/image';
import { isCompacted } from '@relevo/controller/settings/topic-config';
import type {
  TransactionalOffsetCommit,
  OffsetCommitRefusal,
} from '@relevo/coordination/groups/group-calls';
import type { ClaimedProducerIdentity } from '@relevo/coordination/transactions/transaction-calls';
import { NO_GROUP_MEMBERSHIP } from '@relevo/groups/group-service';
import type { GroupCoordinatorAccess } from '@relevo/node/coordinators/group-host';
import type { InterBrokerCalls } from '@relevo/node/peers/inter-broker-calls';
import { REDRIVE_OFFSET_COMMIT_CALL } from '@relevo/node/peers/calls/groups';
import type { PartitionLeaderCalls } from '@relevo/node/peers/leaders';
import { INTERNAL_CALLER } from '@relevo/services/core/access';
import type { AccessControl } from '@relevo/services/core/access';
import type { Caller } from '@relevo/services/core/caller';
import { withFailoverRetries } from '@relevo/services/core/failover-retries';
import type { RetryDeps } from '@relevo/services/core/failover-retries';
import type { QueueAdmin } from '@relevo/queues/services/queue-admin';
import { buildBatch } from '@relevo/services/relay/partition-writes';
import { splitIntoBatches } from '@relevo/services/relay/portions';
import type { ProduceConsumeProxy } from '@relevo/services/relay/produce-consume-proxy';
import type { TransactionService } from '@relevo/transactions/services/transaction-service';
import { defineGroupCoordinatorCall } from '../stateless/http-group-consumer.ts';
import { checkTopicHasPartition } from '../stateless/record-pager.ts';
import type { RecordPager } from '../stateless/record-pager.ts';
import { redriveBacklogs, redriveProgressGroupId } from './redrive-positions.ts';
import type { RedriveBacklog } from './redrive-positions.ts';
import { RedriveBatches } from './redrive-batches.ts';
import type { RedriveSelection, RedriveBatch } from './redrive-batches.ts';
import type { ThrottledPartitionScanner } from './throttled-partition-scanner.ts';

const STEP_RECORDS = 500;
/**
 * Time limit for one request to redrive (resend) dead letters. Once it has passed, the request
 * begins no further transaction.
 */
const REQUEST_MS = 5_000;
const TRANSACTION_MS = 30_000;

export interface RedriveRequest extends RedriveSelection {
  readonly topic: string;
  /** Dead-letter records are resent only to topics that the group consumes, or that are listed here. */
  readonly to?: readonly string[] | undefined;
  readonly discards?: boolean;
  /** For each partition, the offset at which to stop. Partitions beyond the list are left alone. */
  readonly ends?: readonly number[] | undefined;
  readonly limit?: number | undefined;
  readonly execute: boolean;
}

export interface RedriveResult {
  readonly topics: readonly { readonly topic: string; readonly count: number }[];
  readonly withheld?: RedriveResult['topics'];
  readonly isComplete: boolean;
  /** In a preview: for each partition, the offset before which it has counted. */
  readonly ends?: readonly number[];
}

export interface RedriveServiceDeps extends RetryDeps {
  readonly image: () => ClusterImage;
  readonly crc32c: Crc32c;
  readonly access: AccessControl;
  readonly pages: RecordPager;
  readonly scanner: ThrottledPartitionScanner;
  readonly relay: ProduceConsumeProxy;
  readonly leaders: PartitionLeaderCalls;
  readonly groups: GroupCoordinatorAccess;
  readonly queues: QueueAdmin;
  readonly transactions: TransactionService;
  readonly brokerCalls: InterBrokerCalls;
}

export class RedriveService {
  readonly #deps: RedriveServiceDeps;
  /** The latest redrive (resend of dead letters) per transactional id. The next one waits for this promise. */
  readonly #latest = new Map<string, Promise<unknown>>();
  readonly #commitPosition: (
    commit: TransactionalOffsetCommit,
  ) => Promise<readonly OffsetCommitRefusal[]>;

  constructor(deps: RedriveServiceDeps) {
    this.#deps = deps;
    this.#commitPosition = defineGroupCoordinatorCall(deps, REDRIVE_OFFSET_COMMIT_CALL, (commit) =>
      deps.transactions.commitOffsets(INTERNAL_CALLER, commit, {
        transactionalId: commit.group,
        adds: true,
      }),
    );
  }

  async run(caller: Caller, request: RedriveRequest): Promise<RedriveResult> {
    const { access, pages } = this.#deps;
    const topic = await pages.open(caller, request.topic);
    for (const { partition } of request.letters ?? []) checkTopicHasPartition(topic, partition);
    if (!request.execute) return this.#processInChunks(topic, request);
    const id = redriveProgressGroupId(topic, request.group);
    access.check(caller, 'commitOffsets', 'transactionalId', id);
    access.check(caller, 'commitOffsets', 'group', id);
    const progress = { settled: 0 };
    return access.audited(
      caller,
      request.discards === true ? 'discardDeadLetters' : 'redrive',
      request,
      this.#serialized(id, () => this.#execute(caller, topic, request, progress))
        .catch(explain)
        .catch((cause: unknown) => {
          throw withProgress(cause, request, progress.settled);
        }),
    );
  }

  /**
   * Runs redrives (resends of dead letters) that use the same transactional id one after the other
   * on this broker. Run concurrently, they would fence each other.
   */
  async #serialized(id: string, work: () => Promise<RedriveResult>): Promise<RedriveResult> {
    const { clock } = this.#deps;
    const untilMs = clock.monotonicMs() + TRANSACTION_MS;
    const outcome = Promise.allSettled([this.#latest.get(id)]).then(() => {
      if (clock.monotonicMs() < untilMs) return work();
      throw new ApiError('THROTTLED', 'other redrives are under way: try again later');
    });
    this.#latest.set(id, outcome);
    try {
      return await outcome;
    } finally {
      if (this.#latest.get(id) === outcome) this.#latest.delete(id);
    }
  }

  async #execute(
    caller: Caller,
    topic: LiveTopic,
    request: RedriveRequest,
    progress: { settled: number },
  ): Promise<RedriveResult> {
    const { transactions, queues } = this.#deps;
    const transactionalId = redriveProgressGroupId(topic, request.group);
    const init = {
      transactionalId,
      timeoutMs: Math.min(TRANSACTION_MS, transactions.defaultTimeoutMs),
      current: undefined,
    };
    let producer = await withFailoverRetries(this.#deps, () =>
      transactions.initProducer(caller, init, 'any'),
    );
    const end = async (result: 'commit' | 'abort'): Promise<void> => {
      producer = await withFailoverRetries(this.#deps, () =>
        transactions.end(caller, { ...producer, transactionalId, result, version: 2 }, 'any'),
      );
    };
    const redriven = await this.#processInChunks(
      topic,
      request,
      async (step, { scan, position }) => {
        const links: JobCopyOffsetLink[] = [];
        try {
          // Add the redrive's progress to the transaction first, as an offset commit. If the
          // coordinator refuses the commit as too large, no record has been written yet.
          const offsets = [
            {
              topic: topic.name,
              partition: scan.partition,
              leaderEpoch: -1,
              ...position.toCommit(),
            },
          ];
          const [refusal] = await this.#commitPosition({
            ...NO_GROUP_MEMBERSHIP,
            group: transactionalId,
            producer,
            offsets,
            retentionMs: Number.MAX_SAFE_INTEGER,
            isAnonymous: false,
          });
          if (refusal !== undefined) throw new ApiError(refusal.code, refusal.message);
          if (request.discards !== true)
            for (const [name, records] of step)
              links.push(
                ...(await this.#write(caller, { ...producer, transactionalId }, name, records)),
              );
          await withFailoverRetries(this.#deps, () =>
            queues.copies.link(request.group, links, false),
          );
        } catch (error) {
          // If the abort fails too, the transaction's timeout aborts it.
          await Promise.allSettled([end('abort')]);
          throw error;
        }
        await end('commit');
        for (const { length } of step.values()) progress.settled += length;
        // If this fails, the links stay open, and whoever follows one completes it.
        await Promise.allSettled([queues.copies.link(request.group, links, true)]);
      },
    );
    // Read the redrive's committed offsets, only because that read waits for the last transaction's
    // commit marker. The next summary of dead letters then reflects this redrive.
    await this.#backlogs(topic, request);
    return redriven;
  }

  /**
   * Reads the dead letters to resend in chunks, and passes each chunk to `write`. Without `write`,
   * it only counts them. It stops at the present ends of the dead-letter partitions, so records
   * that fail again wait for the next redrive.
   */
  async #processInChunks(
    topic: LiveTopic,
    request: RedriveRequest,
    write?: (step: RedriveBatch, backlog: RedriveBacklog) => Promise<void>,
  ): Promise<RedriveResult> {
    const { clock, scanner } = this.#deps;
    const backlogs = await this.#backlogs(topic, request);
    const targets = await withFailoverRetries(this.#deps, () => this.#targets(request));
    const untilMs = clock.monotonicMs() + REQUEST_MS;
    let left = request.limit ?? Infinity;
    let isComplete = true;
    for (const backlog of backlogs) {
      const steps = new RedriveBatches(backlog, request, targets);
      while (!steps.isDone && left > 0 && clock.monotonicMs() < untilMs) {
        const { hasMarks } = backlog.position;
        const limit = Math.min(left, write ? STEP_RECORDS : Infinity);
        const step = await steps.next(scanner, { limit, untilMs });
        // Skip the transaction if there is nothing to resend and no progress to save. It would
        // commit an offset, even if the request has merely misspelt the group's name.
        if (step.size > 0 || !steps.isDone || hasMarks) await write?.(step, backlog);
        for (const { length } of step.values()) left -= length;
      }
      isComplete &&= steps.isDone;
    }
    const ends = backlogs.map(({ scan }) => scan.to);
    return { ...targets.counts, isComplete, ...(write === undefined && { ends }) };
  }

  async #targets({ group, discards, to = [] }: RedriveRequest): Promise<RedriveTargetTopicGuard> {
    const { access, queues, groups } = this.#deps;
    if (discards === true || access.mode !== 'enforce') return new RedriveTargetTopicGuard('all');
    if (group === '') return new RedriveTargetTopicGuard(to);
    const ofQueue = await queues.offsets(INTERNAL_CALLER, group);
    const read =
      ofQueue.length > 0
        ? ofQueue
        : await groups.call('fetchOffsets', { ...NO_GROUP_MEMBERSHIP, group, topics: undefined });
    return new RedriveTargetTopicGuard([...read.map(({ topic }) => topic), ...to]);
  }

  async #write(
    caller: Caller,
    writer: ClaimedProducerIdentity,
    name: string,
    jobs: readonly FailedRecord[],
  ): Promise<JobCopyOffsetLink[]> {
    const { access, relay, leaders, scanner, crc32c } = this.#deps;
    access.check(caller, 'produce', 'topic', name);
    const topic = await relay.producer.topic(name);
    const identity = {
      producerId: producerId(writer.producerId),
      producerEpoch: producerEpoch(writer.producerEpoch),
      isTransactional: true,
    } as const;
    const sequences = new Map<number, number>();
    const layout = relay.producer.layoutOf(topic);
    const target = { isCompacted: isCompacted(relay.producer.settingsOf(name)) };
    const records = jobs.map((job) => ({ ...job, headers: jobCopyHeaders(job, target) }));
    const links: JobCopyOffsetLink[] = [];
    for (const portion of splitIntoBatches(name, records, layout)) {
      const at = { topicId: topic.id, partition: portion.partition };
      const baseSequence = sequences.get(at.partition) ?? 0;
      sequences.set(at.partition, baseSequence + portion.records.length);
      const baseOffset = await withFailoverRetries(this.#deps, async () => {
        const batch = buildBatch([portion], { ...identity, baseSequence }, crc32c);
        const answer = await leaders.append(scanner.leaderOf(at), {
          ...at,
          batch,
          acks: -1,
          timeoutMs: REQUEST_MS,
          transactionalId: writer.transactionalId,
        });
        if (answer.kind === 'refused') throw new ApiError(answer.code, answer.message);
        return answer.baseOffset;
      });
      for (const [nth, { index }] of portion.records.entries()) {
        const { partition, offset } = defined(jobs[index], 'the job of a copy');
        links.push({ topic: name, partition, offset, copyOffset: baseOffset + nth });
      }
    }
    return links;
  }

  async #backlogs(
    topic: LiveTopic,
    { group, execute, ends }: RedriveRequest,
  ): Promise<RedriveBacklog[]> {
    const backlogs = await withFailoverRetries(this.#deps, () =>
      redriveBacklogs(this.#deps, topic, group, { requireStable: execute }),
    );
    if (ends === undefined) return backlogs;
    return backlogs.map(({ position, scan }) => ({
      position,
      scan: { ...scan, end: Math.min(scan.end, ends[scan.partition] ?? 0) },
    }));
  }
}

/** Adds to the error of a redrive what its earlier transactions have done, because that stays done. */
function withProgress(cause: unknown, { discards }: RedriveRequest, settled: number): unknown {
  if (settled === 0 || !(cause instanceof ApiError)) return cause;
  const letters = settled === 1 ? '1 dead letter was' : `${settled} dead letters were`;
  const done = `before that, ${letters} ${discards === true ? 'discarded' : 'sent back'}`;
  return new ApiError(cause.code, `${cause.message}; ${done}`, { cause });
}

function explain(cause: unknown): never {
  if (!(cause instanceof ApiError)) throw cause;
  if (cause.code === 'OFFSET_METADATA_TOO_LARGE')
    throw new ApiError(
      cause.code,
      'too many dead letters of this partition were retried or discarded out of order: deal with the oldest ones first, or raise offset.metadata.max.bytes',
      { cause },
    );
  if (!['PRODUCER_FENCED', 'INVALID_PRODUCER_EPOCH'].includes(cause.code)) throw cause;
  throw new ApiError(
    cause.code,
    'another redrive, retry or discard has begun: repeat this request afterwards, which sends no job twice',
    { cause },
  );
}
