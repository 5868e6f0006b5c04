/** DescribeLogDirs: the sizes of the logs on this broker. */
import type { Logger } from '@relevo/base/ports';
import { DescribeLogDirsRequestCodec } from '@relevo/kafka/gen/describe-log-dirs-request';
import type { DescribeLogDirsRequest } from '@relevo/kafka/gen/describe-log-dirs-request';
import {
  DescribeLogDirsResponseCodec,
  describeLogDirsPartition,
  describeLogDirsResponse,
  describeLogDirsResult,
  describeLogDirsTopic,
} from '@relevo/kafka/gen/describe-log-dirs-response';
import type { DescribeLogDirsTopic } from '@relevo/kafka/gen/describe-log-dirs-response';
import type { LogsOfNode } from '../../../services/log-dirs.ts';
import { checkCount } from '../../../services/request-limits.ts';
import { api } from '../api.ts';
import type { KafkaApi } from '../api.ts';

export interface DescribeLogDirsDeps {
  readonly logger: Logger;
  readonly logs: LogsOfNode;
}

export const describeLogDirs = (deps: DescribeLogDirsDeps): KafkaApi =>
  api(deps, {
    key: 35,
    request: DescribeLogDirsRequestCodec,
    response: DescribeLogDirsResponseCodec,
    handle: ({ topics }) => {
      const { directory: logDir, freeBytes } = deps.logs;
      const found = topicsOf(deps.logs, topics);
      const directory = { logDir, usableBytes: freeBytes(), topics: found };
      return describeLogDirsResponse({ results: [describeLogDirsResult(directory)] });
    },
    refuse: ({ errorCode }) =>
      describeLogDirsResponse({
        errorCode,
        results: [describeLogDirsResult({ errorCode, logDir: deps.logs.directory })],
      }),
  });

function topicsOf(
  logs: LogsOfNode,
  asked: DescribeLogDirsRequest['topics'],
): readonly DescribeLogDirsTopic[] {
  // No names would mean all topics.
  if (asked?.length === 0) return [];
  checkCount('topics', asked?.length ?? 0);
  const wanted = new Map(
    (asked ?? []).map(({ topic, partitions }) => [topic, new Set(partitions)]),
  );
  return logs
    .sizes(new Set(wanted.keys()))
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
