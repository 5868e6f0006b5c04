/**
 * The committed offsets of all groups of a coordinator. There can be millions, so each takes a few
 * numbers in the arrays of its topic, and loading one takes a few microseconds.
 */
import { ZERO_UUID } from '@relevo/base/ids';

/** Who has written a committed offset. Only offsets with the origin `client` expire. */
export type OffsetOrigin =
  | 'client'
  /** A mirror has copied the offset, which follows the source forwards and backwards. */
  | 'mirror'
  /** The group has committed here, in a topic that is mirrored. The mirror may only raise the offset. */
  | 'clientWhileMirrored';

export interface StoredOffset {
  readonly origin: OffsetOrigin;
  /** Below 0: a mark, and the group has no offset. See `OffsetToCommit`. */
  readonly offset: number;
  /** -1: unknown. */
  readonly leaderEpoch: number;
  readonly metadata: string;
  readonly committedMs: number;
  /** Chosen by old clients; -1: by the retention of the broker. */
  readonly expiresMs: number;
}

/** An offset as the coordinator describes it to others. For its origin, ask `TopicOffsets.originOf`. */
export interface KnownOffset extends Omit<StoredOffset, 'origin'> {
  /** Since when it is this offset: a commit that repeats it does not count. */
  readonly movedMs: number;
}

/** In `#offsets`. Nobody can commit it. */
const NONE = -Infinity;
/** About the heap of a group's topic, of a place in its arrays, and of a text without its characters. */
const [TOPIC_BYTES, PARTITION_BYTES, TEXT_BYTES] = [1_800, 32, 60];
/** V8 stores an array with larger gaps as a table of its entries. */
const GAP_MAX = 1_024;

export class TopicOffsets {
  /** The topic for which they were committed; zero: unknown. */
  topicId: string = ZERO_UUID;
  /** Partitions that have an offset. */
  count = 0;
  // By partition.
  readonly #offsets: number[] = [];
  readonly #leaderEpochs: number[] = [];
  readonly #committedMs: number[] = [];
  readonly #movedMs: number[] = [];
  // Most offsets have the defaults for these three, and so no entry.
  #origins: Map<number, OffsetOrigin> | undefined;
  #metadata: Map<number, string> | undefined;
  #expiresMs: Map<number, number> | undefined;
  #metadataBytes = 0;

  /** About the heap of these offsets. The arrays also have places for lower partitions without one. */
  get bytes(): number {
    const { length } = this.#offsets;
    const places = length > GAP_MAX + 8 * this.count ? 8 * this.count : length;
    return TOPIC_BYTES + PARTITION_BYTES * places + this.#metadataBytes;
  }

  get(partition: number): KnownOffset | undefined {
    const offset = this.#offsets[partition] ?? NONE;
    if (offset === NONE) return undefined;
    return {
      offset,
      leaderEpoch: this.#leaderEpochs[partition] ?? -1,
      metadata: this.#metadata?.get(partition) ?? '',
      committedMs: this.#committedMs[partition] ?? 0,
      movedMs: this.#movedMs[partition] ?? 0,
      expiresMs: this.#expiresMs?.get(partition) ?? -1,
    };
  }

  isOf(topicId: string): boolean {
    return this.topicId === topicId || this.topicId === ZERO_UUID;
  }

  originOf(partition: number): OffsetOrigin {
    return this.#origins?.get(partition) ?? 'client';
  }

  /** Undefined for a mark, too. */
  offsetOf(partition: number): number | undefined {
    const offset = this.#offsets[partition] ?? NONE;
    return offset < 0 ? undefined : offset;
  }

  has(partition: number): boolean {
    return (this.#offsets[partition] ?? NONE) !== NONE;
  }

  *partitions(): Generator<number> {
    // `forEach` and `in` skip holes; a plain loop would not end for a partition of 2^31.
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
    if (value.expiresMs >= 0) (this.#expiresMs ??= new Map()).set(partition, value.expiresMs);
    else this.#expiresMs?.delete(partition);
  }

  /** Another topic with the same name has taken its place. */
  startOver(topicId: string): void {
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
    this.#expiresMs?.delete(partition);
  }
}

export class CommittedOffsets {
  readonly #groups = new Map<string, Map<string, TopicOffsets>>();

  /** Groups that have committed offsets. */
  groupIds(): Iterable<string> {
    return this.#groups.keys();
  }

  has(groupId: string): boolean {
    return this.#groups.has(groupId);
  }

  topics(groupId: string): ReadonlyMap<string, TopicOffsets> {
    return this.#groups.get(groupId) ?? NO_TOPICS;
  }

  /** Creates the topic if it is new. */
  topic(groupId: string, topic: string): TopicOffsets {
    let topics = this.#groups.get(groupId);
    if (topics === undefined) this.#groups.set(groupId, (topics = new Map()));
    let offsets = topics.get(topic);
    if (offsets === undefined) topics.set(topic, (offsets = new TopicOffsets()));
    return offsets;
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

const NO_TOPICS: ReadonlyMap<string, TopicOffsets> = new Map();
