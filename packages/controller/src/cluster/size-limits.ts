/** The size limits of batches and inter-broker messages, which depend on the cluster's feature level. */
import {
  BATCH_BYTES_MAX,
  LEGACY_BATCH_BYTES_MAX,
  LEGACY_RPC_MESSAGE_BYTES_MAX,
  RPC_MESSAGE_BYTES_MAX,
} from '@relevo/base/limits';
import { LARGE_BATCHES_LEVEL, METADATA_VERSION, finalizedFeatureLevel } from './features.ts';
import type { FeatureLevels } from './features.ts';

export interface SizeLimitWithAdvice {
  readonly bytes: number;
  /** Text for error messages that says where the size limit comes from, and what the user can do. */
  readonly advice: string;
}

export interface MessageSizeLimits {
  /** The size limit of a batch from a producer. */
  readonly batch: SizeLimitWithAdvice;
  /**
   * The size limit of a single dead letter, which has more headers than the original record, and is
   * not compressed.
   */
  readonly deadLetter: SizeLimitWithAdvice;
  /** The size limit of a message between brokers. */
  readonly messageBytes: number;
}

const NO_MORE = 'no topic takes more, whatever its max.message.bytes: send smaller batches';
const DEAD_LETTER_HEADERS_BYTES = 64 * 1024;

const CURRENT: MessageSizeLimits = {
  batch: { bytes: BATCH_BYTES_MAX, advice: NO_MORE },
  deadLetter: { bytes: BATCH_BYTES_MAX + DEAD_LETTER_HEADERS_BYTES, advice: NO_MORE },
  messageBytes: RPC_MESSAGE_BYTES_MAX,
};

const UNTIL_UPGRADE: SizeLimitWithAdvice = {
  bytes: LEGACY_BATCH_BYTES_MAX,
  advice: `larger batches need ${METADATA_VERSION} ${LARGE_BATCHES_LEVEL}: upgrade all nodes, and remove metadata.version.max if it is set`,
};

const EARLIER: MessageSizeLimits = {
  batch: UNTIL_UPGRADE,
  deadLetter: UNTIL_UPGRADE,
  messageBytes: LEGACY_RPC_MESSAGE_BYTES_MAX,
};

export const messageSizeLimitsOf = (levels: FeatureLevels): MessageSizeLimits =>
  finalizedFeatureLevel(levels, METADATA_VERSION) >= LARGE_BATCHES_LEVEL ? CURRENT : EARLIER;

/** Returns a topic's maximum batch size: its `max.message.bytes`, or the cluster's limit if that is lower. */
export function topicBatchSizeLimitOf(
  levels: FeatureLevels,
  maxMessageBytes: number,
): SizeLimitWithAdvice {
  const { batch } = messageSizeLimitsOf(levels);
  if (maxMessageBytes >= batch.bytes) return batch;
  const advice = "send smaller batches, or raise the topic's max.message.bytes";
  return { bytes: maxMessageBytes, advice };
}

/** Builds the text of the MESSAGE_TOO_LARGE error for an oversized batch. */
export const batchTooLargeMessage = (bytes: number, limit: SizeLimitWithAdvice): string =>
  `the batch has ${bytes} bytes, the limit is ${limit.bytes}; ${limit.advice}`;
