/** The acknowledgements in ShareFetch and ShareAcknowledge. */
import { ApiError } from '@relevo/base/errors';
import type { Acknowledgement } from '@relevo/coordination/shares/share-types';
import type {
  AcknowledgementBatch,
  ShareAcknowledgeRequest,
} from '@relevo/kafka/gen/share-acknowledge-request';
import type { PartitionAddress, Refusal } from '../../../partitions/partition-io.ts';
import { checkCount } from '../../../services/request-limits.ts';
import type { AcquireOutcome, ShareMember } from '../../../shares/share-io.ts';
import { partitionKey } from '../../../services/queues/share-sessions.ts';
import type { ShareSession, ShareSource } from '../../../services/queues/share-sessions.ts';

/** By their numbers. */
const TYPES = ['gap', 'accept', 'release', 'reject', 'renew'] as const;

export interface NamedPartition {
  readonly at: PartitionAddress;
  readonly batches: readonly AcknowledgementBatch[];
}

export interface Acknowledged {
  readonly at: PartitionAddress;
  readonly refusal: Refusal | undefined;
}

/** Throws INVALID_REQUEST if there are too many, or one is repeated. */
export function partitionsIn({
  topics,
}: Pick<ShareAcknowledgeRequest, 'topics'>): NamedPartition[] {
  const named = topics.flatMap(({ topicId, partitions }) =>
    partitions.map(({ partitionIndex: partition, acknowledgementBatches: batches }) => ({
      at: { topicId, partition },
      batches,
    })),
  );
  checkCount('partitions', named.length);
  if (new Set(named.map(({ at }) => partitionKey(at))).size === named.length) return named;
  throw new ApiError('INVALID_REQUEST', 'the request has a partition more than once: send it once');
}

/** The acknowledgements take effect in the order of the calls. Resolves when they are replicated or refused. */
export function acknowledgeAll(
  { source, holder }: ShareSession,
  partitions: readonly NamedPartition[],
  mayRenew: boolean,
): Promise<Acknowledged[]> {
  const acknowledge = ({ at, batches }: NamedPartition): Promise<Acknowledged> =>
    new Promise((resolve) => {
      const done = (refusal: Refusal | undefined): void => resolve({ at, refusal });
      const message = flawOf(batches, mayRenew);
      if (message !== undefined) done({ code: 'INVALID_REQUEST', message });
      else if (batches.length === 0) done(undefined);
      else source.acknowledge({ ...holder, at, acknowledgements: batches.flatMap(rangesOf) }, done);
    });
  return Promise.all(partitions.map(acknowledge));
}

/** For records that the member will never get. If this fails, their locks expire. */
export function giveBack(
  source: Pick<ShareSource, 'acknowledge'>,
  { group, member }: ShareMember,
  parts: AcquireOutcome['partitions'],
): void {
  for (const part of parts) {
    if (part.kind !== 'acquired') continue;
    const acknowledgements = part.ranges.map(
      ({ firstOffset, lastOffset }) => ({ type: 'giveBack', firstOffset, lastOffset }) as const,
    );
    source.acknowledge({ group, member, at: part.at, acknowledgements }, () => undefined);
  }
}

function flawOf(batches: readonly AcknowledgementBatch[], mayRenew: boolean): string | undefined {
  let next = 0;
  for (const { firstOffset, lastOffset, acknowledgeTypes: types } of batches) {
    const range = `offsets ${firstOffset} to ${lastOffset}`;
    if (firstOffset < next || lastOffset < firstOffset) {
      return `${range} are out of order: acknowledge ascending ranges that do not overlap`;
    }
    if (types.length !== 1 && types.length !== lastOffset - firstOffset + 1) {
      return `${range} have ${types.length} acknowledge types: send one for all, or one for each`;
    }
    for (const type of types) {
      if (TYPES[type] === undefined) return `${range}: there is no acknowledge type ${type}`;
      if (TYPES[type] === 'renew' && !mayRenew)
        return `${range}: to renew locks, use version 2 and set IsRenewAck`;
    }
    next = lastOffset + 1;
  }
  return undefined;
}

/** Neighbours of the same type become one range. */
function rangesOf(batch: AcknowledgementBatch): Acknowledgement[] {
  const types = batch.acknowledgeTypes;
  const ranges: Acknowledgement[] = [];
  let { firstOffset } = batch;
  types.forEach((number, index) => {
    const type = TYPES[number];
    if (type === undefined || number === types[index + 1]) return;
    const lastOffset = types.length === 1 ? batch.lastOffset : batch.firstOffset + index;
    ranges.push({ type, firstOffset, lastOffset });
    firstOffset = lastOffset + 1;
  });
  return ranges;
}
