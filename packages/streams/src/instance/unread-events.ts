/** Looks for events that wait in an application's repartition topics. */
import { RelevoError } from '@relevo/client';
import type { Admin, Relevo } from '@relevo/client';
import { decodeRepartitionMessage } from '../task/repartition-format.ts';

export type GroupMembersAndOffsets = Pick<
  Awaited<ReturnType<Admin['describeGroup']>>,
  'members' | 'partitions'
>;
export type EndOffsets = Awaited<ReturnType<Admin['listOffsets']>>;

/** Describes the group of an application. It is empty if no instance has joined it yet. */
export const describeApplicationGroup = (
  admin: Admin,
  id: string,
): Promise<GroupMembersAndOffsets> =>
  admin.describeGroup(id).catch((error: unknown) => {
    if (!(error instanceof RelevoError) || error.code !== 'GROUP_ID_NOT_FOUND') throw error;
    return { members: [], partitions: [] };
  });

/** Whether the topic has an event between the group's committed offsets and `ends`. */
export async function hasEventsAfterCommittedOffsets(
  relevo: Relevo,
  group: GroupMembersAndOffsets,
  topic: string,
  ends: EndOffsets,
): Promise<boolean> {
  const partitions = ends.flatMap(({ partition, offset: until }) => {
    const { offset = 0 } =
      group.partitions.find((each) => each.topic === topic && each.partition === partition) ?? {};
    return offset < until ? { topic, partition, until, from: { offset } } : [];
  });
  if (partitions.length === 0) return false;
  for await (const { value } of relevo.consumer({ partitions }))
    if (decodeRepartitionMessage(String(value))?.kind !== 'announcement') return true;
  return false;
}
