/**
 * Splits a partition of a repartition topic into one queue per upstream task ("writer").
 *
 * When memory is full, we stop queueing the records of a writer that uses more than its share, and
 * skip them. Once its queue is empty, we seek back to its first skipped record. At worst, the
 * partition is read once for each writer.
 */
import { Buffer } from 'node:buffer';
import { Fifo } from '@relevo/client/internal';
import { NO_HEADERS, NO_EVENT_TIME } from '../operators/operator.ts';
import type { StreamEvent } from '../operators/operator.ts';
import type { RawRecord, StreamInputPartitionReader } from './input.ts';
import { decodeRepartitionMessage } from './repartition-format.ts';
import type { WatermarkAnnouncement, RepartitionEventMessage } from './repartition-format.ts';
import type { StreamTaskSharedContext } from './task-state.ts';

export interface QueuedRepartitionEvent extends Pick<StreamEvent, 'key' | 'headers'> {
  readonly offset: number;
  readonly orderMs: number;
  readonly bytes: number;
  readonly text: string;
  /** The parsed record value, or undefined if it is not in the format of a repartition topic. */
  readonly message: RepartitionEventMessage | undefined;
}

export class UpstreamTask {
  readonly queue: Fifo<QueuedRepartitionEvent> = new Fifo();
  bytes = 0;
  /** This upstream task's records below this offset were already read, and are skipped after a seek. */
  from = 0;
  isPaused = false;
  /** The offset after the last event from this upstream task that we have processed. */
  taken = 0;
  /** The highest watermark that we have read from this upstream task. */
  watermarkMs: number;
  reachedMs: number = NO_EVENT_TIME;
  isCaughtUp = false;
  /** When we last read a progress record from this upstream task. Records from before our start do not count. */
  heardMs: number = -Infinity;

  constructor(watermarkMs: number) {
    this.watermarkMs = watermarkMs;
  }

  /** The upstream task's watermark as of its first unprocessed event, or its latest one if none is queued. */
  get timeMs(): number {
    const first = this.queue.peek();
    return first === undefined ? this.watermarkMs : (first.message?.watermarkMs ?? NO_EVENT_TIME);
  }
}

/** The estimated memory overhead of each queued event and each header, on top of its data. */
const OVERHEAD_BYTES = 200;

export class UpstreamQueues {
  readonly writers: UpstreamTask[];
  /** The partition's end offset when reading last reached it, or -1 if a newer record has been read since. */
  endOffset = -1;
  /** The highest time by which an event that was read is ordered. */
  newestMs: number = NO_EVENT_TIME;
  readonly #source: StreamInputPartitionReader;
  readonly #task: StreamTaskSharedContext;
  #endAtStart: number | undefined;
  #bytes = 0;
  /** The upstream task whose records the last seek was meant to read. */
  #seekTarget: UpstreamTask | undefined;

  constructor(
    source: StreamInputPartitionReader,
    task: StreamTaskSharedContext,
    writers: UpstreamTask[],
  ) {
    this.#source = source;
    this.#task = task;
    this.writers = writers;
  }

  /** The offset that is safe to commit: all events below it have been processed. */
  get offset(): number {
    return this.writers.reduce(
      (least, writer) => Math.min(least, writer.queue.peek()?.offset ?? this.positionOf(writer)),
      Infinity,
    );
  }

