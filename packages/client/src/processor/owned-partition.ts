/** A partition assigned to a `TransactionalMember`. Its fetched records are read synchronously, one by one. */
import type { RecordView } from '@relevo/record/records';
import type { TopicPartition } from '@relevo/client-connection/topic-partition';
import type { ConsumedPartitionSet } from '../consumer/partition-set.ts';
import type { ConsumerOwnedPartition } from '../group/ownership.ts';
import type { GroupOffsetWithTopicId } from '../group/offsets.ts';

export interface OwnedPartition extends TopicPartition {
  /** False while the partition is being revoked, and once it is lost. */
  readonly isOpen: boolean;
  /** The next offset to read. Undefined while an earlier owner's open transaction may still commit an offset. */
  readonly position: number | undefined;
  /** The metadata of the committed offset at which reading began; undefined if no offset was committed. */
  readonly metadata: string | undefined;
  /** The lag without the records that an open transaction holds back; undefined if it is unknown. */
  readonly lag: number | undefined;
  /** The number of offsets that cannot be read yet because of an open transaction. `lag` excludes them. */
  readonly blocked?: number;
  /** Returns the next fetched record, if any, without consuming it. The object is reused for later records. */
  peek(): RecordView | undefined;
  /** Moves past the record that `peek` has just returned. */
  advance(): void;
  /** Drops what was fetched, and goes on at this offset. */
  seek(offset: number): void;
  /** Builds this partition's entry for `TransactionalMember.commit`. `offset` defaults to the read position. */
  progress(metadata: string, offset?: number): CommittableOffset;
}

export interface CommittableOffset {
  readonly offset: GroupOffsetWithTopicId;
  /** Whether the offset may still be committed. It may not once the partition has been lost or rewound. */
  isValid(): boolean;
}

export class ProcessorPartition implements OwnedPartition {
  readonly topic: string;
  readonly partition: number;
  readonly #ownership: ConsumerOwnedPartition;
  readonly #partitions: ConsumedPartitionSet<unknown, unknown>;

  constructor(
    ownership: ConsumerOwnedPartition,
    partitions: ConsumedPartitionSet<unknown, unknown>,
  ) {
    this.topic = ownership.topic;
    this.partition = ownership.partition;
    this.#ownership = ownership;
    this.#partitions = partitions;
  }

  get isOpen(): boolean {
    return this.#ownership.isOpen;
  }

  get position(): number | undefined {
    return this.#ownership.reader.position;
  }

  get metadata(): string | undefined {
    return this.#ownership.metadata;
  }

  get lag(): number | undefined {
    return this.#partitions.readableLag(this.#ownership.reader);
  }

  get blocked(): number {
    return this.#ownership.reader.blocked;
  }

  peek(): RecordView | undefined {
    return this.#partitions.peekAt(this.#ownership.reader);
  }

  advance(): void {
    this.#ownership.reader.advance();
  }

  seek(offset: number): void {
    this.#partitions.moveTo(this.#ownership.reader, offset, undefined);
  }

  progress(metadata: string, offset?: number): CommittableOffset {
    const ownership = this.#ownership;
    const { topicId, topic, partition, rewinds } = ownership;
    let reached = ownership.reached();
    if (reached !== undefined && offset !== undefined && offset !== reached.offset) {
      const isRead = offset < reached.offset;
      reached = { offset, leaderEpoch: (isRead ? ownership.reader.epochBefore(offset) : -1) ?? -1 };
    }
    return {
      offset: { topicId, topic, partition, metadata, offset: 0, ...reached },
      isValid: () => reached !== undefined && !ownership.isLost && ownership.rewinds === rewinds,
    };
  }
}
