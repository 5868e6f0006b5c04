/**
 * A group consumer that this broker runs on behalf of a client. The broker joins the group, reads
 * the assigned partitions, and commits what the client has processed.
 *
 *     assigned ─> committed offset ─> reader ─> delivery ─> processed ─> committed
 *                                                 └─ a partition moves only when its deliveries are processed
 */
import { defined } from '@relevo/base/assert';
import { ApiError } from '@relevo/base/errors';
import { partitionName } from '@relevo/base/ids';
import type { AssignedTopicPartition } from '@relevo/client-core/group/group-member-state-machine';
import type { ClusterImage } from '@relevo/controller/image';
import type {
  CommittedOffset,
  OffsetCommitRefusal,
  OffsetToCommit,
  Subscription,
} from '@relevo/coordination/groups/group-calls';
import { checkGroupId } from '@relevo/coordination/groups/heartbeat-checks';
import { noStartText, stoppedAtGapText } from '@relevo/domain/group-stops';
import type { MetadataFreshness } from '@relevo/node/lifecycle/metadata-freshness';
import type { Caller } from '@relevo/services/core/caller';
import type { ReadIsolation } from '@relevo/services/core/fetch-request-handler';
import { asApiError } from '@relevo/services/relay/proxy-consumer';
import type { ConsumerNextOffset } from '@relevo/services/relay/records';
import { EARLIEST_TIMESTAMP, LATEST_TIMESTAMP, hasRecords } from '../log-offset-lookup.ts';
import { BrokerHostedGroupMember } from './broker-hosted-group-member.ts';
import type { BrokerHostedGroupMemberDeps } from './broker-hosted-group-member.ts';
import { GroupPartitionReader } from './group-reader.ts';
import type { GroupPartitionReaderDeps, RecordChunk } from './group-reader.ts';

const RECORDS_DEFAULT = 500;
const UNPROCESSED_MAX = 1_000;

export interface GroupConsumeRequest extends Partial<Subscription> {
  readonly group: string;
  /** Where to start without a committed offset: `earliest`, `latest` or `none` (fail). A new group needs it if there are records. */
  readonly start?: string;
  /** What to do if records were deleted unread: `error` (the default), or go on at `earliest`. */
  readonly onOutOfRange?: string;
  /** The instance id of a static member. Missing or empty for a dynamic member. */
  readonly instanceId?: string;
  /** Whether the group's offsets expire. The default is false. */
  readonly temporary?: boolean | undefined;
  /** How far to read. The default is `stable`, which is Kafka's read_committed. */
  readonly upTo?: ReadIsolation;
  /** Limit for the records in one delivery. Missing or 0 means 500. */
  readonly maxRecords?: number;
  /**
   * Limit for the deliveries that the caller has not confirmed with `processed`. Missing or 0 means
   * 1.
   */
  readonly maxUnprocessed?: number;
}

export interface GroupConsumerSink {
  /**
   * Sends records of one partition to the client. `delivery` is a sequence number, starting at 1.
   * After a false result (back-pressure), it is not called again until `drained` is called.
   */
  deliver(records: RecordChunk & { readonly delivery: number; readonly topic: string }): boolean;
  /**
   * Ends the stream; no other call follows. There is no error if the consumer has left after
   * `finish`.
   */
  end(error?: ApiError): void;
}

export interface BrokerHostedGroupConsumerDeps
  extends BrokerHostedGroupMemberDeps, GroupPartitionReaderDeps {
  readonly image: () => ClusterImage;
  readonly freshness: Pick<MetadataFreshness, 'isCurrent'>;
  readonly onClosed: (consumer: GroupConsumer) => void;
}

interface Delivery {
  readonly number: number;
  readonly held: Held;
  /**
   * The offset to commit once the delivery is processed: after its last record, and after the
   * markers and aborted records that follow it.
   */
  next: ConsumerNextOffset;
}

interface Held extends AssignedTopicPartition {
  /**
   * The partition's reader. It is undefined until the group's committed offset exists and is known.
   */
  reader: GroupPartitionReader | undefined;
  /**
   * The partition is being revoked. It goes to another member as soon as its deliveries are
   * processed and committed.
   */
  isLeaving: boolean;
}

