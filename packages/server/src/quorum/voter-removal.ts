/**
 * Removes a voter for good, at an operator's request (KIP-853). The voter must be stopped first. So the request cannot
 * take a working voter from the majority, and the voter is not added again at once (`voter-replacement.ts`).
 */
import { ApiError } from '@relevo/base/errors';
import type { BrokerId } from '@relevo/base/ids';
import { findMember } from '@relevo/raft/configuration';
import type { RaftDriver } from './raft-driver.ts';
import { SILENT_MS } from './voter-replacement.ts';

/**
 * Also removes a learner. Confirm the leadership first.
 * Rejects with VOTER_NOT_FOUND, with INVALID_REQUEST if the voter runs or is one of the last two, or with NOT_CONTROLLER.
 */
export async function removeVoter(quorum: RaftDriver, id: BrokerId): Promise<void> {
  const { configuration, peers, nodeId, isChangePending } = quorum.status();
  if (isChangePending) {
    throw new ApiError('NOT_CONTROLLER', 'another change of the voters is not committed yet');
  }
  const found = findMember(configuration, id);
  if (found === undefined) {
    const voters = configuration.voters.map((voter) => voter.id).join(', ');
    throw new ApiError('VOTER_NOT_FOUND', `node ${id} is not a voter (voters: ${voters})`);
  }
  if (found.voter && configuration.voters.length <= 2) {
    throw new ApiError(
      'INVALID_REQUEST',
      `voter ${id} cannot be removed: the quorum has no majority while it is stopped. Add voters first, so that there are at least three`,
    );
  }
  const peer = peers.find((each) => each.id === id);
  if (id === nodeId || (peer?.responsive === true && peer.silentForMs < SILENT_MS)) {
    throw new ApiError(
      'INVALID_REQUEST',
      `voter ${id} is running at ${found.member.address}: stop it first, or restart it without the role controller`,
    );
  }
  await quorum.changeMembership({ kind: 'remove', id });
}
