/**
 * Asks partition leaders for offsets: the earliest, the latest, or that of a timestamp. It also
 * sends DeleteRecords, which returns the new log start offset. Requests are grouped by leader, and
 * retried across leader changes until every partition has an answer.
 */
import { ERROR_CODE_TABLE, errorCodeFromWireNumber, errorMessageOf } from '@relevo/base/errors';
import type { ErrorCode } from '@relevo/base/errors';
import { DEFAULT_RETRY, backoffMs } from '@relevo/base/retry';
import { FetchService, listedOffset } from '@relevo/rpc/gen/client/fetch';
import type { ListOffsetsPartition, ListedOffset } from '@relevo/rpc/gen/client/fetch';
import type { ClientPorts } from '@relevo/client-connection/client-ports';
import { explainNoLeader } from '@relevo/client-connection/cluster-view';
import type { PartitionView } from '@relevo/client-connection/cluster-view';
import type { BrokerConnectionPool } from '@relevo/client-connection/broker-connection-pool';
import { RpcError } from '@relevo/base/ports';
import type { RpcChannel } from '@relevo/base/ports';
import {
  RelevoError,
  brokerError,
  toRelevoError,
  isRetriable,
} from '@relevo/client-connection/errors';
import type { RelevoErrorCode } from '@relevo/client-connection/errors';
import { CONTROLLER_WAIT_MS } from '@relevo/client-connection/client-metadata-manager';
import type { ClientMetadataManager } from '@relevo/client-connection/client-metadata-manager';
import { wireIsolation } from './isolation.ts';
import type { Isolation } from './isolation.ts';

/** The protocol's special timestamps for the start and end of a log. */
export const EARLIEST_TIMESTAMP = -2;
export const LATEST_TIMESTAMP = -1;

const ATTEMPT_MS = 5_000;

export interface OffsetQuery {
  /** The partition's name for error messages, such as `orders-3`. */
  readonly name: string;
  readonly topicId: string;
  readonly partition: number;
  /** The time to look up, in ms since 1970 UTC, or `EARLIEST_TIMESTAMP` or `LATEST_TIMESTAMP`. */
  readonly timestampMs: number;
}

export interface FoundOffset {
  /** The offset found, or -1 if no record is at or after the requested timestamp. */
  readonly offset: number;
  /** The timestamp of the record at `offset`; -1 for the start or end of a log. */
  readonly timestamp: number;
  readonly leaderEpoch: number;
}

export interface OffsetLookupOptions {
  /** How long to keep retrying the lookup. With Infinity, it goes on until `signal` is aborted. */
  readonly timeoutMs: number;
  readonly signal?: AbortSignal | undefined;
  /** Whether to give up after 5 s if there is no active controller, as no new leader can be elected without one. */
  readonly needsController?: boolean;
  /** Sends the request to one leader. Make it with `createListOffsetsSender` or `createDeleteRecordsSender`. */
  readonly ask: LeaderOffsetsRequestSender;
  /** Called for each failed query, after each attempt. */
  readonly onRefused?: (query: OffsetQuery, code: ErrorCode, message: string) => void;
}

/** Sends one ListOffsets or DeleteRecords request to a leader, and returns an offset for each partition. */
export type LeaderOffsetsRequestSender = (
  channel: RpcChannel,
  partitions: readonly ListOffsetsPartition[],
  deadlineMs: number,
) => Promise<readonly ListedOffset[]>;

/** Lists the offsets that a reader with this isolation sees. */
export const createListOffsetsSender =
  (isolation: Isolation): LeaderOffsetsRequestSender =>
  async (channel, partitions, deadlineMs) => {
    const request = { partitions, isolation: wireIsolation(isolation) };
    return (await channel.call(FetchService.listOffsets, request, { deadlineMs })).partitions;
  };

export interface OffsetLookupDeps {
  readonly ports: ClientPorts;
  readonly metadata: ClientMetadataManager;
  readonly connections: BrokerConnectionPool;
}

