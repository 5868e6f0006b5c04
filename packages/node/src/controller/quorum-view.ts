import type { RaftMember } from '@relevo/raft/configuration';
import type { QuorumView, VoterDescription } from '../metadata/cluster-description.ts';
import type { RaftDriver } from '@relevo/quorum/raft-driver';

/** Describes the controller quorum for `DescribeCluster`. The result is empty if this node is not a controller. */
export function quorumView(quorum: RaftDriver | undefined): QuorumView {
  const status = quorum?.status();
  if (status === undefined)
    return { controllerId: -1, term: 0, committedIndex: 0, voters: [], observers: [] };
  const { configuration, peers, nodeId, leaderId, lastIndex } = status;
  const describe = ({ id, directoryId, address }: RaftMember): VoterDescription => {
    const peer = peers.find((candidate) => candidate.id === id);
    const isUs = id === nodeId;
    return {
      id,
      directoryId,
      address,
      matchIndex: isUs ? lastIndex : (peer?.matchIndex ?? 0),
      silentForMs: isUs ? 0 : Math.round(peer?.silentForMs ?? -1),
    };
  };
  return {
    controllerId: leaderId ?? -1,
    term: status.term,
    committedIndex: status.commitIndex,
    voters: configuration.voters.map(describe),
    observers: configuration.learners.map(describe),
    vacantVotes: configuration.intents?.vacant,
  };
}
