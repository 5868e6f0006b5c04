import { ApiError } from '@relevo/base/errors';
import { SILENT_LOGGER } from '@relevo/base/ports';
import type { ElectLeadersResponse } from '@relevo/kafka-protocol/gen/elect-leaders-response';
import { kafkaElectLeadersApi } from '#compiled/apis/43-elect-leaders';
import { kafkaErrorCode } from '#compiled/error-numbers';
import { expect, test } from 'vitest';
import { ask } from './group-world.ts';

test('a refused election has a small response, whatever name and partitions the client sends', async () => {
  const api = kafkaElectLeadersApi({
    logger: SILENT_LOGGER,
    timers: { soon: () => undefined, after: () => ({ cancel: () => undefined }) },
    admin: {
      electPreferredLeaders: (_, topic) =>
        Promise.reject(new ApiError('UNKNOWN_TOPIC_OR_PARTITION', `there is no topic "${topic}"`)),
    },
  });
  const elect = async (count: number): Promise<ElectLeadersResponse['replicaElectionResults']> => {
    const partitions = Array.from({ length: count }, (_, partition) => partition);
    const topicPartitions = [{ topic: 'x'.repeat(30_000), partitions }];
    const request = { electionType: 0, topicPartitions, timeoutMs: 0 };
    const response = await ask<ElectLeadersResponse>(api, 2, request);
    return response.replicaElectionResults;
  };
  const [few] = await elect(2);
  expect(few?.partitionResult).toHaveLength(2);
  for (const { errorMessage } of few?.partitionResult ?? []) {
    expect(errorMessage?.length).toBeLessThan(1100);
  }
  const [many] = await elect(20_001);
  expect(many?.partitionResult[0]?.errorCode).toBe(kafkaErrorCode('INVALID_REQUEST'));
});
