/**
 * AddRaftVoter (KIP-853): makes an observer a voter of the controller quorum. The node has already
 * told the quorum its address, so `listeners` are not used.
 */
import { addRaftVoterResponse } from '@relevo/kafka-protocol/gen/add-raft-voter-response';
import { AddRaftVoterApi } from '@relevo/kafka-protocol/gen/apis';
import type { KafkaApiHandlerDeps } from '../api-deps.ts';
import { defineKafkaApi } from '../api.ts';
import type { KafkaApi } from '../api.ts';

export const kafkaAddRaftVoterApi = (deps: KafkaApiHandlerDeps): KafkaApi =>
  defineKafkaApi(deps, {
    ...AddRaftVoterApi,
    handle: async ({ clusterId, voterId, voterDirectoryId }, { caller }) => {
      const voter = { nodeId: voterId, directoryId: voterDirectoryId };
      await deps.admin.addVoter(caller, { ...voter, clusterId: clusterId ?? undefined });
      return addRaftVoterResponse();
    },
    refuse: (error) => addRaftVoterResponse(error),
  });
