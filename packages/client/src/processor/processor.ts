/**
 * Consumes, transforms and produces records exactly once (KIP-447).
 *
 * The handlers' output records are buffered. After a time or at a size limit, one transaction
 * writes them and commits the input offsets, up to each partition's first unfinished record. If it
 * fails, the consumer rewinds to the committed offsets. Handlers run outside of the transaction, so
 * it lasts only a few round trips, during which further records are handled.
 */
import { assert } from '@relevo/base/assert';
import { errorMessageOf } from '@relevo/base/errors';
import { BATCH_BYTES_MAX } from '@relevo/base/limits';
import { DEFAULT_RETRY, backoffMs } from '@relevo/base/retry';
import { isRecordRefused } from '@relevo/client-core/partition-producer';
import { RelevoError, toRelevoError } from '@relevo/client-connection/errors';
import { invalidArgument, serializersOf } from '@relevo/client-connection/options';
import type { TopicPartition } from '@relevo/client-connection/topic-partition';
import { isDoneWithin, sleepUnlessAborted } from '@relevo/client-connection/waiting';
import type { Admin } from '../admin.ts';
import type { ConsumerDeps } from '../consumer/consumer.ts';
import { warnIfNoDeadLetterTopic } from '../consumer/dead-letters.ts';
import { deserializersOf } from '../consumer/deserializers.ts';
import type { AssignedPartition, ConsumerOwnedPartition } from '../group/ownership.ts';
import { GroupConsumer } from '../group/group-consumer.ts';
import type { GroupMemberIdentity } from '../group/group-consumer.ts';
import { TransactionOffsetSnapshot } from '../group/transaction-offset-snapshot.ts';
import type { HandlerContext } from '../handlers/handling-options.ts';
import { withHandlerTimeout } from '../handlers/timeout.ts';
import { TransactionCommitStallTracker } from '../health/transaction-commit-stall-tracker.ts';
import { estimateRecordSize } from '../producer/prepared-record.ts';
import { producerSettings } from '../producer/producer-options.ts';
import type { OpenTransaction } from '../transactions/open-transaction.ts';
import {
  TransactionRunner,
  isRetriableInNewTransaction,
  isRecoverableByRewind,
} from '../transactions/transaction-runner.ts';
import { TimeSlicer } from '../time-slicer.ts';
import { BackgroundTransactionCommitter } from './background-transaction-committer.ts';
import { abortOrphanedTransactions } from './orphans.ts';
import { ProcessorOutputBuffer } from './outbox.ts';
import { processorTransactionalId } from './processor-id.ts';
import { processorSettings } from './processor-options.ts';
import type {
  GivenProcessorOptions,
  ProcessorHandler,
  ProcessorRunOptions,
  ProcessorSettings,
} from './processor-options.ts';
import { ProcessorHandlerRunner } from './transform.ts';
import type { TransformOutputs, RawRecord, Transform } from './transform.ts';

/** How often a postponed handler checks whether a heartbeat has confirmed the group membership. */
const HEARTBEAT_WAIT_MS = 10;

interface ProcessorDeps extends ConsumerDeps {
  readonly clientId: string;
  readonly admin: Admin;
}

/** The records that were handled since the last transaction began. */
class CommitRound {
  records = 0;
  bytes = 0;
  /** Resolving this commits the handled records now, instead of after `commitIntervalMs`. */
  readonly due = Promise.withResolvers<void>();
  /** Resolves when the transaction for these records begins. Later records go into the next transaction. */
  readonly taken = Promise.withResolvers<void>();
  /** Resolves when this round's transaction has committed or failed. */
  readonly ended = Promise.withResolvers<void>();
}

/** Caps a transaction at this multiple of `commitRecords` and `commitBytes`, so a backlog cannot time it out. */
const ROUNDS_PER_TRANSACTION_MAX = 2;

export class Processor<Handler = never> {
  readonly group: string;
  readonly #options: GivenProcessorOptions;
  /** The validated options. `run` replaces them with a version that includes its own options. */
  #settings: ProcessorSettings;
  readonly #deps: ProcessorDeps;
  readonly #consumer: GroupConsumer;
  readonly #outputBuffers = new WeakMap<ConsumerOwnedPartition, ProcessorOutputBuffer>();
  /** Makes handlers yield to the event loop, so that the open transaction does not time out. */
  readonly #timeSlicer: TimeSlicer;
  readonly #commits: BackgroundTransactionCommitter;
  readonly #commitWait: TransactionCommitStallTracker;
  #nextTurn = Promise.withResolvers<void>();
  #round = new CommitRound();
  /** How many handled records trigger a commit: `commitRecords`, or fewer after brokers have rejected an output. */
  #roundRecordsMax: number;
  #running: Promise<void> | undefined;
  #failure: RelevoError | undefined;
  #failedInARow = 0;
  #isOver = false;

