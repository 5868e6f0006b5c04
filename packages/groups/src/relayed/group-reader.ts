/**
 * Reads one partition for a group consumer, and buffers at most one response of records. It
 * recovers by itself from a missing leader and from log truncation. It stops where retention has
 * deleted records, unless it may skip them.
 */
import { ApiError } from '@relevo/base/errors';
import { partitionName } from '@relevo/base/ids';
import type { Clock, Logger, Random, TimerHandle, Timers } from '@relevo/base/ports';
import { DEFAULT_RETRY, backoffMs } from '@relevo/base/retry';
import type { Gap } from '@relevo/domain/group-stops';
import type { ConsumedRecord } from '@relevo/node/peers/calls/records';
import type { ReadIsolation } from '@relevo/replicas/partition-io';
import type { Caller } from '@relevo/services/core/caller';
import { ownRecords } from '@relevo/services/relay/own-records';
import { LogTruncatedError } from '@relevo/services/relay/records';
import type { ProxyConsumerHandle, ConsumerNextOffset } from '@relevo/services/relay/records';
import type { ProduceConsumeProxy } from '@relevo/services/relay/produce-consume-proxy';
import { EARLIEST_TIMESTAMP } from '../log-offset-lookup.ts';
import type { LogOffsetLookup } from '../log-offset-lookup.ts';

export interface GroupPartitionReaderDeps {
  readonly clock: Clock;
  readonly timers: Timers;
  readonly random: Random;
  readonly logger: Logger;
  readonly offsets: Pick<LogOffsetLookup, 'find'>;
  readonly relay: Pick<ProduceConsumeProxy, 'consume'>;
}

export interface GroupPartitionReaderOptions extends ConsumerNextOffset {
  readonly group: string;
  readonly topic: string;
  readonly partition: number;
  readonly caller: Caller;
  readonly upTo: ReadIsolation;
  readonly skipsGaps: boolean;
}

export interface GroupPartitionReaderEvents {
  /** Called when the reader has new records for `take`, new offsets for `skip`, or a `gap`. */
  ready(): void;
  /** Called if the client is not authorized to read the topic. */
  refused(error: ApiError): void;
}

/** Consecutive records of one partition, and any gap that retention has left before them. */
export interface RecordChunk {
  readonly records: readonly ConsumedRecord[];
  /** If set, retention has deleted the records from this offset up to the first of `records`. */
  readonly missingFrom: number | undefined;
}

export class GroupPartitionReader {
  readonly topic: string;
  readonly partition: number;
  /** The deleted records at which this reader has stopped. */
  gap: Gap | undefined;
  readonly #deps: GroupPartitionReaderDeps;
  readonly #group: string;
  readonly #caller: Caller;
  readonly #upTo: ReadIsolation;
  readonly #skipsGaps: boolean;
  readonly #events: GroupPartitionReaderEvents;
  #consumer: ProxyConsumerHandle | undefined;
  #records: readonly ConsumedRecord[] = [];
  #next: ConsumerNextOffset;
  /** The offset up to which the partition has been fetched, including transaction markers and aborted records. */
  #readTo: ConsumerNextOffset | undefined;
  #missingFrom: number | undefined;
  #failures = 0;
  #retry: TimerHandle | undefined;
  #isStopped = false;
  /** True after this reader's buffer was dropped to free memory. It reads nothing until `resume` is called. */
  #isSuspended = false;

  constructor(
    deps: GroupPartitionReaderDeps,
    options: GroupPartitionReaderOptions,
    events: GroupPartitionReaderEvents,
  ) {
    this.#deps = deps;
    this.#group = options.group;
    this.#caller = options.caller;
    this.#upTo = options.upTo;
    this.#skipsGaps = options.skipsGaps;
    this.topic = options.topic;
    this.partition = options.partition;
    this.#next = options;
    this.#events = events;
  }

