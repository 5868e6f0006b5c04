/**
 * Fetch sessions (KIP-227): the broker remembers which partitions a consumer reads. Its requests then name only the
 * partitions whose offsets have changed, and responses only those with news.
 *
 *     request: session id, epoch      what happens
 *     0, -1                           no session: all partitions in every request
 *     any, 0                          a new session begins, in place of the old one
 *     id, 1, 2, 3 …                   the session goes on; each request has the next epoch
 *     id, -1                          the session ends
 *
 * A client whose session is gone, or that got no new one, sends all partitions again.
 */
import type { ErrorCode } from '@relevo/base/errors';
import type { Clock, Random } from '@relevo/base/ports';
import type { StateMemoryBudgets } from '@relevo/base/state-budgets';
import type { FetchPartition, FetchRequest } from '@relevo/kafka-protocol/gen/fetch-request';
import type { FetchTarget } from '@relevo/services/core/fetch-request-handler';
import type { TopicMetadataService } from '@relevo/services/core/topic-metadata-service';

/**
 * Limit for cached fetch sessions. It is Kafka's default for
 * `max.incremental.fetch.session.cache.slots`.
 */
export const FETCH_SESSIONS_MAX = 1_000;
/** Limit for the partitions in all fetch sessions together. */
export const FETCH_SESSION_PARTITIONS_MAX = 500_000;
/** A fetch session must be idle for this long before it is evicted for a new one. */
export const FETCH_SESSION_EVICTION_IDLE_MS = 120_000;
/** The estimated heap memory of a partition and of a topic (excluding its name) in a fetch session. */
const [PARTITION_BYTES, TOPIC_BYTES] = [150, 250];
const EPOCH_MAX = 2 ** 31 - 1;
const NO_SESSION = 0;
const FIRST_EPOCH = 0;
const LAST_EPOCH = -1;
/** From this version on, requests have topic ids. */
const IDS_FROM = 13;

/** A partition that a consumer fetches, with the high watermark and log start last sent to it. */
export class FetchSessionPartition implements FetchTarget {
  /** The topic's name. Empty if the client uses topic ids. */
  readonly topic: string;
  readonly partition: number;
  topicId: string;
  offset = 0;
  leaderEpoch = -1;
  lastEpoch = -1;
  maxBytes = 0;
  sentHighWatermark = -1;
  sentLogStart = -1;

  constructor(topic: string, topicId: string, partition: number) {
    this.topic = topic;
    this.topicId = topicId;
    this.partition = partition;
  }

  update(request: FetchPartition): this {
    this.offset = request.fetchOffset;
    this.leaderEpoch = request.currentLeaderEpoch;
    this.lastEpoch = request.lastFetchedEpoch;
    this.maxBytes = request.partitionMaxBytes;
    return this;
  }

  /**
   * Records the high watermark and log start offset that are being sent to the client, and returns
   * whether either has changed. The last stable offset is not tracked, because it never changes
   * unless one of those two offsets does.
   */
  markSent(highWatermark: number, logStart: number): boolean {
    const isNew = highWatermark !== this.sentHighWatermark || logStart !== this.sentLogStart;
    this.sentHighWatermark = highWatermark;
    this.sentLogStart = logStart;
    return isNew;
  }
}

class FetchSession {
  readonly id: number;
  readonly usesIds: boolean;
  readonly #byTopic = new Map<string, Map<number, FetchSessionPartition>>();
  #all: readonly FetchSessionPartition[] | undefined;
  /** The version of the cluster metadata with which this session's topic names were last resolved to ids. */
  #version = -1;
  epoch = 1;
  usedMs: number;
  size = 0;
  bytes = 0;

  constructor(id: number, usesIds: boolean, usedMs: number) {
    this.id = id;
    this.usesIds = usesIds;
    this.usedMs = usedMs;
  }

  get partitions(): readonly FetchSessionPartition[] {
    this.#all ??= [...this.#byTopic.values()].flatMap((ofTopic) => [...ofTopic.values()]);
    return this.#all;
  }

  add(read: FetchSessionPartition): void {
    const key = this.usesIds ? read.topicId : read.topic;
    const ofTopic = this.#byTopic.getOrInsertComputed(key, () => new Map());
    if (ofTopic.size === 0) this.bytes += TOPIC_BYTES + key.length;
    if (!ofTopic.has(read.partition)) {
      this.size += 1;
      this.bytes += PARTITION_BYTES;
    }
    ofTopic.set(read.partition, read);
    this.#all = undefined;
  }

  find(key: string, partition: number): FetchSessionPartition | undefined {
    return this.#byTopic.get(key)?.get(partition);
  }

  forget(key: string, partition: number): void {
    const ofTopic = this.#byTopic.get(key);
    if (ofTopic?.delete(partition) !== true) return;
    if (ofTopic.size === 0) this.#byTopic.delete(key);
    this.size -= 1;
    this.bytes -= PARTITION_BYTES + (ofTopic.size === 0 ? TOPIC_BYTES + key.length : 0);
    this.#all = undefined;
  }

