/**
 * The queue of writes (jobs) that wait to be sent to one partition's leader. Its size is limited
 * per partition and per broker, because writes pile up while a partition has no leader. A write
 * counts towards those limits from `push` until `release`, even while it is in flight.
 *
 *     push ──> queued ──take──> in flight ──> release
 *                └───withdraw──> release, when it is removed from the queue
 */
import { assert } from '@relevo/base/assert';
import { ApiError } from '@relevo/base/errors';
import { partitionName } from '@relevo/base/ids';
import { produceBufferFillLimit } from '../core/producer-backpressure.ts';
import { takeWritesForBatch } from './partition-writes.ts';
import type { PartitionWrite } from './partition-writes.ts';

/** Limits for the batches and bytes that wait for one partition. Above them, sends are refused. */
export const PARTITION_QUEUED_WRITES_MAX = 10_000;
export const PARTITION_QUEUED_BYTES_MAX: number = 16 * 1024 * 1024;
/** Limit for the bytes of records that wait on this broker, for all partitions together. */
export const PENDING_WRITE_BYTES_MAX: number = 64 * 1024 * 1024;
/** Topics that hold little may go on up to this size, so that a stalled topic does not stop them. */
const RESERVE_END_BYTES = 1.25 * PENDING_WRITE_BYTES_MAX;
/** A topic holds little if it has at most this part of what is left of that reserve. */
const RESERVE_PART_MAX = 1 / 4;
/** The estimated memory overhead of a queued job, and of each of its records. */
const JOB_BYTES = 512;
const RECORD_BYTES = 128;

type Weight = Pick<PartitionWrite, 'records' | 'bytes'>;

const costOf = ({ records, bytes }: Weight): number =>
  JOB_BYTES + records.length * RECORD_BYTES + bytes;

/** Counts the bytes of records that are queued or in flight, for all partitions together and for each topic. */
export class PendingByteCounter {
  bytes = 0;
  readonly #byTopic = new Map<string, number>();

  bytesOf(topic: string): number {
    return this.#byTopic.get(topic) ?? 0;
  }

  add(topic: string, bytes: number): void {
    this.bytes += bytes;
    const sum = this.bytesOf(topic) + bytes;
    if (sum === 0) this.#byTopic.delete(topic);
    else this.#byTopic.set(topic, sum);
  }
}

export class PartitionWriteQueue {
  readonly #topic: string;
  readonly #name: string;
  readonly #all: PendingByteCounter;
  #queue: PartitionWrite[] = [];
  #withdrawn = 0;
  #jobs = 0;
  #bytes = 0;

  /** `all` is the broker-wide byte counter that all partitions' queues share. */
  constructor(topic: string, partition: number, all: PendingByteCounter) {
    this.#topic = topic;
    this.#name = partitionName(topic, partition);
    this.#all = all;
  }

  get isEmpty(): boolean {
    return this.#queue.length === 0;
  }

  /** Throws an ApiError if there is no room. An empty queue accepts any size. */
  assertRoomFor(more: readonly Weight[]): void {
    const bytes = more.reduce((sum, each) => sum + costOf(each), this.#bytes);
    const jobs = this.#jobs + more.length;
    if (
      this.#jobs === 0 ||
      (jobs <= PARTITION_QUEUED_WRITES_MAX && bytes <= PARTITION_QUEUED_BYTES_MAX)
    )
      return;
    throw new ApiError(
      'THROTTLED',
      `${this.#name} has ${this.#jobs} batches (${this.#bytes} bytes) waiting on this broker, the limit ` +
        `is ${PARTITION_QUEUED_WRITES_MAX} (${PARTITION_QUEUED_BYTES_MAX} bytes): its leader is down or ` +
        'slow; nothing was written, try again later, or send fewer records at a time',
    );
  }

  push(job: PartitionWrite): void {
    this.#queue.push(job);
    this.hold(job);
  }

  /** Counts records against the queue's limits without queueing them, until `release` is called. */
  hold(weight: Weight): void {
    this.#jobs += 1;
    this.#bytes += costOf(weight);
    this.#all.add(this.#topic, costOf(weight));
  }

  /**
   * Removes and returns the queued writes for the next batch, possibly none. Call `release` when
   * they have succeeded or failed.
   */
  take(): PartitionWrite[] {
    const wanted: PartitionWrite[] = [];
    for (const job of takeWritesForBatch(this.#queue)) {
      if (job.state === 'withdrawn') {
        this.#withdrawn -= 1;
        this.release([job]);
      } else {
        job.state = 'underWay';
        wanted.push(job);
      }
    }
    return wanted;
  }

  /** Cancels a write that is still queued, for example because its request has timed out. */
  withdraw(job: PartitionWrite): void {
    assert(job.state === 'queued', 'only a queued job can be withdrawn', { state: job.state });
    job.state = 'withdrawn';
    this.#withdrawn += 1;
    // Remove cancelled writes only once they make up half of the queue, to amortize the cost of
    // filtering it.
    if (this.#withdrawn * 2 < this.#queue.length) return;
    this.release(this.#queue.filter(({ state }) => state === 'withdrawn'));
    this.#queue = this.#queue.filter(({ state }) => state === 'queued');
    this.#withdrawn = 0;
  }

  release(jobs: readonly Weight[]): void {
    for (const job of jobs) {
      this.#jobs -= 1;
      this.#bytes -= costOf(job);
      this.#all.add(this.#topic, -costOf(job));
    }
  }
}

/** Throws THROTTLED if these writes would exceed the broker-wide limit on bytes that wait for partition leaders. */
export function assertWriteBufferHasRoom(
  held: PendingByteCounter,
  topic: string,
  more: readonly Weight[],
): void {
  const bytes = more.reduce((sum, each) => sum + costOf(each), held.bytes);
  if (
    held.bytes === 0 ||
    bytes <= produceBufferFillLimit(bytes - held.bytes, PENDING_WRITE_BYTES_MAX)
  )
    return;
  const topicBytes = held.bytesOf(topic) + bytes - held.bytes;
  if (topicBytes <= (RESERVE_END_BYTES - held.bytes) * RESERVE_PART_MAX) return;
  throw new ApiError(
    'THROTTLED',
    `this broker has ${held.bytes} bytes of records waiting for partition leaders, the limit is ` +
      `${PENDING_WRITE_BYTES_MAX}: nothing was written, try again later or use another broker`,
  );
}
