/**
 * The partitions of a consumer in a group: starts to read what the membership says, finishes and commits what it gives up,
 * and drops what is lost.
 */
import { messageOf } from '@relevo/base/errors';
import { partitionName } from '@relevo/base/ids';
import type { TimerHandle } from '@relevo/base/ports';
import type { CommittedOffset } from '@relevo/rpc/gen/client/groups';
import type { StartPosition } from '../consumer/consumer-options.ts';
import type { PartitionReader } from '../consumer/partition-reader.ts';
import type { PartitionSet, PartitionSetDeps } from '../consumer/partition-set.ts';
import { callError } from '../errors.ts';
import type { RelevoError } from '../errors.ts';
import type { TopicPartition } from '../topic-partition.ts';
import { deferred, isDoneWithin, sleepUnlessAborted } from '../waiting.ts';
import { Callbacks } from './callbacks.ts';
import { Claim } from './claim.ts';
import { EarlierRecords } from './earlier-records.ts';
import type { AssignmentChange, GroupConsumerOptions, GroupSettings } from './group-options.ts';
import type { GroupPartition } from '@relevo/client-core/group/member-state';
import { Membership } from './membership.ts';
import type { Loss } from './membership.ts';
import { GroupOffsets, isFenced, isGone } from './offsets.ts';

export interface AssignmentEvents {
  /** Records can be handed out again, after `mayRead` was false. */
  onRenewed(): void;
  /** The consumer cannot go on. */
  onFailed(error: RelevoError): void;
}

type Listeners = Pick<GroupConsumerOptions<never, never>, 'onAssigned' | 'onRevoked' | 'onLost'>;

/** The part of the rebalance timeout after which unfinished records are given up, before the coordinator ends the member. */
const FINISH_PART = 0.9;
/** How long `close` waits for handlers that run. */
const CLOSE_TIMEOUT_MS = 30_000;
const TOPIC_WAIT_MS = 1_000;
const TOPIC_TIMEOUT_MS = 10_000;
const FETCH_AGAIN_MS = 100;

export class Assignments<Key, Value> {
  readonly membership: Membership;
  readonly offsets: GroupOffsets;
  readonly callbacks: Callbacks = new Callbacks();
  readonly #listeners: Listeners;
  readonly #settings: GroupSettings;
  readonly #deps: PartitionSetDeps;
  readonly #partitions: PartitionSet<Key, Value>;
  readonly #events: AssignmentEvents;
  readonly #claims = new Map<PartitionReader, Claim>();
  readonly #earlier = new EarlierRecords();
  /** Partitions of each topic when the consumer joined, by topic id: a topic can be deleted and created again. */
  #countsAtStart: ReadonlyMap<string, number> = new Map();
  /** Resolves when `end` has finished and committed the current records. */
  readonly #finished = deferred<void>();
  #givingUp: Promise<void> = Promise.resolve();
  /** To be committed before these partitions are read. */
  readonly #starts: { readonly claim: Claim; readonly offset: number }[] = [];
  #keeping: Promise<void> | undefined;
  #commitTimer: TimerHandle | undefined;
  #isEnding = false;
  #dropped: string | undefined;
  /** For partitions that come later. */
  isPaused = false;
  /** Resolves when all transactions that have taken offsets so far have ended. */
  transactionsEnded: Promise<void> = Promise.resolve();

  constructor(
    listeners: Listeners,
    settings: GroupSettings & { readonly memberId: string },
    deps: PartitionSetDeps,
    partitions: PartitionSet<Key, Value>,
    events: AssignmentEvents,
  ) {
    this.#listeners = listeners;
    this.#settings = settings;
    this.#deps = deps;
    this.#partitions = partitions;
    this.#events = events;
    const { group, memberId, instanceId, rebalanceTimeoutMs, assignor } = settings;
    const { rack } = settings.reading;
    const { topics, topicPattern } = settings;
    const subscription = { topics, topicPattern };
    this.membership = new Membership(
      { group, memberId, instanceId, rack, rebalanceTimeoutMs, subscription, assignor },
      deps,
      {
        onTaken: (taken, reason) => this.#claimPartitions(taken, reason),
        onGivenUp: (wanted, reason) => this.#giveUp(wanted, reason),
        onLost: (loss) => this.#lose(loss),
        onRenewed: () => events.onRenewed(),
        onFailed: (error) => events.onFailed(error),
      },
    );
    this.offsets = new GroupOffsets(group, deps.ports, this.membership);
  }

