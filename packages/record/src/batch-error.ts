import type { ErrorCode } from '@relevo/base/errors';

/** What can be wrong with a record batch. */
export type BatchErrorCode =
  | 'TRUNCATED'
  | 'TOO_SMALL'
  | 'TOO_LARGE'
  | 'BAD_MAGIC'
  | 'BAD_CRC'
  | 'BAD_ATTRIBUTES'
  | 'BAD_COMPRESSION'
  | 'BAD_COMPRESSED_DATA'
  | 'BAD_OFFSET'
  | 'BAD_COUNT'
  | 'BAD_LENGTH'
  | 'BAD_SEQUENCE'
  | 'BAD_TIMESTAMP'
  | 'BAD_RECORD'
  | 'NO_KEY';

export interface BatchErrorFacts {
  /** The error code that a broker returns to the producer. */
  readonly wireCode: ErrorCode;
  readonly meaning: string;
}

const facts = (wireCode: ErrorCode, meaning: string): BatchErrorFacts => ({ wireCode, meaning });

/** For each kind of batch error, the error code that the producer gets and a description. */
export const BATCH_ERRORS: Readonly<Record<BatchErrorCode, BatchErrorFacts>> = {
  TRUNCATED: facts('CORRUPT_MESSAGE', 'there are fewer bytes than the length field says'),
  TOO_SMALL: facts('CORRUPT_MESSAGE', 'the length field is smaller than a header'),
  TOO_LARGE: facts('MESSAGE_TOO_LARGE', 'the batch is above the limit, compressed or decompressed'),
  BAD_MAGIC: facts('CORRUPT_MESSAGE', 'the format version is not 2'),
  BAD_CRC: facts('CORRUPT_MESSAGE', 'the bytes do not match their checksum'),
  BAD_ATTRIBUTES: facts('INVALID_RECORD', 'unknown or invalid attribute bits are set'),
  BAD_COMPRESSION: facts('UNSUPPORTED_COMPRESSION_TYPE', 'the compression codec is unknown'),
  BAD_COMPRESSED_DATA: facts('CORRUPT_MESSAGE', 'the records cannot be decompressed'),
  BAD_OFFSET: facts('INVALID_RECORD', 'the offsets are negative, too large or not in order'),
  BAD_COUNT: facts('INVALID_RECORD', 'the record count does not match the records'),
  BAD_LENGTH: facts('INVALID_RECORD', 'a length in a record does not fit the record'),
  BAD_SEQUENCE: facts('INVALID_RECORD', 'producer id, epoch or sequence is missing or invalid'),
  BAD_TIMESTAMP: facts(
    'INVALID_TIMESTAMP',
    'a timestamp is out of range or contradicts the header',
  ),
  BAD_RECORD: facts('INVALID_RECORD', 'a record is malformed'),
  NO_KEY: facts('INVALID_RECORD', 'a record of a compacted topic has no key'),
};

/** A batch that must not be stored or cannot be read. The message names the field and its value. */
export class BatchError extends Error {
  override readonly name = 'BatchError';
  readonly code: BatchErrorCode;
  /** The indexes of the invalid records, ascending. It is empty if the error concerns the whole batch. */
  readonly records: readonly number[];

  constructor(
    code: BatchErrorCode,
    message: string,
    options?: ErrorOptions & { readonly records?: readonly number[] },
  ) {
    super(message, options);
    this.code = code;
    this.records = options?.records ?? [];
  }

  get wireCode(): ErrorCode {
    return BATCH_ERRORS[this.code].wireCode;
  }
}
