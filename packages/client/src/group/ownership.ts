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
  /** When the partition was assigned to this consumer, in ms since 1970 UTC. */
  readonly sinceMs: number;
  /** A human-readable reason why the partition was assigned to this consumer, such as "member a left". */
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
  /** How many times the partition was rewound to its committed offset after a failed transaction. */
  rewinds = 0;
  /** Whether the application has received records since offsets were last collected for a commit or transaction. */
  hasNewRecords = false;
  readonly progress: Progress = new Progress();
  #firstReturned = Infinity;
  /** The highest read position that the partition had reached before any seek or rewind. */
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

  /** Starts tracking the records from `offset` as in progress. Commits stay below them until they are finished. */
  open(offset: number): OpenRecords {
    this.#firstReturned = Math.min(this.#firstReturned, offset);
    this.hasNewRecords = true;
    // Look up the leader epoch of `offset - 1`, which may be a transaction marker and not a record.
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
    // If the partition was paused for having too many unfinished records, resume it: none are left.
    this.reader.isHeld = false;
  }

  /** What can be committed; undefined: the start offset is not known yet. */
  reached(): Reached | undefined {
    const { position, positionEpoch = -1 } = this.reader;
    if (position === undefined) return undefined;
    const end = { offset: position, leaderEpoch: positionEpoch };
    return this.progress.reached(end);
  }

  /** Marks the partition as in use by the application. A revocation waits for the matching `leave`. */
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

  /** Aborts the signal that the handlers of this partition's records have received. */
  abort(): void {
    this.#abort.abort();
  }

  lose(): void {
    this.isLost = true;
    this.abort();
    this.#idle?.resolve();
  }
}
