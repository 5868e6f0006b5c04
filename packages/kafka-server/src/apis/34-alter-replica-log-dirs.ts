/**
 * AlterReplicaLogDirs. A broker has one log directory, so there is nothing to move. The API is
 * served because the rollback plans that `kafka-reassign-partitions` prints name that directory.
 */
import type { AlterReplicaLogDirsRequest } from '@relevo/kafka-protocol/gen/alter-replica-log-dirs-request';
import { alterReplicaLogDirsResponse } from '@relevo/kafka-protocol/gen/alter-replica-log-dirs-response';
import type { AlterReplicaLogDirsResponse } from '@relevo/kafka-protocol/gen/alter-replica-log-dirs-response';
import { AlterReplicaLogDirsApi } from '@relevo/kafka-protocol/gen/apis';
import type { KafkaApiHandlerDeps } from '../api-deps.ts';
import { defineKafkaApi } from '../api.ts';
import type { KafkaApi } from '../api.ts';

/** After this error, `kafka-reassign-partitions` retries until the replica has been created. */
const REPLICA_NOT_AVAILABLE = 9;
const LOG_DIR_NOT_FOUND = 57;

export const kafkaAlterReplicaLogDirsApi = (deps: KafkaApiHandlerDeps): KafkaApi =>
  defineKafkaApi(deps, {
    ...AlterReplicaLogDirsApi,
    handle: (request, { caller }) => {
      const { directory, topics } = deps.logs.describe(caller, [], 'alterCluster');
      const here = new Set(
        topics.flatMap(({ topic, partitions }) =>
          partitions.map(({ partition }) => `${topic} ${partition}`),
        ),
      );
      return responseOf(request, (path, topic, partition) => {
        if (path !== directory) return LOG_DIR_NOT_FOUND;
        return here.has(`${topic} ${partition}`) ? 0 : REPLICA_NOT_AVAILABLE;
      });
    },
    refuse: ({ errorCode }, request) => responseOf(request, () => errorCode),
  });

const responseOf = (
  { dirs }: AlterReplicaLogDirsRequest,
  errorOf: (path: string, topic: string, partition: number) => number,
): AlterReplicaLogDirsResponse =>
  alterReplicaLogDirsResponse({
    results: dirs.flatMap(({ path, topics }) =>
      topics.map(({ name, partitions }) => ({
        topicName: name,
        partitions: partitions.map((partitionIndex) => ({
          partitionIndex,
          errorCode: errorOf(path, name, partitionIndex),
        })),
      })),
    ),
  });
