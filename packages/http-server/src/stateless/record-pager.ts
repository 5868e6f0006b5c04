/** Reads a topic page by page. The caller keeps the position, so each page can come from another broker. */
import { ApiError } from '@relevo/base/errors';
import { NO_BROKER } from '@relevo/base/ids';
import type { Timers } from '@relevo/base/ports';
import type { LiveTopic } from '@relevo/controller/image';
import { whyNoLeader } from '@relevo/controller/leaders/no-leader';
import { EARLIEST_TIMESTAMP, LATEST_TIMESTAMP } from '@relevo/groups/log-offset-lookup';
import type { LogOffsetLookup } from '@relevo/groups/log-offset-lookup';
import type { ConsumedRecord } from '@relevo/node/peers/calls/records';
import type {
  PartitionSearchRange,
  SearchSkippedOffsetRange,
} from '@relevo/node/peers/calls/search';
import type { AccessControl } from '@relevo/services/core/access';
import type { Caller } from '@relevo/services/core/caller';
import type { FetchMemoryBudget } from '@relevo/services/core/fetch-budget';
import type { ReadIsolation } from '@relevo/services/core/fetch-request-handler';
import type { MemoryReservation } from '@relevo/services/core/memory-pool';
import { maxEncodedRecordBytes } from '@relevo/services/relay/consumed-messages';
import { copyRecord } from '@relevo/services/relay/decoded-batches';
import type { ConsumeRequest, ConsumerNextOffset } from '@relevo/services/relay/records';
import type { ProduceConsumeProxy } from '@relevo/services/relay/produce-consume-proxy';
import type { SchemaDecodedRecord, SchemaRecordCodec } from './record-codec.ts';
import { skippedRange, skippedPartition } from './skipped.ts';

/**
 * Soft limit for the bytes in one page of records: the record that reaches it is still included. A
 * page may end earlier if memory is short.
 */
export const RECORD_PAGE_BYTES: number = 4 * 1024 * 1024;

export type RecordPageStart =
  | 'earliest'
  | 'latest'
  /** Start reading at this offset. One outside the log is clamped to the log's start or end. */
  | { readonly offset: number }
  | { readonly timestampMs: number };

/** Where to continue in each partition. Partitions are read in the order of the map. */
export type PageCursorPositions = ReadonlyMap<number, ConsumerNextOffset>;

export interface RecordPageRequest {
  readonly topic: LiveTopic;
  readonly positions: PageCursorPositions;
  readonly upTo: ReadIsolation;
  readonly limit: number;
  readonly waitMs: number;
  /** Ends the wait for records early. */
  readonly signal: AbortSignal;
  /** Accounts for the memory of the page's records. It can be reused for the next page. The caller releases it. */
  readonly reservation: MemoryReservation;
  /** Also decode the records by their schemas. */
  readonly decode?: boolean;
}

export interface RecordPage {
  readonly records: readonly SchemaDecodedRecord[];
  readonly positions: PageCursorPositions;
  readonly atEnd: boolean;
}

export interface RecordPagerDeps {
  readonly timers: Timers;
  readonly access: AccessControl;
  readonly fetchBudget: FetchMemoryBudget;
  readonly recordCodec: SchemaRecordCodec;
  readonly relay: ProduceConsumeProxy;
  readonly offsets: LogOffsetLookup;
}

export class RecordPager {
  readonly #deps: RecordPagerDeps;

  constructor(deps: RecordPagerDeps) {
    this.#deps = deps;
  }

