/**
 * Chooses the error codes for temporary failures. For each kind of request, Kafka's clients retry
 * only a few codes, and give up after others, even retriable ones. So a temporary failure is mapped
 * to one of those few. `test/lib/client-reactions.ts` says what each client does with each code.
 */
import { ERROR_CODE_TABLE, errorCodeFromWireNumber } from '@relevo/base/errors';
import type { ErrorCode } from '@relevo/base/errors';
import { isFrozenTopicError } from '@relevo/controller/topics/topic-state';
import type { Refusal } from '@relevo/services/core/topic-metadata-service';
import { kafkaErrorCode } from './error-numbers.ts';

type RequestKind =
  | 'produce'
  | 'fetch'
  | 'oldFetch'
  | 'shareFetch'
  | 'acknowledgement'
  | 'findCoordinator'
  | 'group'
  | 'classicMember'
  | 'transaction'
  | 'transactionOffsets';

const OF_TOPIC = ['UNKNOWN_TOPIC_ID', 'UNKNOWN_TOPIC_OR_PARTITION'] as const;
const OF_LEADER = ['NOT_LEADER_OR_FOLLOWER', 'STORAGE_ERROR', ...OF_TOPIC] as const;
const OF_COORDINATOR = ['COORDINATOR_NOT_AVAILABLE', 'NOT_COORDINATOR'] as const;

/** The codes that clients retry, by kind of request. Any other retriable code is replaced by the first in the list. */
const EXPECTED: Readonly<Record<RequestKind, readonly [ErrorCode, ...ErrorCode[]]>> = {
  produce: [
    'REQUEST_TIMED_OUT',
    'LEADER_NOT_AVAILABLE',
    'NOT_ENOUGH_REPLICAS',
    'NOT_ENOUGH_REPLICAS_AFTER_APPEND',
    ...OF_LEADER,
  ],
  fetch: [...OF_LEADER, 'FENCED_LEADER_EPOCH', 'UNKNOWN_LEADER_EPOCH', 'OFFSET_NOT_AVAILABLE'],
  // Before version 6, Fetch has no code for a storage error, or any that Kafka has added since.
  oldFetch: ['NOT_LEADER_OR_FOLLOWER', ...OF_TOPIC],
  shareFetch: OF_LEADER,
  acknowledgement: ['REQUEST_TIMED_OUT', 'FENCED_LEADER_EPOCH', ...OF_LEADER],
  findCoordinator: ['COORDINATOR_NOT_AVAILABLE'],
  group: [
    ...OF_COORDINATOR,
    ...OF_TOPIC,
    'COORDINATOR_LOAD_IN_PROGRESS',
    'STALE_MEMBER_EPOCH',
    'UNSTABLE_OFFSET_COMMIT',
  ],
  // JoinGroup, SyncGroup and Heartbeat. ruby-kafka ends its consumer after COORDINATOR_NOT_AVAILABLE.
  classicMember: ['NOT_COORDINATOR', 'COORDINATOR_LOAD_IN_PROGRESS'],
  transaction: ['COORDINATOR_LOAD_IN_PROGRESS', 'CONCURRENT_TRANSACTIONS', ...OF_COORDINATOR],
  transactionOffsets: [...OF_COORDINATOR, ...OF_TOPIC],
};

/** Replaces a retriable code that clients would not retry for this kind of request. */
export function toCodeThatClientsRetry(kind: RequestKind, code: ErrorCode): ErrorCode {
  if (!ERROR_CODE_TABLE[code].retriable) return code;
  const known = errorCodeFromWireNumber(kafkaErrorCode(code));
  return EXPECTED[kind].includes(known) ? known : EXPECTED[kind][0];
}

/** Like `toCodeThatClientsRetry`, but also makes clients retry on a frozen (read-only) topic, which may become writable again. */
export const retriableCodeOfError = (kind: RequestKind, refusal: Refusal): ErrorCode =>
  isFrozenTopicError(refusal) ? EXPECTED[kind][0] : toCodeThatClientsRetry(kind, refusal.code);
