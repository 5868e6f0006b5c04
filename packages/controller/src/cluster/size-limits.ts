/** The size limits of batches, and what their errors advise. */
import { BATCH_BYTES_MAX } from '@relevo/base/limits';

export interface SizeLimitWithAdvice {
  readonly bytes: number;
  /** Text for error messages that says where the size limit comes from, and what the user can do. */
  readonly advice: string;
}

/** The size limit of a batch from a producer. */
export const BATCH_SIZE_LIMIT: SizeLimitWithAdvice = {
  bytes: BATCH_BYTES_MAX,
  advice: 'no topic takes more, whatever its max.message.bytes: send smaller batches',
};

/** A dead letter has more headers than the original record, and is not compressed. */
export const DEAD_LETTER_BYTES_MAX: number = BATCH_BYTES_MAX + 64 * 1024;

/** Returns a topic's maximum batch size: its `max.message.bytes`, or the cluster's limit if that is lower. */
export function topicBatchSizeLimitOf(maxMessageBytes: number): SizeLimitWithAdvice {
  if (maxMessageBytes >= BATCH_BYTES_MAX) return BATCH_SIZE_LIMIT;
  const advice = "send smaller batches, or raise the topic's max.message.bytes";
  return { bytes: maxMessageBytes, advice };
}

/** Builds the text of the MESSAGE_TOO_LARGE error for an oversized batch. */
export const batchTooLargeMessage = (bytes: number, limit: SizeLimitWithAdvice): string =>
  `the batch has ${bytes} bytes, the limit is ${limit.bytes}; ${limit.advice}`;
