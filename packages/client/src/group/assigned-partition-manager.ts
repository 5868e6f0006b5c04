/**
 * Manages the partitions of a group consumer. It starts reading assigned partitions, finishes and
 * commits the records of revoked ones, and drops lost ones.
 */
import { errorMessageOf } from '@relevo/base/errors';
import { partitionName } from '@relevo/base/ids';
import type { TimerHandle } from '@relevo/base/ports';
import type { CommittedOffset } from '@relevo/rpc/gen/client/groups';
import { toRelevoError } from '@relevo/client-connection/errors';
import type { RelevoError } from '@relevo/client-connection/errors';
import type { Gap, TopicPartition } from '@relevo/client-connection/topic-partition';
import {
  isDoneBeforeAbort,
  isDoneWithin,
  sleepUnlessAborted,
} from '@relevo/client-connection/waiting';
import { HANDLER_DRAIN_TIMEOUT_MS } from '../close-deadline.ts';
import type { StartPosition } from '../consumer/consumer-options.ts';
import type { PartitionReader } from '../consumer/partition-reader.ts';
import type { ConsumedPartitionSet, PartitionSetDeps } from '../consumer/partition-set.ts';
import { missingTopicProblems, stalledOperationProblems } from '../health/activity.ts';
import type { RawClientHealth, HealthProblem } from '../health/health.ts';
import { HealthReporter } from '../health/reporter.ts';
import { ConsumerCallbackRunner } from './callbacks.ts';
import { ConsumerOwnedPartition } from './ownership.ts';
import { FormerAssignments } from './former-assignments.ts';
import type {
  AssignmentChange,
  GroupConsumerOptions,
  GroupConsumerSettings,
} from './group-options.ts';
import type { AssignedTopicPartition } from '@relevo/client-core/group/group-member-state-machine';
import { refuseUnsaidStart, untilGroupStartOffsetsCommitted } from './group-start.ts';
import { ConsumerGroupMembership } from './consumer-group-membership.ts';
import type { GroupMembershipLoss } from './consumer-group-membership.ts';
import { missedDeletions } from './missed-deletions.ts';
import { MemberOffsetsClient, isMemberFencedError, isTopicDeletedError } from './offsets.ts';
import type { GroupOffset } from './offsets.ts';
import { SlowRecordMonitor, recordsBeingHandledText } from './slow-records.ts';
import type { RecordsBeingHandled } from './slow-records.ts';

export interface AssignedPartitionManagerEvents {
  /** Called when a heartbeat confirms the assignment. `slow` identifies the records whose processing hangs. */
  onRenewed(slow: ReadonlySet<object>): void;
  /** The consumer cannot go on. */
  onFailed(error: RelevoError): void;
  /** Returns the records that the application is processing right now. */
  busy?(): readonly RecordsBeingHandled[];
  /** Returns all that `health()` knows of this member, for its coordinator. */
  reported(): RawClientHealth;
  /** Returns the names of partitions whose commit is put off on purpose. They are reported like paused ones. */
  uncommitted?(): readonly string[];
}

type Listeners = Pick<GroupConsumerOptions<never, never>, 'onAssigned' | 'onRevoked' | 'onLost'>;

/** In a revocation, wait for unfinished records only for this fraction of the rebalance timeout, to avoid eviction. */
const FINISH_PART = 0.9;
/** Draining may take this fraction of the time limit. The rest is for the last handlers, `onRevoked` and the commit. */
const DRAIN_PART = 0.75;
/** The longest time for draining. A partition's newer records wait meanwhile. */
const DRAIN_MS_MAX = 30_000;
const TOPIC_WAIT_MS = 1_000;
const TOPIC_TIMEOUT_MS = 10_000;
const FETCH_AGAIN_MS = 100;
const RECORDS_LOGGED_MAX = 20;