export class GroupConsumer {
  readonly #deps: BrokerHostedGroupConsumerDeps;
  readonly #request: GroupConsumeRequest;
  readonly #subscription: Subscription;
  readonly #sink: GroupConsumerSink;
  readonly #caller: Caller;
  #member: BrokerHostedGroupMember;
  readonly #upTo: ReadIsolation;
  readonly #recordsMax: number;
  readonly #unprocessedMax: number;
  /** The partitions that the member owns, by name. The first entry is read next. */
  readonly #owned = new Map<string, Held>();
  /** The deliveries that were sent and are not processed yet, oldest first. */
  #deliveries: Delivery[] = [];
  #lastNumber = 0;
  /** The offsets that are processed but not committed yet, by partition name. */
  readonly #toCommit = new Map<string, OffsetToCommit>();
  /** Each topic's partition count when this consumer started, by topic id. It reveals partitions added later. */
  #countsAtStart: ReadonlyMap<string, number> | undefined;
  #isCommitting = false;
  #isLookingUp = false;
  #isBlocked = false;
  #isFinishing = false;
  #isEnded = false;
  /** The error that ends the stream once the processed offsets are committed. */
  #failure: ApiError | undefined;

  /** Throws an ApiError if the request is invalid. */
  constructor(
    deps: BrokerHostedGroupConsumerDeps,
    caller: Caller,
    request: GroupConsumeRequest,
    sink: GroupConsumerSink,
  ) {
    check(request);
    this.#deps = deps;
    this.#caller = caller;
    this.#request = request;
    this.#subscription = { topics: request.topics ?? [], topicPattern: request.topicPattern ?? '' };
    this.#sink = sink;
    this.#upTo = request.upTo ?? 'stable';
    this.#recordsMax = request.maxRecords || RECORDS_DEFAULT;
    this.#unprocessedMax = request.maxUnprocessed || 1;
    this.#member = this.#newMember();
  }

