/**
 * Chooses the groups that give way when a broker's memory budget for groups is full. Whoever has
 * filled the budget should pay for it, so the choice narrows step by step:
 *
 *     1. the groups of the user who holds the most memory
 *     2. if names with one prefix hold over half of that, such as `cache-…`: those, and temporary groups
 *     3. those that are idle: temporary ones first, then Kafka's, then lasting ones
 *     4. of each kind, the longest idle first
 */
import { isRedrivePosition } from '@relevo/domain/redrive-position';
import type { TopicCommittedOffsets } from './committed-offsets.ts';
import type { GroupUsage } from './group-calls.ts';
import { OFFSET_NEVER_EXPIRES_MS } from './offset-codec.ts';
import type { OffsetRequestMembershipChecks } from './offset-rules.ts';
import type { TopicCatalog } from './topic-catalog.ts';

/** A group that has been idle for less than this may just be restarting. */
const IDLE_MIN_MS = 60_000;
const ORDER = { temporary: 0, kafka: 1, lasting: 2 } as const;

/**
 * Sums up a group's offsets. `idleBeforeMs` is the present time, or undefined if the group is in
 * use. A redrive's position stays, or finished jobs would run again. So do offsets in a mirrored
 * topic, which the mirror would only copy once more.
 */
export function usageOfOffsets(
  group: string,
  byTopic: ReadonlyMap<string, TopicCommittedOffsets>,
  deps: { readonly topics: TopicCatalog; readonly rules: OffsetRequestMembershipChecks },
  idleBeforeMs: number | undefined,
): GroupUsage {
  let user: string | undefined;
  let lifetime: GroupUsage['lifetime'] = 'temporary';
  let bytes = 0;
  let usedMs = 0;
  for (const offsets of byTopic.values()) {
    user ||= offsets.user;
    bytes += offsets.bytes + group.length;
    if (!offsets.isTemporary && lifetime === 'temporary') lifetime = 'kafka';
    if (deps.topics.isMirrored?.(offsets.topicId) === true) usedMs = Infinity;
    for (const partition of offsets.partitions()) {
      const { committedMs = 0, expiresMs, metadata = '' } = offsets.get(partition) ?? {};
      if (expiresMs === OFFSET_NEVER_EXPIRES_MS) lifetime = 'lasting';
      if (isRedrivePosition(group, metadata)) usedMs = Infinity;
      usedMs = Math.max(usedMs, committedMs, deps.rules.stoppedMs(offsets.topicId, partition));
    }
  }
  const isIdle = idleBeforeMs !== undefined && idleBeforeMs - usedMs >= IDLE_MIN_MS;
  return { group, user, lifetime, bytes, idleSinceMs: isIdle ? usedMs : undefined };
}

/**
 * Returns groups that hold about `wantedBytes`, and at least one. Returns none if even all that
 * could go hold less than `excessBytes`, because their offsets would be lost for nothing.
 */
export function chooseEvictions<Usage extends GroupUsage>(
  all: readonly Usage[],
  { excessBytes, wantedBytes }: { readonly excessBytes: number; readonly wantedBytes: number },
): Usage[] {
  const ofUser = largest(all, ({ user }) => user);
  const ofPrefix = largest(ofUser, ({ group }) => /^\p{L}*/u.exec(group)?.[0]);
  const suspects = new Set(2 * bytesOf(ofPrefix) > bytesOf(ofUser) ? ofPrefix : ofUser);
  const idle = ofUser.filter(
    (usage) =>
      usage.idleSinceMs !== undefined && (usage.lifetime === 'temporary' || suspects.has(usage)),
  );
  if (bytesOf(idle) <= excessBytes) return [];
  idle.sort(
    (a, b) => ORDER[a.lifetime] - ORDER[b.lifetime] || (a.idleSinceMs ?? 0) - (b.idleSinceMs ?? 0),
  );
  let freed = 0;
  const last = idle.findIndex(({ bytes }) => (freed += bytes) >= wantedBytes);
  return last < 0 ? idle : idle.slice(0, last + 1);
}

/** Returns the groups with the key that holds the most memory. */
function largest<Usage extends GroupUsage>(
  all: readonly Usage[],
  keyOf: (usage: Usage) => string | undefined,
): readonly Usage[] {
  let found: readonly Usage[] = [];
  let most = 0;
  for (const some of Map.groupBy(all, keyOf).values()) {
    const bytes = bytesOf(some);
    if (bytes > most) [found, most] = [some, bytes];
  }
  return found;
}

const bytesOf = (some: readonly GroupUsage[]): number =>
  some.reduce((sum, { bytes }) => sum + bytes, 0);
