import { utf8Decode } from '@relevo/base/bytes';
import { ApiError } from '@relevo/base/errors';
import type { ApiRecord, ValidatedHttpRouteInput, HttpRouteOutput } from '@relevo/http-api/api';
import { CURSOR_PARTITIONS_MAX, HTTP_RECORDS_PER_REQUEST_MAX } from '@relevo/http-api/limits';
import type { RECORD_ROUTES } from '@relevo/http-api/routes/records';
import type { SearchSkippedOffsetRange } from '@relevo/node/peers/calls/search';
import { alreadyDeletedRange } from '../../stateless/record-pager.ts';
import type { RecordPageRequest } from '../../stateless/record-pager.ts';
import { mergeSkippedRanges } from '../../stateless/skipped.ts';
import { warningsField } from '../call.ts';
import type {
  HttpRequestContext,
  RouteHandlers,
  HttpApiServerDeps,
  ServerSentStreamEvent,
} from '../call.ts';
import { invalidRequestError } from '../problems.ts';
import { toApiRecord } from '../record-bodies.ts';
import {
  SEARCH_CURSOR,
  parseCursor,
  encodeCursor,
  parseUntilQueryParam,
  parseFromQueryParam,
} from '../tokens.ts';
import type { TopicReadCursor } from '../tokens.ts';
import { jobToJson } from './queues.ts';
import { offsetRangesToRead } from './read-start.ts';
import { handleWriteRecordsRequest } from './write-records.ts';

/** How often an idle event stream sends a keep-alive and looks for new partitions. */
const QUIET_MS = 5_000;
/** How long a resumed event stream gives the leaders to refuse its position, before it answers with 200. */
const RESUME_CHECK_MS = 100;
/** An offset beyond the end of any log. It is the largest that a paging cursor can hold. */
const BEYOND_ANY_LOG = 10 ** 15 - 1;

type Reading = ValidatedHttpRouteInput<'followRecords'>;
type Place = TopicReadCursor & Omit<RecordPageRequest, 'limit' | 'waitMs'>;

export const recordHandlers = (deps: HttpApiServerDeps): RouteHandlers<typeof RECORD_ROUTES> => ({
  writeRecords: (input, call) => handleWriteRecordsRequest(deps, input, call),
  readRecords: async (input, call) => {
    const at = await place(deps, input, call, input.cursor ? parseCursor(input.cursor) : undefined);
    const { records, positions, atEnd } = await deps.pages.read(call.caller, { ...input, ...at });
    const skipped = input.cursor ? [] : deletedAtStart(input, at);
    // Report what cannot be read now, such as leaderless partitions or open transactions. That
    // takes extra calls, so do it only when the client has run out of records to read.
    if (atEnd || (input.waitMs === 0 && records.length < input.limit))
      skipped.push(
        ...(await deps.pages.readable(at.topic, 'latest', positions.keys(), at.upTo)).skipped,
      );
    return {
      records: records.map((record) => toApiRecord(record, input)),
      cursor: encodeCursor({ ...at, positions }),
      atEnd,
      skipped: skipped.length > 0 ? mergeSkippedRanges(skipped) : undefined,
    };
  },
  followRecords: (input, call) => follow(deps, input, call),
  readNewestRecords: (input, call) => readNewest(deps, input, call),
  searchRecords: (input, call) => searchRecords(deps, input, call),
  emptyTopic: async ({ topic, partitions }, { caller, body }) => {
    // Other deletions take `[]` for an empty body, but here it may mean "no partition".
    if (utf8Decode(body).includes('['))
      throw invalidRequestError('this route takes no body: choose with ?partitions=0,1,2');
    const ranges = await deps.purges.empty(caller, topic, partitions);
    return { deleted: ranges.map((range) => ({ ...range, to: range.end })) };
  },
  traceRecord: async (input, { caller, reservation }) => {
    const fate = await deps.fates.of(caller, input);
    const [record = fate.record] = await deps.recordCodec.decode(caller, [fate.record], {
      ...input,
      reservation,
    });
    const queues = fate.queues.map((job) => ({
      ...jobToJson({ ...job, offset: input.offset }),
      queue: job.queue,
    }));
    return { ...fate, record: toApiRecord(record, input), queues };
  },
});

