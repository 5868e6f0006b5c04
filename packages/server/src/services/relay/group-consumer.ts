/**
 * One `GroupAdmin.Consume` call: this broker is a member of the group on behalf of the caller.
 *
 *     assigned ─> committed offset ─> reader ─> delivery ─> processed ─> committed
 *                                                 └─ a partition moves only when its deliveries are processed
 */
import { ApiError } from '@relevo/base/errors';
import { partitionName } from '@relevo/base/ids';
import { RpcError } from '@relevo/base/ports';
import type { Logger, MessageStream } from '@relevo/base/ports';
import { rpcErrorOf } from '@relevo/base/rpc-error';
import type { TopicImage } from '@relevo/controller/image';
import { checkGroupId } from '@relevo/coordination/groups/heartbeat-checks';
import {
  assignedTopic,
  committedOffset,
  groupConsumedRecords,
  type AssignedTopic,
  type CommittedOffset,
  type GroupConsumedRecords,
  type GroupSubscribe,
  type GroupSubscription,
} from '@relevo/rpc/gen/client/groups';
import type { ReadEnd } from '../../partitions/partition-io.ts';
import type { Caller } from '../caller.ts';
import { EARLIEST, LATEST } from '../groups/log-offsets.ts';
import { readEndOf } from '../../doors/grpc/isolation.ts';
import { GroupMember, isTemporary } from './group-member.ts';
import type { GroupMemberDeps } from './group-member.ts';
import { GroupReader } from './group-reader.ts';
import type { GroupReaderDeps } from './group-reader.ts';
import type { NextOffset } from './records.ts';

const RECORDS_DEFAULT = 500;
const UNPROCESSED_MAX = 1_000;
const NOTHING: GroupSubscription = { topics: [], topicPattern: '' };

export interface GroupConsumerDeps extends GroupMemberDeps, GroupReaderDeps {
  readonly logger: Logger;
  /** Undefined: this broker is starting, or may have missed changes. */
  readonly currentTopics: () => Iterable<TopicImage> | undefined;
}

interface Delivery {
  readonly number: number;
  readonly held: Held;
  /** After its last record, and after the markers and aborted records that follow it. */
  next: NextOffset;
}

/** A partition that the member has. */
interface Held {
  readonly topicId: string;
  readonly topic: string;
  readonly partition: number;
  /** Undefined: the group has no committed offset yet, or it is not known yet. */
  reader: GroupReader | undefined;
  /** It goes to another member as soon as its deliveries are processed and committed. */
  isLeaving: boolean;
}

export class GroupConsumer {
  readonly #deps: GroupConsumerDeps;
  readonly #subscribe: GroupSubscribe;
  readonly #stream: MessageStream<GroupConsumedRecords>;
  readonly #caller: Caller;
  #member: GroupMember;
  readonly #upTo: ReadEnd;
  readonly #recordsMax: number;
  readonly #unprocessedMax: number;
  /** By partition name. The first one is read next. */
  readonly #held = new Map<string, Held>();
  /** Sent and not processed, oldest first. */
  #deliveries: Delivery[] = [];
  #lastNumber = 0;
  /** Processed and not committed, by partition name. */
  readonly #toCommit = new Map<string, CommittedOffset>();
  /** Partitions of each topic when the call began, by topic id: a topic can be deleted and created again. */
  #countsAtStart: ReadonlyMap<string, number> | undefined;
  #isCommitting = false;
  #isLookingUp = false;
  #isBlocked = false;
  #isFinishing = false;
  #isOver = false;

  /** Throws an ApiError if the request is invalid. */
  constructor(
    deps: GroupConsumerDeps,
    subscribe: GroupSubscribe,
    stream: MessageStream<GroupConsumedRecords>,
    caller: Caller,
  ) {
    check(subscribe);
    this.#upTo = readEndOf(subscribe.isolation, 'stable');
    this.#deps = deps;
    this.#caller = caller;
    this.#subscribe = subscribe;
    this.#stream = stream;
    this.#recordsMax = subscribe.maxRecords || RECORDS_DEFAULT;
    this.#unprocessedMax = subscribe.maxUnprocessed || 1;
    this.#member = this.#newMember();
  }

