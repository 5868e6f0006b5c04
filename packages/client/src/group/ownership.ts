/**
 * A partition that belongs to this consumer, from the time it is taken until it is given up or lost.
 *
 * Handlers may finish records out of order, but a commit cannot pass an unfinished one. So a
 * partition that is given up first "drains": handlers still start for records up to the highest one
 * that has started, until no finished record lies beyond the offset to commit.
 */
import { setMaxListeners } from 'node:events';
import type { TopicPartition } from '@relevo/client-connection/topic-partition';
import type { PartitionReader } from '../consumer/partition-reader.ts';
import type { OffsetRange } from './former-assignments.ts';
import type { AssignedTopicPartition } from '@relevo/client-core/group/group-member-state-machine';
import type { GroupOffset } from './offsets.ts';
import { PartitionProcessingProgress } from './progress.ts';
import type { InProgressRecords, ReachedReadPosition } from './progress.ts';

/** A partition of a consumer in a group. */
export interface AssignedPartition extends TopicPartition {
  /** When the partition was assigned to this consumer, in ms since 1970 UTC. */
  readonly sinceMs: number;
  /** A human-readable reason why the partition was assigned to this consumer, such as "member a left". */
  readonly reason: string;
}

export class ConsumerOwnedPartition implements AssignedPartition {
  readonly topicId: string;
  readonly topic: string;
  readonly partition: number;
  readonly name: string;
  readonly sinceMs: number;
  readonly reason: string;
  readonly reader: PartitionReader;
  /** The partition's last committed offset, as far as this consumer knows. */
  committed: ReachedReadPosition | undefined;
  /** The metadata of the committed offset at which reading began. */
  metadata: string | undefined;
  /** The last commit whose offset the application has chosen. Automatic commits never go below it. */
  committedByHand: GroupOffset | undefined;
  /** Whether the partition is being revoked, which waits for its records in progress. */
  isClosing = false;
  /** Whether the partition is lost, so that another consumer may already own it. */
  isLost = false;
  /** How many times the partition was rewound to its committed offset after a failed transaction. */
  rewinds = 0;
  /** Whether the application has received records since offsets were last collected for a commit or transaction. */
  hasNewRecords = false;
  readonly progress: PartitionProcessingProgress = new PartitionProcessingProgress();
  #firstReturned = Infinity;
  /** The highest read position that the partition had reached before any seek or rewind. */
  #highestPosition = 0;
  /** The highest offset that a handler of `run` has received since the last seek or rewind, or -1. */
  #highestStarted = -1;
  #isDraining = false;
  #drainEndMs = Infinity;
  /** When the longest back-off of a failed record ends, in monotonic ms. */
  #retryAtMs = -Infinity;
  #inProgressCount = 0;
  #idle: PromiseWithResolvers<void> | undefined;
  readonly #abort = new AbortController();

  constructor(
    { topicId, topic, partition }: AssignedTopicPartition,
    reader: PartitionReader,
    { sinceMs, reason }: Pick<AssignedPartition, 'sinceMs' | 'reason'>,
  ) {
    this.topicId = topicId;
    this.topic = topic;
    this.partition = partition;
    this.name = reader.name;
    this.sinceMs = sinceMs;
    this.reason = reason;
    this.reader = reader;
    // Every running handler may listen to this signal, so turn off Node.js's listener leak warning.
    setMaxListeners(Infinity, this.signal);
  }

  /** Whether records may be handed to the application. */
  get isOpen(): boolean {
    return !this.isClosing && !this.isLost;
  }

  /** Whether the partition is being given up, but still starts handlers so that its finished records can be committed. */
  get isDraining(): boolean {
    return this.#isDraining;
  }