async function searchRecords(
  deps: HttpApiServerDeps,
  input: ValidatedHttpRouteInput<'searchRecords'>,
  call: HttpRequestContext,
): Promise<HttpRouteOutput<'searchRecords'>> {
  const { pages, search } = deps;
  const { caller, reservation } = call;
  const { key, header, text, field, ignoreCase, cel, limit, budgetMs } = input;
  const before = input.cursor ? SEARCH_CURSOR.read(input.cursor) : undefined;
  const topic = await pages.open(caller, input.topic, before?.topicId);
  const from = before?.from ?? String(input.from);
  const [start, beforeMs] = [parseFromQueryParam(from), parseUntilQueryParam(input.until)];
  const isPeriod = beforeMs !== undefined && typeof start === 'object' && 'timestampMs' in start;
  if (isPeriod && beforeMs <= start.timestampMs)
    throw invalidRequestError('until: the end time must be after the time in `from`');
  const sinceMs = isPeriod ? start.timestampMs : undefined;
  const isPending = ({ reason }: SearchSkippedOffsetRange): boolean => reason === 'unavailable';
  const pending = before?.skipped.filter(isPending).map(({ partition }) => partition);
  const added = await pages.readable(topic, start, pending ?? input.partitions);
  const missing = added.skipped.find(isPending);
  // Fail if only unavailable partitions are left. Otherwise a client that repeats the search until
  // it gets no cursor would spin while a partition is down.
  if (
    missing &&
    added.ranges.length === 0 &&
    (before?.covered ?? []).every(({ to, end }) => to >= end)
  )
    throw new ApiError(
      'LEADER_NOT_AVAILABLE',
      `partition ${missing.partition} cannot be searched now: ${missing.detail}`,
    );
  const ranges = await offsetRangesToRead(
    deps,
    { topic, from, ranges: added.ranges, upTo: 'stable' },
    call,
  );
  const found = await search.run(
    caller,
    topic,
    {
      filter: { key, header, text, field, ignoreCase, cel, sinceMs, beforeMs },
      covered: [
        ...(before?.covered ?? []),
        ...ranges.map((range) => ({ ...range, to: range.from })),
      ],
      limit,
      budgetMs,
      decodeAs: input.decode ? caller : undefined,
    },
    reservation,
  );
  const earlier = before?.skipped.filter((part) => !isPending(part)) ?? [];
  const skipped = mergeSkippedRanges([...earlier, ...added.skipped, ...found.skipped]);
  // Find the partitions in which an error has stopped the search. An error about records deleted by
  // retention does not count, because the search continues at the log start offset.
  const stuck = found.covered.flatMap(({ partition, to, end, error }): SearchSkippedOffsetRange[] =>
    error === undefined ||
    to >= end ||
    found.skipped.some((part) => part.partition === partition && part.reason === 'deleted')
      ? []
      : [{ partition, from: to, to: end, reason: 'unavailable', detail: error }],
  );
  const isComplete = !skipped.some(isPending) && found.covered.every(({ to, end }) => to >= end);
  return {
    ...found,
    records: found.records.map((record) => toApiRecord(record, input)),
    skipped: [...stuck, ...skipped],
    cursor: isComplete
      ? undefined
      : SEARCH_CURSOR.write({ topicId: topic.id, covered: found.covered, skipped, from }),
  };
}

async function readNewest(
  { pages, newestRecords, recordCodec }: HttpApiServerDeps,
  input: ValidatedHttpRouteInput<'readNewestRecords'>,
  { caller, reservation }: HttpRequestContext,
): Promise<HttpRouteOutput<'readNewestRecords'>> {
  const cursor = input.cursor ? parseCursor(input.cursor) : undefined;
  const topic = await pages.open(caller, input.topic, cursor?.topicId);
  const wanted = [...(cursor?.positions.keys() ?? input.partitions ?? topic.partitions.keys())];
  checkCursorSize(wanted);
  const {
    records: stored,
    skipped,
    ends,
    hasMore,
  } = await newestRecords.read(caller, {
    topic,
    ends: new Map(wanted.map((at) => [at, cursor?.positions.get(at)?.offset ?? BEYOND_ANY_LOG])),
    beforeMs: parseUntilQueryParam(input.until),
    limit: input.limit,
    reservation,
  });
  const positions = new Map([...ends].map(([at, offset]) => [at, { offset, leaderEpoch: -1 }]));
  const records = await recordCodec.decode(caller, stored, { ...input, reservation });
  const rest = stored.slice(records.length).reverse();
  for (const { partition, offset } of rest)
    positions.set(partition, { offset: offset + 1, leaderEpoch: -1 });
  return {
    records: records.map((record) => toApiRecord(record, input)),
    skipped,
    cursor:
      hasMore || rest.length > 0
        ? encodeCursor({ topicId: topic.id, isWhole: false, positions })
        : undefined,
  };
}