/** Calls `onFound` for each answered query. Rejects with a RelevoError on a permanent failure or a timeout. */
export async function lookUpOffsets(
  deps: OffsetLookupDeps,
  queries: readonly OffsetQuery[],
  options: OffsetLookupOptions,
  onFound: (query: OffsetQuery, found: FoundOffset) => void,
): Promise<void> {
  const { ports, metadata } = deps;
  const startMs = ports.clock.monotonicMs();
  const isHopeless = (): boolean => options.needsController === true && !metadata.hasController;
  const leftMs = (): number => {
    const limitMs = isHopeless()
      ? Math.min(options.timeoutMs, CONTROLLER_WAIT_MS)
      : options.timeoutMs;
    return startMs + limitMs - ports.clock.monotonicMs();
  };
  let open = queries;
  let last: unknown = 'no leader is known';
  for (let attempt = 0; open.length > 0; attempt++) {
    metadata.checkOpen();
    if (attempt > 0) {
      const left = leftMs();
      if (left <= 0 && isHopeless())
        throw await metadata.noControllerError(`looking up ${namesOf(open)}`);
      if (left <= 0) throw timedOut(open, options.timeoutMs, last);
      metadata.refresh();
      const waitMs = backoffMs(DEFAULT_RETRY, attempt - 1, ports.random);
      await metadata.nextChange(Math.min(waitMs, left), options.signal);
    }
    const left = leftMs();
    if (attempt > 0 && left <= 0) continue;
    const fullMs = deps.connections.allowing(ATTEMPT_MS);
    const attemptMs = Math.max(1, Math.min(fullMs, left));
    const groups = byLeader(metadata, open);
    const rounds = await Promise.all(
      [...groups].map(([address, group]) => {
        const { ask } = options;
        return askLeader(deps, { address, group, attemptMs, ask }, onFound);
      }),
    );
    const grouped = new Set(
      [...groups.values()].flatMap((group) => group.map(({ query }) => query)),
    );
    const leaderless = open.filter((query) => !grouped.has(query));
    open = [...leaderless, ...rounds.flatMap((round) => round.open)];
    for (const query of leaderless) {
      const view = metadata.view.partition(query.topicId, query.partition);
      const why = view === undefined ? 'the partition is not known yet' : explainNoLeader(view);
      options.onRefused?.(query, 'LEADER_NOT_AVAILABLE', why);
      last = `${query.name}: ${why}`;
    }
    for (const { open: refused, error } of rounds) {
      if (error === undefined) continue;
      const code =
        error instanceof RelevoError && isBrokerCode(error.code) ? error.code : undefined;
      for (const query of refused) {
        options.onRefused?.(query, code ?? 'LEADER_NOT_AVAILABLE', errorMessageOf(error));
      }
      // If this attempt timed out only because of the overall deadline, report the previous error.
      if (attemptMs === fullMs || attempt === 0 || !isTimeout(error)) last = error;
    }
  }
}

interface LedQuery {
  readonly query: OffsetQuery;
  readonly view: PartitionView;
}

interface Round {
  /** Queries to retry. */
  readonly open: readonly OffsetQuery[];
  readonly error: unknown;
}

function byLeader(
  metadata: ClientMetadataManager,
  queries: readonly OffsetQuery[],
): Map<string, LedQuery[]> {
  const groups = new Map<string, LedQuery[]>();
  for (const query of queries) {
    const view = metadata.view.partition(query.topicId, query.partition);
    const address = view === undefined ? undefined : metadata.leaderAddress(view);
    if (view === undefined || address === undefined) {
      if (metadata.view.topicById(query.topicId) === undefined) throw topicGone(query);
      continue;
    }
    groups.getOrInsert(address, []).push({ query, view });
  }
  return groups;
}

