/**
 * The rules of a topic that its leaders enforce batch by batch (`batchValidationLimitsOf`). A request may have
 * several batches, so the broker that receives it applies the rules to all of its records first.
 */
import { ApiError } from '@relevo/base/errors';
import { isCompacted } from '@relevo/controller/settings/topic-config';
import type { TopicSettings } from '@relevo/controller/settings/topic-config';
import { NO_TIMESTAMP } from '@relevo/record/batch-header';
import type { RecordToProduce } from './records.ts';

/** Returns the error for the first record that a topic with these settings refuses, if there is one. */
export function firstRecordRefusedByTopicError(
  records: readonly RecordToProduce[],
  settings: TopicSettings,
  wallMs: number,
): ApiError | undefined {
  const needsKeys = isCompacted(settings);
  const checksTimes = settings.messageTimestampType !== 'LogAppendTime';
  const earliestMs = wallMs - settings.messageTimestampBeforeMaxMs;
  const latestMs = wallMs + settings.messageTimestampAfterMaxMs;
  let index = 0;
  for (const { key, timestampMs: ms = NO_TIMESTAMP } of records) {
    if (checksTimes && ms !== NO_TIMESTAMP && (ms < earliestMs || ms > latestMs)) {
      const [side, limitMs] = ms < earliestMs ? ['before', earliestMs] : ['after', latestMs];
      const message =
        `record ${index} of the call has the timestamp ${ms}, but the topic takes none ${side} ` +
        `${limitMs} now: use ms since 1970, or raise message.timestamp.${side}.max.ms`;
      return new ApiError('INVALID_TIMESTAMP', message);
    }
    if (needsKeys && key === undefined) {
      const message = `record ${index} of the call has no key, which a compacted topic needs`;
      return new ApiError('INVALID_RECORD', message);
    }
    index++;
  }
  return undefined;
}
