/** The SDK's only error class. Broker error codes are passed on unchanged; OWN_ERRORS adds the SDK's own. */
import { ERROR_CODE_TABLE, errorCodeFromWireNumber, errorMessageOf } from '@relevo/base/errors';
import type { ErrorCode } from '@relevo/base/errors';
import { RpcError } from '@relevo/base/ports';
import type { Gap, Receipt, Truncation } from './topic-partition.ts';

/** Error codes of the SDK itself. */
export type OwnErrorCode =
  | 'DELIVERY_TIMED_OUT'
  | 'TIMED_OUT'
  | 'NO_BROKER'
  | 'CLOSED'
  | 'ABORTED'
  | 'BUFFER_FULL'
  | 'INVALID_ARGUMENT'
  | 'SERIALIZATION_FAILED'
  | 'CORRUPT_RECORDS'
  | 'TRANSACTION_ABORTED'
  | 'HANDLER_FAILED';

export type RelevoErrorCode = OwnErrorCode | ErrorCode;

/** Meanings of the SDK's own codes. docs/reference/errors.md has the same list. */
export const OWN_ERRORS: Readonly<Record<OwnErrorCode, string>> = {
  DELIVERY_TIMED_OUT: 'the record was not acknowledged before its delivery deadline',
  TIMED_OUT: 'the cluster did not answer before the deadline',
  NO_BROKER: 'none of the given brokers could be reached',
  CLOSED: 'the producer, consumer or client is closed',
  ABORTED: 'the AbortSignal was aborted',
  BUFFER_FULL: 'too many records were enqueued without waiting for `drained()`',
  INVALID_ARGUMENT: 'an option or argument is invalid',
  SERIALIZATION_FAILED: 'a key or value could not be serialized or deserialized',
  CORRUPT_RECORDS: 'fetched records do not match their checksum or cannot be decompressed',
  TRANSACTION_ABORTED: 'the transaction timed out, or the cluster aborted it; it can be run again',
  HANDLER_FAILED: 'a callback failed, or a handler without a dead-letter topic ran out of attempts',
};

export interface RelevoErrorExtraOptions extends ErrorOptions {
  /** Whether the failed operation may have taken effect anyway. Default: false. */
  readonly outcomeUnknown?: boolean;
  /** Only with OFFSET_OUT_OF_RANGE. */
  readonly gap?: Gap;
  /** Only with LOG_TRUNCATED. */
  readonly truncation?: Truncation;
  /** Whether the error is about a job that was cancelled. Default: false. */
  readonly isCancelled?: boolean;
  /** Only for an array of records. */
  readonly receipts?: readonly (Receipt | undefined)[];
}

export class RelevoError extends Error {
  override readonly name = 'RelevoError';
  readonly code: RelevoErrorCode;
  /**
   * True: the operation may have taken effect or may still do so (the record may be in the log). False: it
   * did not and will not.
   */
  readonly outcomeUnknown: boolean;
  /** Only with OFFSET_OUT_OF_RANGE: the offsets that were deleted before they were read. */
  readonly gap: Gap | undefined;
  /** Only with LOG_TRUNCATED: the records that are gone. */
  readonly truncation: Truncation | undefined;
  /** True if the error is about a job that was cancelled. A job that has only lost its lock has the same code. */
  readonly isCancelled: boolean;
  /**
   * Only if some records of an array in `send` have failed: the receipt of each record at its index,
   * and undefined for those that have failed. It is not enumerable, so that logs do not print it.
   */
  declare readonly receipts?: readonly (Receipt | undefined)[];

  constructor(code: RelevoErrorCode, message: string, more: RelevoErrorExtraOptions = {}) {
    super(message, more);
    this.code = code;
    this.outcomeUnknown = more.outcomeUnknown ?? false;
    this.gap = more.gap;
    this.truncation = more.truncation;
    this.isCancelled = more.isCancelled ?? false;
    if (more.receipts) Object.defineProperty(this, 'receipts', { value: more.receipts });
  }

