/**
 * A low-level group consumer for stateful libraries such as `@relevo/streams`. The library picks
 * the partition to read next, and commits output records and input offsets in one transaction
 * (KIP-447). Partition N of every topic is assigned to the same member.
 */
import { errorMessageOf } from '@relevo/base/errors';
import { uuidFromBytes } from '@relevo/base/ids';
import { BATCH_BYTES_MAX } from '@relevo/base/limits';
import type { Logger } from '@relevo/base/ports';
import { RelevoError, toRelevoError } from '@relevo/client-connection/errors';
import type { Gap, TopicPartition } from '@relevo/client-connection/topic-partition';
import { isDoneWithin } from '@relevo/client-connection/waiting';
import type { Admin } from '../admin.ts';
import type { StartPosition } from '../consumer/consumer-options.ts';
import type { ConsumerDeps } from '../consumer/consumer.ts';
import { ConsumedPartitionSet } from '../consumer/partition-set.ts';
import { AssignedPartitionManager } from '../group/assigned-partition-manager.ts';
import { resolveGroupConsumerSettings } from '../group/group-options.ts';
import { fetchGroupOffsets } from '../group/group-start.ts';
import { buildOffsetCommitRequests } from '../group/transaction-offset-snapshot.ts';
import type { GroupOffset } from '../group/offsets.ts';
import type { RawClientHealth } from '../health/health.ts';
import { addUnfinishedWorkToActivity } from '../health/hanging-call-tracker.ts';
import type { PreparedRecord } from '../producer/prepared-record.ts';
import { producerSettings } from '../producer/producer-options.ts';
import { schemaRegistryOf } from '../schemas/registry.ts';
import type { SchemaRegistryClient } from '../schemas/registry.ts';
import type { OpenTransaction } from '../transactions/open-transaction.ts';
import { TransactionRunner, isRecoverableByRewind } from '../transactions/transaction-runner.ts';
import { BackgroundTransactionCommitter } from './background-transaction-committer.ts';
import { abortOrphanedTransactions } from './orphans.ts';
import { ProcessorPartition } from './owned-partition.ts';
import type { OwnedPartition, CommittableOffset } from './owned-partition.ts';
import { processorTransactionalId } from './processor-id.ts';

export interface TransactionalMemberOptions {
  /** The name of the group, which is also the prefix of the transactional id. */
  readonly group: string;
  /** The prefix of the member id; it must have no `@`. Members get partition ranges in the order of their ids. */
  readonly name: string;
  /** The topics, and where each starts without a committed offset. */
  readonly topics: ReadonlyMap<string, StartPosition>;
  readonly transactionTimeoutMs: number;
  /** As for the consumer of a group. */
  readonly onOutOfRange?: 'error' | 'earliest';
  /** Returns the message of the error with which the member stops at a gap. */
  readonly explainGap: (gap: Gap) => string;
  /** Called when the member goes on at the start of the log, before any later record is returned. */
  readonly onGap?: (gap: Gap) => void;
  /** The library's own work, for health checks. While it is `working` or has problems, no record counts as unread. */
  readonly activity?: () => RawClientHealth;
  /** The names of the partitions that move, but whose commit the library puts off. Brokers do not count them as stalled. */
  readonly uncommitted?: () => readonly string[];
  readonly onAssigned: () => void;
  /** Called at a close without a failure, while the member still reads. The close waits for it until the signal is aborted. */
  readonly beforeClose?: (signal: AbortSignal) => Promise<void>;
  /** Called when partitions are revoked. Their positions can be committed until it resolves; then others get them. */
  readonly onRevoked: () => Promise<void>;
  /** Called when the member has dropped out of the group, so other members may already own its partitions. */
  readonly onLost: () => void;
  readonly onData: () => void;
  /** Called when the member has closed and left its group. `error` is set if a failure was the reason. */
  readonly onClosed: (error: RelevoError | undefined) => void;
}

type MemberDeps = ConsumerDeps & { readonly admin: Admin };

/** Buffers are limited per partition, not in total, so an unread partition cannot stop fetches for the others. */
const BUFFERS = {
  bufferBytes: Infinity,
  partitionBufferBytes: 1024 * 1024,
  fetchBytes: 768 * 1024,
  backlogFetchBytes: 0,
};
const BEFORE_CLOSE_MS_MAX = 5_000;
const UNWATCHED = { reject: (): void => undefined };

