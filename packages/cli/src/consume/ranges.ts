/** Converts the --from and --until options of `consume` to an offset range for each partition. */
import { ApiError } from '@relevo/base/errors';
import type { Admin, Isolation, StartPosition } from '@relevo/client';
import { refuseTimeAsOffsetInPositionOption } from '../position.ts';

/** Time limit for looking up the start and end offsets. */
const BOUNDS_TIMEOUT_MS = 10_000;
/** At most this many partitions are listed in an error. */
const BOUNDS_SHOWN = 5;

export interface ConsumeSelection {
  readonly topic: string;
  /** The partitions to read, or undefined for all. */
  readonly partitions: readonly number[] | undefined;
  readonly from: StartPosition;
  /** The position at which reading stops (exclusive). */
  readonly until: StartPosition;
  readonly isolation: Isolation;
}

/** The offsets to read of one partition: from `start` to `end - 1`. */
export interface OffsetRange {
  readonly topic: string;
  readonly partition: number;
  readonly start: number;
  readonly end: number;
  /** If an open transaction makes this range end early, the first offset of that transaction. */
  readonly blockedAt?: number;
}

interface Query {
  readonly topic: string;
  readonly partitions?: readonly number[];
  readonly isolation?: Isolation;
  readonly timeoutMs: number;
}

type OffsetOf = (partition: number) => number;

/** Refuses a --from or --until that is a time written as an offset. */
export async function checkFromAndUntilFlags(
  admin: Admin,
  { topic, from, until }: ConsumeSelection,
): Promise<void> {
  const logEnds = async (): Promise<number[]> =>
    (await admin.listOffsets({ topic, timeoutMs: BOUNDS_TIMEOUT_MS })).map(({ offset }) => offset);
  await refuseTimeAsOffsetInPositionOption('--from', from, logEnds);
  await refuseTimeAsOffsetInPositionOption('--until', until, logEnds);
}

/** Returns the offset range to read in each partition. Records written after this call are not included. */
export async function fetchOffsetRangesToConsume(
  admin: Admin,
  wanted: ConsumeSelection,
): Promise<readonly OffsetRange[]> {
  const { topic, partitions, from, until, isolation } = wanted;
  const query: Query = {
    topic,
    timeoutMs: BOUNDS_TIMEOUT_MS,
    ...(partitions !== undefined && { partitions }),
  };
  const logEnds = await admin.listOffsets({ ...query, at: 'latest' });
  if (typeof from === 'object' && 'offset' in from) {
    const short = logEnds.filter(({ offset }) => from.offset > offset);
    if (short.length > 0) throw await beyondEnd(admin, query, from.offset, short);
  }
  const starts = await offsetsAt(admin, query, from);
  const readableEnds = await offsetsAt(admin, { ...query, isolation }, 'latest');
  const ends = until === 'latest' ? undefined : await offsetsAt(admin, query, until);
  return logEnds.map(({ partition, offset: logEnd }) => {
    // A lookup by timestamp gives -1 if all records are older. Use the log end offset then.
    const at = (offset: number): number => (offset < 0 ? logEnd : Math.min(offset, logEnd));
    const wantedEnd = at(ends?.(partition) ?? logEnd);
    const end = Math.min(wantedEnd, readableEnds(partition));
    const start = at(starts(partition));
    const isBlocked = Math.max(start, end) < wantedEnd;
    return { topic, partition, end, start, ...(isBlocked && { blockedAt: end }) };
  });
}

/** Returns a warning that lists the partitions in which an open transaction stops the read early, if any. */
export function openTransactionWarning(ranges: readonly OffsetRange[]): string | undefined {
  const places = ranges.flatMap(({ topic, partition, blockedAt }) =>
    blockedAt === undefined ? [] : [`${topic}-${partition} at offset ${blockedAt}`],
  );
  if (places.length === 0) return undefined;
  const more = places.length > BOUNDS_SHOWN ? ` and ${places.length - BOUNDS_SHOWN} more` : '';
  return (
    `stopped at an open transaction in ${places.slice(0, BOUNDS_SHOWN).join(', ')}${more}; later records were ` +
    'not read; wait with --follow, use --isolation read_uncommitted, or see "relevo transaction list"'
  );
}

/** Builds the OFFSET_OUT_OF_RANGE error for a --from offset past the end of the log. */
async function beyondEnd(
  admin: Admin,
  query: Query,
  offset: number,
  short: readonly { readonly partition: number; readonly offset: number }[],
): Promise<ApiError> {
  const partitions = short.map(({ partition }) => partition);
  const starts = await admin.listOffsets({ ...query, partitions, at: 'earliest' });
  const bounds = short.slice(0, BOUNDS_SHOWN).map(({ partition, offset: end }) => {
    const start = starts.find((found) => found.partition === partition)?.offset ?? 0;
    return `${query.topic}-${partition} ${start === end ? `is empty, its next offset is ${end}` : `has ${start} to ${end - 1}`}`;
  });
  const more = short.length > BOUNDS_SHOWN ? ` and ${short.length - BOUNDS_SHOWN} more` : '';
  return new ApiError(
    'OFFSET_OUT_OF_RANGE',
    `offset ${offset} is past the end of the log: ${bounds.join(', ')}${more}; use another --from ` +
      '(earliest, latest, an offset, a time), or select a partition that has this offset with --partition',
  );
}

async function offsetsAt(admin: Admin, query: Query, position: StartPosition): Promise<OffsetOf> {
  if (typeof position === 'object' && 'offset' in position) return () => position.offset;
  const at = typeof position === 'object' ? position.timestamp : position;
  const found = await admin.listOffsets({ ...query, at });
  const byPartition = new Map(found.map(({ partition, offset }) => [partition, offset]));
  return (partition) => byPartition.get(partition) ?? -1;
}