  /**
   * Looks up a topic for paged reading, and checks that the caller may read it. `id` and
   * `partitions` come from the position that the previous page returned. Throws if the topic now
   * has a different id.
   */
  async open(
    caller: Caller,
    name: string,
    id?: string,
    partitions: Iterable<number> = [],
  ): Promise<LiveTopic> {
    this.#deps.access.check(caller, 'fetch', 'topic', name);
    const topic = await this.#deps.relay.producer.topic(
      name,
      [...partitions].map((partition) => ({ partition })),
    );
    if (id === undefined || id === topic.id) return topic;
    const message = `the position is not one in "${name}", or the topic was deleted and created again: start anew`;
    throw new ApiError('UNKNOWN_TOPIC_OR_PARTITION', message);
  }

  /**
   * Returns the offsets from `start` to the present end, for each of `partitions` (default: all).
   */
  async ranges(
    topic: LiveTopic,
    start: RecordPageStart,
    partitions?: readonly number[],
    upTo: ReadIsolation = 'stable',
  ): Promise<PartitionSearchRange[]> {
    const wanted = [...new Set(partitions ?? topic.partitions.keys())];
    for (const partition of wanted) checkTopicHasPartition(topic, partition);
    return Promise.all(
      wanted.map(async (partition) => {
        const find = (what: number): Promise<number> =>
          this.#deps.offsets.find(topic.name, partition, what, upTo);
        const isTime = typeof start === 'object' && 'timestampMs' in start;
        const [first, end] = await Promise.all([
          find(isTime ? start.timestampMs : EARLIEST_TIMESTAMP),
          find(LATEST_TIMESTAMP),
        ]);
        if (start === 'latest' || first < 0) return { partition, from: end, end };
        const offset = start === 'earliest' || isTime ? first : start.offset;
        return { partition, from: Math.min(end, Math.max(first, offset)), end };
      }),
    );
  }

  /**
   * Returns each partition's readable offset range from `start` on. Unavailable partitions, deleted
   * offsets and offsets blocked by an open transaction cause no error, but are listed in `skipped`.
   */
  async readable(
    topic: LiveTopic,
    start: RecordPageStart,
    partitions: Iterable<number> = topic.partitions.keys(),
    upTo: ReadIsolation = 'stable',
  ): Promise<{
    readonly ranges: PartitionSearchRange[];
    readonly skipped: SearchSkippedOffsetRange[];
  }> {
    const wanted = [...new Set(partitions)];
    for (const partition of wanted) checkTopicHasPartition(topic, partition);
    const skipped: SearchSkippedOffsetRange[] = [];
    const rangesOf = async (partition: number): Promise<PartitionSearchRange[]> => {
      try {
        const known = topic.partitions[partition];
        if (known?.leader === NO_BROKER)
          throw new ApiError('LEADER_NOT_AVAILABLE', `it has no leader: ${whyNoLeader(known)}`);
        // Read the high watermark before the last stable offset. Otherwise records that arrive in
        // between would look like an open transaction.
        const highWatermark = await this.#deps.offsets.find(
          topic.name,
          partition,
          LATEST_TIMESTAMP,
        );
        const ranges = await this.ranges(topic, start, [partition], upTo);
        for (const { from, end } of ranges)
          skipped.push(
            ...alreadyDeletedRange(start, partition, from),
            ...skippedRange('openTransaction', partition, end, highWatermark),
          );
        return ranges;
      } catch (error) {
        skipped.push(skippedPartition(partition, error));
        return [];
      }
    };
    return { ranges: (await Promise.all(wanted.map(rangesOf))).flat(), skipped };
  }

  /**
   * Reads one page of records. A partition without a leader is an error only if no other partition
   * has records.
   */
  async read(caller: Caller, request: RecordPageRequest): Promise<RecordPage> {
    const { topic, positions, limit, upTo, waitMs } = request;
    request.reservation.release();
    for (const partition of positions.keys()) checkTopicHasPartition(topic, partition);
    const led = [...positions.keys()].filter(
      (partition) => topic.partitions[partition]?.leader !== NO_BROKER,
    );
    const ends = await Promise.all(
      led.map(
        async (partition) =>
          [
            partition,
            await this.#deps.offsets.find(topic.name, partition, LATEST_TIMESTAMP, upTo),
          ] as const,
      ),
    );
    const backlogs = (at: PageCursorPositions): (readonly [number, number])[] =>
      ends.map(([partition, end]) => [partition, end - (at.get(partition)?.offset ?? 0)]);
    // Choose only as many partitions as are needed to fill the page. A negative backlog means an
    // offset past the log end: fetch that partition too, so that its leader validates the offset.
    const chosen: number[] = [];
    let expected = 0;
    for (const [partition, backlog] of backlogs(positions)) {
      if (backlog !== 0 && expected < limit) chosen.push(partition);
      expected += Math.max(0, backlog);
    }
    const isLed = led.length === positions.size;
    const stopAtEnd = chosen.length > 0 || waitMs === 0;
    if (positions.size === 0 || (chosen.length === 0 && stopAtEnd && isLed))
      return { records: [], positions, atEnd: true };
    const page = await this.#collect(caller, request, {
      partitions: chosen.length > 0 ? chosen : [...positions.keys()],
      stopAtEnd,
    });
    const isRead = stopAtEnd
      ? backlogs(page.positions).every(([, left]) => left <= 0)
      : page.records.length === 0;
    const stored = { ...page, atEnd: isLed && isRead };
    return request.decode ? this.#decode(caller, request, stored) : stored;
  }

  /**
   * Decodes a page's records by their schemas, in the partition order of `request.positions`. If
   * decoding hits its time or size limit, the remaining records are left for the next page.
   */
  async #decode(caller: Caller, request: RecordPageRequest, page: RecordPage): Promise<RecordPage> {
    const turns = new Map([...request.positions.keys()].map((partition, at) => [partition, at]));
    const turnOf = ({ partition }: ConsumedRecord): number => turns.get(partition) ?? 0;
    const ordered = page.records.toSorted((a, b) => turnOf(a) - turnOf(b));
    const decoded = await this.#deps.recordCodec.decode(caller, ordered, {
      ...request,
      topic: request.topic.name,
    });
    const records = decoded.toSorted((a, b) => a.partition - b.partition);
    if (records.length === ordered.length) return { ...page, records };
    const positions = new Map(request.positions);
    for (const { partition, offset, leaderEpoch } of decoded) {
      positions.delete(partition);
      positions.set(partition, { offset: offset + 1, leaderEpoch });
    }
    return { records, positions, atEnd: false };
  }

  /** Consumes the records for one page. Without `stopAtEnd`, it waits for the first records. */
  #collect(
    caller: Caller,
    { topic, positions: from, limit, upTo, waitMs, signal, reservation }: RecordPageRequest,
    what: Pick<ConsumeRequest, 'partitions' | 'stopAtEnd'>,
  ): Promise<Omit<RecordPage, 'atEnd'>> {
    const { relay, timers } = this.#deps;
    const pool = this.#deps.fetchBudget.responses;
    const positions = new Map(from);
    const records: ConsumedRecord[] = [];
    let bytes = 0;
    const shared = new WeakSet<ArrayBufferLike>();
    let sharedBytes = 0;
    const advanced = ({ offset, leaderEpoch }: ConsumerNextOffset, partition: number): void => {
      positions.delete(partition);
      positions.set(partition, { offset, leaderEpoch });
    };
    return new Promise((resolve, reject) => {
      const end = (error?: ApiError): void => {
        consumer.stop();
        timer?.cancel();
        signal.removeEventListener('abort', stop);
        // If some records were read, return them. A lasting error will recur on the next request.
        if (error !== undefined && records.length === 0) reject(error);
        else resolve({ records: records.sort((a, b) => a.partition - b.partition), positions });
      };
      const stop = (): void => end();
      const take = (some: readonly ConsumedRecord[]): boolean => {
        // Copy the records if memory is short: they are views, which keep their whole batch alive.
        const isCopied = pool.isTight;
        const buffer = (some[0]?.value ?? some[0]?.key)?.buffer;
        if (!isCopied && buffer !== undefined && !shared.has(buffer)) {
          shared.add(buffer);
          sharedBytes += buffer.byteLength;
        }
        const bytesMax = Math.max(bytes + 1, Math.min(RECORD_PAGE_BYTES, pool.readBytes));
        const isFull = (): boolean => records.length === limit || bytes >= bytesMax;
        for (const record of some) {
          if (isFull()) break;
          records.push(isCopied ? copyRecord(record) : record);
          bytes += maxEncodedRecordBytes(record);
        }
        reservation.set(Math.max(bytes, sharedBytes));
        const last = records.at(-1);
        if (last !== undefined)
          advanced({ offset: last.offset + 1, leaderEpoch: last.leaderEpoch }, last.partition);
        if (isFull() || !what.stopAtEnd) end();
        return true;
      };
      const consumer = relay.consume(
        caller,
        { topic: topic.name, positions: from, upTo, ...what },
        { records: take, advanced, end },
      );
      const timer = what.stopAtEnd ? undefined : timers.after(signal.aborted ? 0 : waitMs, stop);
      signal.addEventListener('abort', stop);
    });
  }
}

/**
 * Returns the range of offsets that a reader has asked for, but that are already deleted: from the
 * offset in `start` up to `from`, where reading really begins.
 */
export const alreadyDeletedRange = (
  start: RecordPageStart,
  partition: number,
  from: number,
): SearchSkippedOffsetRange[] =>
  typeof start === 'object' && 'offset' in start
    ? skippedRange('deleted', partition, start.offset, from)
    : [];

export function checkTopicHasPartition(
  { name, partitions: { length } }: LiveTopic,
  partition: number,
): void {
  if (partition >= 0 && partition < length) return;
  throw new ApiError(
    'UNKNOWN_TOPIC_OR_PARTITION',
    `${name} has no partition ${partition}: it has 0 to ${length - 1}`,
  );
}
