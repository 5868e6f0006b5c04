/** Topics and committed offsets in memory. Only committed records get here. */
import { Buffer } from 'node:buffer';
import { assert } from '@relevo/base/assert';
import { offset as checkedOffset } from '@relevo/base/ids';
import { partitionForKey } from '@relevo/client/internal';
import type { PreparedRecord } from '@relevo/client/internal';
import type { RawRecordKeyOrValue } from '../operators/operator.ts';
import type { RawRecord, StreamInputPartitionReader } from '../task/input.ts';

export interface MemoryTopicRecord extends RawRecord {
  readonly partition: number;
  readonly key: Buffer | null;
  readonly value: Buffer | null;
}

export interface MemoryPartition {
  readonly topic: string;
  readonly partition: number;
  readonly records: MemoryTopicRecord[];
  committedOffset: number;
  metadata: string | undefined;
}

export class MemoryTopic {
  /** The records of all partitions, in the order in which they were written. */
  readonly records: MemoryTopicRecord[] = [];
  readonly partitions: readonly MemoryPartition[];
  #keyless = 0;

  constructor(topic: string, length: number) {
    this.partitions = Array.from({ length }, (_, partition) => ({
      topic,
      partition,
      records: [],
      committedOffset: 0,
      metadata: undefined,
    }));
  }

  /** Appends the record as a producer would, with its span if it is traced. Returns the offset. */
  send(record: PreparedRecord): number {
    if (record.trace === undefined) return this.append(record);
    let offset = -1;
    record.trace(record, undefined, { submit: (traced) => void (offset = this.append(traced)) });
    return offset;
  }

  append({ key, value, headers, timestamp, ...given }: PreparedRecord): number {
    const count = this.partitions.length;
    const partition =
      given.partition ?? (key === null ? this.#keyless++ % count : partitionForKey(key, count));
    const { records } = this.partition(partition);
    const offset = checkedOffset(records.length);
    const record = {
      partition,
      offset,
      timestamp,
      key: bytesOf(key),
      value: bytesOf(value),
      headers: headers.map(([name, data]) => [name, bytesOf(data)] as const),
    };
    records.push(record);
    this.records.push(record);
    return offset;
  }

  partition(index: number): MemoryPartition {
    const partition = this.partitions[index];
    assert(partition !== undefined, 'partitions are checked before they are used');
    return partition;
  }
}

/** Reads from the committed offset, up to `end`. */
export class InMemoryPartitionReader implements StreamInputPartitionReader {
  readonly topic: string;
  readonly partition: number;
  readonly metadata: string | undefined;
  readonly log: MemoryPartition;
  position: number;
  end: number;
  /** Records from this offset on count as lag, but cannot be read yet. */
  fetchedEnd = 0;

  constructor(log: MemoryPartition) {
    this.topic = log.topic;
    this.partition = log.partition;
    this.metadata = log.metadata;
    this.log = log;
    this.position = log.committedOffset;
    this.end = log.records.length;
  }

  get lag(): number {
    return this.end - this.position;
  }

  peek(): RawRecord | undefined {
    return this.position < this.fetchedEnd ? this.log.records[this.position] : undefined;
  }

  advance(): void {
    this.position++;
  }

  seek(offset: number): void {
    this.position = offset;
  }
}

const bytesOf = (data: RawRecordKeyOrValue): Buffer | null =>
  data === null ? null : Buffer.from(data);
