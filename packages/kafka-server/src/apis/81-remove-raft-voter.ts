/** RemoveRaftVoter (KIP-853): removes a voter from the controller quorum. */
import { RemoveRaftVoterApi } from '@relevo/kafka-protocol/gen/apis';
import { removeRaftVoterResponse } from '@relevo/kafka-protocol/gen/remove-raft-voter-response';
import type { KafkaApiHandlerDeps } from '../api-deps.ts';
import { defineKafkaApi } from '../api.ts';
import type { KafkaApi } from '../api.ts';

export const kafkaRemoveRaftVoterApi = (deps: KafkaApiHandlerDeps): KafkaApi =>
  defineKafkaApi(deps, {
    ...RemoveRaftVoterApi,
    handle: async ({ clusterId, voterId, voterDirectoryId }, { caller }) => {
      const voter = { nodeId: voterId, directoryId: voterDirectoryId };
      await deps.admin.removeVoter(caller, { ...voter, clusterId: clusterId ?? undefined });
      return removeRaftVoterResponse();
    },
    refuse: (error) => removeRaftVoterResponse(error),
  });