  /** Whether retrying later may help. */
  get retriable(): boolean {
    return isErrorCode(this.code)
      ? ERROR_CODE_TABLE[this.code].retriable
      : this.code === 'NO_BROKER' ||
          this.code === 'TIMED_OUT' ||
          this.code === 'TRANSACTION_ABORTED' ||
          this.code === 'DELIVERY_TIMED_OUT';
  }
}

/** Other names for `RelevoError` and `RelevoErrorCode`. */
export { RelevoError as ClientError };
export type ClientErrorCode = RelevoErrorCode;

const isErrorCode = (code: RelevoErrorCode): code is ErrorCode => code in ERROR_CODE_TABLE;

/** Converts a broker's error code and message. The message gets the prefix `what`, unless it already has it. */
export function brokerError(what: string, error: number, message: string): RelevoError {
  const code = errorCodeFromWireNumber(error);
  if (message.startsWith(`${what}: `)) return new RelevoError(code, message);
  return new RelevoError(
    code,
    `${what}: ${message === '' ? ERROR_CODE_TABLE[code].meaning : message}`,
  );
}

/** Wraps an error from an application callback in a HANDLER_FAILED error, unless it is already a RelevoError. */
export function callbackError(name: string, cause: unknown): RelevoError {
  if (cause instanceof RelevoError) return cause;
  return new RelevoError('HANDLER_FAILED', `${name} failed: ${errorMessageOf(cause)}`, { cause });
}

/** Converts any error, such as a gRPC failure, to a RelevoError. `what` names the operation in the message. */
export function toRelevoError(what: string, error: unknown, outcomeUnknown = false): RelevoError {
  if (error instanceof RelevoError) return error;
  if (!(error instanceof RpcError)) {
    return new RelevoError('UNKNOWN_SERVER_ERROR', `${what}: ${errorMessageOf(error)}`, {
      cause: error,
      outcomeUnknown,
    });
  }
  if (error.code === undefined && error.status === 'UNIMPLEMENTED')
    return olderBrokerError(what, error);
  const code = error.code ?? (error.status === 'UNAVAILABLE' ? 'NO_BROKER' : codeOfStatus(error));
  return new RelevoError(code, `${what}: ${error.message}`, { cause: error, outcomeUnknown });
}

/** The error for a broker that lacks a call, or a part of one. */
export const olderBrokerError = (what: string, cause?: RpcError): RelevoError =>
  new RelevoError(
    'UNSUPPORTED_VERSION',
    `${what}: the server cannot do that${cause ? ` (${cause.message})` : ''}. This client needs brokers of Relevo 0.5 or later, and of its own version for new features`,
    { cause },
  );

const codeOfStatus = (error: RpcError): RelevoErrorCode =>
  error.status === 'DEADLINE_EXCEEDED' ? 'TIMED_OUT' : 'UNKNOWN_SERVER_ERROR';

/**
 * Whether to retry, perhaps at another broker. An error without a Relevo code comes from the transport: the
 * broker is down or does not answer.
 */
export function isRetriable(error: unknown): boolean {
  if (!(error instanceof RpcError)) return false;
  if (error.code !== undefined) return ERROR_CODE_TABLE[error.code].retriable;
  return (
    error.status === 'UNAVAILABLE' ||
    error.status === 'DEADLINE_EXCEEDED' ||
    error.status === 'CANCELLED'
  );
}

/** Whether a call failed to authenticate, in which case the broker has not processed any of its messages. */
export const isAuthenticationFailure = (error: RpcError | undefined): boolean =>
  error?.status === 'UNAUTHENTICATED' || error?.code === 'ILLEGAL_SASL_STATE';

/** Whether a failed request may have taken effect anyway, as after a timeout or a broken connection. */
export const mayHaveTakenEffect = (error: unknown): boolean =>
  !(error instanceof RpcError) || error.code === undefined || error.code === 'REQUEST_TIMED_OUT';

export const closedError = (what: string, outcomeUnknown = false): RelevoError =>
  new RelevoError('CLOSED', `${what} is closed`, { outcomeUnknown });

export const abortedError = (what: string, more: RelevoErrorExtraOptions = {}): RelevoError =>
  new RelevoError('ABORTED', `${what} was aborted by its signal`, more);
