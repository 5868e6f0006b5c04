/** Where a share session gets its records: from this broker's partitions, or by proxying to all leaders. */
import type {
  AcknowledgeRequest,
  ShareAcquireOutcome,
  ShareAcquireRequest,
  WithCaller,
  ShareMember,
} from '@relevo/node/peers/calls/queues';
import type { Refusal } from '@relevo/replicas/partition-io';

/** Where a share session acquires and acknowledges records. See `BrokerShareGroupApi` for the methods. */
export interface ShareRecordSource {
  acquire(
    request: WithCaller<ShareAcquireRequest>,
    done: (outcome: ShareAcquireOutcome) => void,
  ): () => void;
  acknowledge(
    request: WithCaller<AcknowledgeRequest>,
    done: (refusal: Refusal | undefined) => void,
  ): void;
  releaseAll(member: WithCaller<ShareMember>): void;
}

/**
 * Releases records that were acquired for a share group member but will never reach it, without
 * raising their delivery count. If this fails, their acquisition locks expire later.
 */
export function releaseUndeliveredShareRecords(
  source: ShareRecordSource,
  { caller, group, member }: WithCaller<ShareMember>,
  parts: ShareAcquireOutcome['partitions'],
): void {
  for (const part of parts) {
    if (part.kind !== 'acquired') continue;
    const acknowledgements = part.ranges.map(
      ({ firstOffset, lastOffset }) => ({ type: 'giveBack', firstOffset, lastOffset }) as const,
    );
    source.acknowledge({ caller, group, member, at: part.at, acknowledgements }, () => undefined);
  }
}
