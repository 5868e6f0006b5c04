/**
 * Up to version 0.5, a cancellation with a misspelt name created that queue. Such a queue is
 * "stray": it will never finish a job, so it must hold back neither retention nor the names of jobs.
 *
 * A queue is stray only if all of these hold, so a real one with stopped workers never is:
 *
 * - It has exactly the two settings that such a cancellation stored. Creating a queue stores more.
 * - No worker has ever joined it. Its coordinator must say so; if that does not answer, the queue counts.
 * - Its topic has not come from a mirror or a backup, where its workers may have been.
 */
import { ignoreApiError } from '@relevo/base/errors';
import type { ClusterImage } from '@relevo/controller/image';
import type { GroupCoordinatorAccess } from '@relevo/node/coordinators/group-host';

const STRAY_SETTINGS = [
  ['share.auto.offset.reset', 'earliest'],
  ['share.isolation.level', 'read_committed'],
] as const;
const ANSWER_MS = 2_000;

export interface StrayQueueDeps {
  readonly image: () => ClusterImage;
  readonly groups: Pick<GroupCoordinatorAccess, 'call'>;
}

interface QueueInTopic {
  readonly group: string;
  readonly topic: string;
}

/** Returns the entries that do not belong to a stray queue. */
export async function withoutStrayQueues<Entry extends QueueInTopic>(
  { image, groups }: StrayQueueDeps,
  entries: readonly Entry[],
): Promise<readonly Entry[]> {
  const suspects = entries.filter((entry) => looksStray(image(), entry));
  if (suspects.length === 0) return entries;
  const neverJoined = new Set<string>();
  const asking = [...new Set(suspects.map(({ group }) => group))].map(async (group) => {
    const found = await groups
      .call('describeShareGroup', { group }, { deadlineMs: ANSWER_MS })
      .catch(ignoreApiError);
    // A member that has joined and left has raised the epoch above 1.
    if (found?.members.length === 0 && found.epoch <= 1) neverJoined.add(group);
  });
  await Promise.all(asking);
  return entries.filter((entry) => !neverJoined.has(entry.group) || !looksStray(image(), entry));
}

function looksStray(image: ClusterImage, { group, topic: name }: QueueInTopic): boolean {
  const settings = image.groupSettings.get(group);
  const topic = image.topicsByName.get(name);
  return (
    settings?.size === STRAY_SETTINGS.length &&
    STRAY_SETTINGS.every(([setting, value]) => settings.get(setting) === value) &&
    topic !== undefined &&
    (topic.history.timeline?.ancestors.length ?? 0) === 0 &&
    !image.mirroredTopics.has(topic.id)
  );
}
