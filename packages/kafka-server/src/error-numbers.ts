/** Error codes as clients of the Kafka protocol know them. */
import { ApiError, ERROR_CODE_TABLE, errorMessageOf } from '@relevo/base/errors';
import type { ErrorCode } from '@relevo/base/errors';
import type { LogFields, Logger } from '@relevo/base/ports';
import { RequestLimitError } from '@relevo/services/core/request-limits';

/**
 * Maps error codes that Kafka lacks, or never sends to clients, to Kafka errors that make clients
 * react correctly.
 */
const INSTEAD: Partial<Record<ErrorCode, ErrorCode>> = {
  // NOT_LEADER_OR_FOLLOWER makes clients refresh their metadata, and retry at the new leader.
  NEW_LEADER_ELECTED: 'NOT_LEADER_OR_FOLLOWER',
  SHUTTING_DOWN: 'NOT_LEADER_OR_FOLLOWER',
  // DISK_FULL and THROTTLED are sent as errors that Kafka clients retry.
  DISK_FULL: 'STORAGE_ERROR',
  THROTTLED: 'REQUEST_TIMED_OUT',
  LOG_TRUNCATED: 'OFFSET_OUT_OF_RANGE',
};

export const kafkaErrorCode = (code: ErrorCode): number =>
  ERROR_CODE_TABLE[INSTEAD[code] ?? code].number;

export interface KafkaResponseError {
  readonly errorCode: number;
  readonly errorMessage: string;
}

/**
 * Length limit for error messages. A message may quote the client's input, and be repeated for each
 * partition of the response.
 */
const MESSAGE_CHARACTERS_MAX = 1000;

export const truncateErrorMessage = (text: string): string =>
  text.length > MESSAGE_CHARACTERS_MAX ? `${text.slice(0, MESSAGE_CHARACTERS_MAX)} …` : text;

/**
 * Converts a thrown value to an error for the client. The broker's own faults are logged. So are
 * refusals at a limit, with `request`: most responses have no room for the reason, and tools drop it.
 */
export function kafkaResponseErrorOf(
  thrown: unknown,
  logger: Logger,
  request?: LogFields,
): KafkaResponseError {
  if (thrown instanceof ApiError) {
    if (thrown instanceof RequestLimitError || thrown.cause instanceof RequestLimitError) {
      logger.warn('a Kafka request was refused at a limit', { ...request, reason: thrown.message });
    }
    return {
      errorCode: kafkaErrorCode(thrown.code),
      errorMessage: truncateErrorMessage(thrown.message),
    };
  }
  const error = thrown instanceof Error ? (thrown.stack ?? thrown.message) : errorMessageOf(thrown);
  logger.error('a Kafka request failed', { error });
  const errorMessage = `the broker failed to handle the request (${errorMessageOf(thrown)}); see its log`;
  return {
    errorCode: kafkaErrorCode('UNKNOWN_SERVER_ERROR'),
    errorMessage: truncateErrorMessage(errorMessage),
  };
}
