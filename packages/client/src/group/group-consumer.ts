/**
 * A consumer that shares the partitions of its topics with the other consumers of its group.
 * `ConsumerGroupMembership` sends the heartbeats, `AssignedPartitionManager` applies rebalances and commits offsets, and
 * `ConsumedPartitionSet` fetches the records.
 *
 * Before it returns a record, the consumer checks that its group session cannot have expired. So
 * two members never read a partition at the same time (invariant G1).
 */
import type { Writable } from 'node:stream';
import { uuidFromBytes } from '@relevo/base/ids';
import { RelevoError, abortedError, closedError } from '@relevo/client-connection/errors';
import { invalidArgument } from '@relevo/client-connection/options';
import type { Gap, TopicPartition } from '@relevo/client-connection/topic-partition';
import { onAbort } from '@relevo/client-connection/waiting';
import { stoppedAtGapText } from '@relevo/domain/group-stops';
import { checkLeaderEpochOption, checkedOffset } from '../consumer/consumer-options.ts';
import type { ConsumedRecord, DefaultData } from '../consumer/consumer-options.ts';
import type { ConsumerDeps, PartitionOffset, RecordStream } from '../consumer/consumer.ts';
import { ConsumedPartitionSet } from '../consumer/partition-set.ts';
import type { PartitionReader } from '../consumer/partition-reader.ts';
import type { HandlerHealthReport } from '../handlers/handler-state.ts';
import { AssignedPartitionManager } from './assigned-partition-manager.ts';
import type { AssignedPartition, ConsumerOwnedPartition } from './ownership.ts';
import { checkOffsetsToCommit, resolveGroupConsumerSettings } from './group-options.ts';
import type { GroupConsumerOptions, GroupConsumerSettings } from './group-options.ts';
import { GroupConsumerReadableStream, isAskedByStream, streamCommitError } from './group-stream.ts';
import { LastReturnedRecords } from './last-returned.ts';
import { TransactionOffsetSnapshot } from './transaction-offset-snapshot.ts';
import type { GroupOffset } from './offsets.ts';
import { consumerRunSettings } from './run-options.ts';
import type { RunOptions } from './run-options.ts';
import { ConsumerHandlerRunner } from './consumer-handler-runner.ts';
import type { RecordsBeingHandled } from './slow-records.ts';
import { writeTo } from './write-to.ts';

/** A consumer's member id and member epoch in its group. */
export interface GroupMemberIdentity {
  /** The member id: the `clientId` plus a random suffix. It stays the same when the consumer rejoins. */
  readonly id: string;
  /** Increases with each change of the assignment. 0: not a member at the moment. */
  readonly epoch: number;
}

/** How long `close` waits for a busy for-await loop. The caller may be that loop, which would wait for itself. */
const LOOP_GRACE_MS = 1_000;
const UNREAD_MS = 30_000;
const CLOSED_BEFORE =
  'the consumer is closed; leaving a for-await loop closes it, so create a new consumer for another loop';

export class GroupConsumer<Key = DefaultData, Value = DefaultData> implements AsyncIterable<
  ConsumedRecord<Key, Value>
