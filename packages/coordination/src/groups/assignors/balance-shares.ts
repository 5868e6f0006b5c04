/**
 * Balances members with different subscriptions. While member A has at least two partitions more
 * than member B, A gives one to B. If B reads none of A's topics, A gives one to some member C, and
 * C gives another to B. Each round makes the counts more equal, so the loop ends.
 */
import type { AssignorMemberPartitions } from './share.ts';

export function balanceMemberAssignments(shares: readonly AssignorMemberPartitions[]): void {
  const readers = new Map<string, AssignorMemberPartitions[]>();
  for (const share of shares) {
    for (const topicId of share.member.topics) {
      readers.getOrInsert(topicId, []).push(share);
    }
  }
  const poorestFirst = [...shares];
  let isLevel = false;
  while (!isLevel) {
    poorestFirst.sort((a, b) => a.count - b.count);
    const most = poorestFirst.at(-1)?.count ?? 0;
    isLevel = true;
    /**
     * Remembers, by subscription, the partition count of a member that could not get another
     * partition. Members with the same subscription and at least that count would fail too.
     */
    const hopeless = new Map<string, number>();
    for (const share of poorestFirst) {
      if (share.count + 2 > most) break;
      const topics = [...share.member.topics].toSorted().join();
      if (share.count >= (hopeless.get(topics) ?? Infinity)) continue;
      if (takeOne(share, readers)) {
        isLevel = false;
        break;
      }
      hopeless.set(topics, share.count);
    }
  }
}

/** One link in a chain of transfers: a member hands a partition of this topic to `to`. */
interface Step {
  readonly topicId: string;
  readonly to: AssignorMemberPartitions;
}

/**
 * Moves a partition to the member `poor` from a member that has at least two more, if necessary
 * through a chain of other members. Prefers the shortest chain, then the most loaded donor.
 */
function takeOne(
  poor: AssignorMemberPartitions,
  readers: ReadonlyMap<string, readonly AssignorMemberPartitions[]>,
): boolean {
  const steps = new Map<AssignorMemberPartitions, Step>();
  const searched = new Set<string>();
  let frontier: AssignorMemberPartitions[] = [poor];
  while (frontier.length > 0) {
    const next: AssignorMemberPartitions[] = [];
    let richest: AssignorMemberPartitions | undefined;
    for (const to of frontier) {
      for (const topicId of to.member.topics) {
        if (searched.has(topicId)) continue;
        searched.add(topicId);
        for (const from of readers.get(topicId) ?? []) {
          if (from === poor || steps.has(from) || !from.partitions.has(topicId)) continue;
          steps.set(from, { topicId, to });
          next.push(from);
          if (from.count >= poor.count + 2 && from.count > (richest?.count ?? 0)) richest = from;
        }
      }
    }
    if (richest !== undefined) {
      passOn(richest, steps);
      return true;
    }
    frontier = next;
  }
  return false;
}

function passOn(
  richest: AssignorMemberPartitions,
  steps: ReadonlyMap<AssignorMemberPartitions, Step>,
): void {
  let from = richest;
  for (let step = steps.get(from); step !== undefined; step = steps.get(from)) {
    const partition = [...(from.partitions.get(step.topicId) ?? [])].at(-1);
    if (partition === undefined) return;
    const place = { topicId: step.topicId, partition };
    from.remove(place);
    step.to.add(place);
    from = step.to;
  }
}
