/** The types, limits and checks that all streams between queue workers and a broker share. */
import { ApiError, ERROR_CODE_TABLE } from '@relevo/base/errors';
import type { RpcStreamSender, InjectableIoPorts } from '@relevo/base/ports';
import { WORKER_TOPICS_MAX } from '@relevo/client-core/work/held-job';
import type {
  ReceivedJobAction,
  JobAction,
  JobAcknowledgementResult,
} from '@relevo/client-core/work/leader-messages';
import type { ClusterImage } from '@relevo/controller/image';
import { checkTopicNameLength } from '@relevo/controller/topics/topic-names';
import { checkGroupId } from '@relevo/coordination/groups/heartbeat-checks';
import {
  JOB_DELAY_MAX_MS,
  JOB_ERROR_LENGTH_MAX,
  JOB_RESULT_BYTES_MAX,
} from '@relevo/domain/queue-headers';
import type { GroupCoordinatorAccess } from '@relevo/node/coordinators/group-host';
import type { MetadataFreshness } from '@relevo/node/lifecycle/metadata-freshness';
import type { CompressionCodecs } from '@relevo/record/compression';
import type { PartitionIo, Refusal } from '@relevo/replicas/partition-io';
import type { AccessControl } from '@relevo/services/core/access';
import type { Caller } from '@relevo/services/core/caller';
import type { FetchMemoryBudget } from '@relevo/services/core/fetch-budget';
import type { TopicMetadataService } from '@relevo/services/core/topic-metadata-service';
import type { BrokerShareGroupApi } from '../shares/share-io.ts';
import type { QueueSettingsService } from './queue-settings-service.ts';

export interface QueueWorkerServiceDeps extends Pick<
  InjectableIoPorts,
  'clock' | 'timers' | 'random' | 'logger'
> {
  readonly codecs: CompressionCodecs;
  readonly nodeId: number;
  readonly image: () => ClusterImage;
  readonly freshness: Pick<MetadataFreshness, 'isCurrent' | 'untilCurrent'>;
  readonly partitions: Pick<PartitionIo, 'hasLease'>;
  readonly groups: Pick<GroupCoordinatorAccess, 'call'>;
  readonly shares: BrokerShareGroupApi;
  readonly access: AccessControl;
  readonly fetchBudget: FetchMemoryBudget;
  readonly topics: TopicMetadataService;
  readonly queueSettings: QueueSettingsService;
}

export type WorkerSubscription = { readonly group: string; readonly topics: readonly string[] };

export interface QueueWorkerCallContext<Response> {
  readonly stream: RpcStreamSender<Response>;
  readonly caller: Caller;
  /**
   * Throws unless the caller may take jobs from this group and these topics (see `authorizeWorker`).
   * From then on, the rights are checked again for each message in either direction.
   */
  readonly admit: (wanted: WorkerSubscription) => void;
  /** Ends the call with this error. */
  readonly fail: (error: unknown) => void;
}

export interface QueueWorkerStreamListener<Request> {
  /** Handles a message from the worker. May throw an ApiError, which ends the call. */
  onMessage(request: Request): void;
  onDrain?(): void;
  imageChanged?(): void;
  /** Called when the worker has closed its side of the stream. The stream ends when this resolves. */
  finish(): Promise<void>;
  /** Releases the worker's jobs, because its login has expired or it has lost permission. Called before `stop`. */
  revoke?(): Promise<void> | void;
  stop(): void;
}

/** The target size of a message with jobs, in bytes. A larger job is sent alone. */
export const JOB_MESSAGE_TARGET_BYTES: number = 1024 * 1024;

/** Throws an ApiError unless the caller may take jobs from these topics. It does not check that they exist. */
export function authorizeWorker(
  { access }: QueueWorkerServiceDeps,
  caller: Caller,
  { group, topics }: WorkerSubscription,
): void {
  access.check(caller, 'takeJobs', 'group', group);
  checkGroupId(group);
  const { length } = topics;
  if (length === 0 || length > WORKER_TOPICS_MAX || new Set(topics).size < length) {
    const message = `a worker must name 1 to ${WORKER_TOPICS_MAX} topics, each once`;
    throw new ApiError('INVALID_REQUEST', message);
  }
  for (const topic of topics) {
    checkTopicNameLength(topic);
    access.check(caller, 'takeJobs', 'topic', topic);
  }
}

/**
 * Validates a worker's action on a job. Returns it with its error text cut to the limit, or a
 * refusal if it is invalid.
 */
export function validateJobAction(action: ReceivedJobAction): JobAction | Refusal {
  switch (action.case) {
    case 'accept':
      return tooLarge('result', action.value.result) ?? action;
    case 'renew':
      return tooLarge('progress', action.value.progress) ?? action;
    case 'release': {
      const { delayMs, error } = action.value;
      return tooLong(delayMs) ?? { case: 'release', value: { delayMs, error: cut(error) } };
    }
    case 'postpone':
      return tooLong(action.value.delayMs) ?? action;
    case 'reject':
      return { case: 'reject', value: { reason: cut(action.value.reason) } };
    case 'giveBack':
      return action;
    case undefined:
      return invalid(
        'the acknowledgement has no action: set accept, release, reject, renew, postpone or give_back',
      );
  }
}

export const toJobAcknowledgementResult = (
  id: number,
  refusal: Refusal | undefined,
): JobAcknowledgementResult => ({
  id,
  error: ERROR_CODE_TABLE[refusal?.code ?? 'NONE'].number,
  message: refusal?.message ?? '',
});

const invalid = (message: string): Refusal => ({ code: 'INVALID_REQUEST', message });

const tooLong = (delayMs = 0): Refusal | undefined =>
  delayMs <= JOB_DELAY_MAX_MS
    ? undefined
    : invalid(
        `a delay of ${delayMs} ms is too long: at most ${JOB_DELAY_MAX_MS} ms (30 days) are allowed`,
      );

const tooLarge = (what: string, bytes: Uint8Array | undefined): Refusal | undefined =>
  bytes === undefined || bytes.length <= JOB_RESULT_BYTES_MAX
    ? undefined
    : invalid(`the ${what} has ${bytes.length} bytes: at most ${JOB_RESULT_BYTES_MAX} are allowed`);

const cut = (text: string | undefined): string | undefined =>
  text?.slice(0, JOB_ERROR_LENGTH_MAX).replace(/\p{Surrogate}$/u, '');