interface Asked {
  readonly address: string;
  readonly group: readonly LedQuery[];
  readonly attemptMs: number;
  readonly ask: LeaderOffsetsRequestSender;
}

async function askLeader(
  deps: OffsetLookupDeps,
  { address, group, attemptMs, ask }: Asked,
  onFound: (query: OffsetQuery, found: FoundOffset) => void,
): Promise<Round> {
  const partitions = group.map(({ query, view }) => ({
    topicId: query.topicId,
    partition: query.partition,
    leaderEpoch: view.leaderEpoch,
    timestampMs: query.timestampMs,
  }));
  let answers: readonly ListedOffset[];
  try {
    answers = await ask(deps.connections.channel(address), partitions, attemptMs);
  } catch (error) {
    if (!isRetriable(error)) throw toRelevoError('listing offsets', error);
    return { open: group.map(({ query }) => query), error };
  }
  const open: OffsetQuery[] = [];
  let error: unknown;
  for (const { query } of group) {
    const answer = answers.find(
      ({ topicId, partition }) => topicId === query.topicId && partition === query.partition,
    );
    const code =
      answer === undefined ? 'UNKNOWN_SERVER_ERROR' : errorCodeFromWireNumber(answer.error);
    if (answer !== undefined && code === 'NONE') {
      const { offset, timestampMs: timestamp, leaderEpoch } = answer;
      onFound(query, { offset, timestamp, leaderEpoch });
      continue;
    }
    const failure = brokerError(
      `offsets of ${query.name}`,
      ERROR_CODE_TABLE[code].number,
      answer?.message ?? 'the response of the broker does not contain the partition',
    );
    if (!ERROR_CODE_TABLE[code].retriable) throw failure;
    deps.metadata.applyHint(query.topicId, query.partition, answer?.currentLeader);
    open.push(query);
    error = failure;
  }
  return { open, error };
}

const isTimeout = (error: unknown): boolean =>
  error instanceof RpcError && error.code === undefined && error.status === 'DEADLINE_EXCEEDED';

/** Describes why a read-only call failed. It avoids the usual timeout text, which warns of a possible effect. */
export const explainReadFailure = (error: unknown): string =>
  isTimeout(error) ? 'the broker did not answer in time' : errorMessageOf(error);

const isBrokerCode = (code: RelevoErrorCode): code is ErrorCode => code in ERROR_CODE_TABLE;

const topicGone = (query: OffsetQuery): RelevoError =>
  new RelevoError('UNKNOWN_TOPIC_OR_PARTITION', `${query.name} no longer exists`);

const namesOf = (queries: readonly OffsetQuery[]): string =>
  `the offsets of ${queries.map(({ name }) => name).join(', ')}`;

const timedOut = (open: readonly OffsetQuery[], timeoutMs: number, last: unknown): RelevoError =>
  new RelevoError(
    'TIMED_OUT',
    `could not look up ${namesOf(open)} within ${timeoutMs} ms; last error: ${explainReadFailure(last)}`,
    { cause: last },
  );

export const offsetQueryOf = (
  { name, topicId, partition }: Omit<OffsetQuery, 'timestampMs'>,
  timestampMs: number,
): OffsetQuery => ({ name, topicId, partition, timestampMs });

/** Deletes the records below `before` (-1: all). The answers have the offsets of the first records that are left. */
export const createDeleteRecordsSender =
  (before: number): LeaderOffsetsRequestSender =>
  async (channel, asked, deadlineMs) => {
    const partitions = asked.map(({ topicId, partition }) => ({ topicId, partition, before }));
    // Give the broker 80% of the deadline, to leave time for its response.
    const request = { partitions, timeoutMs: Math.ceil(0.8 * deadlineMs) };
    const response = await channel.call(FetchService.deleteRecords, request, { deadlineMs });
    return response.partitions.map(({ logStartOffset: offset, ...rest }) =>
      listedOffset({ ...rest, offset }),
    );
  };