  #newMember(): GroupMember {
    const { group, instanceId, subscription = NOTHING } = this.#subscribe;
    return new GroupMember(
      this.#deps,
      { group, instanceId, subscription, name: this.#caller.address },
      {
        assigned: (topics) => this.#assigned(topics),
        renewed: () => this.#goOn(),
        lost: (error) => this.#lost(error),
      },
    );
  }

  start(): void {
    this.#countPartitions();
    this.#member.start();
  }

  /** Records the partition counts once, as soon as this broker knows the topics. */
  #countPartitions(): void {
    if (this.#countsAtStart !== undefined) return;
    const all = this.#deps.currentTopics();
    if (all === undefined) return;
    const { topics, topicPattern } = this.#subscribe.subscription ?? NOTHING;
    const names = new Set(topics);
    const wanted = [...all].filter(({ name }) => topicPattern !== '' || names.has(name));
    this.#countsAtStart = new Map(wanted.map(({ id, partitions }) => [id, partitions.length]));
  }

  drained(): void {
    this.#isBlocked = false;
    this.#deliver();
  }

  /** The caller has processed all deliveries up to this one. */
  processed(number: number): void {
    if (number > this.#lastNumber) {
      const message = `delivery ${number} was not sent yet: the last one is ${this.#lastNumber}`;
      this.#end(rpcErrorOf(new ApiError('INVALID_REQUEST', message)));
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

  #noteProcessed(held: Held, next: NextOffset): void {
    const { topicId, topic, partition } = held;
    const name = partitionName(topic, partition);
    // Otherwise another member may have read it again by now.
    if (this.#held.get(name) !== held) return;
    this.#toCommit.set(name, committedOffset({ topicId, topic, partition, ...next }));
  }

  /** Markers and aborted records count as processed as soon as the records before them are. */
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

  /** The caller wants no more: it leaves when everything that it has processed is committed. */
  finish(): void {
    this.#isFinishing = true;
    this.#goOn();
  }

  /** The caller is gone. What it had not processed goes to others after a grace: it may still be working on it. */
  stop(): void {
    if (this.#isOver) return;
    this.#close();
    void this.#commitRest().finally(() => {
      if (this.#deliveries.length === 0) void this.#member.leave();
      else this.#member.abandon();
    });
  }

  async #commitRest(): Promise<void> {
    const offsets = [...this.#toCommit.values()];
    // If it fails, the next owner reads these records again.
    if (offsets.length > 0) await this.#member.commit(offsets).catch(() => undefined);
  }

  /** This broker stops: the caller should use another one. */
  moveAway(): void {
    const message = 'this broker is stopping: call another one to stay in the group';
    this.#end(new RpcError('UNAVAILABLE', message, { code: 'SHUTTING_DOWN' }));
  }

  #goOn(): void {
    this.#countPartitions();
    void this.#commit();
    void this.#startReaders();
    this.#deliver();
  }

  #assigned(topics: readonly AssignedTopic[]): void {
    const names = new Set<string>();
    for (const { topicId, topic, partitions } of topics) {
      for (const partition of partitions) {
        const name = partitionName(topic, partition);
        names.add(name);
        const known = this.#held.get(name);
        if (known?.topicId === topicId && !known.isLeaving) continue;
        known?.reader?.stop();
        this.#held.set(name, { topicId, topic, partition, reader: undefined, isLeaving: false });
      }
    }
    for (const [name, held] of this.#held) {
      if (names.has(name)) continue;
      held.isLeaving = true;
      held.reader?.stop();
    }
    this.#release();
  }

