/**
 * Helpers for Kafka's transaction APIs. Error codes depend on the request version, because clients
 * give up after a code that they do not know.
 */
import { errorCodeFromWireNumber } from '@relevo/base/errors';
import type { ErrorCode } from '@relevo/base/errors';
import type { TransactionServices } from '@relevo/transactions/services/create-transaction-services';
import type { CoordinatorForwardingMode } from '@relevo/transactions/services/transaction-service';
import type { KafkaCall } from './api.ts';
import type { KafkaRequestEntryHandlerDeps } from './entries.ts';
import { kafkaErrorCode } from './error-numbers.ts';
import type { KafkaResponseError } from './error-numbers.ts';
import { toCodeThatClientsRetry } from './retried-codes.ts';

export type TransactionApiDeps = KafkaRequestEntryHandlerDeps & TransactionServices;

/**
 * Says where a transaction request may be served: only on this broker (`here`), or by forwarding it
 * to the coordinator (`any`). Only requests that come through `kafka.proxy` are forwarded.
 */
export const forwardingModeOf = ({ client }: KafkaCall): CoordinatorForwardingMode =>
  client.onlyBroker === undefined ? 'here' : 'any';

/** The first versions of an API with PRODUCER_FENCED (KIP-588) and with TRANSACTION_ABORTABLE (KIP-890). */
export interface ErrorCodeMinVersions {
  readonly fenced: number;
  readonly abortable: number;
}

export function errorCodeForVersion(
  code: ErrorCode,
  version: number,
  from: ErrorCodeMinVersions,
): ErrorCode {
  if (code === 'PRODUCER_FENCED' && version < from.fenced) return 'INVALID_PRODUCER_EPOCH';
  return code === 'TRANSACTION_ABORTABLE' && version < from.abortable ? 'INVALID_TXN_STATE' : code;
}

/**
 * Converts an error to a code that clients expect from a transaction coordinator. Without `from`,
 * every version is assumed to know PRODUCER_FENCED and TRANSACTION_ABORTABLE.
 */
export function transactionCoordinatorError(
  { errorCode }: KafkaResponseError,
  version = 0,
  from: ErrorCodeMinVersions = { fenced: 0, abortable: 0 },
): number {
  const code = toCodeThatClientsRetry('transaction', errorCodeFromWireNumber(errorCode));
  return kafkaErrorCode(errorCodeForVersion(code, version, from));
}
