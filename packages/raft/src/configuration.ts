/**
 * The members of the quorum: voters and learners, each with node id, directory id and address. A
 * node id appears only once, so a voter with a wiped disk must be removed before its new disk is
 * added. A change adds or removes at most one voter: then every majority of the old voters overlaps
 * every majority of the new ones (thesis, 4.1).
 */
import { assert, unreachable } from '@relevo/base/assert';
import { utf8Decode, utf8Encode } from '@relevo/base/bytes';
import { brokerId, uuid, type BrokerId } from '@relevo/base/ids';
import { RAFT_MEMBERS_MAX } from './limits.ts';
import type { Relocation } from './relocations.ts';
import { UNKNOWN_DIRECTORY_ID, type DirectoryId, type ReplicaKey } from './replica-key.ts';

export interface RaftMember extends ReplicaKey {
  /** `host:port`. Only the networking code uses it, not the Raft algorithm. */
  readonly address: string;
}

/** The members of the Raft quorum. `voters` and `learners` are each sorted by node id. */
export interface RaftConfiguration {
  readonly voters: readonly RaftMember[];
  /** Learners receive the log and answer vote requests, but do not count for majorities and cannot be elected. */
  readonly learners: readonly RaftMember[];
  /** Planned changes to the set of voters. Absent if there are none. */
  readonly intents?: PlannedVoterChanges;
  /** The addresses that members have left. The Raft algorithm only stores them. Absent if there are none. */
  readonly relocations?: readonly Relocation[];
}

/**
 * Planned changes to the set of voters. The Raft algorithm only stores them; its caller acts on
 * them. They are replicated with the member list, so a new leader can finish a multi-step change.
 */
export interface PlannedVoterChanges {
  /** The nodes that were removed from the voters on request. */
  readonly removed: readonly BrokerId[];
  /** Former voters whose disks are being replaced. They will be made voters again afterwards. */
  readonly returning: readonly BrokerId[];
  /** The ids of removed voters that still have to be replaced by promoting another node. Absent if empty. */
  readonly vacant?: readonly BrokerId[];
}

export const plannedVoterChangesOf = ({ intents }: RaftConfiguration): PlannedVoterChanges =>
  intents ?? { removed: [], returning: [] };

const withIntents = (
  { voters, learners }: RaftConfiguration,
  { removed, returning, vacant = [] }: PlannedVoterChanges,
): RaftConfiguration =>
  removed.length + returning.length + vacant.length === 0
    ? { voters, learners }
    : { voters, learners, intents: { removed, returning, ...(vacant.length > 0 && { vacant }) } };

export const withRelocations = (
  configuration: RaftConfiguration,
  relocations: readonly Relocation[] = [],
): RaftConfiguration =>
  relocations.length === 0 ? configuration : { ...configuration, relocations };

/**
 * A change to the quorum's members. `promote` makes a learner a voter, and `demote` does the
 * reverse. `update` sets the addresses or missing directory ids of any number of members.
 * `intents` and `relocations`, if given, replace the stored ones.
 */
export type MembershipChange = Pick<RaftConfiguration, 'intents' | 'relocations'> &
  (
    | { readonly kind: 'addLearner'; readonly member: RaftMember }
    | { readonly kind: 'promote'; readonly id: BrokerId }
    | { readonly kind: 'demote'; readonly id: BrokerId }
    | { readonly kind: 'remove'; readonly id: BrokerId }
    | { readonly kind: 'update'; readonly members: readonly RaftMember[] }
  );

export type RaftConfigurationChangeResult =
  | { readonly ok: true; readonly configuration: RaftConfiguration }
  | { readonly ok: false; readonly problem: string };

/** True if `actual` is the replica `expected`: same id, and same directory if that is known. */
export const matchesRaftReplicaKey = (expected: ReplicaKey, actual: ReplicaKey): boolean =>
  expected.id === actual.id &&
  (expected.directoryId === UNKNOWN_DIRECTORY_ID || expected.directoryId === actual.directoryId);

export const findRaftMember = (
  configuration: RaftConfiguration,
  id: BrokerId,
): { readonly member: RaftMember; readonly voter: boolean } | undefined => {
  const voter = configuration.voters.find((member) => member.id === id);
  if (voter !== undefined) return { member: voter, voter: true };
  const learner = configuration.learners.find((member) => member.id === id);
  return learner === undefined ? undefined : { member: learner, voter: false };
};

/** Returns the configuration with each member's address replaced by `addressOf(id)`, where that is defined. */
export function withRaftMemberAddresses(
  { voters, learners, ...rest }: RaftConfiguration,
  addressOf: (id: BrokerId) => string | undefined,
): RaftConfiguration {
  const moved = (member: RaftMember): RaftMember => ({
    ...member,
    address: addressOf(member.id) ?? member.address,
  });
  return { voters: voters.map(moved), learners: learners.map(moved), ...rest };
}