  start(): void {
    const request = {
      topic: this.topic,
      partitions: [this.partition],
      from: this.#next,
      upTo: this.#upTo,
    };
    this.#consumer = this.#deps.relay.consume(this.#caller, request, {
      records: (all) => {
        this.#failures = 0;
        const records = ownRecords(all, { topic: this.topic, group: this.#group });
        this.#records = this.#records.length === 0 ? records : [...this.#records, ...records];
        this.#events.ready();
        return this.#records.length === 0;
      },
      advanced: (next) => {
        this.#readTo = next;
        if (next.offset > this.#next.offset) this.#events.ready();
      },
      reclaim: () => {
        if (this.#records.length === 0) return;
        this.#consumer?.stop();
        this.#readTo = undefined;
        this.#records = [];
        this.#isSuspended = true;
      },
      end: (error) => void this.#onReadFailed(error),
    });
  }

  get hasRecords(): boolean {
    return this.#records.length > 0;
  }

  /**
   * Restarts a reader that was suspended for lack of memory. Returns false if it was not suspended.
   */
  resume(): boolean {
    if (!this.#isSuspended || this.#isStopped) return false;
    this.#isSuspended = false;
    this.start();
    return true;
  }

  stop(): void {
    this.#isStopped = true;
    this.#records = [];
    this.#retry?.cancel();
    this.#consumer?.stop();
  }

  /**
   * Removes and returns up to `recordsMax` buffered records, or undefined if there are none yet.
   */
  take(recordsMax: number): RecordChunk | undefined {
    const records = this.#records.slice(0, recordsMax);
    const last = records.at(-1);
    if (last === undefined) return undefined;
    this.#records = this.#records.slice(recordsMax);
    this.#next = { offset: last.offset + 1, leaderEpoch: last.leaderEpoch };
    const missingFrom = this.#missingFrom;
    this.#missingFrom = undefined;
    // Tell the consumer that the buffer is empty only after `take` has returned, because the
    // consumer may deliver more records synchronously.
    if (this.#records.length === 0) this.#deps.timers.soon(() => this.#consumer?.drained());
    return { records, missingFrom };
  }

  /**
   * Advances past the transaction markers and aborted records that follow the last record from
   * `take`. Returns the new position, or undefined if there is nothing to skip.
   */
  skip(): ConsumerNextOffset | undefined {
    const to = this.#readTo;
    if (this.#isStopped || this.#records.length > 0) return undefined;
    if (to === undefined || to.offset <= this.#next.offset) return undefined;
    this.#next = to;
    return to;
  }

  /** Handles an error in reading the partition, usually by dropping the buffered records and reading again. */
  async #onReadFailed(error: unknown): Promise<void> {
    if (this.#isStopped) return;
    this.#consumer = undefined;
    this.#readTo = undefined;
    this.#records = [];
    const name = partitionName(this.topic, this.partition);
    const group = this.#group;
    try {
      if (error instanceof LogTruncatedError) {
        const { offset } = error;
        const event = 'records that a group had read were replaced: it reads the new ones';
        this.#deps.logger.warn(event, { group, partition: name, offset });
        this.#next = { offset, leaderEpoch: -1 };
        this.start();
        return;
      }
      if (error instanceof ApiError && error.code === 'OFFSET_OUT_OF_RANGE') {
        await this.#onOutOfRange(name);
        return;
      }
    } catch (thrown) {
      this.#retryLater(name, thrown);
      return;
    }
    this.#retryLater(name, error);
  }

  /** Restarts at the log start, unless that would skip records and must not. */
  async #onOutOfRange(name: string): Promise<void> {
    const start = await this.#deps.offsets.find(this.topic, this.partition, EARLIEST_TIMESTAMP);
    if (this.#isStopped) return;
    const { offset } = this.#next;
    if (start > offset && !this.#skipsGaps) {
      this.gap = { topic: this.topic, partition: this.partition, from: offset, to: start };
      this.#events.ready();
      return;
    }
    const fields = { group: this.#group, partition: name, from: offset, to: start };
    if (start > offset) {
      const event = 'records were deleted before a group has read them';
      this.#deps.logger.warn(event, { ...fields, do: 'raise retention.ms, or add consumers' });
      this.#missingFrom ??= offset;
    } else {
      this.#deps.logger.warn('the log has become shorter: a group starts at its beginning', fields);
    }
    this.#next = { offset: start, leaderEpoch: -1 };
    this.start();
  }

  #retryLater(partition: string, error: unknown): void {
    if (this.#isStopped) return;
    if (error instanceof ApiError && error.code === 'TOPIC_AUTHORIZATION_FAILED') {
      this.#events.refused(error);
      return;
    }
    const reason = error instanceof Error ? error.message : String(error);
    const event = 'a group cannot read a partition, still trying';
    this.#deps.logger.warn(event, { group: this.#group, partition, reason });
    const waitMs = backoffMs(DEFAULT_RETRY, this.#failures++, this.#deps.random);
    this.#retry = this.#deps.timers.after(waitMs, () => this.start());
  }
}