  /** After a freeze of this broker, for example, others have the partitions. The caller stays, as a new member. */
  #lost(error: RpcError): void {
    if (this.#isOver) return;
    if (error.code !== 'FENCED_MEMBER_EPOCH' && error.code !== 'UNKNOWN_MEMBER_ID') {
      this.#end(error);
      return;
    }
    const fields = {
      group: this.#subscribe.group,
      caller: this.#caller.address,
      reason: error.message,
    };
    this.#deps.logger.warn('a caller has lost its partitions, and joins the group again', fields);
    this.#member.abandon();
    for (const { reader } of this.#held.values()) reader?.stop();
    this.#held.clear();
    this.#toCommit.clear();
    this.#member = this.#newMember();
    this.#member.start();
  }

  /** Gives up the partitions that nobody works on any more, and tells the coordinator what is left. */
  #release(): void {
    for (const [name, held] of this.#held) {
      const isBusy =
        this.#toCommit.has(name) || this.#deliveries.some((delivery) => delivery.held === held);
      if (held.isLeaving && !isBusy) this.#held.delete(name);
    }
    const topics = new Map<string, { topicId: string; topic: string; partitions: number[] }>();
    for (const { topicId, topic, partition } of this.#held.values()) {
      const known = topics.get(topicId);
      if (known === undefined) topics.set(topicId, { topicId, topic, partitions: [partition] });
      else known.partitions.push(partition);
    }
    this.#member.owns([...topics.values()].map((topic) => assignedTopic(topic)));
  }

  /** Reads new partitions from their committed offsets. If there is none, one is committed first. */
  async #startReaders(): Promise<void> {
    const fresh = [...this.#held]
      .filter(([name, held]) => this.#canStart(held) && !this.#toCommit.has(name))
      .map(([, held]) => held);
    if (fresh.length === 0 || this.#isLookingUp || this.#isOver) return;
    this.#isLookingUp = true;
    const member = this.#member;
    try {
      const topics = fresh.map(({ topicId, topic, partition }) =>
        assignedTopic({ topicId, topic, partitions: [partition] }),
      );
      const offsets = await member.committed(topics);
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
      // Otherwise the next heartbeat tries again.
      this.#failed(member, error);
      return;
    } finally {
      this.#isLookingUp = false;
    }
    // More may have come meanwhile.
    void this.#startReaders();
  }

  /**
   * The partition is read when this is committed. Otherwise the next member that gets it could start later, and skip records
   * of which this one had delivered some.
   */
  async #commitStart(held: Held): Promise<void> {
    const { topicId, topic, partition } = held;
    const name = partitionName(topic, partition);
    const { start, group } = this.#subscribe;
    if (start === 'none') {
      const message = `group "${group}" has no committed offset for ${name}: set one with relevo group reset-offsets`;
      throw new ApiError('INVALID_REQUEST', message);
    }
    // A partition that is newer than this call is read from its beginning.
    const counts = this.#countsAtStart;
    const isNew = counts !== undefined && partition >= (counts.get(topicId) ?? 0);
    const at = start === 'earliest' || isNew ? EARLIEST : LATEST;
    const offset = await this.#deps.offsets.find(topic, partition, at, this.#upTo);
    // That can take seconds. Another member may have the partition by now, and have committed more.
    if (!this.#canStart(held)) return;
    const first = committedOffset({ topicId, topic, partition, offset, leaderEpoch: -1 });
    this.#toCommit.set(name, first);
    void this.#commit();
  }

  /** It belongs to the current member, and is not read yet. */
  #canStart(held: Held): boolean {
    const isCurrent = this.#held.get(partitionName(held.topic, held.partition)) === held;
    return !this.#isOver && isCurrent && !held.isLeaving && held.reader === undefined;
  }

  #read(held: Held, { offset, leaderEpoch = -1 }: CommittedOffset): void {
    if (!this.#canStart(held)) return;
    const { topic, partition } = held;
    const { group } = this.#subscribe;
    const options = {
      caller: this.#caller,
      group,
      upTo: this.#upTo,
      topic,
      partition,
      offset,
      leaderEpoch,
    };
    held.reader = new GroupReader(this.#deps, options, () => {
      this.#skip(held);
      this.#deliver();
    });
    held.reader.start();
  }

