/**
 * During a rolling upgrade of a stream application, assigns partitions only to the instances with
 * the newest topology, so that no record bypasses newly added processors. Older instances stay in
 * the group, and take over if the newer ones leave. Other groups are not affected.
 */
import { topologyEpochOf } from '@relevo/domain/stream-topology';
import type { AssignorInput } from './assignor.ts';

export function withNewestTopologyMembers({ members, topics }: AssignorInput): AssignorInput {
  const newest = members.reduce((most, { id }) => Math.max(most, topologyEpochOf(id)), 0);
  return { members: members.filter(({ id }) => topologyEpochOf(id) === newest), topics };
}
