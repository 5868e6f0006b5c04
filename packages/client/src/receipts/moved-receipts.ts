/**
 * Receipts from before a mirror, a failover or a restore. Topic ids and leader epochs belong to one cluster, but offsets and
 * checksums move with the records. So the replicas are asked for the content alone, and the timeline says what that proves.
 *
 * A token names no timeline, and a topic keeps its id through a restore and on the way back. So an offset beyond the fork of
 * that id may be a lost record or a later one. Only the producer's own batch tells them apart.
 */
import { checkPosition, firstTimeline } from '@relevo/domain/timeline';
import type { ReceiptClaim } from '@relevo/record/receipt-token';
import type { TopicDescription } from '@relevo/rpc/gen/client/admin';
import type { Judgement, ReplicaCopy } from './verdict.ts';

/** Adapts a receipt from another cluster for checking here: it gets the local topic id, and no leader epoch. */
export const localClaim = (claim: ReceiptClaim, { topic }: TopicDescription): ReceiptClaim => ({
  ...claim,
  topicId: topic?.topicId ?? '',
  leaderEpoch: -1,
});

/** Adjusts the verdict on a receipt from another cluster or timeline. Returns undefined if its topic is unrelated. */
export function judgeMoved(
  { topicId: id, partition, offset }: ReceiptClaim,
  { topic, timeline, isMirrored, config }: TopicDescription,
  local: Judgement,
  copies: readonly ReplicaCopy[],
): Judgement | undefined {
  const has = (wanted: ReplicaCopy['state']): boolean =>
    copies.some(({ state }) => state === wanted);
  const topicId = topic?.topicId ?? '';
  const history = { topicId, timeline: timeline ?? firstTimeline(topicId) };
  const checked = checkPosition(history, { id, partition, offset: offset + 1 });
  if (has('identical') || local.verdict === 'unknown') return local;
  // An unknown topic id rules the receipt out only if the topic never failed over or was restored.
  // Otherwise it may be the id that the topic had in an intermediate cluster, which is not
  // recorded.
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