  /**
   * Resolves the session's topic names to ids again if the metadata has changed. A topic may have
   * been deleted, and another one created with its name.
   */
  lookUp(topics: FetchSessionsDeps['topics']): void {
    if (this.usesIds) return;
    const { version } = topics.stamp;
    if (this.#version === version) return;
    this.#version = version;
    for (const [name, ofTopic] of this.#byTopic) {
      const { topicId } = topics.named(name);
      for (const read of ofTopic.values()) read.topicId = topicId;
    }
  }
}

/** What a Fetch request asks for, after merging it with its fetch session. */
export interface ResolvedFetch {
  readonly partitions: readonly FetchSessionPartition[];
  /** Whether the response lists only partitions with records, errors or changed offsets. */
  readonly isIncremental: boolean;
  /**
   * Returns the fetch session id for the response, or 0 for none. It creates the session if the
   * client asked for a new one, so call it only once, when building the response.
   */
  readonly sessionId: () => number;
}

export interface FetchSessionsDeps {
  readonly stateBudgets: StateMemoryBudgets;
  readonly clock: Clock;
  readonly random: Random;
  readonly topics: Pick<TopicMetadataService, 'named' | 'stamp'>;
}

export class FetchSessions {
  readonly #deps: FetchSessionsDeps;
  /** The fetch sessions by id, with the least recently used first. */
  readonly #sessions = new Map<number, FetchSession>();
  #size = 0;

  constructor(deps: FetchSessionsDeps) {
    this.#deps = deps;
  }

  get count(): number {
    return this.#sessions.size;
  }

  /**
   * Applies a request to its fetch session, and returns the partitions to read. Returns an error
   * code if the session is gone or the request does not continue it.
   */
  read(request: FetchRequest, version: number): ResolvedFetch | ErrorCode {
    const { sessionId, sessionEpoch } = request;
    if (sessionEpoch !== FIRST_EPOCH && sessionEpoch !== LAST_EPOCH) {
      return this.#continue(request, version);
    }
    this.#remove(sessionId);
    const partitions = this.#all(request, version);
    const begins = sessionEpoch === FIRST_EPOCH && partitions.length > 0;
    return {
      partitions,
      isIncremental: false,
      sessionId: () => (begins ? this.#begin(partitions, version >= IDS_FROM) : NO_SESSION),
    };
  }

  #all({ topics }: FetchRequest, version: number): readonly FetchSessionPartition[] {
    return topics.flatMap(({ topic, topicId, partitions }) => {
      const id = version >= IDS_FROM ? topicId : this.#deps.topics.named(topic).topicId;
      return partitions.map((one) =>
        new FetchSessionPartition(topic, id, one.partition).update(one),
      );
    });
  }

  #continue(request: FetchRequest, version: number): ResolvedFetch | ErrorCode {
    const { sessionId, sessionEpoch, topics, forgottenTopicsData } = request;
    const session = this.#sessions.get(sessionId);
    const usesIds = version >= IDS_FROM;
    if (session === undefined) return 'FETCH_SESSION_ID_NOT_FOUND';
    if (session.epoch !== sessionEpoch || session.usesIds !== usesIds) {
      return 'INVALID_FETCH_SESSION_EPOCH';
    }
    session.epoch = sessionEpoch === EPOCH_MAX ? 1 : sessionEpoch + 1;
    session.usedMs = this.#deps.clock.monotonicMs();
    this.#sessions.delete(sessionId);
    this.#sessions.set(sessionId, session);
    const { size, bytes } = session;
    session.lookUp(this.#deps.topics);
    for (const { topic, topicId, partitions } of topics) {
      const key = usesIds ? topicId : topic;
      for (const one of partitions) {
        const known = session.find(key, one.partition);
        if (known !== undefined) known.update(one);
        else {
          const id = usesIds ? topicId : this.#deps.topics.named(topic).topicId;
          session.add(new FetchSessionPartition(topic, id, one.partition).update(one));
        }
      }
    }
    for (const { topic, topicId, partitions } of forgottenTopicsData) {
      for (const partition of partitions) session.forget(usesIds ? topicId : topic, partition);
    }
    this.#size += session.size - size;
    const budgets = this.#deps.stateBudgets;
    budgets.add('fetch_sessions', session.bytes - bytes);
    const isFull =
      this.#size > FETCH_SESSION_PARTITIONS_MAX ||
      (session.bytes > bytes && !budgets.hasRoom('fetch_sessions', 0));
    const { partitions } = session;
    if (partitions.length === 0 || isFull) this.#remove(sessionId);
    // Check that the session still exists when responding: the client may have replaced it while
    // this fetch waited for records.
    const id = (): number => (this.#sessions.get(sessionId) === session ? sessionId : NO_SESSION);
    return { partitions, isIncremental: true, sessionId: id };
  }

  /** Creates a fetch session and returns its id, or 0 if the session cache is full. */
  #begin(partitions: readonly FetchSessionPartition[], usesIds: boolean): number {
    const nowMs = this.#deps.clock.monotonicMs();
    while (
      this.#sessions.size >= FETCH_SESSIONS_MAX ||
      this.#size + partitions.length > FETCH_SESSION_PARTITIONS_MAX ||
      !this.#deps.stateBudgets.hasRoom('fetch_sessions', PARTITION_BYTES * partitions.length)
    ) {
      const [oldest] = this.#sessions.values();
      if (oldest === undefined || nowMs - oldest.usedMs < FETCH_SESSION_EVICTION_IDLE_MS)
        return NO_SESSION;
      this.#remove(oldest.id);
    }
    const session = new FetchSession(this.#newId(), usesIds, nowMs);
    for (const read of partitions) session.add(read);
    this.#sessions.set(session.id, session);
    this.#size += session.size;
    this.#deps.stateBudgets.add('fetch_sessions', session.bytes);
    return session.id;
  }

  #newId(): number {
    for (;;) {
      const id = 1 + Math.floor(this.#deps.random.float() * (2 ** 31 - 1));
      if (!this.#sessions.has(id)) return id;
    }
  }

  #remove(id: number): void {
    const { size = 0, bytes = 0 } = this.#sessions.get(id) ?? {};
    this.#size -= size;
    this.#deps.stateBudgets.add('fetch_sessions', -bytes);
    this.#sessions.delete(id);
  }
}
