/** Applies the parameter `from` of a read, a search or an event stream, and checks it for likely slips. */
import { timeMistakenForOffsetMs } from '@relevo/domain/mistaken-time';
import { timeFormatHint } from '@relevo/http-api/time';
import type { PartitionSearchRange } from '@relevo/node/peers/calls/search';
import type { ReadIsolation } from '@relevo/services/core/fetch-request-handler';
import type { LiveTopicMetadata } from '@relevo/services/core/topic-metadata-service';
import type { RecordPageStart } from '../../stateless/record-pager.ts';
import type { HttpRequestContext, HttpApiServerDeps } from '../call.ts';
import { invalidRequestError } from '../problems.ts';
import { parseLastRecordsCount, parseFromQueryParam } from '../tokens.ts';

/** A start time may be this far ahead without a warning, because clocks and zones differ. */
const AHEAD_MS_MAX = 24 * 3_600_000;
/** Matches a date without its dashes, such as 20261121. */
const COMPACT_DATE = /^20\d\d(0\d|1[0-2])[0-3]\d$/;

export interface HttpTopicReadPlan {
  readonly topic: LiveTopicMetadata;
  readonly from: string;
  /** The ranges that begin at `parseFromQueryParam(from)`. */
  readonly ranges: readonly PartitionSearchRange[];
  readonly upTo: ReadIsolation;
}

/** Returns the ranges to read. For `from=-N`, each is narrowed to its last N records. */
export async function offsetRangesToRead(
  { newestRecords, clock }: HttpApiServerDeps,
  { topic, from, ranges, upTo }: HttpTopicReadPlan,
  { warnings }: HttpRequestContext,
): Promise<readonly PartitionSearchRange[]> {
  const count = parseLastRecordsCount(from);
  if (count === undefined) {
    const slip = slipIn(parseFromQueryParam(from), ranges, clock.wallMs());
    if (slip !== undefined) warnings.add(`from: ${slip}`);
    return ranges;
  }
  const last = await newestRecords.lastRanges(topic, ranges, count, upTo);
  if (last.some(({ isExact }) => !isExact))
    warnings.add(
      `from: the last ${count} records could not all be counted now, so offsets were counted instead; transactions and compaction leave fewer records than offsets`,
    );
  return last.map(({ partition, from: first, end }) => ({ partition, from: first, end }));
}

/** Returns a warning for a start after the last record. Throws if it is an offset that was meant as a time. */
function slipIn(
  start: RecordPageStart,
  ranges: readonly PartitionSearchRange[],
  nowMs: number,
): string | undefined {
  if (typeof start === 'string' || ranges.length === 0) return undefined;
  if ('timestampMs' in start)
    return start.timestampMs > nowMs + AHEAD_MS_MAX
      ? 'this time is in the future; after @, write seconds or milliseconds since 1970'
      : undefined;
  const { offset } = start;
  if (ranges.some(({ end }) => offset <= end)) return undefined;
  if (timeMistakenForOffsetMs(offset, 0, nowMs) !== undefined || COMPACT_DATE.test(`${offset}`))
    throw invalidRequestError(
      `from: offset ${offset} is past the end of the log, and looks like a time; ${timeFormatHint('from', offset)}; to start at the end, write from=latest`,
    );
  return `${offset} is taken as an offset, and no partition can be read that far, so reading starts at the end; ${timeFormatHint('from', offset)}`;
}
