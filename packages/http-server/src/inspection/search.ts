/**
 * Searches a topic at the leaders of its partitions, within a time budget. The caller remembers the
 * searched offset ranges, and goes on from there.
 */
import { utf8Encode } from '@relevo/base/bytes';
import { ApiError, errorMessageOf } from '@relevo/base/errors';
import { NO_BROKER } from '@relevo/base/ids';
import type { BrokerId } from '@relevo/base/ids';
import type { Clock } from '@relevo/base/ports';
import type { LiveTopic } from '@relevo/controller/image';
import { guessTypedKey } from '@relevo/domain/typed-key';
import { EARLIEST_TIMESTAMP } from '@relevo/groups/log-offset-lookup';
import type { LogOffsetLookup } from '@relevo/groups/log-offset-lookup';
import type { InterBrokerCall, InterBrokerCalls } from '@relevo/node/peers/inter-broker-calls';
import type {
  SearchedOffsetRange,
  SearchResult,
  LeaderSearchRequest,
  SearchRequest,
  SearchSkippedOffsetRange,
} from '@relevo/node/peers/calls/search';
import { SEARCH_CALL } from '@relevo/node/peers/calls/search';
import { partitionForKey } from '@relevo/record/murmur2';
import type { AccessControl } from '@relevo/services/core/access';
import type { Caller } from '@relevo/services/core/caller';
import type { MemoryReservation } from '@relevo/services/core/memory-pool';
import { maxEncodedRecordBytes } from '@relevo/services/relay/consumed-messages';
import { copyRecord } from '@relevo/services/relay/decoded-batches';
import { RECORD_PAGE_BYTES, checkTopicHasPartition } from '../stateless/record-pager.ts';
import { decodedRecordJsonBytes } from '../stateless/record-codec.ts';
import type { SchemaDecodedRecord, SchemaRecordCodec } from '../stateless/record-codec.ts';
import { mergeSkippedRanges, skippedRange } from '../stateless/skipped.ts';
import { compileSearchFilter } from './record-filter.ts';
import { FilterTimeoutError } from './throttled-partition-scanner.ts';
import type {
  ThrottledPartitionScanner,
  RecordScanVisitor,
} from './throttled-partition-scanner.ts';

/** How long a leader may take to answer, beyond the time budget of the search. */
const ANSWER_MS = 10_000;
const ATTEMPTS_MAX = 4;

export interface RecordSearchDeps {
  readonly nodeId: BrokerId;
  readonly clock: Clock;
  readonly access: AccessControl;
  readonly recordCodec: SchemaRecordCodec;
  readonly scanner: ThrottledPartitionScanner;
  readonly offsets: LogOffsetLookup;
  readonly brokerCalls: InterBrokerCalls;
}

export class RecordSearch {
  readonly #deps: RecordSearchDeps;
  readonly #atLeader: InterBrokerCall<LeaderSearchRequest, SearchResult>;

  constructor(deps: RecordSearchDeps) {
    this.#deps = deps;
    const here = (request: LeaderSearchRequest): Promise<SearchResult> => this.#attempt(request);
    this.#atLeader = deps.brokerCalls.define(SEARCH_CALL, here, { lane: 'search' });
  }