export const isVoter = (configuration: RaftConfiguration, key: ReplicaKey): boolean =>
  configuration.voters.some((voter) => matchesRaftReplicaKey(voter, key));

export const majoritySizeOf = (voters: readonly unknown[]): number =>
  Math.floor(voters.length / 2) + 1;

/** The highest value that a majority of the voters has reached; -Infinity without voters. */
export function highestValueReachedByMajority(
  configuration: RaftConfiguration,
  valueOf: (id: BrokerId) => number,
): number {
  const { voters } = configuration;
  const values = voters.map((voter) => valueOf(voter.id)).sort((a, b) => b - a);
  return values[majoritySizeOf(voters) - 1] ?? -Infinity;
}

/** Returns the new configuration, or a problem text for users. */
export function applyMembershipChange(
  before: RaftConfiguration,
  change: MembershipChange,
): RaftConfigurationChangeResult {
  const result = changeMembers(before, change);
  if (!result.ok) return result;
  const intents = change.intents ?? plannedVoterChangesOf(before);
  const relocations = change.relocations ?? before.relocations;
  const configuration = withRelocations(withIntents(result.configuration, intents), relocations);
  return { ok: true, configuration };
}

function changeMembers(
  before: RaftConfiguration,
  change: MembershipChange,
): RaftConfigurationChangeResult {
  switch (change.kind) {
    case 'addLearner':
      return addLearner(before, change.member);
    case 'promote':
      return promote(before, change.id);
    case 'demote':
      return demote(before, change.id);
    case 'remove':
      return remove(before, change.id);
    case 'update':
      return update(before, change.members);
    default:
      return unreachable(change, 'a membership change');
  }
}

const refused = (problem: string): RaftConfigurationChangeResult => ({ ok: false, problem });

function changed(
  before: RaftConfiguration,
  voters: readonly RaftMember[],
  learners: readonly RaftMember[],
): RaftConfigurationChangeResult {
  if (voters.length === 0) return refused('this would leave no voters; add another voter first');
  const configuration = makeRaftConfiguration(voters, learners);
  const difference =
    voterIdsMissing(before, configuration) + voterIdsMissing(configuration, before);
  assert(difference <= 1, 'a change adds or removes at most one voter', { difference });
  return { ok: true, configuration };
}

const voterIdsMissing = (from: RaftConfiguration, other: RaftConfiguration): number =>
  from.voters.filter(({ id }) => !other.voters.some((voter) => voter.id === id)).length;

function addLearner(before: RaftConfiguration, member: RaftMember): RaftConfigurationChangeResult {
  const present = findRaftMember(before, member.id);
  if (present !== undefined) {
    const what = present.voter ? 'voter' : 'learner';
    return refused(
      `node ${member.id} is already a ${what} with directory ${present.member.directoryId}; ` +
        'remove it first',
    );
  }
  if (member.directoryId === UNKNOWN_DIRECTORY_ID) {
    return refused(`the directory id of node ${member.id} is missing`);
  }
  if (before.voters.length + before.learners.length >= RAFT_MEMBERS_MAX) {
    return refused(`the quorum has ${RAFT_MEMBERS_MAX} members, which is the limit`);
  }
  return changed(before, before.voters, [...before.learners, member]);
}

function promote(before: RaftConfiguration, id: BrokerId): RaftConfigurationChangeResult {
  const learner = before.learners.find((member) => member.id === id);
  if (learner === undefined)
    return refused(`node ${id} is not a learner; add it as a learner first`);
  return changed(before, [...before.voters, learner], without(before.learners, id));
}

function demote(before: RaftConfiguration, id: BrokerId): RaftConfigurationChangeResult {
  const voter = before.voters.find((member) => member.id === id);
  if (voter === undefined) return refused(`node ${id} is not a voter`);
  return changed(before, without(before.voters, id), [...before.learners, voter]);
}

function remove(before: RaftConfiguration, id: BrokerId): RaftConfigurationChangeResult {
  if (findRaftMember(before, id) === undefined) return refused(`node ${id} is not a member`);
  return changed(before, without(before.voters, id), without(before.learners, id));
}

function update(
  before: RaftConfiguration,
  members: readonly RaftMember[],
): RaftConfigurationChangeResult {
  for (const member of members) {
    const present = findRaftMember(before, member.id)?.member;
    if (present === undefined) return refused(`node ${member.id} is not a member`);
    if (!matchesRaftReplicaKey(present, member)) {
      return refused(
        `node ${member.id} is a member with directory ${present.directoryId}, not ` +
          `${member.directoryId}; remove it first`,
      );
    }
  }
  const renewed = (list: readonly RaftMember[]): RaftMember[] =>
    list.map((old) => members.find((member) => member.id === old.id) ?? old);
  return changed(before, renewed(before.voters), renewed(before.learners));
}

