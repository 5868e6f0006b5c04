/** DescribeLogDirs: the sizes of the logs on this broker. */
import { DescribeLogDirsApi } from '@relevo/kafka-protocol/gen/apis';
import type { DescribeLogDirsRequest } from '@relevo/kafka-protocol/gen/describe-log-dirs-request';
import {
  describeLogDirsPartition,
  describeLogDirsResponse,
  describeLogDirsResult,
  describeLogDirsTopic,
} from '@relevo/kafka-protocol/gen/describe-log-dirs-response';
import type { DescribeLogDirsTopic } from '@relevo/kafka-protocol/gen/describe-log-dirs-response';
import type { LogDirUsage } from '@relevo/services/core/log-dir-usage-service';
import type { KafkaApiHandlerDeps } from '../api-deps.ts';
import { defineKafkaApi } from '../api.ts';
import type { KafkaApi } from '../api.ts';
import { kafkaErrorCode } from '../error-numbers.ts';

export const kafkaDescribeLogDirsApi = (deps: KafkaApiHandlerDeps): KafkaApi =>
  defineKafkaApi(deps, {
    ...DescribeLogDirsApi,
    handle: ({ topics }, { caller }) => {
      const found = deps.logs.describe(caller, topics?.map(({ topic }) => topic) ?? []);
      const directory = {
        logDir: found.directory,
        totalBytes: found.capacityBytes,
        usableBytes: found.freeBytes,
        topics: topicsOf(found, topics),
      };
      return describeLogDirsResponse({ results: [describeLogDirsResult(directory)] });
    },
    // Before version 3, only a directory entry can carry an error. Clients read an empty list of
    // directories as an authorization failure.
    refuse: ({ errorCode }) =>
      describeLogDirsResponse({
        errorCode,
        results:
          errorCode === kafkaErrorCode('CLUSTER_AUTHORIZATION_FAILED')
            ? []
            : [describeLogDirsResult({ errorCode })],
      }),
  });

function topicsOf(
  found: LogDirUsage,
  asked: DescribeLogDirsRequest['topics'],
): readonly DescribeLogDirsTopic[] {
  // Drop the results for an empty topic list. It means "no topics" in Kafka's protocol, but the
  // internal service has returned all topics.
  if (asked?.length === 0) return [];
  const wanted = new Map(
    (asked ?? []).map(({ topic, partitions }) => [topic, new Set(partitions)]),
  );
  return found.topics
    .map(({ topic: name, partitions }) =>
      describeLogDirsTopic({
        name,
        partitions: partitions
          .filter(({ partition, unavailable }) => {
            const isWanted = wanted.get(name)?.has(partition) ?? true;
            return isWanted && unavailable === '';
          })
          .map(({ partition: partitionIndex, sizeBytes: partitionSize }) =>
            describeLogDirsPartition({ partitionIndex, partitionSize }),
          ),
      }),
    )
    .filter(({ partitions }) => partitions.length > 0);
}
