/**
 * The committed offsets of all groups of a coordinator. There can be millions, so they are stored
 * in arrays of numbers, indexed by partition, rather than as one object each.
 */
import { ZERO_UUID } from '@relevo/base/ids';

/** Whether a client has committed an offset, or a mirror has copied it. Only `client` offsets expire. */
export type CommittedOffsetOrigin =
  | 'client'
  /** A mirror has copied the offset from the source cluster, and keeps it equal to the offset there. */
  | 'mirror'
  /** A consumer in this cluster committed the offset while the topic was mirrored. The mirror may only raise it. */
  | 'clientWhileMirrored';

export interface StoredOffset {
  readonly origin: CommittedOffsetOrigin;
  /** The committed offset. Kafka clients may commit a negative value, which means that there is no offset. */
  readonly offset: number;
  /** The leader epoch that was committed with the offset, or -1 if it is unknown. */
  readonly leaderEpoch: number;
  readonly metadata: string;
  readonly committedMs: number;
  /** When the offset expires, which old clients can choose. With -1, the broker's retention applies. */
  readonly expiresMs: number;
}

/** A committed offset, with the time of its last change. */
export interface TimestampedCommittedOffset extends Omit<StoredOffset, 'origin'> {
  /** When the offset last changed. A commit of the same offset does not count. */
  readonly movedMs: number;
}

/** Marks a partition without a committed offset in `#offsets`. No client can commit this value. */
const NONE = -Infinity;
/** Heap size estimates for a group's offsets: per topic, per partition, and per metadata string. */
const [TOPIC_BYTES, PARTITION_BYTES, TEXT_BYTES] = [1_800, 40, 60];
/** V8 switches a sparse array to a hash table when it has a gap larger than this. */
const GAP_MAX = 1_024;

export class TopicCommittedOffsets {
  /** The id of the topic that the offsets were committed for. The zero UUID means that it is unknown. */
  topicId: string = ZERO_UUID;
  /** The number of partitions that have an offset. */
  count = 0;
  /** Whether the last commit said that the group is temporary. */
  isTemporary = false;
  /** The user who last committed. It is empty if that is unknown, or the client had no login. */
  user = '';
  // These arrays are indexed by partition.
  readonly #offsets: number[] = [];
  readonly #leaderEpochs: number[] = [];
  readonly #committedMs: number[] = [];
  readonly #movedMs: number[] = [];
  readonly #expiresMs: number[] = [];
  // To save memory, these maps omit partitions with the default origin or metadata.
  #origins: Map<number, CommittedOffsetOrigin> | undefined;
  #metadata: Map<number, string> | undefined;
  #metadataBytes = 0;

  /** The estimated heap size of the group's offsets in this topic, including unused array slots. */
  get bytes(): number {
    const { length } = this.#offsets;
    const places = length > GAP_MAX + 8 * this.count ? 8 * this.count : length;
    return TOPIC_BYTES + PARTITION_BYTES * places + this.#metadataBytes;
  }

  get(partition: number): TimestampedCommittedOffset | undefined {
    const offset = this.#offsets[partition] ?? NONE;
    if (offset === NONE) return undefined;
    return {
      offset,
      leaderEpoch: this.#leaderEpochs[partition] ?? -1,
      metadata: this.#metadata?.get(partition) ?? '',
      committedMs: this.#committedMs[partition] ?? 0,
      movedMs: this.#movedMs[partition] ?? 0,
      expiresMs: this.#expiresMs[partition] ?? -1,
    };
  }

  isOf(topicId: string): boolean {
    return this.topicId === topicId || this.topicId === ZERO_UUID;
  }

  originOf(partition: number): CommittedOffsetOrigin {
    return this.#origins?.get(partition) ?? 'client';
  }

  /** Returns the committed offset, or undefined if there is none or it is negative. */
  offsetOf(partition: number): number | undefined {
    const offset = this.#offsets[partition] ?? NONE;
    return offset < 0 ? undefined : offset;
  }

  has(partition: number): boolean {
    return (this.#offsets[partition] ?? NONE) !== NONE;
  }

  *partitions(): Generator<number> {
    // The array is sparse, so iterate over its keys: counting up to its length could take 2^31
    // steps.
    for (const partition of Object.keys(this.#offsets)) {
      if (this.has(Number(partition))) yield Number(partition);
    }
  }

  set(partition: number, value: StoredOffset): void {
    if (!this.has(partition)) this.count++;
    if (this.#offsets[partition] !== value.offset) this.#movedMs[partition] = value.committedMs;
    this.#offsets[partition] = value.offset;
    this.#leaderEpochs[partition] = value.leaderEpoch;
    this.#committedMs[partition] = value.committedMs;
    if (value.origin !== 'client') (this.#origins ??= new Map()).set(partition, value.origin);
    else this.#origins?.delete(partition);
    this.#metadataBytes += textBytes(value.metadata) - textBytes(this.#metadata?.get(partition));
    if (value.metadata !== '') (this.#metadata ??= new Map()).set(partition, value.metadata);
    else this.#metadata?.delete(partition);
    this.#expiresMs[partition] = value.expiresMs;
  }

  /** Drops all offsets because the topic was deleted and re-created. `topicId` is the new topic's id. */
  resetForNewTopic(topicId: string): void {
    for (const partition of this.partitions()) this.delete(partition);
    this.topicId = topicId;
  }

  delete(partition: number): void {
    if (!this.has(partition)) return;
    this.count--;
    this.#metadataBytes -= textBytes(this.#metadata?.get(partition));
    this.#offsets[partition] = NONE;
    this.#origins?.delete(partition);
    this.#metadata?.delete(partition);
  }
}

export class CommittedOffsets {
  readonly #groups = new Map<string, Map<string, TopicCommittedOffsets>>();

  groupIds(): Iterable<string> {
    return this.#groups.keys();
  }

  has(groupId: string): boolean {
    return this.#groups.has(groupId);
  }

  topics(groupId: string): ReadonlyMap<string, TopicCommittedOffsets> {
    return this.#groups.get(groupId) ?? NO_TOPICS;
  }

  /** Returns the group's offsets in a topic, and adds an empty entry if there is none. */
  topic(groupId: string, topic: string): TopicCommittedOffsets {
    const topics = this.#groups.getOrInsertComputed(groupId, () => new Map());
    return topics.getOrInsertComputed(topic, () => new TopicCommittedOffsets());
  }

  delete(groupId: string, topic: string, partition: number): void {
    const topics = this.#groups.get(groupId);
    const offsets = topics?.get(topic);
    if (topics === undefined || offsets === undefined) return;
    offsets.delete(partition);
    if (offsets.count === 0) topics.delete(topic);
    if (topics.size === 0) this.#groups.delete(groupId);
  }
}

const textBytes = (text = ''): number => (text === '' ? 0 : TEXT_BYTES + text.length);

const NO_TOPICS: ReadonlyMap<string, TopicCommittedOffsets> = new Map();