export class AssignedPartitionManager<Key, Value> {
  readonly membership: ConsumerGroupMembership;
  readonly offsets: MemberOffsetsClient;
  readonly slowRecords: SlowRecordMonitor;
  readonly callbacks: ConsumerCallbackRunner;
  /** Records whose handler the SDK has postponed. They must not trigger the warning about slow handlers. */
  readonly heldBack: Set<object> = new Set();
  readonly #listeners: Listeners;
  readonly #settings: GroupConsumerSettings;
  readonly #deps: PartitionSetDeps;
  readonly #partitions: ConsumedPartitionSet<Key, Value>;
  readonly #events: AssignedPartitionManagerEvents;
  readonly #ownerships = new Map<PartitionReader, ConsumerOwnedPartition>();
  readonly #earlier = new FormerAssignments();
  /** The partition count of each topic at the time when the consumer joined, by topic id. */
  #partitionCountsAtJoin: ReadonlyMap<string, number> = new Map();
  /** Resolves during closing, once the records in progress are processed and their offsets are committed. */
  readonly #finished = Promise.withResolvers<void>();
  #revoking: Promise<void> = Promise.resolve();
  /** Start offsets that must be committed before their partitions are read. */
  readonly #uncommittedStarts: {
    readonly ownership: ConsumerOwnedPartition;
    readonly offset: number;
  }[] = [];
  /** The partitions that wait for their committed offsets, and since when, in monotonic ms. */
  readonly #awaitingOffsets = new Map<readonly ConsumerOwnedPartition[], number>();
  #committingStarts: Promise<void> | undefined;
  #commitTimer: TimerHandle | undefined;
  #isEnding = false;
  #mayDrain = true;
  #dropped: string | undefined;
  /** Whether partitions that are assigned later start paused. */
  isPaused = false;
  /** Resolves when every transaction that is currently committing this consumer's offsets has ended. */
  transactionsEnded: Promise<void> = Promise.resolve();

  constructor(
    listeners: Listeners,
    settings: GroupConsumerSettings & { readonly memberId: string },
    deps: PartitionSetDeps,
    partitions: ConsumedPartitionSet<Key, Value>,
    events: AssignedPartitionManagerEvents,
  ) {
    this.#listeners = listeners;
    this.#settings = settings;
    this.#deps = deps;
    this.#partitions = partitions;
    this.#events = events;
    const { group, memberId, instanceId, rebalanceTimeoutMs, assignor, temporary } = settings;
    const { rack } = settings.reading;
    const { topics, topicPattern } = settings;
    const subscription = { topics, topicPattern };
    this.callbacks = new ConsumerCallbackRunner(partitions.activity);
    this.slowRecords = new SlowRecordMonitor(group, deps.ports);
    const reporter = new HealthReporter(deps.ports.clock, {
      activity: () => events.reported(),
      paused: () =>
        [...this.#ownerships.keys()]
          .filter(({ isPaused }) => isPaused)
          .map(({ name }) => name)
          .concat(events.uncommitted?.() ?? []),
    });
    this.membership = new ConsumerGroupMembership(
      { group, memberId, instanceId, rack, rebalanceTimeoutMs, subscription, assignor, temporary },
      deps,
      {
        onTaken: (taken, reason) => this.#claimPartitions(taken, reason),
        onGivenUp: (wanted, reason) => this.#revoke(wanted, reason),
        onLost: (loss) => this.#lose(loss),
        onRenewed: () => events.onRenewed(this.slowRecords.check(this.busy())),
        nextReport: (mayBeLost) => reporter.next(mayBeLost),
        onFailed: (error) => events.onFailed(error),
      },
    );
    this.offsets = new MemberOffsetsClient(group, deps.ports, this.membership);
  }

  /** Joins the group. Resolves when the consumer has its first partitions, or knows that there are none for it yet. */
  join(): Promise<void> {
    const topics = this.#deps.metadata.view
      .topics()
      .filter(({ name }) => this.#settings.reads(name));
    this.#partitionCountsAtJoin = new Map(
      topics.map(({ topicId, partitionCount }) => [topicId, partitionCount]),
    );
    if (this.#settings.autoCommit) this.#commitLater();
    for (const name of this.#settings.topics) this.#warnIfTopicMissing(name);
    return this.membership.join();
  }

  /** Resolves when the group will read all that is written from now on. Call it after `join`. */
  untilStarted(): Promise<void> {
    const { ports } = this.#deps;
    // Only with `latest` does it matter when the other members start.
    const awaited = (): AssignedTopicPartition[] =>
      this.#partitionsAtJoin().filter(
        (each) => this.#startOf(each) === 'latest' || this.find(each) !== undefined,
      );
    const deps = { ports, link: this.membership.link, partitions: this.#partitions, awaited };
    return untilGroupStartOffsetsCommitted(this.#settings.group, deps);
  }

  /** The partitions that the group's topics had when this consumer joined, except those of deleted topics. */
  #partitionsAtJoin(): AssignedTopicPartition[] {
    return [...this.#partitionCountsAtJoin].flatMap(([topicId, length]) => {
      const topic = this.#deps.metadata.view.topicById(topicId)?.name;
      if (topic === undefined) return [];
      return Array.from({ length }, (_, partition) => ({ topicId, topic, partition }));
    });
  }

  /** Warns if a subscribed topic does not exist. That is no error, because the group reads it once it is created. */
  #warnIfTopicMissing(topic: string): void {
    const { metadata, ports } = this.#deps;
    metadata.waitForTopic(topic, { timeoutMs: TOPIC_TIMEOUT_MS }).catch((error: unknown) => {
      if (this.#isEnding) return;
      const { group } = this.#settings;
      ports.logger.warn('the group waits for a topic', {
        group,
        topic,
        why: errorMessageOf(error),
      });
    });
  }

  activity(): RawClientHealth {
    const { metadata, ports } = this.#deps;
    const { state, problems, ...work } = this.#partitions.activity.current();
    return {
      ...work,
      state: this.membership.lastEpoch === 0 ? 'starting' : state,
      problems: problems.concat(
        stalledOperationProblems('unavailable', this.membership.joining, ports.clock),
        missingTopicProblems(this.#settings.topics, metadata.view),
        this.#offsetProblems(),
      ),
    };
  }

  #offsetProblems(): HealthProblem[] {
    const [cause, why] = this.offsets.isUnstable
      ? (['transaction', 'an open transaction may still change the committed offset'] as const)
      : (['unavailable', 'the cluster has not told the committed offset'] as const);
    return [...this.#awaitingOffsets].flatMap(([ownerships, sinceMs]) => {
      const first = ownerships.find(({ isOpen }) => isOpen);
      if (first === undefined) return [];
      const { topic, partition, name } = first;
      const forMs = this.#deps.ports.clock.monotonicMs() - sinceMs;
      return { cause, message: `${name}: ${why}`, forMs, topic, partition };
    });
  }

  /** All partitions of this consumer, including those that are being revoked. */
  get ownerships(): readonly ConsumerOwnedPartition[] {
    return [...this.#ownerships.values()];
  }

  ownershipOf(reader: PartitionReader): ConsumerOwnedPartition {
    const ownership = this.#ownerships.get(reader);
    if (ownership === undefined) throw new Error(`${reader.name} is read, but not assigned`);
    return ownership;
  }

  find({ topic, partition }: TopicPartition): ConsumerOwnedPartition | undefined {
    for (const ownership of this.#ownerships.values()) {
      if (ownership.partition === partition && ownership.topic === topic) return ownership;
    }
    return undefined;
  }

  /**
   * Finds the partition for a commit. Returns undefined if the consumer does not own it, or got the
   * record during an earlier assignment, after which other members may have committed further.
   */
  findFor(at: TopicPartition & { readonly offset: number }): ConsumerOwnedPartition | undefined {
    const ownership = this.find(at);
    return ownership === undefined || this.#earlier.isFromEarlierAssignment(ownership, at.offset)
      ? undefined
      : ownership;
  }

  /** Whether partitions drain before they are given up, as `ConsumerOwnedPartition` explains. */
  get mayDrain(): boolean {
    return this.#mayDrain;
  }

  /** From now on, no handler starts for a partition that is being given up. */
  forbidDraining(): void {
    this.#mayDrain = false;
    for (const ownership of this.ownerships) ownership.stopDraining();
  }

  /** Commits what was processed since the last commit. */
  async commit(ownerships: readonly ConsumerOwnedPartition[] = this.ownerships): Promise<void> {
    const news = ownerships.flatMap((ownership) => {
      const reached = ownership.isLost ? undefined : ownership.reached();
      if (reached === undefined || reached.offset === ownership.committed?.offset) return [];
      if (reached.offset < (ownership.committedByHand?.offset ?? 0)) return [];
      return [{ ownership, reached }];
    });
    if (news.length === 0) return;
    await this.offsets.commit(
      news.map(({ ownership: { topicId, topic, partition }, reached }) => ({
        topicId,
        topic,
        partition,
        ...reached,
      })),
    );
    for (const { ownership, reached } of news) {
      ownership.committed = reached;
      if (reached.offset === ownership.reader.position) ownership.hasNewRecords = false;
    }
  }

  /** Commits offsets that the application has chosen. */
  async commitByHand(
    commits: readonly {
      readonly ownership: ConsumerOwnedPartition;
      readonly chosen: GroupOffset;
    }[],
  ): Promise<void> {
    await this.offsets.commit(
      commits.map(({ ownership: { topicId }, chosen }) => ({ ...chosen, topicId })),
    );
    for (const { ownership, chosen } of commits) {
      const { offset, leaderEpoch = -1 } = chosen;
      ownership.committed = { offset, leaderEpoch };
      ownership.committedByHand = chosen;
    }
  }

  /** Moves the last commits by hand past the markers and aborted records that have arrived since. */
  async #commitSkipped(ownerships: readonly ConsumerOwnedPartition[]): Promise<void> {
    const commits = ownerships.flatMap((ownership) => {
      const { committedByHand: last, committed, isIdle, isLost } = ownership;
      if (last === undefined || last.offset !== committed?.offset || !isIdle || isLost) return [];
      const chosen = ownership.pastSkipped(last);
      return chosen === last ? [] : [{ ownership, chosen }];
    });
    if (commits.length === 0) return;
    await this.commitByHand(commits).catch((error: unknown) =>
      this.#deps.ports.logger.debug('could not commit past markers', {
        why: errorMessageOf(error),
      }),
    );
  }

  /** Reads these partitions again from their committed offsets, because a transaction has failed. */
  rewind(ownerships: readonly ConsumerOwnedPartition[]): void {
    for (const ownership of ownerships) {
      this.#noteDropped(ownership);
      ownership.rewinds++;
      ownership.restart();
      ownership.reader.reset();
    }
    const open = ownerships.filter(({ isOpen }) => isOpen);
    if (open.length === 0) return;
    this.#beginOrFail(
      open,
      this.#retryUntilAnswered(open, () => this.offsets.fetch(open)),
    );
  }

  /** Names a partition that was lost, revoked or rewound with uncommitted records since the last call, if any. */
  takeDropped(): string | undefined {
    const dropped = this.#dropped;
    this.#dropped = undefined;
    return dropped;
  }

  #noteDropped(ownership: ConsumerOwnedPartition): void {
    if (ownership.hasNewRecords) this.#dropped = ownership.name;
    ownership.hasNewRecords = false;
  }

  /**
   * Waits for the records in progress, commits, and leaves the group. `isAborted` first aborts the
   * handlers' signals. If a for-await loop is processing a record (`isLoopBusy`), the wait may take
   * 90% of the rebalance timeout instead of the usual close timeout.
   */
  async end({ isAborted, isLoopBusy }: { isAborted: boolean; isLoopBusy: boolean }): Promise<void> {
    this.#isEnding = true;
    this.#commitTimer?.cancel();
    const ownerships = this.ownerships.filter(({ isClosing }) => !isClosing);
    for (const ownership of ownerships) ownership.isClosing = true;
    if (isAborted) for (const ownership of this.ownerships) ownership.abort();
    const { group } = this.#settings;
    const handlersMs = this.#deps.deadline?.handlersMs ?? HANDLER_DRAIN_TIMEOUT_MS;
    const timeoutMs = isLoopBusy ? this.#revocationMs : handlersMs;
    const endMs = this.#deps.ports.clock.monotonicMs() + timeoutMs;
    try {
      await this.#finish(ownerships, 'the consumer was closed', timeoutMs);
      await this.#waitWithDeadline(this.#revoking, endMs);
    } catch (error) {
      this.#deps.ports.logger.error('onRevoked failed', { group, why: errorMessageOf(error) });
    }
    this.#finished.resolve();
    await this.membership.leave();
    for (const ownership of this.ownerships) {
      ownership.lose();
      this.#noteDropped(ownership);
    }
    this.#ownerships.clear();
  }

  // ---------------------------------------------------------------------------------------- ownership

  async #claimPartitions(
    partitions: readonly AssignedTopicPartition[],
    reason: string,
  ): Promise<void> {
    if (this.#isEnding) return;
    const sinceMs = this.#deps.ports.clock.wallMs();
    const ownerships = partitions.map((each) => {
      const topic = { name: each.topic, topicId: each.topicId };
      const reader = this.#partitions.add(topic, each.partition, undefined);
      reader.isPaused = this.isPaused;
      const ownership = new ConsumerOwnedPartition(each, reader, { sinceMs, reason });
      this.#ownerships.set(reader, ownership);
      return ownership;
    });
    const committed = this.#retryUntilAnswered(ownerships, () => this.offsets.fetch(ownerships));
    committed.catch(() => undefined);
    await this.callbacks.tell(
      'onAssigned',
      this.#listeners.onAssigned,
      this.#changeOf(ownerships, reason),
    );
    this.#beginOrFail(ownerships, committed);
  }

  #beginOrFail(
    ownerships: readonly ConsumerOwnedPartition[],
    committed: Promise<readonly CommittedOffset[]>,
  ): void {
    this.#awaitingOffsets.set(ownerships, this.#deps.ports.clock.monotonicMs());
    this.#startFromCommitted(ownerships, committed)
      .catch((error: unknown) => {
        if (ownerships.some(({ isOpen }) => isOpen)) {
          this.#events.onFailed(toRelevoError('starting to read new partitions', error));
        }
      })
      .finally(() => this.#awaitingOffsets.delete(ownerships));
  }

  /**
   * Commits the start offset of a partition that has no committed offset yet. Otherwise, after a
   * rebalance, its next owner would find a later start, and skip the records in between.
   */
  async commitStartOffset(reader: PartitionReader, offset: number): Promise<void> {
    const ownership = this.#ownerships.get(reader);
    if (ownership === undefined) return;
    this.#uncommittedStarts.push({ ownership, offset });
    this.#committingStarts ??= this.#commitStartOffsets();
    await this.#committingStarts;
  }

  async #commitStartOffsets(): Promise<void> {
    // Wait for running commits, so that all start offsets found meanwhile share one commit.
    await this.offsets.settled();
    const starts = this.#uncommittedStarts.splice(0);
    this.#committingStarts = undefined;
    const ownerships = starts.map(({ ownership }) => ownership);
    const commit = (): Promise<void> => {
      // Skip revoked and lost partitions: their next owner decides where they start.
      const ours = starts.filter(({ ownership: { isOpen } }) => isOpen);
      return this.offsets.commit(
        ours.map(({ ownership: { topicId, topic, partition }, offset }) => ({
          topicId,
          topic,
          partition,
          offset,
        })),
      );
    };
    try {
      await this.#retryUntilAnswered(ownerships, commit);
    } catch (error) {
      // Ignore a deleted topic: its partitions get revoked, and the other offsets were committed.
      if (!isTopicDeletedError(error)) throw error;
    }
    for (const { ownership, offset } of starts) ownership.committed ??= { offset, leaderEpoch: -1 };
  }

  async #retryUntilAnswered<Answer>(
    ownerships: readonly ConsumerOwnedPartition[],
    call: () => Promise<Answer>,
  ): Promise<Answer> {
    for (;;) {
      try {
        return await call();
      } catch (error) {
        const failure = toRelevoError('the offsets of new partitions', error);
        const isOpen = ownerships.some((ownership) => ownership.isOpen);
        if (!isOpen || !(failure.retriable || isMemberFencedError(failure))) throw failure;
        // A fenced member retries too, until its next heartbeat marks the partitions as lost.
        await sleepUnlessAborted(this.#deps.ports.timers, FETCH_AGAIN_MS);
      }
    }
  }

  async #startFromCommitted(
    ownerships: readonly ConsumerOwnedPartition[],
    committed: Promise<readonly CommittedOffset[]>,
  ): Promise<void> {
    const offsets = new Map(
      (await committed).map((each) => [partitionName(each.topic, each.partition), each]),
    );
    const { metadata } = this.#deps;
    for (const ownership of ownerships) {
      // A new topic may be assigned to us before it is in our metadata, so wait for it.
      while (ownership.isOpen && metadata.view.topicById(ownership.topicId) === undefined) {
        metadata.refresh();
        await metadata.nextChange(TOPIC_WAIT_MS);
      }
    }
    // Skip partitions that already have a position, because `onAssigned` has called `seek`.
    const unstarted = (): ConsumerOwnedPartition[] =>
      ownerships.filter(({ isOpen, reader }) => isOpen && reader.position === undefined);
    if (this.#settings.isFromMissing && offsets.size === 0 && unstarted().length > 0) {
      const deps = { ...this.#deps, link: this.membership.link };
      await this.#retryUntilAnswered(ownerships, () =>
        refuseUnsaidStart(this.#settings.group, this.#partitionsAtJoin(), deps),
      );
    }
    const stale = unstarted().flatMap(({ name }) => {
      const found = offsets.get(name);
      return found?.isStale === true ? found : [];
    });
    if (stale.length > 0) {
      const ask = (): Promise<Gap[]> =>
        missedDeletions(this.membership.link, this.#settings.group, stale);
      for (const gap of await this.#retryUntilAnswered(ownerships, ask))
        this.#partitions.passMissedDeletions(gap);
    }
    const open = unstarted();
    for (const ownership of open) {
      const found = offsets.get(ownership.name);
      ownership.metadata = found?.metadata;
      if (found === undefined) {
        ownership.reader.start = this.#startOf(ownership);
        continue;
      }
      const { offset, leaderEpoch = -1 } = found;
      ownership.committed = { offset, leaderEpoch };
      ownership.reader.start = { offset, leaderEpoch };
    }
    const uncommitted = open.filter(({ name }) => !offsets.has(name));
    this.#logStart(uncommitted);
    // The other starts are committed when they have been looked up.
    const exact = uncommitted.flatMap(({ reader, reader: { start } }) =>
      typeof start === 'object' && 'offset' in start
        ? this.commitStartOffset(reader, start.offset)
        : [],
    );
    if (exact.length > 0) await Promise.all(exact);
    this.#partitions.resolveStarts(open.map(({ reader }) => reader));
  }

  /** Logs where partitions without a committed offset start, so that no records are skipped silently. */
  #logStart(uncommitted: readonly ConsumerOwnedPartition[]): void {
    const { group, reading } = this.#settings;
    const { from } = reading;
    const partitions = uncommitted.flatMap(({ reader, name }) =>
      reader.start === from ? name : [],
    );
    if (partitions.length === 0) return;
    const where =
      from === 'latest'
        ? 'at the end'
        : `at ${from === 'earliest' ? 'the beginning' : JSON.stringify(from)}`;
    const event = `the group has no committed offsets, so it starts ${where}`;
    this.#deps.ports.logger.info(event, { group, partitions });
  }

  /** Where to start without a committed offset. For partitions created after joining, `latest` means `earliest`. */
  #startOf({ topic, topicId, partition }: AssignedTopicPartition): StartPosition {
    const from = this.#settings.starts?.get(topic) ?? this.#settings.reading.from;
    const isNew = partition >= (this.#partitionCountsAtJoin.get(topicId) ?? 0);
    return from === 'latest' && isNew ? 'earliest' : from;
  }

  // ------------------------------------------------------------------------------------------ give up

  async #revoke(partitions: readonly AssignedTopicPartition[], reason: string): Promise<void> {
    const wanted = new Set(partitions.map((each) => partitionName(each.topicId, each.partition)));
    const ownerships = this.ownerships.filter(({ topicId, partition }) =>
      wanted.has(partitionName(topicId, partition)),
    );
    if (this.#isEnding) {
      // The consumer is closing. Delay the revocation until its records in progress are committed.
      const endMs = this.#deps.ports.clock.monotonicMs() + this.#revocationMs;
      await this.#waitWithDeadline(this.#finished.promise, endMs);
      for (const ownership of ownerships) {
        ownership.lose();
        this.#noteDropped(ownership);
      }
      return;
    }
    for (const ownership of ownerships) ownership.isClosing = true;
    this.#partitions.remove(ownerships.map(({ reader }) => reader));
    this.#revoking = this.#finish(ownerships, reason, this.#revocationMs);
    await this.#revoking;
    for (const ownership of ownerships) {
      // Mark it as lost, in case the revocation timed out and a record is still being processed.
      ownership.isLost = true;
      this.#ownerships.delete(ownership.reader);
      this.#earlier.add(ownership);
      this.#noteDropped(ownership);
    }
  }

  async #finish(
    ownerships: readonly ConsumerOwnedPartition[],
    reason: string,
    timeoutMs: number,
  ): Promise<void> {
    const { clock, logger } = this.#deps.ports;
    const endMs = clock.monotonicMs() + timeoutMs;
    if (this.#mayDrain) void this.#drain(ownerships, timeoutMs);
    const idle = Promise.all(ownerships.map((ownership) => ownership.idle()));
    if (!(await this.#waitWithDeadline(idle, endMs, this.#deps.deadline?.near))) {
      const partitions = ownerships.filter(({ isIdle }) => !isIdle).map(({ name }) => name);
      const busy = this.busy().filter(({ ownership }) => ownerships.includes(ownership));
      logger.warn('processing takes too long: giving up the partitions', {
        partitions,
        records: busy.slice(0, RECORDS_LOGGED_MAX).map(recordsBeingHandledText),
        timeoutMs,
      });
      for (const ownership of ownerships) ownership.abort();
    }
    const ours = ownerships.filter(({ isLost }) => !isLost);
    if (ours.length === 0) return;
    const told = this.callbacks.tell(
      'onRevoked',
      this.#listeners.onRevoked,
      this.#changeOf(ours, reason),
    );
    if (!(await this.#waitWithDeadline(told, endMs))) {
      logger.warn('onRevoked takes too long: giving up the partitions', { timeoutMs });
    }
    // Wait for running commits: a late retry could overwrite the next owner's offsets.
    await this.#waitWithDeadline(this.offsets.settled(), endMs);
    const last = this.#settings.autoCommit ? this.autoCommit(ours) : this.#commitSkipped(ours);
    await isDoneBeforeAbort(this.#deps.deadline?.passed, last);
  }

  /** Lets the partitions drain for a part of `timeoutMs`, and warns of finished records that stay uncommitted. */
  async #drain(ownerships: readonly ConsumerOwnedPartition[], timeoutMs: number): Promise<void> {
    const { clock, timers, logger } = this.#deps.ports;
    // The rebalance timeout limits a close too, because the group may revoke partitions meanwhile.
    const drainMs = Math.min(DRAIN_MS_MAX, DRAIN_PART * Math.min(timeoutMs, this.#revocationMs));
    const endMs = clock.monotonicMs() + drainMs;
    const draining = ownerships.filter((ownership) => ownership.startDraining(endMs));
    if (draining.length === 0) return;
    const idle = Promise.all(draining.map((ownership) => ownership.idle()));
    await isDoneWithin(timers, drainMs, idle, this.#deps.deadline?.near);
    for (const ownership of draining) ownership.stopDraining();
    await idle;
    for (const { name, progress, isLost } of draining) {
      if (isLost || progress.finishedAheadCount === 0) continue;
      logger.warn(
        'finished records will be processed again, because an earlier one is unfinished',
        {
          partition: name,
          offset: progress.first?.offset,
          records: progress.finishedAheadCount,
        },
      );
    }
  }

  /** Commits if `autoCommit` is on. A failure is only logged. */
  async autoCommit(ownerships: readonly ConsumerOwnedPartition[]): Promise<void> {
    if (!this.#settings.autoCommit) return;
    const { logger } = this.#deps.ports;
    try {
      await this.commit(ownerships);
    } catch (error) {
      const partitions = ownerships.map(({ name }) => name);
      const why = errorMessageOf(error);
      const level = isTopicDeletedError(error) ? 'debug' : 'warn';
      logger[level]('could not commit, so some records will be processed again', {
        partitions,
        why,
      });
    }
  }

  #lose({ code, reason }: GroupMembershipLoss): void {
    const ownerships = this.ownerships;
    for (const ownership of ownerships) {
      ownership.lose();
      this.#earlier.add(ownership);
      this.#noteDropped(ownership);
    }
    this.#partitions.remove(ownerships.map(({ reader }) => reader));
    this.#ownerships.clear();
    if (ownerships.length === 0) return;
    const { group } = this.#settings;
    const partitions = ownerships.map(({ name }) => name);
    this.#deps.ports.logger.warn('partitions lost', { group, partitions, code, why: reason });
    this.callbacks
      .tell('onLost', this.#listeners.onLost, { ...this.#changeOf(ownerships, reason), code })
      .catch((error: unknown) => this.#events.onFailed(toRelevoError('onLost', error)));
  }

  // --------------------------------------------------------------------------------------------- tools

  /** Returns the records that the application is processing right now. */
  busy(): RecordsBeingHandled[] {
    return this.#events.busy?.().filter(({ id }) => !this.heldBack.has(id)) ?? [];
  }

  get #revocationMs(): number {
    return this.#settings.rebalanceTimeoutMs * FINISH_PART;
  }

  #changeOf(ownerships: readonly ConsumerOwnedPartition[], reason: string): AssignmentChange {
    const partitions = ownerships.map(({ topic, partition }) => ({ topic, partition }));
    return { partitions, reason, memberEpoch: this.membership.lastEpoch };
  }

  /** Waits for `work`. Returns false if `endMs` passes or the signal is aborted first. */
  #waitWithDeadline(
    work: Promise<unknown>,
    endMs: number,
    signal = this.#deps.deadline?.passed,
  ): Promise<boolean> {
    const { clock, timers } = this.#deps.ports;
    return isDoneWithin(timers, endMs - clock.monotonicMs(), work, signal);
  }

  #commitLater(): void {
    if (this.#isEnding) return;
    const { timers, logger } = this.#deps.ports;
    this.#commitTimer = timers.after(this.#settings.autoCommitIntervalMs, () => {
      this.commit()
        .catch((error: unknown) => {
          const { group } = this.#settings;
          const level = isTopicDeletedError(error) ? 'debug' : 'warn';
          logger[level]('could not commit, trying again', { group, why: errorMessageOf(error) });
        })
        .finally(() => this.#commitLater());
    });
  }
}
