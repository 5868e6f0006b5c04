/**
 * Finds out what became of one record in its transaction, groups, queues and dead-letter topics.
 * Groups, queues and topics that the caller may not see are left out.
 */
import { ApiError, errorMessageOf } from '@relevo/base/errors';
import { partitionName } from '@relevo/base/ids';
import type { JobStatus } from '@relevo/coordination/shares/share-types';
import type { GroupService } from '@relevo/groups/group-service';
import type { ConsumedRecord } from '@relevo/node/peers/calls/records';
import type { FetchedBatches } from '@relevo/node/peers/leaders';
import { deadLetterTopicOfSettings } from '@relevo/queues/services/queue-checks';
import type { BrokerShareGroupApi } from '@relevo/queues/shares/share-io';
import { ReadBatchFilter } from '@relevo/record/batch-filter';
import { readBatchHeader } from '@relevo/record/batch-header';
import type { TopicLookupDeps } from '@relevo/services/core/access';
import type { Caller } from '@relevo/services/core/caller';
import type { PartitionAddress } from '@relevo/services/core/topic-metadata-service';
import type { TransactionAdmin } from '@relevo/transactions/services/transaction-admin';
import { checkTopicHasPartition } from '../stateless/record-pager.ts';
import type { RecordPager } from '../stateless/record-pager.ts';
import type { DeadLetterReader, FoundDeadLetter } from './dead-letter-reader.ts';
import type { BrokerStatsCollector } from './broker-stats-collector.ts';
import type { ThrottledPartitionScanner } from './throttled-partition-scanner.ts';

export interface RecordOutcomeRequest {
  readonly topic: string;
  readonly partition: number;
  readonly offset: number;
  readonly deadLetterTopic?: string | undefined;
}

export interface RecordOutcome {
  readonly record: ConsumedRecord;
  /**
   * The record's transaction, if any. Its state is `unknown` if the record is not yet visible to
   * read_committed consumers, although its producer has no ongoing transaction.
   */
  readonly transaction:
    | {
        readonly state: 'open' | 'committed' | 'aborted' | 'unknown';
        readonly producerId: number;
        readonly transactionalId: string | undefined;
      }
    | undefined;
  readonly groups: readonly {
    readonly group: string;
    readonly committedOffset: number;
    readonly hasPassed: boolean;
  }[];
  readonly queues: readonly (JobStatus & { readonly queue: string })[];
  readonly deadLetters: readonly FoundDeadLetter[];
  /** Remarks for the user about what could not be found out. */
  readonly notes: readonly string[];
}

export interface RecordOutcomeTracerDeps extends TopicLookupDeps {
  readonly pages: RecordPager;
  readonly scanner: ThrottledPartitionScanner;
  readonly overview: BrokerStatsCollector;
  readonly deadLetters: DeadLetterReader;
  readonly groupService: GroupService;
  readonly shares: Pick<BrokerShareGroupApi, 'status'>;
  readonly transactionAdmin: TransactionAdmin;
}

export class RecordOutcomeTracer {
  readonly #deps: RecordOutcomeTracerDeps;

  constructor(deps: RecordOutcomeTracerDeps) {
    this.#deps = deps;
  }