  /** Sends records, one partition after the other, as long as the caller keeps up. */
  #deliver(): void {
    while (!this.#isOver && !this.#isFinishing && !this.#isBlocked) {
      if (this.#deliveries.length >= this.#unprocessedMax || !this.#member.hasLease) return;
      const next = this.#nextPortion();
      if (next === undefined) return;
      const { held, portion } = next;
      const last = portion.records.at(-1);
      if (last === undefined) return;
      const number = ++this.#lastNumber;
      const after = { offset: last.offset + 1, leaderEpoch: last.leaderEpoch };
      this.#deliveries.push({ number, held, next: after });
      this.#skip(held);
      const { topic } = held;
      const message = groupConsumedRecords({ delivery: number, topic, ...portion });
      if (!this.#stream.send(message)) this.#isBlocked = true;
    }
  }

  #nextPortion():
    { held: Held; portion: NonNullable<ReturnType<GroupReader['take']>> } | undefined {
    for (const [name, held] of this.#held) {
      if (held.isLeaving) continue;
      const portion = held.reader?.take(this.#recordsMax);
      if (portion === undefined) continue;
      // The others come first next time.
      this.#held.delete(name);
      this.#held.set(name, held);
      return { held, portion };
    }
    return undefined;
  }

  /** One commit at a time; what was processed meanwhile goes into the next one. */
  async #commit(): Promise<void> {
    if (this.#isCommitting || this.#isOver) return;
    this.#isCommitting = true;
    let member = this.#member;
    try {
      while (this.#toCommit.size > 0) {
        member = this.#member;
        const offsets = [...this.#toCommit.values()];
        const refusals = await member.commit(offsets);
        for (const refused of refusals) this.#refused(refused);
        for (const offset of offsets) {
          const name = partitionName(offset.topic, offset.partition);
          if (this.#toCommit.get(name) === offset) this.#toCommit.delete(name);
        }
        if ([...this.#held.values()].some(({ isLeaving }) => isLeaving)) this.#release();
        // Starts may be among them. What was refused waits for the next heartbeat.
        if (refusals.length === 0) void this.#startReaders();
      }
    } catch (error) {
      // Otherwise the next answered heartbeat repeats it.
      this.#failed(member, error);
      return;
    } finally {
      this.#isCommitting = false;
    }
    if (!this.#isFinishing || this.#isOver) return;
    this.#close();
    await this.#member.leave();
    this.#stream.end();
  }

  /** What a member is told that was replaced meanwhile does not concern the new one. */
  #failed(member: GroupMember, error: unknown): void {
    const failure = rpcErrorOf(error);
    if (member === this.#member && !isTemporary(failure)) this.#lost(failure);
  }

  #refused({ topic, partition, error, message }: RefusedOffset): void {
    const fields = { group: this.#subscribe.group, partition: partitionName(topic, partition) };
    this.#deps.logger.warn('an offset was not committed', { ...fields, error, message });
  }

  #end(error: RpcError): void {
    if (this.#isOver) return;
    this.#close();
    void this.#member.leave();
    this.#stream.cancel(error);
  }

  #close(): void {
    this.#isOver = true;
    for (const { reader } of this.#held.values()) reader?.stop();
  }
}

type RefusedOffset = Awaited<ReturnType<GroupMember['commit']>>[number];

function check({ group, subscription, start, maxUnprocessed }: GroupSubscribe): void {
  const { topics = [], topicPattern = '' } = subscription ?? {};
  checkGroupId(group);
  const wrong =
    (topics.length === 0 &&
      topicPattern === '' &&
      'the subscription names no topic: set `topics` or `topic_pattern`') ||
    (!['', 'earliest', 'latest', 'none'].includes(start) &&
      `start is "${start}": use earliest, latest or none`) ||
    (maxUnprocessed > UNPROCESSED_MAX &&
      `max_unprocessed is ${maxUnprocessed}, but can be at most ${UNPROCESSED_MAX}`);
  if (wrong) throw new ApiError('INVALID_REQUEST', wrong);
}