  positionOf({ from, isPaused }: UpstreamTask): number {
    return isPaused ? from : Math.max(from, this.#source.position ?? 0);
  }

  shift(writer: UpstreamTask): void {
    const first = writer.queue.shift();
    if (first === undefined) return;
    writer.taken = first.offset + 1;
    writer.bytes -= first.bytes;
    this.#bytes -= first.bytes;
  }

  /** Moves towards this upstream task's next record by one read or seek. Returns false if it must await a fetch. */
  readFor(writer: UpstreamTask): boolean {
    const source = this.#source;
    const record = source.peek();
    const { position = 0 } = source;
    if (this.#endAtStart === undefined && source.lag !== undefined)
      this.#endAtStart = position + source.lag;
    // A seek discards the records that are already fetched. So postpone it while those records can
    // still be queued for the upstream task that needed the previous seek.
    const isUseful = record !== undefined && this.#seekTarget?.isPaused === false;
    if ((writer.isPaused || writer.from > position) && !isUseful) this.#seek(writer);
    else if (record !== undefined) {
      this.#read(record);
      source.advance();
    } else if (source.lag === 0 && this.endOffset !== position) this.endOffset = position;
    else return false;
    return true;
  }

  #seek(sought: UpstreamTask): void {
    for (const writer of this.writers) {
      writer.from = this.positionOf(writer);
      writer.isPaused = writer.from < sought.from;
    }
    this.#seekTarget = sought;
    this.#source.seek(sought.from);
  }

  #read(record: RawRecord): void {
    const { offset } = record;
    if (offset >= this.endOffset) this.endOffset = -1;
    const text = record.value?.toString() ?? '';
    const message = decodeRepartitionMessage(text);
    // Treat an unparsable record as coming from upstream task 0. Then it is skipped like any other
    // record when a seek rereads it, and its error is reported only once.
    const writer = this.#upstreamTask(message?.writer ?? 0);
    if (writer.isPaused || offset < writer.from) return;
    if (message?.kind === 'announcement') this.#applyAnnouncement(writer, message, offset);
    else if (this.#hasRoom(writer)) this.#queue(writer, record, text, message);
    else {
      writer.isPaused = true;
      writer.from = offset;
    }
  }

  #applyAnnouncement(
    writer: UpstreamTask,
    { watermarkMs, reachedMs }: WatermarkAnnouncement,
    offset: number,
  ): void {
    writer.watermarkMs = Math.max(writer.watermarkMs, watermarkMs);
    writer.isCaughtUp = reachedMs === Infinity;
    writer.reachedMs = writer.isCaughtUp ? NO_EVENT_TIME : reachedMs;
    if (offset >= (this.#endAtStart ?? Infinity)) writer.heardMs = this.#task.wallMs;
  }

  #queue(
    writer: UpstreamTask,
    record: RawRecord,
    text: string,
    message: RepartitionEventMessage | undefined,
  ): void {
    const key = record.key?.toString() ?? null;
    let bytes = OVERHEAD_BYTES + text.length + (key?.length ?? 0);
    let headers = NO_HEADERS;
    if (record.headers.length > 0) {
      // Copy the headers, because a view would keep the whole fetch response in memory.
      headers = record.headers.map(([name, data]) => [name, data && Buffer.from(data)]);
      for (const [name, data] of headers)
        bytes += OVERHEAD_BYTES + name.length + (data?.length ?? 0);
    }
    let orderMs = NO_EVENT_TIME;
    if (message !== undefined) {
      // Cap the time by which the event is sorted, in case its timestamp is wrongly high. The cap
      // is the time of the write to the repartition topic or, if the upstream task flagged the
      // timestamp as an outlier, the event time of that task's input partition.
      const limitMs = message.isAhead ? message.partitionTimeMs : record.timestamp;
      orderMs = Math.max(message.watermarkMs, Math.min(message.timestamp, limitMs));
      writer.watermarkMs = Math.max(writer.watermarkMs, message.watermarkMs);
      if (orderMs > this.newestMs) this.newestMs = orderMs;
    }
    writer.queue.push({ offset: record.offset, orderMs, bytes, key, headers, text, message });
    writer.bytes += bytes;
    this.#bytes += bytes;
  }

  #hasRoom({ bytes }: UpstreamTask): boolean {
    const bytesMax = this.#task.host.bytesMax();
    return this.#bytes < bytesMax || bytes < bytesMax / this.writers.length;
  }

  #upstreamTask(index: number): UpstreamTask {
    let writer = this.writers[index];
    // Grow the list on demand: adding partitions to an input topic adds upstream tasks.
    for (; writer === undefined; writer = this.writers[index])
      this.writers.push(new UpstreamTask(NO_EVENT_TIME));
    return writer;
  }
}
