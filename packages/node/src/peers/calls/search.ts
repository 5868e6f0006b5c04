/** Declares the call with which a broker asks the leader of partitions to search their records. */
import { CALLER_SCHEMA } from './common.ts';
import type { Caller } from './common.ts';
import type { ConsumedRecord } from './records.ts';
import { CONSUMED_RECORD_CALL_SCHEMA } from './records.ts';
import { array, boolean, number, object, oneOf, optional, string } from './schema.ts';
import type { BrokerCallDefinition } from './schema.ts';

/** The conditions of a search. A record must meet all that are set. */
export interface SearchFilter {
  readonly key?: string | undefined;
  readonly header?: { readonly key: string; readonly value?: string | undefined } | undefined;
  readonly text?: string | undefined;
  readonly field?: { readonly path: string; readonly value: string } | undefined;
  readonly ignoreCase: boolean;
  readonly cel?: string | undefined;
  /** A record matches if its timestamp is at least `sinceMs`, and less than `beforeMs`. */
  readonly sinceMs?: number | undefined;
  readonly beforeMs?: number | undefined;
}

export interface SearchSkippedOffsetRange {
  readonly partition: number;
  /** The search has skipped the offsets from `from` up to, but excluding, `to`. Both are absent if unknown. */
  readonly from?: number | undefined;
  readonly to?: number | undefined;
  readonly reason: 'aborted' | 'afterEndTime' | 'deleted' | 'openTransaction' | 'unavailable';
  readonly detail: string;
}

export interface SearchedOffsetRange extends PartitionSearchRange {
  readonly to: number;
  /** Describes an error that stopped the search of this offset range, or made it skip records. */
  readonly error?: string | undefined;
}

export interface LeaderSearchRequest extends SearchRequest {
  readonly topic: string;
  readonly topicId: string;
}

export interface SearchRequest {
  readonly filter: SearchFilter;
  readonly covered: readonly SearchedOffsetRange[];
  readonly limit: number;
  readonly budgetMs: number;
  /**
   * If set, records are decoded by their schemas before filtering, and this client's ACLs decide
   * which schemas may be read. Matching records are still returned undecoded.
   */
  readonly decodeAs?: Caller | undefined;
}

export interface SearchResult {
  readonly records: ConsumedRecord[];
  readonly covered: SearchedOffsetRange[];
  /** The offset ranges that this request has skipped, and that the search will not return to. */
  readonly skipped: SearchSkippedOffsetRange[];
  scannedRecords: number;
  scannedBytes: number;
  celErrors: number;
  celError?: string | undefined;
  /** The number of records that could not be decoded. Absent if the broker is too old to decode records. */
  decodeErrors?: number | undefined;
  decodeError?: string | undefined;
}

export interface PartitionSearchRange {
  readonly partition: number;
  readonly from: number;
  readonly end: number;
}

const filter = object({
  key: optional(string),
  header: optional(object({ key: string, value: optional(string) })),
  text: optional(string),
  field: optional(object({ path: string, value: string })),
  ignoreCase: boolean,
  cel: optional(string),
  sinceMs: optional(number),
  beforeMs: optional(number),
});
const covered = array(
  object({ partition: number, from: number, to: number, end: number, error: optional(string) }),
);
const skipped = object({
  partition: number,
  from: optional(number),
  to: optional(number),
  reason: oneOf('aborted', 'afterEndTime', 'deleted', 'openTransaction', 'unavailable'),
  detail: string,
});

export const SEARCH_CALL: BrokerCallDefinition<LeaderSearchRequest, SearchResult> = {
  name: 'search.v2',
  request: object({
    topic: string,
    topicId: string,
    filter,
    covered,
    limit: number,
    budgetMs: number,
    decodeAs: optional(CALLER_SCHEMA),
  }),
  response: object({
    records: array(CONSUMED_RECORD_CALL_SCHEMA),
    covered,
    skipped: array(skipped),
    scannedRecords: number,
    scannedBytes: number,
    celErrors: number,
    celError: optional(string),
    decodeErrors: optional(number),
    decodeError: optional(string),
  }),
};
