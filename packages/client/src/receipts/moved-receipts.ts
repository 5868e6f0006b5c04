/**
 * Verifies produce receipts from before a topic was mirrored, failed over or restored. Topic ids
 * and leader epochs differ between clusters, so replicas compare only the offset and checksums.
 *
 * A failover or restore can lose the last records of a log, and new records then get their offsets.
 * One of those could have the same content as the lost one. So at such an offset, the receipt is
 * confirmed only if the whole batch is identical.
 */
import { checkTimelinePosition, firstTimeline } from '@relevo/domain/timeline';
import type { WriteReceiptTokenContent } from '@relevo/record/receipt-token';
import type { TopicDescription } from '@relevo/rpc/gen/client/admin';
import type { ReceiptVerdictWithMessage, ReplicaCopy } from './verdict.ts';

/** Adapts a produce receipt from another cluster: uses this cluster's topic id, and ignores the leader epoch. */
export const toLocalReceipt = (
  claim: WriteReceiptTokenContent,
  { topic }: TopicDescription,
): WriteReceiptTokenContent => ({
  ...claim,
  topicId: topic?.topicId ?? '',
  leaderEpoch: -1,
});

/** Judges a receipt that predates a mirroring, failover or restore. Undefined if it is for an unrelated topic. */
export function earlierTimelineReceiptVerdict(
  { topicId: id, partition, offset }: WriteReceiptTokenContent,
  { topic, timeline, isMirrored, config }: TopicDescription,
  local: ReceiptVerdictWithMessage,
  copies: readonly ReplicaCopy[],
): ReceiptVerdictWithMessage | undefined {
  const has = (wanted: ReplicaCopy['state']): boolean =>
    copies.some(({ state }) => state === wanted);
  const topicId = topic?.topicId ?? '';
  const history = { topicId, timeline: timeline ?? firstTimeline(topicId) };
  const checked = checkTimelinePosition(history, { id, partition, offset: offset + 1 });
  if (has('identical') || local.verdict === 'unknown') return local;
  // The receipt has an unknown topic id. Treat it as another topic's only if this topic was never
  // failed over or restored. Otherwise it may be a former id that this topic no longer remembers.
  if (checked.kind === 'unrelated' && history.timeline.ancestors.length === 0) return undefined;
  if (isMirrored && local.verdict === 'lost' && !has('different'))
    return {
      verdict: 'unknown',
      message: 'the mirror has not copied this offset: try again later',
    };
  if (checked.kind === 'shared' || (checked.kind === 'forked' && offset < checked.resumeAt))
    return local;
  const fork = 'the topic has changed its timeline';
  const keepsBatches = config.some(
    ({ name, value }) => name === 'cleanup.policy' && value === 'delete',
  );
  return local.verdict === 'lost' || (has('equal') && keepsBatches)
    ? { verdict: 'lost', message: `${fork}, and does not have the record` }
    : { verdict: 'unknown', message: `${fork}, and the batch that would prove the record is gone` };
}
