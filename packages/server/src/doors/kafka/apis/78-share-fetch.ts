/**
 * ShareFetch: acknowledges records, and acquires more (KIP-932). The two run at the same time, and the response waits for
 * both. Version 2 adds the acquire mode (KIP-1206) and renewals (KIP-1222). Any record ends the wait, whatever `minBytes` is.
 */
import { ApiError } from '@relevo/base/errors';
import type { Uuid } from '@relevo/base/ids';
import type { Timers } from '@relevo/base/ports';
import type { ClusterImage } from '@relevo/controller/image';
import { ShareFetchRequestCodec } from '@relevo/kafka/gen/share-fetch-request';
import type { ShareFetchRequest } from '@relevo/kafka/gen/share-fetch-request';
import {
  ShareFetchResponseCodec,
  partitionData,
  shareFetchResponse,
} from '@relevo/kafka/gen/share-fetch-response';
import type { PartitionData, ShareFetchResponse } from '@relevo/kafka/gen/share-fetch-response';
import { FETCH_BYTES_MAX, FETCH_WAIT_MAX_MS } from '../../../services/fetches.ts';
import type { AcquireOutcome } from '../../../shares/share-io.ts';
import { checkShareLevel } from '../../../coordinators/share-level.ts';
import type { ShareLevelDeps } from '../../../coordinators/share-level.ts';
import { api } from '../api.ts';
import type { KafkaApi, KafkaCall } from '../api.ts';
import { acknowledgeAll, giveBack, partitionsIn } from '../shares/acknowledgements.ts';
import type { Acknowledged } from '../shares/acknowledgements.ts';
import { byTopic, fetchError, partitionError } from '../shares/share-responses.ts';
import type { PartitionAnswer, ShareApiDeps } from '../shares/share-responses.ts';
import { CLOSE_EPOCH, OPEN_EPOCH, partitionKey } from '../../../services/queues/share-sessions.ts';
import type { ShareSession } from '../../../services/queues/share-sessions.ts';

/** Acquire modes. */
const BATCH_OPTIMIZED = 0;
const RECORD_LIMIT = 1;
/** Clients repeat a refused fetch without a back-off, so the refusal waits. */
const REFUSAL_PAUSE_MS = 50;
/** With RECORD_LIMIT, Kafka's consumer asks one broker at a time. A long wait here would hold up the jobs of the others. */
const TURN_WAIT_MS = 50;

export interface ShareFetchDeps extends ShareLevelDeps, ShareApiDeps {
  readonly timers: Timers;
}

type Parts = AcquireOutcome['partitions'];

export const shareFetch = (deps: ShareFetchDeps): KafkaApi =>
  api(deps, {
    key: 78,
    request: ShareFetchRequestCodec,
    response: ShareFetchResponseCodec,
    handle: (request, call) =>
      serve(deps, request, call).catch(async (error: unknown) => {
        if (request.shareSessionEpoch === OPEN_EPOCH) await pause(deps, request);
        throw error;
      }),
    refuse: (error) => shareFetchResponse(error),
  });

async function serve(
  deps: ShareFetchDeps,
  request: ShareFetchRequest,
  call: KafkaCall,
): Promise<ShareFetchResponse> {
  const { shareSessions: sessions } = deps;
  const { shareSessionEpoch: epoch } = request;
  checkShareLevel(deps, 'SHARE_SESSION_NOT_FOUND');
  const resumed = epoch === OPEN_EPOCH ? undefined : sessions.resume(request);
  const named = partitionsIn(request);
  const acknowledging = named.filter(({ batches }) => batches.length > 0);
  checkRequest(request, acknowledging.length > 0);
  const session = resumed ?? sessions.open(request, call.client);
  const forgotten = request.forgottenTopicsData.flatMap(({ topicId, partitions }) =>
    partitions.map((partition) => ({ topicId, partition })),
  );
  sessions.update(
    session,
    named.map(({ at }) => at),
    forgotten,
  );

  const acknowledged = acknowledgeAll(session, acknowledging, request.isRenewAck);
  if (epoch === CLOSE_EPOCH) sessions.close(session);
  const fetches = epoch !== CLOSE_EPOCH && request.maxRecords > 0 && session.partitions.size > 0;
  const [outcomes, parts] = await Promise.all([
    acknowledged,
    fetches ? acquire(deps, session, request, call) : [],
  ]);
  // A session that has ended meanwhile has released the records.
  const topics = byTopic(deps, call, answersOf(outcomes, sessions.isOpen(session) ? parts : []));
  const isRefused = parts.length > 0 && parts.every(({ kind }) => kind === 'refused');
  if (isRefused && topics.nodeEndpoints.length === 0) await pause(deps, request);
  const { recordLockDurationMs } = deps.queueSettings.of(session.holder.group);
  return shareFetchResponse({ ...topics, acquisitionLockTimeoutMs: recordLockDurationMs });
}