> {
  readonly group: string;
  readonly #deps: ConsumerDeps;
  readonly #settings: GroupConsumerSettings;
  readonly #signal: AbortSignal | undefined;
  readonly #partitions: ConsumedPartitionSet<Key, Value>;
  readonly #assignments: AssignedPartitionManager<Key, Value>;
  /** The records that each iterator has returned last. */
  readonly #lastReturned = new Set<LastReturnedRecords>();
  readonly #stopFollowing: () => void;
  #starting: Promise<void> | undefined;
  #runner: ConsumerHandlerRunner<Key, Value> | undefined;
  #running: PromiseWithResolvers<void> | undefined;
  #closing: Promise<void> | undefined;
  readonly #closed = Promise.withResolvers<void>();
  /** Whether `close` has resolved early, because a for-await loop was still processing a record. */
  #isClosingLate = false;
  /** Whether records go into a stream, so that the request for one says nothing about those before it. */
  #feedsStream = false;
  /** The time (monotonic ms) at which to warn if the application still has not started to iterate or called `run`. */
  #unreadWarningAtMs: number | undefined;

  /** Made by `Relevo.consumer`. */
  constructor(
    options: GroupConsumerOptions<Key, Value>,
    deps: ConsumerDeps & { readonly clientId: string },
  ) {
    const settings = resolveGroupConsumerSettings(options);
    this.group = settings.group;
    this.#deps = deps;
    this.#settings = settings;
    this.#signal = options.signal;
    this.#partitions = new ConsumedPartitionSet(options, settings.reading, deps, {
      mayRead: () => this.#assignments.membership.mayRead(),
      isOfPattern: (topic) => !settings.topics.includes(topic),
      onStart: (reader, offset) => this.#assignments.commitStartOffset(reader, offset),
      explainGap: (gap) => this.#explainGap(gap),
      untilHandled: (reader) =>
        this.#runner && this.#assignments.ownershipOf(reader).progress.untilFinished(),
      handlers: () => this.#handlerState(),
      onFailed: (error) => this.#fail(error),
      onNoStart: (readers, error) => this.#onStartLookupFailed(readers, error),
    });
    const memberId = `${deps.clientId}-${uuidFromBytes(deps.ports.random.bytes(16))}`;
    this.#assignments = new AssignedPartitionManager(
      options,
      { ...settings, memberId },
      deps,
      this.#partitions,
      {
        onRenewed: (slow) => {
          this.#partitions.serve();
          this.#runner?.markHangingRecords(slow);
          this.#warnIfUnread();
        },
        busy: () => this.#recordsInProgress(),
        reported: () => deps.activityOf?.(this) ?? this.#assignments.activity(),
        onFailed: (error) => this.#fail(error),
      },
    );
    deps.onOpened(this, () => this.#assignments.activity());
    const abort = (): void =>
      this.#fail(abortedError('the consumer', { cause: this.#signal?.reason }));
    this.#stopFollowing = onAbort(this.#signal, abort);
    if (this.#signal?.aborted === true) abort();
  }

  // --------------------------------------------------------------------------------------------- reading

  /**
   * A record counts as processed when the next one is asked for. When the loop ends by `break` or by an error, its last
   * record does not count, so the group gets it again. Leaving the loop closes the consumer.
   */
  [Symbol.asyncIterator](): AsyncIterableIterator<ConsumedRecord<Key, Value>> {
    if (isAskedByStream()) this.#feedStream();
    return this.#records(new LastReturnedRecords());
  }

  /** Returns the records of one batch at a time. They count as processed when the next batch is asked for. */
  batches(): AsyncIterableIterator<ConsumedRecord<Key, Value>[]> {
    const last = new LastReturnedRecords();
    return this.#iterate(last, () => {
      let first: PartitionReader | undefined;
      const records = this.#partitions.takeBatch((record, reader) => {
        if (first === undefined) {
          last.add(this.#assignments.ownershipOf(reader), record.offset);
        }
        first = reader;
        return record;
      });
      const end = records?.at(-1);
      if (end !== undefined) last.extend(end.offset);
      return records;
    });
  }

  /**
   * Writes the records to a `Writable` in object mode. A record counts as processed when its write has called back. Resolves
   * when the consumer is closed and the destination has finished. If the destination fails, this closes the consumer and
   * rejects. A `Transform` or `Duplex` is refused, because its callback says nothing of what lies behind it.
   */
  writeTo(destination: Writable): Promise<void> {
    return writeTo(this, destination);
  }

  /**
   * Returns a stream of records; destroying it closes the consumer. A stream cannot know what its destination has finished, so
   * this needs `autoCommit: false`, and `commit` then needs offsets. Throws INVALID_ARGUMENT. See `writeTo`.
   */
  stream(): RecordStream<ConsumedRecord<Key, Value>> {
    this.#feedStream();
    const last = new LastReturnedRecords();
    return new GroupConsumerReadableStream(this.#records(last), () => {
      // Called for its side effect: it marks the partitions as lost if the session has expired.
      this.#assignments.membership.mayRead();
      return !last.isLost;
    });
  }

  /**
   * Calls a handler for each record, or for several, and commits what is processed. Records of a partition, or with the same
   * key, are handled in order. Resolves when the consumer is closed. Rejects with HANDLER_FAILED if a record fails in all
   * attempts and there is no dead-letter topic.
   */
  run(options: RunOptions<Key, Value>): Promise<void> {
    const settings = consumerRunSettings(options, this.#settings.reads);
    if (this.#running !== undefined) {
      return Promise.reject(new RelevoError('INVALID_ARGUMENT', 'run was already called'));
    }
    if (this.#closing !== undefined) {
      return Promise.reject(this.#partitions.failure() ?? new RelevoError('CLOSED', CLOSED_BEFORE));
    }
    this.#running = Promise.withResolvers();
    this.#assignments.slowRecords.hasTimeout ||= settings.timeoutMs !== undefined;
    this.#assignments.slowRecords.call = 'handler';
    if (settings.by === 'partition') this.#assignments.forbidDraining();
    this.#runner = new ConsumerHandlerRunner(settings, this.#deps, {
      group: this.group,
      closed: this.closed,
      slowRecords: this.#assignments.slowRecords,
      partitions: this.#partitions,
      ownershipOf: (reader) => this.#assignments.ownershipOf(reader),
      mayRead: () => this.#assignments.membership.mayRead(),
      onFailed: (error) => this.#fail(error),
    });
    void this.#ensureJoined().catch(() => undefined);
    this.#runner.startHandlers();
    return this.#running.promise;
  }

  /**
   * Joins the group; the first read does so too. Resolves once this consumer has its first
   * assignment, which may be empty. The group will not miss any record that is produced after that.
   */
  async start(): Promise<void> {
    await this.#ensureJoined();
    await this.#assignments.untilStarted();
  }

  // ------------------------------------------------------------------------------------------ partitions

  /** This consumer's member id and epoch, for use in log messages. */
  get member(): GroupMemberIdentity {
    const { memberId: id, epoch } = this.#assignments.membership;
    return { id, epoch };
  }

  /** The partitions that this consumer has at the moment, since when, and why. */
  assignment(): readonly AssignedPartition[] {
    return this.#assignments.ownerships
      .filter(({ isOpen }) => isOpen)
      .map(({ topic, partition, sinceMs, reason }) => ({ topic, partition, sinceMs, reason }));
  }

  /**
   * Stops returning and fetching records of these partitions until `resume`. Default: all, also those that are assigned later.
   * Partitions that the consumer does not have are ignored, because it can lose them at any time. Handlers of `run` that
   * have started go on; no others start.
   */
  pause(partitions?: readonly TopicPartition[]): void {
    this.#setPaused(partitions, true);
  }

  resume(partitions?: readonly TopicPartition[]): void {
    this.#setPaused(partitions, false);
  }

  /**
   * Continues the partition at `offset`, or at the first record after it. Rejects with FENCED_MEMBER_EPOCH if the consumer does
   * not have the partition. `onAssigned` can use it to choose where to start.
   */
  seek(to: PartitionOffset): Promise<void> {
    try {
      checkedOffset(to.offset);
      checkLeaderEpochOption(to.leaderEpoch);
      const ownership = this.#requireOwnership(to);
      ownership.restart();
      this.#partitions.moveTo(ownership.reader, to.offset, to.leaderEpoch);
      return Promise.resolve();
    } catch (error) {
      return Promise.reject(error as RelevoError);
    }
  }

  /** The offset after the last returned record; undefined if it is not known, or the consumer does not have the partition. */
  position(partition: TopicPartition): number | undefined {
    return this.#assignments.find(partition)?.reader.position;
  }

  /**
   * The number of records up to the high watermark that wait for a handler or loop, so 0 in the last one.
   * Undefined if it is not known, or the consumer does not own the partition.
   */
  lag(partition: TopicPartition): number | undefined {
    const ownership = this.#assignments.find(partition);
    if (ownership === undefined) return undefined;
    const unread = this.#partitions.lag(ownership.reader);
    return unread === undefined ? undefined : unread + (this.#runner?.waitingIn(ownership) ?? 0);
  }

  // --------------------------------------------------------------------------------------------- offsets

  /**
   * Commits `offsets`; each is the next offset to read. By default, it commits all records that
   * for-await loops have returned, and those that handlers of `run` have finished. That
   * includes a loop's current record, except when called in `onAssigned`, `onRevoked` or `onLost`.
   * Rejects with FENCED_MEMBER_EPOCH or UNKNOWN_MEMBER_ID if another consumer may have owned a
   * partition since its record was returned.
   */
  async commit(offsets?: readonly GroupOffset[]): Promise<void> {
    if (offsets === undefined) {
      if (this.#feedsStream) throw streamCommitError();
      const current = this.#assignments.callbacks.isInside ? [] : this.#lastReturned;
      for (const { uncommittable } of current) {
        if (uncommittable !== undefined) throw notAssigned(uncommittable);
      }
      for (const last of current) last.finish();
      await this.#assignments.commit();
      return;
    }
    checkOffsetsToCommit(offsets);
    const own = offsets.map((each) => {
      const ownership = this.#assignments.findFor(each);
      if (ownership === undefined) throw notAssigned(each);
      return { ownership, chosen: ownership.pastSkipped({ ...each }) };
    });
    await this.#assignments.commitByHand(own);
  }

  /** For `producer.transaction`: the offsets that `commit()` would commit now. Throws INVALID_ARGUMENT. */
  static offsetsOfLoops(consumer: unknown): TransactionOffsetSnapshot {
    if (!(consumer instanceof GroupConsumer))
      throw invalidArgument('consumer', 'a consumer of a group', consumer);
    if (consumer.#settings.autoCommit || consumer.#runner !== undefined) {
      const message =
        'the consumer of a transaction needs autoCommit: false, and a loop instead of run; for handlers, use relevo.processor';
      throw new RelevoError('INVALID_ARGUMENT', message);
    }
    if (consumer.#feedsStream) throw streamCommitError();
    const assignments = consumer.#assignments;
    // Finishing the current records would let a pending revocation proceed. Hold it back until the
    // `TransactionOffsetSnapshot` is created, which then holds it back until the transaction ends.
    const { ownerships } = assignments;
    for (const ownership of ownerships) ownership.enter();
    if (!assignments.callbacks.isInside) for (const last of consumer.#lastReturned) last.finish();
    const offsets = new TransactionOffsetSnapshot(
      consumer.group,
      assignments,
      assignments.takeDropped(),
    );
    for (const ownership of ownerships) ownership.leave();
    return offsets;
  }

  /** Gives `Processor` access to private state. It is static so that it is hidden from the public instance type. */
  static assignmentsOf<Key, Value>(
    consumer: GroupConsumer<Key, Value>,
  ): AssignedPartitionManager<Key, Value> {
    return consumer.#assignments;
  }

  /** The committed offsets of the partitions of this consumer. Partitions without one are missing. */
  async committed(): Promise<readonly GroupOffset[]> {
    const found = await this.#assignments.offsets.fetch(this.#assignments.ownerships);
    return found.map(({ topic, partition, offset, leaderEpoch, metadata }) => ({
      topic,
      partition,
      offset,
      metadata,
      ...(leaderEpoch === undefined ? {} : { leaderEpoch }),
    }));
  }

  // --------------------------------------------------------------------------------------------- closing

  /**
   * Finishes the current records, commits, leaves the group, and ends all for-await loops. It waits
   * up to 30 s for the handlers of `run`, so do not await it in a handler. With `by: 'key'` or
   * `'none'`, handlers still start for the records that later ones have overtaken.
   *
   * If a for-await loop is still on a record after 1 s, this resolves early, as that loop may be
   * the caller. The loop has until `rebalanceTimeoutMs` to finish; await `closed` for the real end.
   */
  async close(): Promise<void> {
    this.#closing ??= this.#close(undefined);
    if (!this.#isLoopBusy()) return this.#closing;
    const grace = Promise.withResolvers<void>();
    const timer = this.#deps.ports.timers.after(LOOP_GRACE_MS, () => grace.resolve());
    await Promise.race([this.#closing, grace.promise]);
    timer.cancel();
    if (!this.#isLoopBusy()) return this.#closing;
    this.#isClosingLate = true;
    const { group } = this;
    this.#deps.ports.logger.info('closing waits until a loop has finished its record', { group });
    // Commit now, because the caller may end the process as soon as `close` resolves.
    return this.#assignments.autoCommit(this.#assignments.ownerships);
  }

  /** Resolves when the consumer is closed and has left its group. Do not wait for it in a loop or a handler. */
  get closed(): Promise<void> {
    return this.#closed.promise;
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.close();
  }

  #fail(error: RelevoError): void {
    this.#assignments.forbidDraining();
    this.#closing ??= this.#close(error);
  }

  async #close(error: RelevoError | undefined): Promise<void> {
    if (!this.#assignments.mayDrain) this.#runner?.stop();
    this.#partitions.stop();
    this.#partitions.end(error);
    this.#stopFollowing();
    await this.#assignments.end({
      isAborted: error?.code === 'ABORTED',
      isLoopBusy: this.#isLoopBusy(),
    });
    this.#runner?.close();
    this.#deps.onClosed(this, error);
    this.#closed.resolve();
    if (error === undefined) this.#running?.resolve();
    else this.#running?.reject(error);
  }

  #warnIfUnread(): void {
    if (this.#runner !== undefined || this.#lastReturned.size > 0) return;
    const { clock, logger } = this.#deps.ports;
    this.#unreadWarningAtMs ??= clock.monotonicMs() + UNREAD_MS;
    if (clock.monotonicMs() < this.#unreadWarningAtMs) return;
    this.#unreadWarningAtMs = Infinity;
    logger.warn(
      'a consumer was started, but nobody reads it: read or close it, because it keeps partitions from its group',
      { group: this.group, member: this.member.id },
    );
  }

  /** Whether a for-await loop is processing a record. An iterator abandoned without `return()` also counts. */
  #isLoopBusy(): boolean {
    return [...this.#lastReturned].some(({ isBusy }) => isBusy);
  }

  #recordsInProgress(): RecordsBeingHandled[] {
    return [this.#runner, ...this.#lastReturned].flatMap((each) => each?.busy() ?? []);
  }

  #handlerState(): HandlerHealthReport {
    const troubles = this.#runner?.problemRecords() ?? [];
    const state = this.#assignments.slowRecords.stateOf(this.#assignments.busy(), troubles);
    const inProgress = this.#recordsInProgress().flatMap(
      ({ ownership, offset, lastOffset, count }) => {
        const { topic, partition, isLost } = ownership;
        return isLost ? [] : { topic, partition, records: count ?? lastOffset - offset + 1 };
      },
    );
    const oldestMs = troubles.reduce<number | undefined>(
      (most, { forMs }) => Math.max(most ?? 0, forMs),
      state.oldestMs,
    );
    return { ...state, oldestMs, inProgress };
  }

  #ensureJoined(): Promise<void> {
    this.#starting ??= this.#join();
    return this.#starting;
  }

  async #join(): Promise<void> {
    if (this.#closing !== undefined) throw closedError('the consumer');
    this.#partitions.start();
    await this.#assignments.join();
  }

  #feedStream(): void {
    if (this.#settings.autoCommit) throw streamCommitError();
    this.#feedsStream = true;
  }

  #records(last: LastReturnedRecords): AsyncIterableIterator<ConsumedRecord<Key, Value>> {
    const track = (record: ConsumedRecord<Key, Value>, reader: PartitionReader): typeof record => {
      last.add(this.#assignments.ownershipOf(reader), record.offset);
      return record;
    };
    return this.#iterate(last, () => this.#partitions.take(track));
  }

  #iterate<Item>(
    last: LastReturnedRecords,
    take: () => Item | undefined,
  ): AsyncIterableIterator<Item> {
    const isLate = this.#closing !== undefined;
    this.#lastReturned.add(last);
    const next = (): Promise<IteratorResult<Item, undefined>> => {
      last.finish();
      const failure = this.#partitions.failure();
      if (failure !== undefined) return Promise.reject(failure);
      if (isLate) return Promise.reject(new RelevoError('CLOSED', CLOSED_BEFORE));
      if (this.#isClosingLate) return this.closed.then(() => ({ done: true, value: undefined }));
      if (this.#closing !== undefined) return Promise.resolve({ done: true, value: undefined });
      if (this.#starting === undefined) void this.#ensureJoined().catch(() => undefined);
      return this.#partitions.next(take);
    };
    const iterator: AsyncIterableIterator<Item> = {
      next,
      return: async () => {
        last.abandon();
        await this.close();
        return { done: true, value: undefined };
      },
      [Symbol.asyncIterator]: () => {
        if (isAskedByStream()) this.#feedStream();
        return iterator;
      },
    };
    return iterator;
  }

  /** Moving the group's offset helps only if that is in the gap, and not after a `seek` back to deleted records. */
  #explainGap(gap: Gap): string | undefined {
    const { offset = 0 } = this.#assignments.find(gap)?.committed ?? {};
    if (offset >= gap.to) return undefined;
    return stoppedAtGapText(this.group, gap, "onOutOfRange: 'earliest'");
  }

  /** Handles a failed lookup of start offsets. Deleted topics are no error: the coordinator revokes them. */
  #onStartLookupFailed(readers: readonly PartitionReader[], error: RelevoError): void {
    const { view } = this.#deps.metadata;
    const others = readers.filter(({ topicId }) => view.topicById(topicId) !== undefined);
    if (others.length === readers.length) this.#fail(error);
    else this.#partitions.resolveStarts(others);
  }

  #setPaused(partitions: readonly TopicPartition[] | undefined, isPaused: boolean): void {
    if (partitions === undefined) this.#assignments.isPaused = isPaused;
    const ownerships =
      partitions === undefined
        ? this.#assignments.ownerships
        : partitions.flatMap((each) => this.#assignments.find(each) ?? []);
    this.#partitions.setPaused(
      ownerships.map(({ reader }) => reader),
      isPaused,
    );
    if (isPaused) for (const ownership of ownerships) ownership.stopDraining();
    else this.#runner?.resume();
  }

  #requireOwnership(wanted: TopicPartition): ConsumerOwnedPartition {
    const ownership = this.#assignments.find(wanted);
    if (ownership !== undefined) return ownership;
    throw notAssigned(wanted);
  }
}

function notAssigned({ topic, partition }: TopicPartition): RelevoError {
  const message = `${topic}-${partition} is not assigned to this consumer, or was assigned to it again after it got the record`;
  return new RelevoError('FENCED_MEMBER_EPOCH', message);
}
