/** What a leader does when its disk, or those of its followers, have no room for more appends. */
import type { BrokerId } from '@relevo/base/ids';
import { HOW_TO_FREE_SPACE, lacksDiskSpace } from '@relevo/log/files/disk-space-reserve-guard';
import type { DiskFullness } from '@relevo/log/files/disk-space-reserve-guard';
import type { LeaderRole } from './leader-role.ts';
import type { Partition } from './partition.ts';

export interface DiskFullWriteBlockDeps {
  readonly localId: BrokerId;
  /** Returns whether a broker's disk is full. For other brokers, that is their last report to this leader. */
  readonly fullnessOf: (broker: BrokerId) => DiskFullness | undefined;
}

/**
 * Checks whether full disks block writes to the partition, and updates `role.shortage`. Returns
 * true if the leader should resign.
 */
export function updateDiskFullWriteBlock(
  { log, name }: Partition,
  role: LeaderRole,
  nowMs: number,
  { localId, fullnessOf }: DiskFullWriteBlockDeps,
): boolean {
  const { replica, shortage } = role;
  role.shortage = undefined;
  // The leader's disk counts as full only once an append has failed. If it resigned earlier, it
  // could stay in the ISR as a follower, be elected again, and resign over and over.
  if (!role.hasFullDisk && replica.hasEnoughInSync && shortage === undefined) return false;
  const full = replica.replicas.filter((id) =>
    lacksDiskSpace(fullnessOf(id), log.config.usesReserve),
  );
  role.hasFullDisk &&= full.includes(localId);
  const haveRoom = replica.satisfiesMinIsr(replica.isr.filter((id) => !full.includes(id)));
  // Uncommitted records count as stuck writes too. The ISR size is not enough to go by, because a
  // follower with a full disk briefly rejoins the ISR each time it retries.
  const isStuck = !replica.hasEnoughInSync || replica.highWatermark < replica.logEndOffset;
  const waitsForFollowers = isStuck && !haveRoom && full.some((id) => id !== localId);
  if (!role.hasFullDisk && !waitsForFollowers) return false;
  role.shortage = {
    sinceMs: shortage?.sinceMs ?? nowMs,
    message: `${name} cannot be written, because the disk is full on broker ${full.join(', ')}: ${HOW_TO_FREE_SPACE}`,
  };
  // Resign only if enough in-sync replicas have free disk space to accept writes. Otherwise a new
  // leader would not help, and each leader change interrupts consumers.
  return role.hasFullDisk && haveRoom;
}
