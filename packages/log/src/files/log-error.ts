import { ApiError, errorMessageOf } from '@relevo/base/errors';
import type { ErrorCode } from '@relevo/base/errors';
import { DiskError } from '@relevo/base/ports';

/** What can go wrong with a partition log. */
export type LogErrorKind =
  | 'corrupt'
  | 'offline'
  | 'closed'
  | 'diskFull'
  | 'noDescriptors'
  | 'outOfRange'
  | 'badBatch'
  | 'tooLarge'
  | 'outOfOrderSequence'
  | 'duplicateSequence'
  | 'oldProducerEpoch'
  | 'unknownProducer'
  | 'oldCoordinator'
  | 'inTransaction'
  | 'mustWait'
  | 'oldLeaderEpoch'
  | 'notNext'
  | 'foreign'
  | 'locked';

export interface LogErrorCodeAndMeaning {
  /** The error code that a client gets. */
  readonly code: ErrorCode;
  readonly meaning: string;
}

const facts = (code: ErrorCode, meaning: string): LogErrorCodeAndMeaning => ({ code, meaning });

/** For each kind of log error, the error code that a client gets and a description. */
export const LOG_ERRORS: Readonly<Record<LogErrorKind, LogErrorCodeAndMeaning>> = {
  corrupt: facts('STORAGE_ERROR', 'durable data is damaged or missing; nothing is truncated'),
  offline: facts(
    'STORAGE_ERROR',
    'a write, sync or read of the log failed; it cannot be used until it is opened again',
  ),
  closed: facts('STORAGE_ERROR', 'the log was closed or deleted'),
  diskFull: facts('DISK_FULL', 'the disk is full; reads work, appends again when there is room'),
  noDescriptors: facts('STORAGE_ERROR', 'too many files are open; the log is intact, try again'),
  outOfRange: facts('OFFSET_OUT_OF_RANGE', 'the offset is not in the log'),
  badBatch: facts('CORRUPT_MESSAGE', 'the batches are incomplete or do not match their checksum'),
  tooLarge: facts('MESSAGE_TOO_LARGE', 'the batch is above max.message.bytes'),
  outOfOrderSequence: facts('OUT_OF_ORDER_SEQUENCE_NUMBER', 'a batch before this one is missing'),
  duplicateSequence: facts(
    'DUPLICATE_SEQUENCE_NUMBER',
    'the batch was appended before; its offset is not known any more',
  ),
  oldProducerEpoch: facts('INVALID_PRODUCER_EPOCH', 'a newer producer uses this producer id'),
  unknownProducer: facts('UNKNOWN_PRODUCER_ID', 'an unknown producer must start at sequence 0'),
  oldCoordinator: facts(
    'TRANSACTION_COORDINATOR_FENCED',
    'a newer coordinator has written a marker for this producer',
  ),
  inTransaction: facts(
    'INVALID_TXN_STATE',
    'the producer has an open transaction, but the batch is not transactional',
  ),
  mustWait: facts(
    'CONCURRENT_TRANSACTIONS',
    'another transaction must end before this one can begin',
  ),
  oldLeaderEpoch: facts(
    'FENCED_LEADER_EPOCH',
    'the leader epoch is older than the latest in the log',
  ),
  notNext: facts('OFFSET_OUT_OF_RANGE', 'the batches from the leader do not continue the log'),
  foreign: facts('INCONSISTENT_CLUSTER_ID', 'the data belongs to another cluster, broker or topic'),
  locked: facts('STORAGE_ERROR', 'another process uses the data directory'),
};

/** A failed log operation. `code` is for clients, `kind` is more precise. */
export class LogError extends ApiError {
  readonly kind: LogErrorKind;

  constructor(kind: LogErrorKind, message: string, options?: ErrorOptions) {
    super(LOG_ERRORS[kind].code, message, options);
    this.kind = kind;
  }
}

export const isDiskError = (thrown: unknown, code: DiskError['code']): boolean =>
  thrown instanceof DiskError && thrown.code === code;

/** Whether an open failed only because too many files are open; see `descriptor-reserve.ts`. */
export const isOutOfFileDescriptors = (thrown: unknown): boolean =>
  thrown instanceof DiskError
    ? thrown.lacksDescriptors
    : thrown instanceof LogError && thrown.kind === 'noDescriptors';

/** Whether the disk could not read something. A lack of descriptors says nothing about the disk. */
export const isUnreadableDiskError = (thrown: unknown): thrown is DiskError =>
  thrown instanceof DiskError && !thrown.lacksDescriptors;

/** Whether the log refused something for lack of space or descriptors, so that it can be retried. */
export const isSpaceOrDescriptorShortage = (thrown: unknown): boolean =>
  thrown instanceof LogError && (thrown.kind === 'diskFull' || thrown.kind === 'noDescriptors');

/** The kind of LogError for a log that could not be opened. */
export function logOpenErrorKindOf(cause: DiskError): LogErrorKind {
  if (cause.lacksDescriptors) return 'noDescriptors';
  return cause.code === 'FULL' ? 'diskFull' : 'offline';
}

export const cannotOpenLogError = (directory: string, cause: DiskError): LogError =>
  new LogError(logOpenErrorKindOf(cause), `cannot open the log in ${directory}: ${cause.message}`, {
    cause,
  });

/** The error for an open that failed without any effect and can be retried. */
export const noDescriptorsError = (cause: unknown): LogError =>
  new LogError('noDescriptors', `${errorMessageOf(cause)}: try again`, { cause });

/** The `diskFull` error for a write that failed without any effect and can be retried. */
export const diskFullError = (path: string, cause: unknown): LogError =>
  new LogError('diskFull', `no room for ${path}: ${errorMessageOf(cause)}`, { cause });
