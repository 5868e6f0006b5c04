/**
 * Fetch: record batches for consumers, as stored on disk, except that empty batches are left out.
 * See `fetch-sessions.ts` for sessions.
 */
import type { ErrorCode } from '@relevo/base/errors';
import { FetchApi } from '@relevo/kafka-protocol/gen/apis';
import type { FetchRequest } from '@relevo/kafka-protocol/gen/fetch-request';
import {
  fetchResponse,
  fetchableTopicResponse,
  nodeEndpoint,
  partitionData,
} from '@relevo/kafka-protocol/gen/fetch-response';
import type { FetchResponse, PartitionData } from '@relevo/kafka-protocol/gen/fetch-response';
import type {
  FetchOutcome,
  PartitionFetchOutcome,
} from '@relevo/services/core/fetch-request-handler';
import type { KafkaApiHandlerDeps } from '../api-deps.ts';
import { defineApiWithCallback } from '../api.ts';
import type { KafkaApi, KafkaCall } from '../api.ts';
import { kafkaErrorCode } from '../error-numbers.ts';
import { FetchSessions, FetchSessionPartition } from '../fetch-sessions.ts';
import type { ResolvedFetch } from '../fetch-sessions.ts';
import { readIsolationOf } from '../isolation.ts';
import { toCodeThatClientsRetry } from '../retried-codes.ts';
import { errorCodeForRequestByTopicName } from '../topic-names.ts';

const NO_RECORDS = new Uint8Array(0);
/** The version from which a response has the addresses of the leaders that it names (KIP-951). */
const NAMES_LEADERS_FROM = 16;
const NO_LEADER = { leaderId: -1, leaderEpoch: -1 };

export function kafkaFetchApi(deps: KafkaApiHandlerDeps): KafkaApi {
  const sessions = new FetchSessions(deps);
  const codec = FetchApi.response;
  return defineApiWithCallback({
    ...FetchApi,
    response: {
      ...codec,
      encode: (response: FetchResponse, version) =>
        codec.encode(sentIn(version, response), version),
      encodeParts: (room, response: FetchResponse, version) =>
        codec.encodeParts(room, sentIn(version, response), version),
    },
    serve: (request, call, respond) => {
      const asked = sessions.read(request, call.version);
      if (typeof asked === 'string') {
        respond(fetchResponse({ errorCode: kafkaErrorCode(asked) }));
        return;
      }
      const { minBytes, maxBytes } = request;
      // Disable fetching from followers for clients of `kafka.proxy`, which can reach only one
      // broker. Their requests have `onlyBroker` set or, once forwarded, an empty `listener`.
      const { onlyBroker, listener } = call.client;
      const rack = onlyBroker === undefined && listener !== '' ? request.rackId : '';
      const upTo = readIsolationOf(request.isolationLevel);
      const skipsEmpty = deps.workarounds.emptyBatchesToOmit(call);
      const read = (maxWaitMs: number): (() => void) =>
        deps.fetches.fetch(
          call.caller,
          { partitions: asked.partitions, maxWaitMs, minBytes, maxBytes, upTo, skipsEmpty, rack },
          (parts, release) => respond(responseOf(deps, request, call, asked, parts), release),
        );
      let cancel = read(minBytes > 0 ? request.maxWaitMs : 0);
      call.onGone(() => cancel());
      call.onUrgent?.(() => {
        cancel();
        cancel = read(0);
      });
    },
  });
}

/**
 * Removes the leaders from a response that cannot have their addresses, as Kafka does: kafka-python
 * fails at a leader that it does not know. Until the response is encoded, `wrong-broker.ts` needs them.
 */
function sentIn(version: number, response: FetchResponse): FetchResponse {
  const namesLeader = ({ currentLeader }: PartitionData): boolean => currentLeader.leaderId >= 0;
  if (version >= NAMES_LEADERS_FROM) return response;
  if (!response.responses.some(({ partitions }) => partitions.some(namesLeader))) return response;
  const responses = response.responses.map((topic) => ({
    ...topic,
    partitions: topic.partitions.map((data) => ({ ...data, currentLeader: NO_LEADER })),
  }));
  return { ...response, responses };
}

