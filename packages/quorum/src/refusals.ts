import { ApiError } from '@relevo/base/errors';
import type { QuorumStatus } from './quorum-types.ts';

/** Why the Raft core does not accept a call now. */
export type RaftRefusal = 'notLeader' | 'tooLarge' | 'busy' | 'transferring';

export function raftRefusalError(
  reason: RaftRefusal,
  { leaderId, leaderAddress }: QuorumStatus,
): ApiError {
  switch (reason) {
    case 'notLeader': {
      const where = leaderId === undefined ? 'none is known' : `${leaderId} at ${leaderAddress}`;
      const message = `this node is not the leader of the quorum (${where})`;
      return new ApiError('NOT_CONTROLLER', message);
    }
    case 'transferring':
      return new ApiError('NOT_CONTROLLER', 'leadership of the quorum is being handed over');
    case 'tooLarge':
      return new ApiError('MESSAGE_TOO_LARGE', 'the entry is larger than the quorum allows');
    case 'busy':
      return new ApiError('THROTTLED', 'too many entries are waiting for a majority; retry');
  }
}
