import type { JoinGroup, JoinGroupAnswer, SyncGroupAnswer } from './classic-calls.ts';
import type { ClassicGroup, ClassicMember } from './classic-group.ts';

/** Copies a JoinGroup request's protocol metadata, so that storing it does not keep the whole request in memory. */
export const copyJoinGroupProtocols = ({ protocols }: JoinGroup): JoinGroup['protocols'] =>
  protocols.map(({ name, metadata }) => ({ name, metadata: metadata.slice() }));

export const joinGroupAnswerOf = (group: ClassicGroup, memberId: string): JoinGroupAnswer => ({
  mustJoinAgain: false,
  memberId,
  generation: group.generation,
  protocolType: group.protocolType,
  protocol: group.protocol,
  leaderId: group.leaderId ?? '',
  skipAssignment: false,
  members:
    group.leaderId === memberId
      ? [...group.members.values()].map((member) => ({
          memberId: member.id,
          instanceId: member.instanceId,
          metadata: group.metadataOf(member),
        }))
      : [],
});

export const syncGroupAnswerOf = (
  { protocolType, protocol }: ClassicGroup,
  { assignment }: ClassicMember,
): SyncGroupAnswer => ({ protocolType, protocol, assignment });

/** Returns the name of a member for messages: its instance id if it is static, else its member id. */
export const memberLabelOf = (member: {
  readonly instanceId: string | undefined;
  readonly id?: string;
  readonly memberId?: string;
}): string => member.instanceId ?? member.id ?? member.memberId ?? '';