export class TransactionalMember {
  readonly id: string;
  readonly logger: Logger;
  readonly tracing: MemberDeps['tracing'];
  readonly registry: SchemaRegistryClient;
  readonly #options: TransactionalMemberOptions;
  readonly #deps: MemberDeps;
  readonly #partitions: ConsumedPartitionSet<unknown, unknown>;
  readonly #assignments: AssignedPartitionManager<unknown, unknown>;
  readonly #transactor: TransactionRunner;
  readonly #commits: BackgroundTransactionCommitter;
  #closing: Promise<void> | undefined;

  /** Created through `transactionalMemberFactoryOf`. */
  constructor(options: TransactionalMemberOptions, deps: MemberDeps) {
    const { group, topics, onData, onOutOfRange, explainGap } = options;
    deps.onOpened(this, () => this.activity());
    this.id = `${options.name}-${uuidFromBytes(deps.ports.random.bytes(16))}`;
    this.logger = deps.ports.logger.child({ group });
    this.tracing = deps.tracing;
    this.registry = schemaRegistryOf(deps);
    this.#options = options;
    this.#deps = deps;
    const owner = { group, prefix: `${group}.` };
    const settings = resolveGroupConsumerSettings({
      group,
      topics: [...topics.keys()],
      from: 'earliest',
      assignor: 'range',
      autoCommit: false,
      onTruncation: 'error',
      ...(onOutOfRange && { onOutOfRange }),
    });
    const onFailed = (error: RelevoError): void => void (this.#closing ??= this.#close(error));
    this.#partitions = new ConsumedPartitionSet(
      { onGap: (gap) => options.onGap?.(gap) },
      { ...settings.reading, ...BUFFERS },
      deps,
      {
        onData,
        explainGap,
        mayRead: () => this.mayRead(),
        handlers: () => {
          const { state, problems = [] } = options.activity?.() ?? {};
          return { running: Number(state === 'working' || problems.length > 0), troubles: [] };
        },
        onFailed,
        onNoStart: (_, error) => onFailed(error),
        onStart: (reader, offset) => this.#assignments.commitStartOffset(reader, offset),
      },
    );
    const onAssigned = (): void => {
      abortOrphanedTransactions(deps.admin, owner).catch((error: unknown) => {
        this.logger.debug('could not abort transactions of former members', {
          why: errorMessageOf(error),
        });
      });
      options.onAssigned();
    };
    this.#assignments = new AssignedPartitionManager(
      { onAssigned, onRevoked: options.onRevoked, onLost: options.onLost },
      { ...settings, memberId: this.id, starts: topics },
      deps,
      this.#partitions,
      {
        onRenewed: onData,
        onFailed,
        uncommitted: () => options.uncommitted?.() ?? [],
        reported: () => deps.activityOf?.(this) ?? this.#assignments.activity(),
      },
    );
    const producer = producerSettings({ lingerMs: 0, maxRecordBytes: BATCH_BYTES_MAX });
    this.#commits = new BackgroundTransactionCommitter(options.transactionTimeoutMs, deps.ports);
    this.#transactor = new TransactionRunner(
      {
        transactionalId: processorTransactionalId(owner, this.id),
        isRandomId: true,
        timeoutMs: options.transactionTimeoutMs,
        producer,
      },
      deps,
    );
  }

  /** Joins the group. Resolves when the group will read everything that is sent from now on. */
  async start(): Promise<void> {
    this.#transactor.fenceEarlierProducers();
    this.#partitions.start();
    await this.#assignments.join();
    await this.#assignments.untilStarted();
  }

  assignment(): readonly OwnedPartition[] {
    return this.#assignments.ownerships
      .filter(({ isOpen }) => isOpen)
      .map((ownership) => new ProcessorPartition(ownership, this.#partitions));
  }

  lag(partition: TopicPartition): number | undefined {
    const ownership = this.#assignments.find(partition);
    return ownership && this.#partitions.lag(ownership.reader);
  }

  /** The member epoch, which changes when a member joins or leaves the group. 0: not a member at the moment. */
  get epoch(): number {
    return this.#assignments.membership.epoch;
  }

  /** Returns the topic id of a partition, or undefined if the partition is not assigned to this member. */
  topicIdOf(partition: TopicPartition): string | undefined {
    return this.#assignments.find(partition)?.topicId;
  }

  /** Whether the member's group session is certainly still valid, so that nobody else can own its partitions. */
  mayRead(): boolean {
    return this.#assignments.membership.mayRead();
  }

  /** Whether to stop processing records until the running commit ends, as a busy event loop could time it out. */
  get isCommitUrgent(): boolean {
    return this.#commits.handlerPause() !== undefined;
  }

  /** Reads these partitions again from their committed offsets. */
  rewind(partitions: readonly OwnedPartition[]): void {
    this.#assignments.rewind(
      partitions.flatMap((each) => (each.isOpen ? (this.#assignments.find(each) ?? []) : [])),
    );
  }

  seek(partition: OwnedPartition, offset: number): void {
    const ownership = partition.isOpen ? this.#assignments.find(partition) : undefined;
    if (ownership === undefined)
      throw new RelevoError('FENCED_MEMBER_EPOCH', 'a partition was lost');
    this.#partitions.moveTo(ownership.reader, offset, undefined);
  }

  /** The committed offsets of the whole group, without waiting for open transactions. */
  groupOffsets(): Promise<
    readonly Pick<GroupOffset, 'topic' | 'partition' | 'offset' | 'metadata'>[]
  > {
    return fetchGroupOffsets(this.#assignments.membership.link, this.#options.group);
  }

  /** Whether the last transaction may still be open. If so, offset fetches block until the next `commit` ends it. */
  get isUnsettled(): boolean {
    return this.#transactor.isUnsettled;
  }

  /**
   * Writes all records in `lists` and commits the input offsets, which never expire, in one
   * transaction. Resolves to the offset of each list's last record (-1 if unknown). After a
   * recoverable failure it resolves to undefined; call `rewind` then. A fatal one rejects.
   */
  async commit(
    lists: readonly (readonly PreparedRecord[])[],
    progress: readonly CommittableOffset[],
  ): Promise<readonly number[] | undefined> {
    const { group } = this.#options;
    const lastOffsets = lists.map(() => -1);
    const work = (open: OpenTransaction): void => {
      for (const [index, records] of lists.entries()) {
        const last = records.at(-1);
        const resolve = ({ offset }: { readonly offset: number }): void =>
          void (lastOffsets[index] = offset);
        for (const record of records)
          open.add(record, record === last ? { ...UNWATCHED, resolve } : UNWATCHED);
      }
    };
    const check = (): void => {
      // Called for its side effect: it marks the partitions as lost if the session has expired.
      this.mayRead();
      if (!progress.every((each) => each.isValid()))
        throw new RelevoError('FENCED_MEMBER_EPOCH', 'a partition was lost');
    };
    const requests = (): ReturnType<typeof buildOffsetCommitRequests> => {
      check();
      return buildOffsetCommitRequests(
        group,
        this.#assignments.membership,
        progress.map(({ offset }) => offset),
      );
    };
    try {
      await this.#commits.run(this.#transactor, {
        work,
        offsets: { group, isEmpty: progress.length === 0, isPermanent: true, check, requests },
      });
      return lastOffsets;
    } catch (thrown) {
      const error = toRelevoError('committing', thrown);
      if (!isRecoverableByRewind(error) && error.code !== 'CLOSED') throw error;
      this.logger.warn('a transaction failed, continuing at the committed offsets', {
        code: error.code,
        why: error.message,
      });
      return undefined;
    }
  }

  /** Gives up all partitions, and leaves the group. Pass `error` if the reason is a failure. */
  close(error?: RelevoError): Promise<void> {
    return (this.#closing ??= this.#close(error));
  }

  /** The state of reading together with the library's own work, as `health()` gets it. */
  activity(): RawClientHealth {
    const { oldestUnfinishedMs, problems, inProgress = [] } = this.#options.activity?.() ?? {};
    return addUnfinishedWorkToActivity(
      { ...this.#assignments.activity(), inProgress },
      oldestUnfinishedMs,
      problems,
    );
  }

  async #close(error: RelevoError | undefined): Promise<void> {
    const { beforeClose } = this.#options;
    if (error === undefined && beforeClose !== undefined) await this.#finishWork(beforeClose);
    this.#partitions.stop();
    this.#partitions.end(error);
    await this.#assignments.end({ isAborted: false, isLoopBusy: false });
    await this.#transactor.close(0);
    this.#deps.onClosed(this, error);
    this.#options.onClosed(error);
  }

  /** Gives `work` at most half of the time for closing. The rest is for the last commit. */
  async #finishWork(work: (signal: AbortSignal) => Promise<void>): Promise<void> {
    const { ports, deadline } = this.#deps;
    const timeoutMs = Math.min(BEFORE_CLOSE_MS_MAX, (deadline?.handlersMs ?? Infinity) / 2);
    const over = new AbortController();
    try {
      if (!(await isDoneWithin(ports.timers, timeoutMs, work(over.signal), deadline?.near)))
        this.logger.info('closing, although records wait between its steps', { timeoutMs });
    } catch (error) {
      this.logger.warn('could not finish the work before closing', { why: errorMessageOf(error) });
    }
    over.abort();
  }
}