function checkCursorSize(partitions: readonly number[]): void {
  if (partitions.length > CURSOR_PARTITIONS_MAX)
    throw invalidRequestError(
      `a cursor holds up to ${CURSOR_PARTITIONS_MAX} partitions: choose some with ?partitions=0,1,2`,
    );
}

/**
 * Resolves the offset in each partition at which the next page of records begins. A partition that
 * was added after the paging cursor was issued is read from its beginning.
 */
async function place(
  deps: HttpApiServerDeps,
  input: Reading,
  call: HttpRequestContext,
  cursor: TopicReadCursor | undefined,
): Promise<Place> {
  const { pages } = deps;
  const { caller, signal, reservation } = call;
  const topic = await pages.open(
    caller,
    input.topic,
    cursor?.topicId,
    cursor?.positions.keys() ?? input.partitions,
  );
  const upTo = input.isolation === 'read_committed' ? 'stable' : 'committed';
  const isWhole = cursor?.isWhole ?? input.partitions === undefined;
  const positions = new Map(cursor?.positions);
  const wanted = [
    ...(isWhole ? topic.partitions.keys() : (cursor?.positions.keys() ?? input.partitions ?? [])),
  ];
  checkCursorSize(wanted);
  const missing = wanted.filter((partition) => !positions.has(partition));
  const from = cursor ? 'earliest' : input.from;
  const ranges = await pages.ranges(topic, parseFromQueryParam(from), missing, upTo);
  for (const range of await offsetRangesToRead(deps, { topic, from, ranges, upTo }, call))
    positions.set(range.partition, { offset: range.from, leaderEpoch: -1 });
  return {
    topic,
    topicId: topic.id,
    isWhole,
    positions,
    upTo,
    signal,
    reservation,
    decode: input.decode,
  };
}

/** The offsets that `from` asks for, but that are deleted. */
const deletedAtStart = ({ from }: Reading, { positions }: Place): SearchSkippedOffsetRange[] =>
  [...positions].flatMap(([partition, { offset }]) =>
    alreadyDeletedRange(parseFromQueryParam(from), partition, offset),
  );

async function* follow(
  deps: HttpApiServerDeps,
  input: Reading,
  call: HttpRequestContext,
): AsyncGenerator<ServerSentStreamEvent<ApiRecord>> {
  const last = call.headers['last-event-id']?.toString() || input.lastEventId || input.cursor;
  let at = await place(deps, input, call, last ? parseCursor(last) : undefined);
  const skipped = last ? [] : deletedAtStart(input, at);
  const data = { ...warningsField([...call.warnings]), ...(skipped.length > 0 && { skipped }) };
  const ready = { event: 'ready', id: encodeCursor(at), data };
  // A new client gets a cursor at once: if it reconnects before the first record, it must resume
  // here, and not at a later `latest`. One that resumes is answered after the first read, because
  // only an error status keeps an EventSource from asking for a deleted position for ever.
  if (!last) yield ready;
  for (let first = last ? ready : undefined; !call.signal.aborted; first = undefined) {
    const positions = yield* eventsOfPage(deps, input, call, at, first);
    at = await place(deps, input, call, { ...at, positions });
  }
}

/**
 * Yields one page of records as events, and returns the positions after it. The records can then be
 * garbage-collected, even while the next page is awaited. `first` precedes them, once they are read.
 */
async function* eventsOfPage(
  { pages }: HttpApiServerDeps,
  input: Reading,
  { caller }: HttpRequestContext,
  at: Place,
  first: ServerSentStreamEvent<ApiRecord> | undefined,
): AsyncGenerator<ServerSentStreamEvent<ApiRecord>, TopicReadCursor['positions']> {
  const waitMs = first ? RESUME_CHECK_MS : QUIET_MS;
  const page = await pages.read(caller, { ...at, limit: HTTP_RECORDS_PER_REQUEST_MAX, waitMs });
  if (first) yield first;
  const cursor = { ...at, positions: new Map(at.positions) };
  for (const record of page.records) {
    cursor.positions.set(record.partition, {
      offset: record.offset + 1,
      leaderEpoch: record.leaderEpoch,
    });
    yield { id: encodeCursor(cursor), data: toApiRecord(record, input) };
  }
  if (page.records.length === 0) yield {};
  return page.positions;
}
