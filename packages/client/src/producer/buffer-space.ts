/**
 * Divides a producer's buffer among its partitions, so that stalled ones cannot take all of it.
 * A record gets room if one of these holds:
 *
 *   1. It fits into the first three quarters of the buffer, which go to whoever comes first.
 *   2. Its partition then holds at most an eighth of the free space, or holds nothing else while
 *      any space is free. So each partition that stalls leaves room for the next one. This is the
 *      "dynamic threshold" of packet switches (Choudhury and Hahne, 1998).
 *   3. Its topic holds next to nothing. So a topic moves even if large records fill the buffer.
 *
 * The buffer can exceed its size by one record under rule 2, and by a little for each topic under rule 3.
 */

const COMMON_PART = 3 / 4;
const PART_OF_FREE_MAX = 1 / 8;
const TOPIC_PART_MIN = 1 / 1024;

/** The bytes that one partition has in the buffer, and those of its whole topic. */
export interface PartitionAndTopicBufferUsage {
  bytes: number;
  readonly topic: { bytes: number };
}

export class ProducerBufferSpace {
  readonly #sizeBytes: number;
  readonly #commonBytes: number;
  #usedBytes = 0;

  constructor(sizeBytes: number) {
    this.#sizeBytes = sizeBytes;
    this.#commonBytes = sizeBytes * COMMON_PART;
  }

  get usedBytes(): number {
    return this.#usedBytes;
  }

  get isFull(): boolean {
    return this.#usedBytes >= this.#sizeBytes;
  }

  /** Whether a record fits, whichever partition it is for. */
  hasCommonRoom(bytes: number): boolean {
    return this.#usedBytes + bytes <= this.#commonBytes;
  }

  hasRoom(usage: PartitionAndTopicBufferUsage, bytes: number): boolean {
    if (this.hasCommonRoom(bytes)) return true;
    const freeBytes = this.#sizeBytes - this.#usedBytes;
    if (usage.bytes === 0 ? freeBytes > 0 : usage.bytes + bytes <= freeBytes * PART_OF_FREE_MAX)
      return true;
    return usage.topic.bytes <= this.#sizeBytes * TOPIC_PART_MIN;
  }

  /** Counts bytes that a partition has taken, or with a negative number, that it has freed. */
  add(usage: PartitionAndTopicBufferUsage, bytes: number): void {
    this.#usedBytes += bytes;
    usage.bytes += bytes;
    usage.topic.bytes += bytes;
  }
}
