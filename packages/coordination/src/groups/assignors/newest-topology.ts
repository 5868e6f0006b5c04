/**
 * During an upgrade of a stream application, assigns partitions only to the instances with the
 * newest topology. Older instances would consume records without running the added processors. They
 * stay in the group, and take over if the newer ones leave. Other kinds of groups are not affected.
 */
import { topologyEpochOf } from '@relevo/domain/stream-topology';
import type { AssignorInput } from './assignor.ts';

export function withNewestTopology({ members, topics }: AssignorInput): AssignorInput {
  const newest = members.reduce((most, { id }) => Math.max(most, topologyEpochOf(id)), 0);
  return { members: members.filter(({ id }) => topologyEpochOf(id) === newest), topics };
}
