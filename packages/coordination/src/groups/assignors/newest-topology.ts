/**
 * While instances of a stream application have different topologies, only those with the newest get partitions. The others
 * would consume records without feeding the new steps. They stay in the group, and take over if the newer ones leave.
 * In every other group, all members have the epoch 0.
 */
import { topologyEpochOf } from '@relevo/domain/stream-topology';
import type { AssignorInput } from './assignor.ts';

export function withNewestTopology({ members, topics }: AssignorInput): AssignorInput {
  const newest = members.reduce((most, { id }) => Math.max(most, topologyEpochOf(id)), 0);
  return { members: members.filter(({ id }) => topologyEpochOf(id) === newest), topics };
}
