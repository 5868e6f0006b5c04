/** Computes a group's new target assignment after its members, their subscriptions or the topics have changed. */
import { assert } from '@relevo/base/assert';
import { commitsForAddedPartitions } from './added-partitions.ts';
import type { AddedPartitionsDeps } from './added-partitions.ts';
import type { AssignorMember } from './assignors/assignor.ts';
import { ASSIGNORS, DEFAULT_ASSIGNOR } from './assignors/known-assignors.ts';
import type { GroupMember } from './consumer-group.ts';
import type { ConsumerGroupDraft } from './consumer-group-draft.ts';
import type { NewPartitionOwners, PartitionsByTopicId } from './partitions.ts';
import { NO_PARTITIONS, countPartitions } from './partitions.ts';
import type { RebalanceTracker } from './rebalance-tracker.ts';
import type { CatalogTopic } from './topic-catalog.ts';

export function rebalance(
  change: ConsumerGroupDraft,
  reason: string,
  deps: AddedPartitionsDeps,
  watch: RebalanceTracker,
): void {
  const { topics } = deps;
  const members = inStableOrder(change.members());
  const read = new Map<string, CatalogTopic>();
  const assignorMembers: AssignorMember[] = members.map((member) => {
    const topicIds = new Set<string>();
    for (const name of change.topicsOf(member)) {
      const topic = topics.find(name);
      if (topic === undefined) continue;
      read.set(topic.topicId, topic);
      topicIds.add(topic.topicId);
    }
    const { id, facts } = member;
    return { id, rack: facts.rack, topics: topicIds, previous: change.target(id) };
  });

  const assign = ASSIGNORS.get(preferredAssignor(members));
  assert(assign !== undefined, 'members only have known assignors');
  const targets = assign({ members: assignorMembers, topics: read });
  change.epoch++;
  change.targetEpoch = change.epoch;
  change.topicsHash = hashSubscribedTopics(
    read.values(),
    unauthorizedPatternTopicsByMember(change, read.values()),
  );

  const moved = movesTo(targets, change);
  for (const { id } of members) change.setTarget(id, targets.get(id) ?? NO_PARTITIONS);
  for (const outdated of change.before.history.outdatedBy(change.epoch, moved, read)) {
    change.setRebalance(outdated, undefined);
  }
  change.setRebalance(change.epoch, {
    epoch: change.epoch,
    startedMs: change.now.wallMs,
    tookMs: undefined,
    reason,
    waits: [],
    movedPartitions: countPartitions(moved),
    moves: new Map(
      [...moved].map(([topicId, numbers]) => [
        topicId,
        new Map([...numbers.keys()].map((partition) => [partition, 0])),
      ]),
    ),
  });
  change.offsets.push(...commitsForAddedPartitions(change, moved, deps));
  watch.started(change, moved);
}

/** Sorts members by instance id or member id, so that a restarted static member keeps its position. */
const inStableOrder = (members: Iterable<GroupMember>): GroupMember[] =>
  [...members]
    .map((member) => ({ member, name: member.facts.instanceId ?? member.id }))
    .toSorted((a, b) => (a.name < b.name ? -1 : 1))
    .map(({ member }) => member);

/** Returns the assignor that most members ask for, or the default. */
export function preferredAssignor(members: Iterable<GroupMember>): string {
  const votes = new Map<string, number>();
  for (const { facts } of members) {
    if (facts.assignor === undefined || !ASSIGNORS.has(facts.assignor)) continue;
    votes.set(facts.assignor, (votes.get(facts.assignor) ?? 0) + 1);
  }
  const [preferred] = [...votes].toSorted(([a, x], [b, y]) => y - x || (a < b ? -1 : 1));
  return preferred?.[0] ?? DEFAULT_ASSIGNOR;
}

function movesTo(
  targets: ReadonlyMap<string, PartitionsByTopicId>,
  change: ConsumerGroupDraft,
): NewPartitionOwners {
  const moves = new Map<string, Map<number, string | undefined>>();
  const addMissing = (
    from: PartitionsByTopicId,
    to: PartitionsByTopicId,
    owner: string | undefined,
  ): void => {
    for (const [topicId, numbers] of from) {
      const others = to.get(topicId);
      for (const partition of numbers) {
        if (others?.has(partition) === true) continue;
        const topic = moves.get(topicId);
        if (topic === undefined) moves.set(topicId, new Map([[partition, owner]]));
        else topic.set(partition, owner);
      }
    }
  };
  // First mark revoked partitions as having no owner. The next loop sets the owner of reassigned
  // ones.
  for (const [memberId, before] of change.before.targets) {
    addMissing(before, targets.get(change.successorOf(memberId)) ?? NO_PARTITIONS, undefined);
  }
  for (const [memberId, target] of targets) addMissing(target, change.target(memberId), memberId);
  return moves;
}

/** Lists, for each member, the group's topics that match its pattern but that its ACLs do not let it describe. */
export function unauthorizedPatternTopicsByMember(
  change: ConsumerGroupDraft,
  read: Iterable<CatalogTopic>,
): string[] {
  const names = [...read].map(({ name }) => name).toSorted();
  return [...change.members()].flatMap((member) => {
    const matched = change.pattern(member.facts.subscription.topicPattern);
    if (matched === undefined) return [];
    const own = new Set(change.topicsOf(member));
    const hidden = names.filter((name) => !own.has(name) && matched.has(name));
    return hidden.length === 0 ? [] : `${member.facts.instanceId ?? member.id} ${hidden.join()}\n`;
  });
}

const HASH_PRIME = 0x0100_0193;

/** Hashes topic ids, partition counts and the topics that ACLs hide, to detect when a group must rebalance. */
export function hashSubscribedTopics(
  topics: Iterable<CatalogTopic>,
  hidden: readonly string[] = [],
): number {
  const texts = [...topics].map(({ topicId, partitionCount }) => `${topicId} ${partitionCount}\n`);
  let low = 0x811c_9dc5;
  let high = 0x9747_b28c;
  for (const text of texts.concat(hidden).toSorted()) {
    for (let i = 0; i < text.length; i++) {
      low = Math.imul(low ^ text.charCodeAt(i), HASH_PRIME);
      high = Math.imul(high ^ (text.charCodeAt(i) + i), HASH_PRIME);
    }
  }
  return (high & 0x1f_ffff) * 2 ** 32 + (low >>> 0);
}