function responseOf(
  deps: KafkaApiHandlerDeps,
  { isolationLevel, rackId }: FetchRequest,
  call: KafkaCall,
  { isIncremental, sessionId }: ResolvedFetch,
  parts: readonly PartitionFetchOutcome[],
): FetchResponse {
  const { client } = call;
  const byTopic = new Map<
    string,
    { readonly topic: string; readonly partitions: PartitionData[] }
  >();
  const leaders = new Set<number>();
  const listsAborted = readIsolationOf(isolationLevel) === 'stable';
  for (const part of parts) {
    const { target } = part;
    if (!(target instanceof FetchSessionPartition)) continue;
    let data = dataOf(deps, call, target, part.outcome, listsAborted);
    if (staysAtOldLeader(deps, client, rackId, target, data)) {
      deps.workarounds.count('stale_leader');
      data = { ...data, errorCode: 0, preferredReadReplica: data.currentLeader.leaderId };
    }
    const { leaderId } = data.currentLeader;
    if (leaderId >= 0) leaders.add(leaderId);
    if (!tell(target, data) && isIncremental) continue;
    const { topic, topicId } = target;
    const known = byTopic.get(topicId || topic);
    if (known === undefined) byTopic.set(topicId || topic, { topic, partitions: [data] });
    else known.partitions.push(data);
  }
  return fetchResponse({
    sessionId: sessionId(),
    responses: [...byTopic].map(([topicId, rest]) => fetchableTopicResponse({ topicId, ...rest })),
    nodeEndpoints: [...leaders].flatMap((id) => {
      const found = deps.endpoints.find(id, client);
      return found === undefined ? [] : [nodeEndpoint(found)];
    }),
  });
}

/**
 * Detects a librdkafka bug: the consumer knows the new leader, which is in its own rack, but keeps
 * fetching from this broker. No error makes it switch; only naming the leader as the preferred read
 * replica does.
 */
function staysAtOldLeader(
  { endpoints, config }: KafkaApiHandlerDeps,
  client: KafkaCall['client'],
  rackId: string,
  { leaderEpoch: knownEpoch }: FetchSessionPartition,
  { errorCode, currentLeader: { leaderId, leaderEpoch } }: PartitionData,
): boolean {
  if (errorCode === 0 || client.isLibrdkafka !== true || client.onlyBroker !== undefined)
    return false;
  if (leaderId < 0 || leaderId === config['node.id'] || knownEpoch !== leaderEpoch) return false;
  return endpoints.find(leaderId, client)?.rack === rackId;
}

/**
 * Records what the client is told about a partition, and returns whether an incremental response
 * must include it. An error or a preferred read replica is included for as long as it lasts.
 */
function tell(target: FetchSessionPartition, data: PartitionData): boolean {
  const { errorCode, highWatermark, logStartOffset, divergingEpoch, records } = data;
  if (errorCode !== 0 || data.preferredReadReplica >= 0) {
    target.markSent(-1, -1);
    return true;
  }
  const hasMoved = target.markSent(highWatermark, logStartOffset);
  return hasMoved || (records !== null && records.length > 0) || divergingEpoch.epoch >= 0;
}

function dataOf(
  { endpoints }: KafkaApiHandlerDeps,
  { caller, version }: KafkaCall,
  target: FetchSessionPartition,
  outcome: FetchOutcome,
  listsAborted: boolean,
): PartitionData {
  const aborted = outcome.kind === 'records' ? outcome.aborted : [];
  const abortedTransactions = listsAborted ? aborted : null;
  const { highWatermark, lastStableOffset, logStartOffset } = outcome;
  const partitionIndex = target.partition;
  const known = {
    partitionIndex,
    abortedTransactions,
    highWatermark,
    lastStableOffset,
    logStartOffset,
  };
  if (outcome.kind === 'refused') {
    // While the partition's leader is being replaced, this follower returns an empty result. An
    // error would send the client back to the failing leader. The high watermark is reported as -1,
    // so that the client does not think that it has reached the log end.
    if (outcome.awaitsFailover) return partitionData({ ...known, records: NO_RECORDS });
    const isById = target.topic === '' && target.topicId !== '';
    const code = isById ? outcome.code : errorCodeForRequestByTopicName(outcome.code);
    return partitionData({
      ...known,
      errorCode: kafkaErrorCode(
        toCodeThatClientsRetry(version < STORAGE_ERROR_FROM ? 'oldFetch' : 'fetch', code),
      ),
      ...(MOVED.has(code) && { currentLeader: endpoints.leader(caller, target) }),
      records: NO_RECORDS,
    });
  }
  if (outcome.kind === 'records') {
    const { batches: records, readReplica: preferredReadReplica = -1 } = outcome;
    return partitionData({ records, preferredReadReplica, ...known });
  }
  const { epoch, endOffset } = outcome.from;
  return partitionData({ ...known, divergingEpoch: { epoch, endOffset }, records: NO_RECORDS });
}

/** The first version whose clients know STORAGE_ERROR. */
const STORAGE_ERROR_FROM = 6;

/** The errors for which a Fetch response also names the partition's current leader (KIP-951). */
const MOVED: ReadonlySet<ErrorCode> = new Set<ErrorCode>([
  'NOT_LEADER_OR_FOLLOWER',
  'FENCED_LEADER_EPOCH',
  'LEADER_NOT_AVAILABLE',
]);