  /** Whether a handler may start for the record at `offset`. */
  mayStart(offset: number): boolean {
    return this.isOpen || (this.#isDraining && offset <= this.#highestStarted);
  }

  noteStarted(offset: number): void {
    this.#highestStarted = Math.max(this.#highestStarted, offset);
  }

  /** Notes when a failed record is tried again. Draining is in vain if it must end before that. */
  noteRetry(atMs: number): void {
    this.#retryAtMs = Math.max(this.#retryAtMs, atMs);
    if (atMs > this.#drainEndMs) this.stopDraining();
  }

  /** Drains until `endMs` at most, if handlers have left a gap below a finished record, or still may. Returns whether that is so. */
  startDraining(endMs: number): boolean {
    const mayHaveGap = this.#inProgressCount > 0 || this.progress.finishedAheadCount > 0;
    const mayHandle = !this.reader.isPaused && !this.signal.aborted;
    const isNeeded = this.#highestStarted >= 0 && mayHaveGap && mayHandle;
    this.#drainEndMs = endMs;
    this.#isDraining = isNeeded && this.#retryAtMs <= endMs;
    return isNeeded;
  }

  /** Ends draining for good. It must not restart, because waiting records are dropped from now on. */
  stopDraining(): void {
    this.#isDraining = false;
    if (this.#inProgressCount === 0) this.#idle?.resolve();
  }

  /** The signal for this partition's handlers. It is aborted if they must stop, as when the partition is lost. */
  get signal(): AbortSignal {
    return this.#abort.signal;
  }

  get openCount(): number {
    return this.progress.openCount;
  }

  /** The range of offsets that were returned to the application; undefined if none were. */
  get returned(): OffsetRange | undefined {
    const to = Math.max(this.#highestPosition, this.reader.position ?? 0);
    return this.#firstReturned < to ? { from: this.#firstReturned, to } : undefined;
  }

  /** Starts tracking the records from `offset` as in progress. Commits stay below them until they are finished. */
  open(offset: number): InProgressRecords {
    this.#firstReturned = Math.min(this.#firstReturned, offset);
    this.hasNewRecords = true;
    // Look up the leader epoch of `offset - 1`, which may be a transaction marker and not a record.
    return this.progress.open(offset, this.reader.epochBefore(offset) ?? -1);
  }

  finish(records: InProgressRecords): void {
    this.progress.finish(records);
  }

  /** Stops tracking the unfinished records. Call it before a seek or rewind changes the read position. */
  restart(): void {
    this.#highestPosition = Math.max(this.#highestPosition, this.reader.position ?? 0);
    this.committedByHand = undefined;
    this.progress.drop();
    this.#highestStarted = -1;
    this.#retryAtMs = -Infinity;
    this.stopDraining();
    // If the partition was paused for having too many unfinished records, resume it: none are left.
    this.reader.isHeld = false;
  }

  /** Returns the offset that is safe to commit, or undefined if the partition has no read position yet. */
  reached(): ReachedReadPosition | undefined {
    const { position, positionEpoch = -1 } = this.reader;
    if (position === undefined) return undefined;
    const end = { offset: position, leaderEpoch: positionEpoch };
    return this.progress.reached(end);
  }

  /** Moves an offset past the markers and aborted records that follow it, because their expiry would look like a gap. */
  pastSkipped(chosen: GroupOffset): GroupOffset {
    const offset = this.reader.pastSkipped(chosen.offset);
    if (offset === chosen.offset) return chosen;
    return { ...chosen, offset, leaderEpoch: this.reader.positionEpoch ?? -1 };
  }

  /** Marks the partition as in use by the application. A revocation waits for the matching `leave`. */
  enter(): void {
    this.#inProgressCount++;
  }

  leave(): void {
    this.#inProgressCount--;
    if (this.#inProgressCount > 0) return;
    if (!this.#isDraining || this.progress.finishedAheadCount === 0) this.stopDraining();
  }

  get isIdle(): boolean {
    return this.#inProgressCount === 0 && !this.#isDraining;
  }

  /** Resolves when no record of this partition is being processed any more, or when the partition is lost. */
  idle(): Promise<void> {
    if (this.isIdle || this.isLost) return Promise.resolve();
    this.#idle ??= Promise.withResolvers();
    return this.#idle.promise;
  }

  /** Aborts the signal that the handlers of this partition's records have received. */
  abort(): void {
    this.stopDraining();
    this.#abort.abort();
  }

  lose(): void {
    this.isLost = true;
    this.abort();
    this.#idle?.resolve();
  }
}