function checkRequest(request: ShareFetchRequest, acknowledges: boolean): void {
  const { shareAcquireMode: mode, maxRecords } = request;
  const invalid = (message: string): ApiError => new ApiError('INVALID_REQUEST', message);
  if (acknowledges && request.shareSessionEpoch === OPEN_EPOCH) {
    throw invalid('a new share session holds no records: send no acknowledgements with epoch 0');
  }
  if (mode !== BATCH_OPTIMIZED && mode !== RECORD_LIMIT) {
    throw invalid(`there is no acquire mode ${mode}: use 0 (whole batches) or 1 (record limit)`);
  }
  if (request.isRenewAck && maxRecords > 0) {
    throw invalid('a request that renews locks cannot fetch records: set MaxRecords to 0');
  }
}

/** If the client is gone before the response, the records are given back without counting an attempt. */
function acquire(
  deps: ShareFetchDeps,
  session: ShareSession,
  request: ShareFetchRequest,
  call: KafkaCall,
): Promise<Parts> {
  const { source, holder } = session;
  const isStrict = request.shareAcquireMode === RECORD_LIMIT;
  const longestMs =
    isStrict && readsElsewhere(deps.image(), session) ? TURN_WAIT_MS : FETCH_WAIT_MAX_MS;
  const wanted = {
    ...holder,
    partitions: [[...session.partitions.values()]],
    maxRecords: request.maxRecords,
    maxBytes: Math.min(Math.max(request.maxBytes, 1), FETCH_BYTES_MAX),
    isStrict,
    maxWaitMs: Math.min(Math.max(request.maxWaitMs, 0), longestMs),
  };
  return new Promise((resolve) => {
    let unsent: Parts = [];
    let isGone = false;
    const cancel = source.acquire(wanted, ({ partitions }) => {
      if (isGone || !deps.shareSessions.isOpen(session)) giveBack(source, holder, partitions);
      else unsent = partitions;
      resolve(unsent);
    });
    call.onGone(() => {
      isGone = true;
      if (deps.shareSessions.isOpen(session)) giveBack(source, holder, unsent);
      cancel();
    });
  });
}

/** The topics of the session have partitions that are not in it. */
function readsElsewhere({ topicsById }: ClusterImage, { partitions }: ShareSession): boolean {
  const topicIds = new Set([...partitions.values()].map(({ topicId }) => topicId as Uuid));
  let all = 0;
  for (const topicId of topicIds) all += topicsById.get(topicId)?.partitions.length ?? 0;
  return all > partitions.size;
}

/** Partitions without acknowledgements, records or an error are left out. */
function answersOf(
  acknowledged: readonly Acknowledged[],
  parts: Parts,
): Iterable<PartitionAnswer<PartitionData>> {
  const answers = new Map<string, PartitionAnswer<PartitionData>>();
  for (const { at, refusal } of acknowledged) {
    const { errorCode, errorMessage } = partitionError(refusal);
    const data = partitionData({
      acknowledgeErrorCode: errorCode,
      acknowledgeErrorMessage: errorMessage,
    });
    answers.set(partitionKey(at), { at, isRefused: refusal !== undefined, data });
  }
  for (const part of parts) {
    const key = partitionKey(part.at);
    const isRefused = part.kind === 'refused';
    const fetched = isRefused
      ? fetchError(part)
      : { records: part.batches, acquiredRecords: part.ranges };
    const data = partitionData({ ...answers.get(key)?.data, ...fetched });
    answers.set(key, { at: part.at, isRefused, data });
  }
  return answers.values();
}

async function pause({ timers }: ShareFetchDeps, { maxWaitMs }: ShareFetchRequest): Promise<void> {
  if (maxWaitMs <= 0) return;
  await new Promise<void>((resume) => timers.after(Math.min(maxWaitMs, REFUSAL_PAUSE_MS), resume));
}
