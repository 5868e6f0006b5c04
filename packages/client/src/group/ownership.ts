/** A partition that belongs to this consumer, from the time it is taken until it is given up or lost. */
import { setMaxListeners } from 'node:events';
import type { PartitionReader } from '../consumer/partition-reader.ts';
import type { TopicPartition } from '../topic-partition.ts';
import { deferred } from '../waiting.ts';
import type { Deferred } from '../waiting.ts';
import type { OffsetRange } from './earlier-records.ts';
import type { GroupPartition } from '@relevo/client-core/group/member-state';
import { Progress } from './progress.ts';
import type { OpenRecords, Reached } from './progress.ts';

/** A partition of a consumer in a group. */
export interface AssignedPartition extends TopicPartition {
  /** Since when, ms since 1970 UTC. */
  readonly sinceMs: number;
  /** Why the group gave it to this consumer, for people: "member a left". */
  readonly reason: string;
}

export class Ownership implements AssignedPartition {
  readonly topicId: string;
  readonly topic: string;
  readonly partition: number;
  readonly name: string;
  readonly sinceMs: number;
  readonly reason: string;
  readonly reader: PartitionReader;
  /** What was committed last, as far as this consumer knows. */
  committed: Reached | undefined;
  /** The metadata of the committed offset at which reading began. */
  metadata: string | undefined;
  /** The application has committed this offset itself. Automatic commits do not go back behind it. */
  committedByHand = 0;
  /** The partition is given up as soon as nobody works on its records. */
  isClosing = false;
  /** Whether the partition is lost, so that another consumer may already own it. */
  isLost = false;
  /** How often a failed transaction has sent the reader back to the committed offset. */
  rewinds = 0;
  /** Records were returned whose offsets no transaction or commit has taken yet. */
  hasNewRecords = false;
  readonly progress: Progress = new Progress();
  #firstReturned = Infinity;
  /** The highest position before a seek. */
  #highest = 0;
  #atWork = 0;
  #idle: Deferred<void> | undefined;
  readonly #abort = new AbortController();

  constructor(
    { topicId, topic, partition }: GroupPartition,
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
    // All running handlers of the partition share the signal, which Node.js would take for a leak.
    setMaxListeners(Infinity, this.signal);
  }

  /** Whether records may be handed to the application. */
  get isOpen(): boolean {
    return !this.isClosing && !this.isLost;
  }

  /** Aborted when the application must stop to work on the records. */
  get signal(): AbortSignal {
    return this.#abort.signal;
  }

  get openCount(): number {
    return this.progress.openCount;
  }

  /** All records that the application got are in this range. Undefined: it got none. */
  get returned(): OffsetRange | undefined {
    const to = Math.max(this.#highest, this.reader.position ?? 0);
    return this.#firstReturned < to ? { from: this.#firstReturned, to } : undefined;
  }

  /** These records were taken from the reader, and are or will be processed. */
  open(offset: number): OpenRecords {
    this.#firstReturned = Math.min(this.#firstReturned, offset);
    this.hasNewRecords = true;
    // Do not use the previous record's epoch: transaction markers of later epochs may follow it.
    return this.progress.open(offset, this.reader.epochBefore(offset) ?? -1);
  }

  finish(records: OpenRecords): void {
    this.progress.finish(records);
  }

  /** Forgets the unfinished records, because a seek or a rewind moves the reader. */
  restart(): void {
    this.#highest = Math.max(this.#highest, this.reader.position ?? 0);
    this.committedByHand = 0;
    this.progress.drop();
    // Lift the read-ahead pause here. A finishing record normally does, but all were just dropped.
    this.reader.isHeld = false;
  }

  /** What can be committed; undefined: the start offset is not known yet. */
  reached(): Reached | undefined {
    const { position, positionEpoch = -1 } = this.reader;
    if (position === undefined) return undefined;
    const end = { offset: position, leaderEpoch: positionEpoch };
    return this.progress.reached(end);
  }

  /** The application works on a record. */
  enter(): void {
    this.#atWork++;
  }

  leave(): void {
    this.#atWork--;
    if (this.#atWork === 0) this.#idle?.resolve();
  }

  get isIdle(): boolean {
    return this.#atWork === 0;
  }

  /** Resolves when the application works on none of the records, or the partition is lost. */
  idle(): Promise<void> {
    if (this.isIdle || this.isLost) return Promise.resolve();
    this.#idle ??= deferred();
    return this.#idle.promise;
  }

  /** Tells the application to stop. */
  abort(): void {
    this.#abort.abort();
  }

  lose(): void {
    this.isLost = true;
    this.abort();
    this.#idle?.resolve();
  }
}