const without = (members: readonly RaftMember[], id: BrokerId): RaftMember[] =>
  members.filter((member) => member.id !== id);

export function makeRaftConfiguration(
  voters: readonly RaftMember[],
  learners: readonly RaftMember[] = [],
): RaftConfiguration {
  const ids = new Set([...voters, ...learners].map((member) => member.id));
  assert(ids.size === voters.length + learners.length, 'each node is a member only once', {
    members: [...voters, ...learners].map((member) => member.id).join(' '),
  });
  const byId = (a: RaftMember, b: RaftMember): number => a.id - b.id;
  return { voters: [...voters].sort(byId), learners: [...learners].sort(byId) };
}

// --------------------------------------------------------------------------------------------- Bytes

/**
 * JSON, so that log dumps are readable: `{"voters":[{"id":1,"directoryId":"…","address":"…"}],…}`.
 */
export const encodeRaftConfiguration = (configuration: RaftConfiguration): Uint8Array =>
  utf8Encode(JSON.stringify(configuration));

/** Throws a RangeError or SyntaxError on invalid input. */
export function decodeRaftConfiguration(bytes: Uint8Array): RaftConfiguration {
  const parsed: unknown = JSON.parse(utf8Decode(bytes));
  const fields = fieldsOf(parsed);
  const voters = decodeRaftMembers(fields.voters);
  const learners = decodeRaftMembers(fields.learners);
  const ids = new Set([...voters, ...learners].map(({ id }) => id));
  if (ids.size < voters.length + learners.length) {
    throw new RangeError('a configuration entry has a duplicate member');
  }
  const { removed = [], returning = [], vacant = [] } = fieldsOf(fields.intents ?? {});
  const intents = {
    removed: decodeIds(removed),
    returning: decodeIds(returning),
    vacant: decodeIds(vacant),
  };
  const configuration = withIntents(makeRaftConfiguration(voters, learners), intents);
  return withRelocations(configuration, decodeRelocations(fields.relocations ?? []));
}

function decodeRelocations(value: unknown): Relocation[] {
  const invalid = 'a configuration entry has an invalid list of relocations';
  if (!Array.isArray(value)) throw new RangeError(invalid);
  return value.map((item: unknown) => {
    const { id, address, former, count } = fieldsOf(item);
    const hasFormer = Array.isArray(former) && former.every((one) => typeof one === 'string');
    if (!hasFormer || typeof address !== 'string') throw new RangeError(invalid);
    if (typeof id !== 'number' || typeof count !== 'number') throw new RangeError(invalid);
    return { id: brokerId(id), address, former, count };
  });
}

function decodeIds(value: unknown): BrokerId[] {
  if (Array.isArray(value) && value.every((id) => typeof id === 'number'))
    return value.map(brokerId);
  throw new RangeError('a configuration entry has an invalid list of node ids');
}

const fieldsOf = (value: unknown): Readonly<Record<string, unknown>> & ConfigurationFields => {
  if (typeof value !== 'object' || value === null) {
    throw new RangeError('a configuration entry has the wrong format: an object was expected');
  }
  return { ...value };
};

interface ConfigurationFields {
  readonly voters?: unknown;
  readonly learners?: unknown;
  readonly intents?: unknown;
  readonly relocations?: unknown;
  readonly former?: unknown;
  readonly count?: unknown;
  readonly removed?: unknown;
  readonly returning?: unknown;
  readonly vacant?: unknown;
  readonly id?: unknown;
  readonly directoryId?: unknown;
  readonly address?: unknown;
}

/** Validates parsed JSON. Throws a RangeError. */
export function decodeRaftMembers(value: unknown): RaftMember[] {
  if (!Array.isArray(value)) throw new RangeError('a configuration entry has no list of members');
  return value.map((item: unknown) => {
    const { id, directoryId, address } = fieldsOf(item);
    if (typeof id !== 'number' || typeof directoryId !== 'string' || typeof address !== 'string') {
      throw new RangeError('a member in a configuration entry has no id, directoryId or address');
    }
    return { id: brokerId(id), directoryId: parseDirectoryId(directoryId), address };
  });
}

/** Parses a data directory id, which is a UUID or, if unknown, empty. Throws a RangeError otherwise. */
export const parseDirectoryId = (text: string): DirectoryId =>
  text === UNKNOWN_DIRECTORY_ID ? UNKNOWN_DIRECTORY_ID : uuid(text);