  async run(
    caller: Caller,
    topic: LiveTopic,
    request: SearchRequest,
    reservation: MemoryReservation,
  ): Promise<Omit<SearchResult, 'records'> & { readonly records: readonly SchemaDecodedRecord[] }> {
    this.#deps.access.check(caller, 'fetch', 'topic', topic.name);
    const parts = await Promise.all(
      [...this.#byLeader(topic, request)].map(([leader, covered]) =>
        this.#atLeader(
          leader,
          { ...request, topic: topic.name, topicId: topic.id, covered },
          request.budgetMs + ANSWER_MS,
        ).catch((error: unknown) => {
          if (!(error instanceof ApiError) || !error.retriable) throw error;
          return nothingIn(covered.map((range) => ({ ...range, error: error.message })));
        }),
      ),
    );
    const matches = parts.flatMap((part) => part.records);
    const decode = request.decodeAs !== undefined;
    const records = await this.#deps.recordCodec.decode(caller, matches.slice(0, request.limit), {
      topic: topic.name,
      decode,
      reservation,
    });
    const reached = new Map(
      [request, ...parts].flatMap(({ covered }) =>
        covered.map((range) => [range.partition, range] as const),
      ),
    );
    // There may be more matches than fit into the response. Find the offset of the first omitted
    // match in each partition, so that the client's next request resumes the search there.
    const firstLeft = new Map(
      matches
        .slice(records.length)
        .reverse()
        .map(({ partition, offset }) => [partition, offset]),
    );
    const sum = (pick: (part: SearchResult) => number): number =>
      parts.reduce((total, part) => total + pick(part), 0);
    return {
      records,
      covered: [...reached.values()].map((range) => ({
        ...range,
        to: firstLeft.get(range.partition) ?? range.to,
      })),
      skipped: mergeSkippedRanges(parts.flatMap((part) => part.skipped)),
      scannedRecords: sum((part) => part.scannedRecords),
      scannedBytes: sum((part) => part.scannedBytes),
      celErrors: sum((part) => part.celErrors),
      celError: parts.find(({ celError }) => celError !== undefined)?.celError,
      decodeErrors: decode ? sum((part) => part.decodeErrors ?? 0) : undefined,
      decodeError: parts.find(({ decodeError }) => decodeError !== undefined)?.decodeError,
    };
  }

  /**
   * Groups the unsearched offset ranges by leader. In a search for a key, the partition that the
   * key hashes to comes first. The others are searched too, because producers use different
   * partitioners.
   */
  #byLeader(
    topic: LiveTopic,
    { covered, filter: { key } }: SearchRequest,
  ): ReadonlyMap<BrokerId, readonly SearchedOffsetRange[]> {
    const likely =
      key === undefined ? -1 : partitionForKey(utf8Encode(key), topic.partitions.length);
    // Always include this broker, so that the filter is validated even if there is nothing to
    // search.
    const byLeader = new Map<BrokerId, SearchedOffsetRange[]>([[this.#deps.nodeId, []]]);
    for (const range of covered.filter(({ to, end }) => to < end)) {
      checkTopicHasPartition(topic, range.partition);
      const leader = topic.partitions[range.partition]?.leader ?? NO_BROKER;
      const broker = leader === NO_BROKER ? this.#deps.nodeId : leader;
      const led = byLeader.getOrInsert(broker, []);
      led.splice(range.partition === likely ? 0 : led.length, 0, range);
    }
    return byLeader;
  }

  /**
   * Searches on this broker, and retries if the time limit for the CEL filter expression interrupts
   * the search. A stalled machine can trip that limit too, but not on every attempt.
   */
  #attempt(request: LeaderSearchRequest, attempt = 1): Promise<SearchResult> {
    return this.#searchLocally(request).catch((error: unknown) => {
      if (!(error instanceof FilterTimeoutError) || attempt === ATTEMPTS_MAX) throw error;
      return this.#attempt(request, attempt + 1);
    });
  }

  async #searchLocally(request: LeaderSearchRequest): Promise<SearchResult> {
    const { topic, topicId, filter, covered, limit, budgetMs, decodeAs } = request;
    const { clock, scanner, offsets, recordCodec } = this.#deps;
    const prepare: RecordScanVisitor['prepare'] =
      decodeAs &&
      ((records, ms) =>
        recordCodec.decode(decodeAs, records, { topic, decode: true, budgetMs: ms }));
    const { matches, guard, ...matcher } = await scanner.throttled(() =>
      compileSearchFilter(filter),
    );
    // A filter sees records after they are decoded, so their stored bytes say nothing.
    const isCandidate = prepare ? undefined : matcher.isCandidate;
    const untilMs = clock.monotonicMs() + budgetMs;
    const found = { ...nothingIn([]), decodeErrors: 0 };
    let bytes = 0;
    const visit = (record: SchemaDecodedRecord): boolean => {
      const verdict = matches(record);
      found.scannedRecords++;
      const error = decodeErrorOf(record);
      if (error !== undefined && found.decodeErrors++ === 0)
        found.decodeError = `partition ${record.partition}, offset ${record.offset}: ${error}`;
      if (verdict === true) {
        const { decoded: _, ...stored } = record;
        // The record is copied, because a view would keep the whole read buffer in memory.
        found.records.push(copyRecord(stored));
        bytes += maxEncodedRecordBytes(record) + decodedRecordJsonBytes(record);
      } else if (verdict !== false && found.celErrors++ === 0) found.celError = verdict;
      return found.records.length < limit && bytes < RECORD_PAGE_BYTES;
    };
    const onSkipped = (parts: readonly SearchSkippedOffsetRange[]): void =>
      void found.skipped.push(...parts);
    const onPassedOver = (count: number): void => void (found.scannedRecords += count);
    for (const range of covered) {
      const scan = { ...range, topicId, bytes: 0 };
      const shouldContinue = await scanner
        .scan(scan, { untilMs, visit, isCandidate, onPassedOver, prepare, guard, onSkipped })
        .catch(async (error: unknown) => {
          if (!(error instanceof ApiError) || error.code === 'INVALID_REQUEST') throw error;
          scan.error = errorMessageOf(error);
          // Retention has deleted the next records of the scan: skip to the start of the log.
          if (error.code === 'OFFSET_OUT_OF_RANGE') {
            const start = Math.min(
              scan.end,
              await offsets.find(topic, range.partition, EARLIEST_TIMESTAMP),
            );
            onSkipped(skippedRange('deleted', range.partition, scan.to, start));
            scan.to = Math.max(scan.to, start);
          }
          return clock.monotonicMs() < untilMs;
        });
      found.scannedBytes += scan.bytes;
      found.covered.push({ ...range, to: scan.to, error: scan.error });
      if (!shouldContinue) break;
    }
    return found;
  }
}

/**
 * Returns the error from decoding a record with its schema, if any. An error in the key is ignored
 * if the key is a binary integer or UUID: such bytes can look like a schema id by chance, and
 * search filters can match them without a schema.
 */
const decodeErrorOf = ({ key, decoded }: SchemaDecodedRecord): string | undefined =>
  decoded?.value?.error ??
  (key && decoded?.key?.error && !guessTypedKey(key) ? decoded.key.error : undefined);

const nothingIn = (covered: SearchedOffsetRange[]): SearchResult => ({
  records: [],
  covered,
  skipped: [],
  scannedRecords: 0,
  scannedBytes: 0,
  celErrors: 0,
});
