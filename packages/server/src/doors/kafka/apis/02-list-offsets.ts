/** ListOffsets: the first and last offset of partitions, and offsets for times. */
import type { ErrorCode } from '@relevo/base/errors';
import type { Logger } from '@relevo/base/ports';
import { ListOffsetsRequestCodec } from '@relevo/kafka/gen/list-offsets-request';
import type { ListOffsetsPartition } from '@relevo/kafka/gen/list-offsets-request';
import {
  ListOffsetsResponseCodec,
  listOffsetsPartitionResponse,
  listOffsetsResponse,
  listOffsetsTopicResponse,
} from '@relevo/kafka/gen/list-offsets-response';
import type { ListOffsetsPartitionResponse } from '@relevo/kafka/gen/list-offsets-response';
import type { OffsetOutcome, OffsetQuery, Offsets } from '../../../services/offsets.ts';
import type { TopicRef, Topics } from '../../../services/topics.ts';
import { api } from '../api.ts';
import type { KafkaApi } from '../api.ts';
import { errorNumber } from '../error-numbers.ts';
import { readEndOf } from '../isolation.ts';
import { codeForName } from '../topic-names.ts';

/** In `timestamp`. */
const EARLIEST = -2;
/** What other negative timestamps stand for, and the first version that may have them. */
const SPECIAL: ReadonlyMap<
  number,
  { readonly spec: OffsetQuery['spec'] | 'none'; readonly from: number }
> = new Map([
  [-1, { spec: 'latest', from: 1 }],
  [EARLIEST, { spec: 'earliest', from: 1 }],
  [-3, { spec: 'latestTimestamp', from: 7 }],
  // The first offset on the broker's own disk. There is no other storage.
  [-4, { spec: 'earliest', from: 8 }],
  // The last offset in other storage, and the first that is still to be copied there.
  [-5, { spec: 'none', from: 9 }],
  [-6, { spec: 'none', from: 11 }],
]);
/** Older versions do not have OFFSET_NOT_AVAILABLE. */
const NOT_AVAILABLE_FROM = 5;

export interface OffsetsDeps {
  readonly logger: Logger;
  readonly offsets: Offsets;
  readonly topics: Topics;
}

export const listOffsets = (deps: OffsetsDeps): KafkaApi =>
  api(deps, {
    key: 2,
    request: ListOffsetsRequestCodec,
    response: ListOffsetsResponseCodec,
    handle: async ({ topics, isolationLevel }, { caller, version }) => {
      const queries = topics.flatMap(({ name, partitions }) =>
        partitions.map((one): OffsetQuery & TopicRef => {
          const { spec } = specOf(one, version);
          return {
            ...deps.topics.named(name),
            partition: one.partitionIndex,
            leaderEpoch: one.currentLeaderEpoch,
            upTo: readEndOf(isolationLevel),
            // The partition must be led here also if there is nothing to look up.
            spec: spec === 'none' ? 'earliest' : spec,
          };
        }),
      );
      const outcomes = (await deps.offsets.list(caller, queries)).values();
      return listOffsetsResponse({
        topics: topics.map(({ name, partitions }) =>
          listOffsetsTopicResponse({
            name,
            partitions: partitions.map((one) => answerOf(one, version, outcomes.next().value)),
          }),
        ),
      });
    },
    refuse: ({ errorCode }, { topics }) =>
      listOffsetsResponse({
        topics: topics.map(({ name, partitions }) =>
          listOffsetsTopicResponse({
            name,
            partitions: partitions.map(({ partitionIndex }) =>
              listOffsetsPartitionResponse({ partitionIndex, errorCode }),
            ),
          }),
        ),
      }),
  });

function specOf(
  { timestamp }: ListOffsetsPartition,
  version: number,
): { readonly spec: OffsetQuery['spec'] | 'none'; readonly isKnown: boolean } {
  if (timestamp >= 0) return { spec: timestamp, isKnown: true };
  const special = SPECIAL.get(timestamp);
  const isKnown = special !== undefined && version >= special.from;
  return { spec: isKnown ? special.spec : 'none', isKnown };
}

function answerOf(
  one: ListOffsetsPartition,
  version: number,
  outcome: OffsetOutcome | undefined,
): ListOffsetsPartitionResponse {
  const { partitionIndex } = one;
  const { spec, isKnown } = specOf(one, version);
  if (outcome?.kind !== 'found') {
    const errorCode = errorNumber(codeFor(outcome?.code ?? 'UNKNOWN_SERVER_ERROR', version));
    return listOffsetsPartitionResponse({ partitionIndex, errorCode });
  }
  if (!isKnown) {
    const errorCode = errorNumber('UNSUPPORTED_VERSION');
    return listOffsetsPartitionResponse({ partitionIndex, errorCode });
  }
  if (spec === 'none') return listOffsetsPartitionResponse({ partitionIndex });
  const { offset, timestampMs: timestamp, recordEpoch: leaderEpoch } = outcome;
  return listOffsetsPartitionResponse({ partitionIndex, offset, timestamp, leaderEpoch });
}

const codeFor = (code: ErrorCode, version: number): ErrorCode =>
  code === 'OFFSET_NOT_AVAILABLE' && version < NOT_AVAILABLE_FROM
    ? 'LEADER_NOT_AVAILABLE'
    : codeForName(code);