  #newMember(): BrokerHostedGroupMember {
    const { group, instanceId, temporary } = this.#request;
    const facts = {
      group,
      instanceId: instanceId || undefined,
      subscription: this.#subscription,
      temporary,
    };
    return new BrokerHostedGroupMember(this.#deps, this.#caller, facts, {
      renewed: () => this.#advance(),
      lost: (error) => this.#onMembershipLost(error),
    });
  }

  start(): void {
    this.#countPartitions();
    this.#member.start();
  }

  /**
   * Remembers the partition counts of the subscribed topics, once, as soon as this broker's
   * metadata is current. Partitions that are added later are read from their beginning.
   */
  #countPartitions(): void {
    if (this.#countsAtStart !== undefined || !this.#deps.freshness.isCurrent) return;
    const all = this.#deps.image().topicsById.values();
    const { topics, topicPattern } = this.#subscription;
    const names = new Set(topics);
    const wanted = [...all].filter(({ name }) => topicPattern !== '' || names.has(name));
    this.#countsAtStart = new Map(wanted.map(({ id, partitions }) => [id, partitions.length]));
  }

  drained(): void {
    this.#isBlocked = false;
    this.#deliver();
  }

  /** Handles the client's confirmation that it has processed all deliveries up to this sequence number. */
  processed(number: number): void {
    if (number > this.#lastNumber) {
      const message = `delivery ${number} was not sent yet: the last one is ${this.#lastNumber}`;
      void this.#end(new ApiError('INVALID_REQUEST', message));
      return;
    }
    while ((this.#deliveries[0]?.number ?? Infinity) <= number) {
      const delivery = this.#deliveries.shift();
      if (delivery === undefined) break;
      this.#noteProcessed(delivery.held, delivery.next);
    }
    void this.#commit();
    this.#deliver();
  }

  #noteProcessed(held: Held, next: ConsumerNextOffset): void {
    const { topicId, topic, partition } = held;
    const name = partitionName(topic, partition);
    // Do not commit for a partition that this member has lost: it may have a new owner by now.
    if (this.#owned.get(name) !== held) return;
    this.#toCommit.set(name, { topicId, topic, partition, ...next, metadata: '' });
  }

  /**
   * Moves the consumer's position past transaction markers and aborted records. The client never
   * receives those, so they count as processed once the records before them are.
   */
  #skip(held: Held): void {
    const next = this.#isFinishing ? undefined : held.reader?.skip();
    if (next === undefined) return;
    const last = this.#deliveries.findLast((delivery) => delivery.held === held);
    if (last !== undefined) {
      last.next = next;
      return;
    }
    this.#noteProcessed(held, next);
    void this.#commit();
  }

  /** Stops deliveries, and leaves the group once all that the caller has processed is committed. */
  finish(): void {
    this.#isFinishing = true;
    this.#advance();
  }

  /**
   * Ends the consumer because the caller is gone. Unprocessed records go to other members only
   * after a grace period, because the caller may still be working on them.
   */
  stop(): void {
    if (this.#isEnded) return;
    this.#close();
    void this.#commitRemaining().finally(() => {
      if (this.#deliveries.length === 0) void this.#member.leave();
      else this.#member.abandon();
    });
  }

  async #commitRemaining(): Promise<void> {
    const offsets = [...this.#toCommit.values()];
    // If the commit fails, the partition's next owner reads these records again.
    if (offsets.length > 0) await this.#member.commit(offsets).catch(() => undefined);
  }

  /** Ends the consumer because this broker stops, and tells the caller to use another broker. */
  redirectClient(): Promise<void> {
    const message = 'this broker is stopping: call another one to stay in the group';
    return this.#end(new ApiError('SHUTTING_DOWN', message));
  }

  #advance(): void {
    this.#countPartitions();
    this.#reconcileAssignment();
    void this.#commit();
    void this.#startReaders();
    this.#deliver();
  }

  /**
   * Handles the loss of group membership. If the member was fenced or removed, the consumer rejoins
   * as a new member, and the client's stream stays open. Any other error ends the consumer.
   */
  #onMembershipLost(error: ApiError): void {
    if (this.#isEnded) return;
    if (error.code !== 'FENCED_MEMBER_EPOCH' && error.code !== 'UNKNOWN_MEMBER_ID') {
      void this.#end(error);
      return;
    }
    const fields = {
      group: this.#request.group,
      caller: this.#caller.address,
      reason: error.message,
    };
    this.#deps.logger.warn('a caller has lost its partitions, and joins the group again', fields);
    this.#member.abandon();
    for (const { reader } of this.#owned.values()) reader?.stop();
    this.#owned.clear();
    this.#toCommit.clear();
    this.#member = this.#newMember();
    this.#member.start();
  }

  /**
   * Gives up and takes partitions to reach the member's assignment. A partition is given up only
   * when its deliveries are processed and committed.
   */
  #reconcileAssignment(): void {
    if (this.#isEnded) return;
    const first = this.#member.nextStep();
    for (const { topic, partition } of first?.kind === 'give up' ? first.partitions : []) {
      const held = defined(this.#owned.get(partitionName(topic, partition)), 'an owned partition');
      held.isLeaving = true;
      held.reader?.stop();
    }
    const partitions: Held[] = [];
    for (const [name, held] of this.#owned) {
      if (!held.isLeaving || this.#toCommit.has(name)) continue;
      if (this.#deliveries.some((delivery) => delivery.held === held)) continue;
      this.#owned.delete(name);
      partitions.push(held);
    }
    if (partitions.length > 0) this.#member.completeStep({ kind: 'give up', partitions });
    const next = this.#member.nextStep();
    if (next?.kind !== 'take') return;
    for (const at of next.partitions) {
      const held = { ...at, reader: undefined, isLeaving: false };
      this.#owned.set(partitionName(at.topic, at.partition), held);
    }
    this.#member.completeStep(next);
  }

  /** Reads new partitions from their committed offsets. If there is none, one is committed first. */
  async #startReaders(): Promise<void> {
    const fresh = [...this.#owned]
      .filter(([name, held]) => this.#canStart(held) && !this.#toCommit.has(name))
      .map(([, held]) => held);
    if (fresh.length === 0 || this.#isLookingUp || this.#isEnded) return;
    this.#isLookingUp = true;
    const member = this.#member;
    try {
      const offsets = await member.committed(fresh);
      if (offsets.length === 0 && !this.#request.start) await this.#refuseUnsaidStart(member);
      const known = new Map(offsets.map((at) => [partitionName(at.topic, at.partition), at]));
      const started = await Promise.allSettled(
        fresh.map(async (held) => {
          const at = known.get(partitionName(held.topic, held.partition));
          if (at !== undefined) this.#read(held, at);
          else if (this.#canStart(held)) await this.#commitStart(held);
        }),
      );
      for (const each of started) if (each.status === 'rejected') throw each.reason;
    } catch (error) {
      // After a retriable error, the start offsets are looked up again with the next group
      // heartbeat.
      this.#onMemberError(member, error);
      return;
    } finally {
      this.#isLookingUp = false;
    }
    // More partitions may have been assigned while the start offsets were being looked up.
    void this.#startReaders();
  }

  /** Throws if the group has no offsets, although the topics of this member have records. */
  async #refuseUnsaidStart(member: BrokerHostedGroupMember): Promise<void> {
    if (await member.hasOffsets()) return;
    const { offsets } = this.#deps;
    const topics = new Map([...this.#owned.values()].map(({ topicId, topic }) => [topicId, topic]));
    for (const [topicId, topic] of topics) {
      // A topic that was created after this consumer started has no records from before the group.
      const counts = this.#countsAtStart;
      const length = counts
        ? counts.get(topicId)
        : this.#deps.image().topicsByName.get(topic)?.partitions.length;
      // Another member may have started the group meanwhile, when the topic was still empty.
      if (!(await hasRecords(offsets, topic, length ?? 0)) || (await member.hasOffsets())) continue;
      const message = noStartText(this.#request.group, topic, (start) => `start: "${start}"`);
      throw new ApiError('INVALID_REQUEST', message);
    }
  }

  /**
   * Commits the initial position in a partition that has no committed offset, before reading from
   * it. Otherwise, after a rebalance, the next owner could start at the new log end, and skip
   * records that this member had not finished.
   */
  async #commitStart(held: Held): Promise<void> {
    const { topicId, topic, partition } = held;
    const name = partitionName(topic, partition);
    const { start, group } = this.#request;
    if (start === 'none') {
      const message = `group "${group}" has no committed offset for ${name}: set one with relevo group reset-offsets`;
      throw new ApiError('INVALID_REQUEST', message);
    }
    // A partition that was created after this consumer started is read from its beginning.
    const counts = this.#countsAtStart;
    const isNew = counts !== undefined && partition >= (counts.get(topicId) ?? 0);
    const at = start === 'latest' && !isNew ? LATEST_TIMESTAMP : EARLIEST_TIMESTAMP;
    const offset = await this.#deps.offsets.find(topic, partition, at, this.#upTo);
    // Finding the start offset can take seconds. Meanwhile the partition may have gone to another
    // member, whose committed offset must not be overwritten.
    if (!this.#canStart(held)) return;
    const first = { topicId, topic, partition, offset, leaderEpoch: -1, metadata: '' };
    this.#toCommit.set(name, first);
    void this.#commit();
  }

  /**
   * Whether the partition belongs to the current member, is not being revoked, and has no reader
   * yet.
   */
  #canStart(held: Held): boolean {
    const isCurrent = this.#owned.get(partitionName(held.topic, held.partition)) === held;
    return !this.#isEnded && isCurrent && !held.isLeaving && held.reader === undefined;
  }

  #read(held: Held, { offset, leaderEpoch }: CommittedOffset): void {
    if (!this.#canStart(held)) return;
    const { topic, partition } = held;
    const reading = { caller: this.#caller, group: this.#request.group, upTo: this.#upTo };
    const skipsGaps = this.#request.onOutOfRange === 'earliest';
    held.reader = new GroupPartitionReader(
      this.#deps,
      { ...reading, topic, partition, offset, leaderEpoch, skipsGaps },
      {
        ready: () => {
          this.#skip(held);
          this.#deliver();
        },
        refused: (error) => void this.#end(error),
      },
    );
    held.reader.start();
  }

  /** Sends records, one partition after the other, as long as the caller keeps up. */
  #deliver(): void {
    while (!this.#isEnded && !this.#isFinishing && !this.#isBlocked) {
      if (this.#deliveries.length >= this.#unprocessedMax || !this.#member.hasLease) return;
      const next = this.#nextPortion();
      if (next?.held.reader?.hasRecords !== true) this.#resumeReader();
      if (next === undefined) return;
      const { held, portion } = next;
      const last = portion.records.at(-1);
      if (last === undefined) return;
      const number = ++this.#lastNumber;
      const after = { offset: last.offset + 1, leaderEpoch: last.leaderEpoch };
      this.#deliveries.push({ number, held, next: after });
      this.#skip(held);
      const delivery = { delivery: number, topic: held.topic, ...portion };
      if (!this.#sink.deliver(delivery)) this.#isBlocked = true;
    }
  }

  /** Finishes with an error if the caller has processed all records before this partition's gap. */
  #stopAtGap(held: Held): boolean {
    const gap = held.reader?.gap;
    if (gap === undefined || this.#deliveries.some((each) => each.held === held)) return false;
    const message = stoppedAtGapText(this.#request.group, gap, 'on_out_of_range: "earliest"');
    this.#failure = new ApiError('OFFSET_OUT_OF_RANGE', message);
    this.finish();
    return true;
  }

  /**
   * Resumes one partition reader that was suspended for lack of memory, after another has emptied
   * its buffer. If all resumed at once, they would evict each other's buffered records.
   */
  #resumeReader(): void {
    for (const { reader } of this.#owned.values()) if (reader?.resume() === true) return;
  }

  #nextPortion(): { held: Held; portion: RecordChunk } | undefined {
    for (const [name, held] of this.#owned) {
      if (held.isLeaving) continue;
      if (this.#stopAtGap(held)) return undefined;
      const portion = held.reader?.take(this.#recordsMax);
      if (portion === undefined) continue;
      // Move this partition to the end of the map, so that partitions are served round-robin.
      this.#owned.delete(name);
      this.#owned.set(name, held);
      return { held, portion };
    }
    return undefined;
  }

  /**
   * Commits the processed offsets. One commit is in flight at a time; what is processed meanwhile
   * goes into the next one.
   */
  async #commit(): Promise<void> {
    if (this.#isCommitting || this.#isEnded) return;
    this.#isCommitting = true;
    let member = this.#member;
    try {
      while (this.#toCommit.size > 0) {
        member = this.#member;
        const offsets = [...this.#toCommit.values()];
        const refusals = await member.commit(offsets);
        for (const refused of refusals) this.#onCommitRefused(refused);
        for (const offset of offsets) {
          const name = partitionName(offset.topic, offset.partition);
          if (this.#toCommit.get(name) === offset) this.#toCommit.delete(name);
        }
        if ([...this.#owned.values()].some(({ isLeaving }) => isLeaving))
          this.#reconcileAssignment();
        // Reading a new partition starts only once its initial offset is committed, which may just
        // have happened. If an offset was refused, wait for the next heartbeat before trying again.
        if (refusals.length === 0) void this.#startReaders();
      }
    } catch (error) {
      // If the error is retriable, the commit is repeated after the next successful heartbeat.
      this.#onMemberError(member, error);
      return;
    } finally {
      this.#isCommitting = false;
    }
    if (!this.#isFinishing || this.#isEnded) return;
    this.#close();
    await this.#member.leave();
    this.#sink.end(this.#failure);
  }

  /**
   * Treats a non-retriable error as the loss of membership, unless `member` has been replaced
   * meanwhile: its errors do not concern the new member.
   */
  #onMemberError(member: BrokerHostedGroupMember, error: unknown): void {
    const failure = asApiError(error);
    if (member === this.#member && !failure.retriable) this.#onMembershipLost(failure);
  }

  #onCommitRefused({ topic, partition, code: error, message }: OffsetCommitRefusal): void {
    if (error === 'TOPIC_AUTHORIZATION_FAILED') throw new ApiError(error, message);
    const fields = { group: this.#request.group, partition: partitionName(topic, partition) };
    this.#deps.logger.warn('an offset was not committed', { ...fields, error, message });
  }

  async #end(error: ApiError): Promise<void> {
    if (this.#isEnded) return;
    this.#close();
    this.#sink.end(error);
    await this.#member.leave();
  }

  #close(): void {
    this.#isEnded = true;
    this.#deps.onClosed(this);
    for (const { reader } of this.#owned.values()) reader?.stop();
  }
}

function check(request: GroupConsumeRequest): void {
  const { group, topics = [], topicPattern = '', start = '', maxUnprocessed = 0 } = request;
  const { onOutOfRange = '' } = request;
  checkGroupId(group);
  const wrong =
    (topics.length === 0 &&
      topicPattern === '' &&
      'the subscription names no topic: set `topics` or `topic_pattern`') ||
    (!['', 'earliest', 'latest', 'none'].includes(start) &&
      `start is "${start}": use earliest, latest or none`) ||
    (!['', 'error', 'earliest'].includes(onOutOfRange) &&
      `on_out_of_range is "${onOutOfRange}": use error or earliest`) ||
    (maxUnprocessed > UNPROCESSED_MAX &&
      `max_unprocessed is ${maxUnprocessed}, but can be at most ${UNPROCESSED_MAX}`);
  if (wrong) throw new ApiError('INVALID_REQUEST', wrong);
}
