/** OffsetForLeaderEpoch: where leader epochs end, so that consumers notice lost records (KIP-320). */
import { OffsetForLeaderEpochApi } from '@relevo/kafka-protocol/gen/apis';
import {
  epochEndOffset,
  offsetForLeaderEpochResponse,
} from '@relevo/kafka-protocol/gen/offset-for-leader-epoch-response';
import type { KafkaApiHandlerDeps } from '../api-deps.ts';
import type { KafkaApi } from '../api.ts';
import { definePerPartitionApi } from '../entries.ts';

export const kafkaOffsetForLeaderEpochApi = (deps: KafkaApiHandlerDeps): KafkaApi =>
  definePerPartitionApi(deps, {
    ...OffsetForLeaderEpochApi,
    onlyReads: true,
    ask: ({ topics }, { caller }) => {
      const queries = topics.flatMap(({ topic, partitions }) =>
        partitions.map(({ partition, currentLeaderEpoch, leaderEpoch }) => ({
          ...deps.topics.named(topic),
          partition,
          leaderEpoch: currentLeaderEpoch,
          epoch: leaderEpoch,
        })),
      );
      return deps.offsets.epochEnds(caller, queries);
    },
    responseOf: ({ topics }, next) =>
      offsetForLeaderEpochResponse({
        topics: topics.map(({ topic, partitions }) => ({
          topic,
          partitions: partitions.map(({ partition }) => {
            const outcome = next();
            if ('errorCode' in outcome) return epochEndOffset({ partition, ...outcome });
            const { epoch: leaderEpoch, endOffset } = outcome;
            return epochEndOffset({ partition, leaderEpoch, endOffset });
          }),
        })),
      }),
  });
