/**
 * Decides what a replica does after a recovery has truncated its log, or after an in-sync follower
 * has turned out to have more records (`Partition.giveWayTo`). It may lack synced records,
 * because a disk that loses sectors looks the same as a power cut. Other members of the last
 * in-sync set may have those records, and must not truncate to this replica.
 *
 *     not in the ISR or ELR, or alone in them     continues: nobody is known to have more, or it catches up anyway
 *     another leads and has not answered          follows and waits for the answer: the leader's log may be damaged
 *     it lacks what that leader has committed     leaves the sets, catches up and joins again
 *     it lacks only uncommitted records           keeps its place and copies them: the leader may still lose its disk
 *     it has copied them                          continues
 *     another member is known to have more        holds back
 *     another member is known to have less        continues: only one of the two disks can have lost synced records
 *     it holds back, all others are offline       reports itself available (`leaves`); the controller keeps it in the sets
 *     it leads, all others are offline            continues
 *     otherwise                                   holds back: reports itself offline, but stays in the sets
 *     otherwise, with unclean elections allowed   leaves the sets, and may be elected uncleanly
 *
 * The controller's side is in its `partition-commands.ts`. If all brokers lose power, every log may
 * have been truncated. Then the last replica that comes back leads.
 */
import { NO_BROKER } from '@relevo/base/ids';
import type { BrokerId } from '@relevo/base/ids';
import { isMutated } from '@relevo/base/mutations';
import type { FollowerProgress } from '@relevo/broker/follower-replica';
import type { PartitionImage } from '@relevo/controller/image';

export type CutStep = 'continues' | 'holdsBack' | 'leaves' | 'waits';

export interface CutReplica {
  readonly localId: BrokerId;
  /** As a follower of the leader in the image. */
  readonly progress: FollowerProgress;
  /** unclean.leader.election.enable. */
  readonly uncleanAllowed: boolean;
  /** A member of the in-sync set that has more records than this replica. */
  readonly longer?: BrokerId | undefined;
  /** A member that has stopped leading because this replica has more records. */
  readonly shorter?: BrokerId | undefined;
}

const STEPS_OF_FOLLOWER: Readonly<Record<FollowerProgress, CutStep>> = {
  unanswered: 'waits',
  lacking: 'leaves',
  copying: 'waits',
  caughtUp: 'continues',
};

export function stepOfCut(
  { isr, elr, offline, leader }: PartitionImage,
  { localId, progress, uncleanAllowed, longer, shorter }: CutReplica,
): CutStep {
  const members = [...isr, ...elr];
  const others = members.filter((id) => id !== localId);
  if (others.length === members.length || others.length === 0) return 'continues';
  if (leader !== localId && leader !== NO_BROKER) {
    if (isMutated('cut-follower-leaves') && progress !== 'unanswered') return 'leaves';
    return STEPS_OF_FOLLOWER[progress];
  }
  const isHeldBack = offline.includes(localId);
  const isShorter = longer !== undefined && others.includes(longer);
  if (!isShorter && shorter !== undefined && others.includes(shorter)) return 'continues';
  if (!isShorter && others.every((id) => offline.includes(id))) {
    if (isHeldBack) return 'leaves';
    return leader === localId ? 'continues' : 'waits';
  }
  if (uncleanAllowed) return 'leaves';
  return isHeldBack ? 'waits' : 'holdsBack';
}
