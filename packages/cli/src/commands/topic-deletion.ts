/** The actions of `relevo topic` that delete topics and undo that. */
import { RelevoError } from '@relevo/client';
import type { CommandContext } from '../context.ts';
import { table } from '../output.ts';
import { plural } from '../units.ts';

const HINT_TIMEOUT_MS = 3000;

export async function deleteTopics(
  context: CommandContext,
  topics: readonly string[],
  { purge = false }: { readonly purge?: boolean },
): Promise<void> {
  const { admin } = await context.connect();
  for (const topic of topics) {
    await admin.deleteTopic(topic, { purge });
    context.out.result({ topic, deleted: true }, () => `deleted topic ${topic}`);
  }
  // The topics are deleted, so an old or slow broker costs only the hint.
  const kept = await admin
    .listDeletedTopics({ timeoutMs: HINT_TIMEOUT_MS })
    .catch((error: unknown) => {
      if (error instanceof RelevoError) return [];
      throw error;
    });
  for (const topic of topics) {
    const last = kept.findLast((each) => each.topic === topic);
    if (last === undefined) continue;
    context.out.note(
      purge
        ? `an earlier topic of this name is still kept; erase it with: relevo topic purge ${topic}`
        : `undo until ${timeText(last.expiresMs)} with: relevo topic restore ${topic}`,
    );
  }
}

export async function listDeletedTopics(context: CommandContext): Promise<void> {
  const { admin } = await context.connect();
  const topics = await admin.listDeletedTopics();
  const rows = topics.map((each) => [
    each.topic,
    each.topicId,
    each.partitions,
    timeText(each.deletedMs),
    timeText(each.expiresMs),
  ]);
  context.out.result(topics, () =>
    rows.length === 0
      ? 'no deleted topics are kept'
      : table(['topic', 'id', 'partitions', 'deleted', 'kept until'], rows, context.out.style),
  );
}

export async function restoreTopic(
  context: CommandContext,
  topic: string,
  { as, id }: { readonly as?: string; readonly id?: string },
): Promise<void> {
  const { admin } = await context.connect();
  const restored = await admin.restoreTopic(topic, { as, topicId: id });
  context.out.result(
    { ...restored, restored: true },
    () =>
      `restored topic ${topic}${as === undefined ? '' : ` as ${as}`}: ${plural(restored.partitions, 'partition')}`,
  );
}

export async function purgeTopic(
  context: CommandContext,
  topic: string,
  { id }: { readonly id?: string },
): Promise<void> {
  const { admin } = await context.connect();
  await admin.purgeTopic(topic, { topicId: id });
  context.out.result({ topic, purged: true }, () => `purged deleted topic ${topic}`);
}

const timeText = (ms: number): string => `${new Date(ms).toISOString().slice(0, 19)}Z`;
