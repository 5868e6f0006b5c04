/** OffsetForLeaderEpoch: where leader epochs end, so that consumers notice lost records (KIP-320). */
import { OffsetForLeaderEpochRequestCodec } from '@relevo/kafka/gen/offset-for-leader-epoch-request';
import {
  OffsetForLeaderEpochResponseCodec,
  epochEndOffset,
  offsetForLeaderEpochResponse,
  offsetForLeaderTopicResult,
} from '@relevo/kafka/gen/offset-for-leader-epoch-response';
import { api } from '../api.ts';
import type { KafkaApi } from '../api.ts';
import { errorNumber } from '../error-numbers.ts';
import { codeForName } from '../topic-names.ts';
import type { OffsetsDeps } from './02-list-offsets.ts';

export const offsetForLeaderEpoch = (deps: OffsetsDeps): KafkaApi =>
  api(deps, {
    key: 23,
    request: OffsetForLeaderEpochRequestCodec,
    response: OffsetForLeaderEpochResponseCodec,
    handle: async ({ topics }, { caller }) => {
      const queries = topics.flatMap(({ topic, partitions }) =>
        partitions.map(({ partition, currentLeaderEpoch, leaderEpoch }) => ({
          ...deps.topics.named(topic),
          partition,
          leaderEpoch: currentLeaderEpoch,
          epoch: leaderEpoch,
        })),
      );
      const outcomes = (await deps.offsets.epochEnds(caller, queries)).values();
      return offsetForLeaderEpochResponse({
        topics: topics.map(({ topic, partitions }) =>
          offsetForLeaderTopicResult({
            topic,
            partitions: partitions.map(({ partition }) => {
              const outcome = outcomes.next().value;
              if (outcome?.kind !== 'found') {
                const code = codeForName(outcome?.code ?? 'UNKNOWN_SERVER_ERROR');
                return epochEndOffset({ partition, errorCode: errorNumber(code) });
              }
              const { epoch: leaderEpoch, endOffset } = outcome;
              return epochEndOffset({ partition, leaderEpoch, endOffset });
            }),
          }),
        ),
      });
    },
    refuse: ({ errorCode }, { topics }) =>
      offsetForLeaderEpochResponse({
        topics: topics.map(({ topic, partitions }) =>
          offsetForLeaderTopicResult({
            topic,
            partitions: partitions.map(({ partition }) => epochEndOffset({ partition, errorCode })),
          }),
        ),
      }),
  });
