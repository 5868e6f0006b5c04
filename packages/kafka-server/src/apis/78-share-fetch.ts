/**
 * ShareFetch: acknowledges records, and acquires more (KIP-932). The two run at the same time, and the response waits for
 * both. Version 2 adds the acquire mode (KIP-1206) and renewals (KIP-1222). Any record ends the wait, whatever `minBytes` is.
 */
import type { Timers } from '@relevo/base/ports';
import { sleep } from '@relevo/base/sleep';
import { ShareFetchApi } from '@relevo/kafka-protocol/gen/apis';
import type { ShareFetchRequest } from '@relevo/kafka-protocol/gen/share-fetch-request';
import { partitionData, shareFetchResponse } from '@relevo/kafka-protocol/gen/share-fetch-response';
import type {
  PartitionData,
  ShareFetchResponse,
} from '@relevo/kafka-protocol/gen/share-fetch-response';
import {
  INITIAL_SHARE_SESSION_EPOCH,
  topicIdPartitionMapKey,
} from '@relevo/queues/services/share-sessions';
import type { ShareFetchOutcome } from '@relevo/queues/services/share-sessions';
import { defineKafkaApi } from '../api.ts';
import type { KafkaApi, KafkaCall } from '../api.ts';
import { shareRequestOf } from '../shares/acknowledgements.ts';
import {
  groupShareResultsByTopic,
  shareFetchError,
  acknowledgementError,
} from '../shares/share-responses.ts';
import type { SharePartitionResult, ShareApiDeps } from '../shares/share-responses.ts';

/** Values of `shareAcquireMode`: acquire whole batches, or at most `maxRecords` records. */
const BATCH_OPTIMIZED = 0;
const RECORD_LIMIT = 1;
/** How long an error response is delayed, because clients retry a ShareFetch without back-off. */
const REFUSAL_PAUSE_MS = 50;

export interface ShareFetchDeps extends ShareApiDeps {
  readonly timers: Timers;
}

export const kafkaShareFetchApi = (deps: ShareFetchDeps): KafkaApi =>
  defineKafkaApi(deps, {
    ...ShareFetchApi,
    handle: (request, call) =>
      serve(deps, request, call).catch(async (error: unknown) => {
        if (request.shareSessionEpoch === INITIAL_SHARE_SESSION_EPOCH) await pause(deps, request);
        throw error;
      }),
    refuse: (error) => shareFetchResponse(error),
  });

async function serve(
  deps: ShareFetchDeps,
  request: ShareFetchRequest,
  call: KafkaCall,
): Promise<ShareFetchResponse> {
  const { maxRecords, maxBytes, maxWaitMs } = request;
  const fetch = {
    ...shareRequestOf(request),
    maxRecords,
    maxBytes,
    maxWaitMs,
    isStrict: request.shareAcquireMode === RECORD_LIMIT,
    forgotten: request.forgottenTopicsData.flatMap(({ topicId, partitions }) =>
      partitions.map((partition) => ({ topicId, partition })),
    ),
    invalid: validate(request),
    connection: call.client,
    isRelayed: call.client.onlyBroker !== undefined,
  };
  const outcome = await deps.shareSessions.fetch(call.caller, fetch, (stop) => call.onGone(stop));
  const topics = groupShareResultsByTopic(deps, call, answersOf(outcome));
  const { partitions: parts, lockDurationMs } = outcome;
  const isRefused = parts.length > 0 && parts.every(({ kind }) => kind === 'refused');
  if (isRefused && topics.nodeEndpoints.length === 0) await pause(deps, request);
  return shareFetchResponse({ ...topics, acquisitionLockTimeoutMs: lockDurationMs });
}

/** Why the request is invalid; undefined: it is valid. */
function validate({ shareAcquireMode: mode, ...request }: ShareFetchRequest): string | undefined {
  if (mode !== BATCH_OPTIMIZED && mode !== RECORD_LIMIT) {
    return `there is no acquire mode ${mode}: use 0 (whole batches) or 1 (record limit)`;
  }
  return request.isRenewAck && request.maxRecords > 0
    ? 'a request that renews locks cannot fetch records: set MaxRecords to 0'
    : undefined;
}

/**
 * Merges the acknowledgement and fetch results of each partition. Partitions without
 * acknowledgements, records or an error are left out.
 */
function answersOf({
  acknowledged,
  partitions,
}: ShareFetchOutcome): Iterable<SharePartitionResult<PartitionData>> {
  const answers = new Map<string, SharePartitionResult<PartitionData>>();
  for (const { at, refusal } of acknowledged) {
    const { errorCode, errorMessage } = acknowledgementError(refusal);
    const data = partitionData({
      acknowledgeErrorCode: errorCode,
      acknowledgeErrorMessage: errorMessage,
    });
    answers.set(topicIdPartitionMapKey(at), { at, isRefused: refusal !== undefined, data });
  }
  for (const part of partitions) {
    const key = topicIdPartitionMapKey(part.at);
    const isRefused = part.kind === 'refused';
    const fetched = isRefused
      ? shareFetchError(part)
      : { records: part.batches, acquiredRecords: part.ranges };
    const data = partitionData({ ...answers.get(key)?.data, ...fetched });
    answers.set(key, { at: part.at, isRefused, data });
  }
  return answers.values();
}

async function pause({ timers }: ShareFetchDeps, { maxWaitMs }: ShareFetchRequest): Promise<void> {
  if (maxWaitMs <= 0) return;
  await sleep(timers, Math.min(maxWaitMs, REFUSAL_PAUSE_MS));
}