  /** Created by `Relevo.processor`. */
  constructor(options: GivenProcessorOptions, deps: ProcessorDeps) {
    const settings = processorSettings(options);
    // Validate the serializer options now, so that a mistake throws here and not later in `run`.
    deserializersOf(options);
    serializersOf(options.output ?? {}, 'serialize');
    const { input } = settings;
    this.group = input.group;
    this.#settings = settings;
    this.#options = options;
    this.#deps = deps;
    this.#roundRecordsMax = settings.commitRecords;
    this.#commits = new BackgroundTransactionCommitter(settings.transactionTimeoutMs, deps.ports);
    this.#commitWait = new TransactionCommitStallTracker(deps.ports.clock);
    this.#timeSlicer = new TimeSlicer(deps.ports.timers, () => {
      this.#nextTurn.resolve();
      this.#nextTurn = Promise.withResolvers();
    });
    this.#consumer = new GroupConsumer(
      {
        ...input,
        autoCommit: false,
        // Fail if the input log is truncated: outputs of the lost records may already be committed.
        onTruncation: 'error',
        onAssigned: (change) => {
          abortOrphanedTransactions(deps.admin, settings.owner).catch((error: unknown) => {
            deps.ports.logger.debug('could not abort transactions of former members', {
              why: errorMessageOf(error),
            });
          });
          return input.onAssigned?.(change);
        },
        onRevoked: async (change) => {
          this.#round.due.resolve();
          if (this.#running !== undefined) await this.#round.ended.promise;
          await input.onRevoked?.(change);
        },
      },
      {
        ...deps,
        // `ProcessorHandlerRunner` traces the handler instead. It catches errors to make dead letters, so
        // a span created by the consumer would never record them.
        tracing: undefined,
        onOpened: (consumer, activity) =>
          deps.onOpened(consumer, () => this.#commitWait.addTo(activity())),
        onClosed: (consumer, error) => deps.onClosed(consumer, error ?? this.#failure),
      },
    );
    // Outputs beyond the committed offset are never written, so draining would only cost time.
    GroupConsumer.assignmentsOf(this.#consumer).forbidDraining();
  }

  /**
   * Joins the group and processes records. Resolves when the processor is closed. It keeps trying through failovers, timeouts
   * and rebalances. It rejects if that cannot help: with HANDLER_FAILED if a record fails and there is no dead-letter topic, or
   * with the error of an output that cannot be written, for example because its topic does not exist.
   */
  async run(options: ProcessorRunOptions<Handler>): Promise<void> {
    if (this.#running !== undefined)
      throw new RelevoError('INVALID_ARGUMENT', 'run was already called');
    const settings = processorSettings(this.#options, options);
    // JavaScript may call `run()` without options.
    const given: unknown = options?.handler;
    if (typeof given !== 'function') throw invalidArgument('handler', 'a function', given);
    this.#settings = settings;
    const { timers } = this.#deps.ports;
    const limit = { timeoutMs: settings.timeoutMs, timers, closed: this.#consumer.closed };
    const handler = withHandlerTimeout(given as ProcessorHandler, limit);
    this.#running = this.#run(
      new ProcessorHandlerRunner(handler, this.#options, settings, this.#deps),
    );
    await this.#running;
  }

  /** Joins the group, before or after `run` is called. The group processes all records that are sent after this has resolved. */
  start(): Promise<void> {
    return this.#consumer.start();
  }

  /** This processor's member id and epoch in its group, for use in log messages. */
  get member(): GroupMemberIdentity {
    return this.#consumer.member;
  }

  /** The partitions that this instance has at the moment, since when, and why. */
  assignment(): readonly AssignedPartition[] {
    return this.#consumer.assignment();
  }

  /** The number of records that wait for a handler; undefined if it is not known, or this instance does not have the partition. */
  lag(partition: TopicPartition): number | undefined {
    return this.#consumer.lag(partition);
  }

  /** Finishes the running handlers, commits, and leaves the group, within 30 s. Do not wait for it in a handler. */
  async close(): Promise<void> {
    await this.#consumer.close();
    // Ignore a failure here, because the promise of `run` already rejects with it.
    await this.#running?.catch(() => undefined);
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.close();
  }

  async #run(transform: Transform): Promise<void> {
    const { deadLetterTopic, timeoutMs } = this.#settings;
    if (deadLetterTopic !== undefined) warnIfNoDeadLetterTopic(deadLetterTopic, this.#deps);
    GroupConsumer.assignmentsOf(this.#consumer).slowRecords.hasTimeout = timeoutMs !== undefined;
    const settings = {
      transactionalId: processorTransactionalId(this.#settings.owner, this.member.id),
      isRandomId: true,
      timeoutMs: this.#settings.transactionTimeoutMs,
      producer: {
        // Use the highest size limit, so that any input record fits as a dead letter. Normal
        // outputs have already been checked against the user's limit.
        ...producerSettings({ lingerMs: 0, maxRecordBytes: BATCH_BYTES_MAX }),
        compressesOversized: (topic: string) => topic === deadLetterTopic,
      },
    };
    const transactor = new TransactionRunner(settings, this.#deps);
    const committing = this.#commitLoop(transactor);
    try {
      await this.#consumer.run({
        ...this.#settings.run,
        handler: (record, context) => this.#handle(transform, record, context),
      });
    } finally {
      this.#isOver = true;
      this.#round.due.resolve();
      await transactor.close(0);
      await committing;
    }
    if (this.#failure !== undefined) throw this.#failure;
  }

  async #handle(transform: Transform, record: RawRecord, context: HandlerContext): Promise<void> {
    const assignments = GroupConsumer.assignmentsOf(this.#consumer);
    const ownership = assignments.find(record);
    assert(ownership !== undefined, 'a handler starts only for an assigned partition');
    const { rewinds } = ownership;
    for (let wait = this.#admit(); wait !== undefined; wait = this.#admit()) {
      assignments.heldBack.add(record);
      await wait;
      assignments.heldBack.delete(record);
    }
    // Skip the record if the handler was aborted or the partition rewound. It will be read again.
    if (context.signal.aborted || ownership.rewinds !== rewinds) return;
    const outbox = this.#outputBufferOf(ownership);
    const refusal = outbox.rejectedOutputs.get(record.offset);
    const outputs =
      refusal === undefined
        ? await transform.apply(record, context)
        : transform.deadLetter(record, refusal, context.attempt);
    let bytes = 0;
    for (const each of outputs.records) bytes += estimateRecordSize(each);
    outbox.add({ outputs, bytes, rewinds });
    ownership.progress.addBytes(bytes);
    const round = this.#round;
    round.records++;
    round.bytes += bytes;
    // Defer the commit: the consumer marks this record as processed only after we return.
    if (this.#isFull()) this.#deps.ports.timers.soon(() => round.due.resolve());
  }

  /** Returns undefined if a handler may start now. Otherwise wait for the returned promise, and ask again. */
  #admit(): Promise<void> | undefined {
    if (this.#isFull()) return this.#round.taken.promise;
    const nowMs = this.#deps.ports.clock.monotonicMs();
    if (this.#timeSlicer.isSliceUsedUp(nowMs)) return this.#nextTurn.promise;
    const urgent = this.#commits.handlerPause();
    if (urgent !== undefined) return urgent;
    // If a blocked event loop has delayed heartbeats, let one succeed before the next handler runs.
    if (GroupConsumer.assignmentsOf(this.#consumer).membership.isUnsure())
      return sleepUnlessAborted(this.#deps.ports.timers, HEARTBEAT_WAIT_MS);
    this.#timeSlicer.started(nowMs);
    return undefined;
  }

  #isFull(): boolean {
    const { records, bytes } = this.#round;
    return records >= this.#roundRecordsMax || bytes >= this.#settings.commitBytes;
  }

  /**
   * Halves the records per transaction after a broker has rejected an output. Each rejected output
   * aborts a transaction, whose records are all handled again, so smaller ones waste less work.
   */
  #shrinkRounds(refused: CommitRound): void {
    const records = Math.min(refused.records, this.#roundRecordsMax);
    this.#roundRecordsMax = Math.max(1, Math.floor(records / 2));
    if (this.#isFull()) this.#round.due.resolve();
  }

  #outputBufferOf(ownership: ConsumerOwnedPartition): ProcessorOutputBuffer {
    const outbox = this.#outputBuffers.get(ownership) ?? new ProcessorOutputBuffer(ownership);
    this.#outputBuffers.set(ownership, outbox);
    return outbox;
  }

  async #commitLoop(transactor: TransactionRunner): Promise<void> {
    const { clock, timers } = this.#deps.ports;
    let beganMs = clock.monotonicMs();
    while (!this.#isOver) {
      const round = this.#round;
      const leftMs = beganMs + this.#settings.commitIntervalMs - clock.monotonicMs();
      await isDoneWithin(timers, leftMs, round.due.promise);
      beganMs = clock.monotonicMs();
      this.#round = new CommitRound();
      round.taken.resolve();
      if (this.#failure === undefined) await this.#commit(transactor, round);
      round.ended.resolve();
    }
  }

  async #commit(transactor: TransactionRunner, round: CommitRound): Promise<void> {
    const { offsets, isPartial } = this.#nextOffsets();
    // With nothing to commit, skip the transaction, unless the previous one may still be open. An
    // open transaction blocks offset fetches, and beginning a new one completes it.
    if (offsets.isEmpty && !transactor.isUnsettled) {
      this.#commitWait.skipped();
      return;
    }
    this.#commitWait.began();
    const taken = offsets.entries.map(({ ownership, reached }) => ({
      ownership,
      all: this.#outputBufferOf(ownership).takeBelow(reached.offset),
    }));
    const work = (open: OpenTransaction): void => {
      for (const { ownership, all } of taken)
        for (const outputs of all) this.#add(open, ownership, outputs);
    };
    try {
      await this.#commits.run(transactor, { work, offsets });
      for (const { ownership, reached } of offsets.entries)
        this.#outputBufferOf(ownership).committed(reached.offset);
      this.#failedInARow = 0;
      this.#commitWait.succeeded();
      this.#roundRecordsMax = Math.min(2 * this.#roundRecordsMax, this.#settings.commitRecords);
      if (isPartial) await this.#commit(transactor, round);
    } catch (thrown) {
      const error = toRelevoError('committing', thrown);
      if (isRecordRefused(error.code)) this.#shrinkRounds(round);
      else await this.#onFailed(error);
    }
  }

  #nextOffsets(): { readonly offsets: TransactionOffsetSnapshot; readonly isPartial: boolean } {
    const room = {
      records: ROUNDS_PER_TRANSACTION_MAX * this.#settings.commitRecords,
      bytes: ROUNDS_PER_TRANSACTION_MAX * this.#settings.commitBytes,
    };
    let isPartial = false;
    const assignments = GroupConsumer.assignmentsOf(this.#consumer);
    const offsets = new TransactionOffsetSnapshot(
      this.group,
      assignments,
      undefined,
      (ownership) => {
        const reached = ownership.reached();
        const offset =
          reached && this.#outputBufferOf(ownership).firstOverLimit(room, reached.offset);
        if (offset === undefined) return reached;
        isPartial = true;
        return { offset, leaderEpoch: ownership.reader.epochBefore(offset) ?? -1 };
      },
    );
    return { offsets, isPartial };
  }

  #add(
    open: OpenTransaction,
    ownership: ConsumerOwnedPartition,
    { offset, records, isDeadLetter }: TransformOutputs,
  ): void {
    const reject = (cause: RelevoError, isCause: boolean): void => {
      if (!isCause || !isRecordRefused(cause.code) || isRetriableInNewTransaction(cause)) return;
      if (!isDeadLetter) {
        this.#outputBufferOf(ownership).rejectedOutputs.set(offset, cause);
        return;
      }
      const message = `${ownership.name}: the dead-letter topic refuses the record at offset ${offset}: ${cause.message}`;
      this.#fail(new RelevoError(cause.code, message, { cause }));
    };
    for (const record of records) open.add(record, { reject });
  }

  async #onFailed(error: RelevoError): Promise<void> {
    const { logger, random, timers } = this.#deps.ports;
    const { code, message: why } = error;
    if (this.#isOver) return;
    if (!isRecoverableByRewind(error)) {
      this.#fail(error);
      return;
    }
    this.#commitWait.failed(why);
    logger.warn('a transaction failed, continuing at the committed offsets', {
      group: this.group,
      code,
      why,
    });
    await sleepUnlessAborted(timers, backoffMs(DEFAULT_RETRY, this.#failedInARow++, random));
  }

  #fail(error: RelevoError): void {
    this.#failure ??= error;
    void this.#consumer.close();
  }
}
