/** Parses the share session fields and acknowledgements of ShareFetch and ShareAcknowledge. */
import type { Acknowledgement } from '@relevo/coordination/shares/share-types';
import type {
  AcknowledgementBatch,
  ShareAcknowledgeRequest,
} from '@relevo/kafka-protocol/gen/share-acknowledge-request';
import type { ShareRequest } from '@relevo/queues/services/share-sessions';

/** The acknowledge types, indexed by their numbers in Kafka's protocol. */
const TYPES = ['gap', 'accept', 'release', 'reject', 'renew'] as const;

export const shareRequestOf = (request: ShareAcknowledgeRequest): ShareRequest => ({
  group: request.groupId ?? '',
  member: request.memberId ?? '',
  epoch: request.shareSessionEpoch,
  partitions: request.topics.flatMap(({ topicId, partitions }) =>
    partitions.map(({ partitionIndex: partition, acknowledgementBatches: batches }) => ({
      at: { topicId, partition },
      acknowledgements: batches.flatMap(rangesOf),
      invalid: validate(batches, request.isRenewAck),
    })),
  ),
});

/** Returns why the acknowledgement batches are invalid, or undefined if they are valid. */
function validate(batches: readonly AcknowledgementBatch[], mayRenew: boolean): string | undefined {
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

/** Converts a batch to offset ranges, merging adjacent offsets with the same acknowledge type. */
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