  /** Joins the group. Resolves when the consumer has its first partitions, or knows that there are none for it yet. */
  start(): Promise<void> {
    const topics = this.#deps.metadata.view
      .topics()
      .filter(({ name }) => this.#settings.reads(name));
    this.#countsAtStart = new Map(
      topics.map(({ topicId, partitionCount }) => [topicId, partitionCount]),
    );
    if (this.#settings.autoCommit) this.#commitLater();
    for (const name of this.#settings.topics) this.#lookFor(name);
    return this.membership.join();
  }

  /** The group reads a topic as soon as it exists, so a wrong name is no error, but must not go unnoticed. */
  #lookFor(topic: string): void {
    const { metadata, ports } = this.#deps;
    metadata.waitForTopic(topic, { timeoutMs: TOPIC_TIMEOUT_MS }).catch((error: unknown) => {
      if (this.#isEnding) return;
      const { group } = this.#settings;
      ports.logger.warn('the group waits for a topic', { group, topic, why: messageOf(error) });
    });
  }

  /** Also partitions that are being given up. */
  get claims(): readonly Claim[] {
    return [...this.#claims.values()];
  }

  claimOf(reader: PartitionReader): Claim {
    const claim = this.#claims.get(reader);
    if (claim === undefined) throw new Error(`${reader.name} is read, but not assigned`);
    return claim;
  }

  find({ topic, partition }: TopicPartition): Claim | undefined {
    for (const claim of this.#claims.values()) {
      if (claim.partition === partition && claim.topic === topic) return claim;
    }
    return undefined;
  }

  /**
   * The partition that an offset can be committed for. Undefined: this consumer does not have it, or got the record before the
   * offset when it had the partition earlier. Others may have gone on from there.
   */
  findFor(at: TopicPartition & { readonly offset: number }): Claim | undefined {
    const claim = this.find(at);
    return claim === undefined || this.#earlier.isBefore(claim, at.offset) ? undefined : claim;
  }

  /** Commits what was processed since the last commit. */
  async commit(claims: readonly Claim[] = this.claims): Promise<void> {
    const news = claims.flatMap((claim) => {
      const reached = claim.isLost ? undefined : claim.reached();
      if (reached === undefined || reached.offset === claim.committed?.offset) return [];
      if (reached.offset < claim.committedByHand) return [];
      return [{ claim, reached }];
    });
    if (news.length === 0) return;
    await this.offsets.commit(
      news.map(({ claim: { topicId, topic, partition }, reached }) => ({
        topicId,
        topic,
        partition,
        ...reached,
      })),
    );
    for (const { claim, reached } of news) {
      claim.committed = reached;
      if (reached.offset === claim.reader.position) claim.hasNewRecords = false;
    }
  }

  /** Reads these partitions again from their committed offsets, because a transaction has failed. */
  rewind(claims: readonly Claim[]): void {
    for (const claim of claims) {
      this.#noteDropped(claim);
      claim.rewinds++;
      claim.restart();
      claim.reader.reset();
    }
    const open = claims.filter(({ isOpen }) => isOpen);
    if (open.length === 0) return;
    this.#beginOrFail(
      open,
      this.#untilAnswered(open, () => this.offsets.fetch(open)),
    );
  }

  /** A partition that was lost, given up or rewound since the last call, while the application had new records of it. */
  takeDropped(): string | undefined {
    const dropped = this.#dropped;
    this.#dropped = undefined;
    return dropped;
  }

  #noteDropped(claim: Claim): void {
    if (claim.hasNewRecords) this.#dropped = claim.name;
    claim.hasNewRecords = false;
  }

  /**
   * Finishes and commits the current records, and leaves the group. `isAborted`: handlers are told to stop. `isLoopBusy`: a loop
   * cannot be told to stop, so it gets as much time as in a revocation.
   */
  async end({ isAborted, isLoopBusy }: { isAborted: boolean; isLoopBusy: boolean }): Promise<void> {
    this.#isEnding = true;
    this.#commitTimer?.cancel();
    const claims = this.claims.filter(({ isClosing }) => !isClosing);
    for (const claim of claims) claim.isClosing = true;
    if (isAborted) for (const claim of this.claims) claim.abort();
    const { group } = this.#settings;
    const timeoutMs = isLoopBusy ? this.#revocationMs : CLOSE_TIMEOUT_MS;
    const endMs = this.#deps.ports.clock.monotonicMs() + timeoutMs;
    try {
      await this.#finish(claims, 'the consumer was closed', timeoutMs);
      await this.#isDone(this.#givingUp, endMs);
    } catch (error) {
      this.#deps.ports.logger.error('onRevoked failed', { group, why: messageOf(error) });
    }
    this.#finished.resolve();
    await this.membership.leave();
    for (const claim of this.claims) {
      claim.lose();
      this.#noteDropped(claim);
    }
    this.#claims.clear();
  }

  // -------------------------------------------------------------------------------------------- claim

  async #claimPartitions(partitions: readonly GroupPartition[], reason: string): Promise<void> {
    if (this.#isEnding) return;
    const sinceMs = this.#deps.ports.clock.wallMs();
    const claims = partitions.map((each) => {
      const topic = { name: each.topic, topicId: each.topicId };
      const reader = this.#partitions.add(topic, each.partition, undefined);
      reader.isPaused = this.isPaused;
      const claim = new Claim(each, reader, { sinceMs, reason });
      this.#claims.set(reader, claim);
      return claim;
    });
    const committed = this.#untilAnswered(claims, () => this.offsets.fetch(claims));
    committed.catch(() => undefined);
    await this.callbacks.tell(
      'onAssigned',
      this.#listeners.onAssigned,
      this.#changeOf(claims, reason),
    );
    this.#beginOrFail(claims, committed);
  }

  #beginOrFail(claims: readonly Claim[], committed: Promise<readonly CommittedOffset[]>): void {
    this.#begin(claims, committed).catch((error: unknown) => {
      if (claims.some(({ isOpen }) => isOpen)) {
        this.#events.onFailed(callError('starting to read new partitions', error));
      }
    });
  }

  /**
   * Commits where a partition starts that has no committed offset, before anything is read. Otherwise the next member that
   * gets the partition could start later, and the records between would be skipped.
   */
  async keepStart(reader: PartitionReader, offset: number): Promise<void> {
    const claim = this.#claims.get(reader);
    if (claim === undefined) return;
    this.#starts.push({ claim, offset });
    this.#keeping ??= this.#keepStarts();
    await this.#keeping;
  }

  async #keepStarts(): Promise<void> {
    // Those that are found at the same time, or during a commit, are committed together.
    await this.offsets.settled();
    const starts = this.#starts.splice(0);
    this.#keeping = undefined;
    const claims = starts.map(({ claim }) => claim);
    const commit = (): Promise<void> => {
      // The next owner decides where the others start.
      const ours = starts.filter(({ claim: { isOpen } }) => isOpen);
      return this.offsets.commit(
        ours.map(({ claim: { topicId, topic, partition }, offset }) => ({
          topicId,
          topic,
          partition,
          offset,
        })),
      );
    };
    try {
      await this.#untilAnswered(claims, commit);
    } catch (error) {
      // The coordinator takes the partitions of a deleted topic away. The others were committed.
      if (!isGone(error)) throw error;
    }
    for (const { claim, offset } of starts) claim.committed ??= { offset, leaderEpoch: -1 };
  }

  async #untilAnswered<Answer>(
    claims: readonly Claim[],
    call: () => Promise<Answer>,
  ): Promise<Answer> {
    for (;;) {
      try {
        return await call();
      } catch (error) {
        const failure = callError('the offsets of new partitions', error);
        const isOpen = claims.some((claim) => claim.isOpen);
        if (!isOpen || !(failure.retriable || isFenced(failure))) throw failure;
        // If the member was removed, the next heartbeat says so, and the partitions are lost.
        await sleepUnlessAborted(this.#deps.ports.timers, FETCH_AGAIN_MS);
      }
    }
  }

  async #begin(
    claims: readonly Claim[],
    committed: Promise<readonly CommittedOffset[]>,
  ): Promise<void> {
    const offsets = new Map(
      (await committed).map((each) => [partitionName(each.topic, each.partition), each]),
    );
    const { metadata } = this.#deps;
    for (const claim of claims) {
      // The coordinator can know a new topic earlier than this client.
      while (claim.isOpen && metadata.view.topicById(claim.topicId) === undefined) {
        metadata.refresh();
        await metadata.nextChange(TOPIC_WAIT_MS);
      }
    }
    // `onAssigned` may have called `seek`.
    const open = claims.filter(({ isOpen, reader }) => isOpen && reader.position === undefined);
    for (const claim of open) {
      const found = offsets.get(claim.name);
      claim.metadata = found?.metadata;
      if (found === undefined) {
        claim.reader.start = this.#startOf(claim);
        continue;
      }
      const { offset, leaderEpoch = -1 } = found;
      claim.committed = { offset, leaderEpoch };
      claim.reader.start = { offset, leaderEpoch };
    }
    this.#logStart(open.filter(({ name }) => !offsets.has(name)));
    this.#partitions.resolveStarts(open.map(({ reader }) => reader));
  }

  /** Otherwise the records before `from` would be skipped without a word. */
  #logStart(uncommitted: readonly Claim[]): void {
    const { group, reading } = this.#settings;
    const { from } = reading;
    const partitions = uncommitted.flatMap(({ reader, name }) =>
      reader.start === from ? name : [],
    );
    if (partitions.length === 0) return;
    const where =
      from === 'latest'
        ? "at the end; set from: 'earliest' to read the records that are already there"
        : `at ${from === 'earliest' ? 'the beginning' : JSON.stringify(from)}`;
    const event = `the group has no committed offsets, so it starts ${where}`;
    this.#deps.ports.logger.info(event, { group, partitions });
  }

  /** Without a committed offset. A partition that is newer than this consumer is read from its beginning. */
  #startOf({ topic, topicId, partition }: Claim): StartPosition {
    const from = this.#settings.starts?.get(topic) ?? this.#settings.reading.from;
    const isNew = partition >= (this.#countsAtStart.get(topicId) ?? 0);
    return from === 'latest' && isNew ? 'earliest' : from;
  }

  // ------------------------------------------------------------------------------------------ give up

  async #giveUp(partitions: readonly GroupPartition[], reason: string): Promise<void> {
    const wanted = new Set(partitions.map((each) => partitionName(each.topicId, each.partition)));
    const claims = this.claims.filter(({ topicId, partition }) =>
      wanted.has(partitionName(topicId, partition)),
    );
    if (this.#isEnding) {
      // `end` is finishing their records. Until then, no other consumer may get them.
      const endMs = this.#deps.ports.clock.monotonicMs() + this.#revocationMs;
      await this.#isDone(this.#finished.promise, endMs);
      for (const claim of claims) {
        claim.lose();
        this.#noteDropped(claim);
      }
      return;
    }
    for (const claim of claims) claim.isClosing = true;
    this.#partitions.remove(claims.map(({ reader }) => reader));
    this.#givingUp = this.#finish(claims, reason, this.#revocationMs);
    await this.#givingUp;
    for (const claim of claims) {
      // The application may still work on a record, if that took too long.
      claim.isLost = true;
      this.#claims.delete(claim.reader);
      this.#earlier.add(claim);
      this.#noteDropped(claim);
    }
  }

  async #finish(claims: readonly Claim[], reason: string, timeoutMs: number): Promise<void> {
    const { clock, logger } = this.#deps.ports;
    const endMs = clock.monotonicMs() + timeoutMs;
    const idle = Promise.all(claims.map((claim) => claim.idle()));
    if (!(await this.#isDone(idle, endMs))) {
      const partitions = claims.filter(({ isIdle }) => !isIdle).map(({ name }) => name);
      logger.warn('processing takes too long: giving up the partitions', {
        partitions,
        timeoutMs,
      });
      for (const claim of claims) claim.abort();
    }
    const ours = claims.filter(({ isLost }) => !isLost);
    if (ours.length === 0) return;
    const told = this.callbacks.tell(
      'onRevoked',
      this.#listeners.onRevoked,
      this.#changeOf(ours, reason),
    );
    if (!(await this.#isDone(told, endMs))) {
      logger.warn('onRevoked takes too long: giving up the partitions', { timeoutMs });
    }
    // A commit that is repeated later could undo those of the next owner.
    await this.#isDone(this.offsets.settled(), endMs);
    await this.autoCommit(ours);
  }

  /** Commits if `autoCommit` is on. A failure is only logged. */
  async autoCommit(claims: readonly Claim[]): Promise<void> {
    if (!this.#settings.autoCommit) return;
    const { logger } = this.#deps.ports;
    try {
      await this.commit(claims);
    } catch (error) {
      const partitions = claims.map(({ name }) => name);
      const why = messageOf(error);
      const level = isGone(error) ? 'debug' : 'warn';
      logger[level]('could not commit, so some records will be processed again', {
        partitions,
        why,
      });
    }
  }

  #lose({ code, reason }: Loss): void {
    const claims = this.claims;
    for (const claim of claims) {
      claim.lose();
      this.#earlier.add(claim);
      this.#noteDropped(claim);
    }
    this.#partitions.remove(claims.map(({ reader }) => reader));
    this.#claims.clear();
    if (claims.length === 0) return;
    const { group } = this.#settings;
    const partitions = claims.map(({ name }) => name);
    this.#deps.ports.logger.warn('partitions lost', { group, partitions, code, why: reason });
    this.callbacks
      .tell('onLost', this.#listeners.onLost, { ...this.#changeOf(claims, reason), code })
      .catch((error: unknown) => this.#events.onFailed(callError('onLost', error)));
  }

  // --------------------------------------------------------------------------------------------- tools

  get #revocationMs(): number {
    return this.#settings.rebalanceTimeoutMs * FINISH_PART;
  }

  #changeOf(claims: readonly Claim[], reason: string): AssignmentChange {
    const partitions = claims.map(({ topic, partition }) => ({ topic, partition }));
    return { partitions, reason, memberEpoch: this.membership.lastEpoch };
  }

  /** False: the time is over. */
  #isDone(work: Promise<unknown>, endMs: number): Promise<boolean> {
    const { clock, timers } = this.#deps.ports;
    return isDoneWithin(timers, endMs - clock.monotonicMs(), work);
  }

  #commitLater(): void {
    if (this.#isEnding) return;
    const { timers, logger } = this.#deps.ports;
    this.#commitTimer = timers.after(this.#settings.autoCommitIntervalMs, () => {
      this.commit()
        .catch((error: unknown) => {
          const { group } = this.#settings;
          const level = isGone(error) ? 'debug' : 'warn';
          logger[level]('could not commit, trying again', { group, why: messageOf(error) });
        })
        .finally(() => this.#commitLater());
    });
  }
}