  async of(caller: Caller, request: RecordOutcomeRequest): Promise<RecordOutcome> {
    const { access, pages, scanner, overview } = this.#deps;
    const { partition, offset } = request;
    const topic = await pages.open(caller, request.topic);
    checkTopicHasPartition(topic, partition);
    const at = { topicId: topic.id, partition };
    const fetched = await scanner.read(at, offset, 'committed').catch((error: unknown) => {
      if (!(error instanceof ApiError) || error.code !== 'OFFSET_OUT_OF_RANGE') throw error;
    });
    const record =
      fetched === undefined ? undefined : (await scanner.decode(fetched, offset)).records[0];
    if (fetched === undefined || record?.offset !== offset) {
      const message = `${partitionName(topic.name, partition)} has no record at offset ${offset}: it is not written yet, was deleted or compacted, or is the marker of a transaction`;
      throw new ApiError('RESOURCE_NOT_FOUND', message);
    }
    const notes: string[] = [];
    const [transaction, { offsets, isComplete }, queues] = await Promise.all([
      this.#transaction(caller, fetched, offset),
      overview.offsetsIn(topic.name),
      this.#queues(caller, at, offset, notes),
    ]);
    if (!isComplete) notes.push('A broker did not answer, so groups and queues may be missing.');
    if (queues.some(({ state }) => state === 'done'))
      notes.push(
        'A queue keeps the attempts of a finished job only with its result or its error, and for a limited time.',
      );
    const groups = offsets
      .filter(
        (one) =>
          one.partition === partition && access.allows(caller, 'describeGroup', 'group', one.group),
      )
      .map(({ group, offset: committedOffset }) => ({
        group,
        committedOffset,
        hasPassed: committedOffset > offset,
      }))
      .sort((a, b) => (a.group < b.group ? -1 : 1));
    return {
      record,
      transaction,
      groups,
      queues,
      deadLetters: await this.#deadLetters(caller, request, queues, notes),
      notes,
    };
  }

  async #transaction(
    caller: Caller,
    fetched: FetchedBatches,
    offset: number,
  ): Promise<RecordOutcome['transaction']> {
    const { scanner, transactionAdmin } = this.#deps;
    const header = readBatchHeader(fetched.batches);
    if (!header.isTransactional) return undefined;
    const { producerId } = header;
    const [known] = (await transactionAdmin.list(caller, { producerIds: [producerId] }))
      .transactions;
    const { batches, aborted } = await scanner.read(fetched, offset, 'stable');
    const ended = new ReadBatchFilter(aborted).isAborted(header) ? 'aborted' : 'committed';
    const isOpen = known?.state === 'Ongoing' && known.producerEpoch === header.producerEpoch;
    return {
      state: batches.length > 0 ? ended : isOpen ? 'open' : 'unknown',
      producerId,
      transactionalId: known?.transactionalId,
    };
  }

  async #queues(
    caller: Caller,
    at: PartitionAddress,
    offset: number,
    notes: string[],
  ): Promise<RecordOutcome['queues']> {
    const { access, groupService, shares } = this.#deps;
    const queues = (await groupService.list(caller)).groups.filter(
      ({ type, group }) => type === 'share' && access.allows(caller, 'peekJobs', 'group', group),
    );
    const found = await Promise.all(
      queues.map(async ({ group: queue }) => {
        const status = await shares
          .status(queue, at, offset)
          .catch((error: unknown) => void notes.push(`Queue "${queue}": ${errorMessageOf(error)}`));
        return status === undefined || status.state === 'unknown' ? [] : [{ ...status, queue }];
      }),
    );
    return found.flat();
  }

  async #deadLetters(
    caller: Caller,
    request: RecordOutcomeRequest,
    queues: RecordOutcome['queues'],
    notes: string[],
  ): Promise<FoundDeadLetter[]> {
    const { access, image, deadLetters } = this.#deps;
    const ofQueues = queues
      .filter(({ state }) => state === 'failed' || state === 'done')
      .map(({ queue }) =>
        deadLetterTopicOfSettings(image().groupSettings.get(queue) ?? new Map<string, string>()),
      )
      .filter((name) => access.allows(caller, 'fetch', 'topic', name));
    const names = [...new Set([...ofQueues, request.deadLetterTopic ?? ''])].filter(
      (name) => name !== '',
    );
    const found = await Promise.all(
      names.map(async (name) => {
        const result = await deadLetters
          .find(caller, name, request)
          .catch((error: unknown) => void notes.push(`Dead letters: ${errorMessageOf(error)}`));
        if (result?.isComplete === false)
          notes.push(`Only a part of "${name}" was read: search it for the key of this record.`);
        return result?.letters ?? [];
      }),
    );
    return found.flat();
  }
}
