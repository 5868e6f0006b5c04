/** What the APIs of transactions share. Errors depend on the version, because clients give up after a code that they do not know. */
import { ERRORS, errorCodeOf } from '@relevo/base/errors';
import type { ErrorCode } from '@relevo/base/errors';
import type { TransactionServices } from '../../services/transactions/create-transaction-services.ts';
import type { Reach } from '../../services/transactions/transactions.ts';
import type { KafkaCall } from './api.ts';
import type { EntriesDeps } from './entries.ts';
import { errorNumber } from './error-numbers.ts';
import type { WireError } from './error-numbers.ts';

export type TransactionApiDeps = EntriesDeps & TransactionServices;

/** A client of `kafka.proxy` takes this broker for every coordinator. Other clients look for the right one. */
export const reachOf = ({ client }: KafkaCall): Reach =>
  client.onlyBroker === undefined ? 'here' : 'any';

/** The first versions of an API with PRODUCER_FENCED (KIP-588) and with TRANSACTION_ABORTABLE (KIP-890). */
export interface KnownFrom {
  readonly fenced: number;
  readonly abortable: number;
}

/** Clients repeat a request to a coordinator after these. */
const REPEATED: ReadonlySet<ErrorCode> = new Set([
  'CONCURRENT_TRANSACTIONS',
  'COORDINATOR_LOAD_IN_PROGRESS',
  'COORDINATOR_NOT_AVAILABLE',
  'NOT_COORDINATOR',
]);

export function codeForVersion(code: ErrorCode, version: number, from: KnownFrom): ErrorCode {
  if (code === 'PRODUCER_FENCED' && version < from.fenced) return 'INVALID_PRODUCER_EPOCH';
  return code === 'TRANSACTION_ABORTABLE' && version < from.abortable ? 'INVALID_TXN_STATE' : code;
}

/** The error number for a request to a coordinator. `from`: default all versions. */
export function coordinatorError(
  { errorCode }: WireError,
  version = 0,
  from: KnownFrom = { fenced: 0, abortable: 0 },
): number {
  const code = errorCodeOf(errorCode);
  const isUnexpected = ERRORS[code].retriable && !REPEATED.has(code);
  return errorNumber(
    isUnexpected ? 'COORDINATOR_LOAD_IN_PROGRESS' : codeForVersion(code, version, from),
  );
}
