/** What the cluster knows about a stream application. */
import { escapeControlCharacters } from '@relevo/base/printable';
import { RelevoError } from '@relevo/client';
import type { Admin, DescribedGroup } from '@relevo/client';
import { STREAM_TOPOLOGY_TOPIC_SUFFIX, streamApplicationIds } from '@relevo/domain/stream-topology';
import type { StoredTopology } from '@relevo/domain/stream-topology';
import { CommandError } from '../exit-codes.ts';

const INTERNAL_TOPIC = /^([^.]+)\.(?:.+\.changelog|.+\.repartition|streams-inputs)$/;

/** Returns a `catch` handler that swallows errors with this code, and rethrows all others. */
export const ignoreErrorCode =
  (code: RelevoError['code']) =>
  (error: unknown): undefined => {
    if (!(error instanceof RelevoError && error.code === code)) throw error;
  };

export const topicNames = async (admin: Admin): Promise<string[]> =>
  (await admin.listTopics()).map(({ topic }) => topic).toSorted();

/** Describes the application's group. Undefined if no instance has joined yet, or the group was deleted. */
export const describeStreamsAppGroup = (
  admin: Admin,
  id: string,
): Promise<DescribedGroup | undefined> =>
  admin.describeGroup(id).catch(ignoreErrorCode('GROUP_ID_NOT_FOUND'));

export function checkStreamsAppExists(id: string, topics: readonly string[]): void {
  const ids = streamApplicationIds(topics);
  if (ids.includes(id)) return;
  const known = ids.join(', ') || 'none';
  throw new CommandError(
    escapeControlCharacters(
      `there is no stream application "${id}", or you may not see its topic "${id}${STREAM_TOPOLOGY_TOPIC_SUFFIX}"; applications: ${known}`,
    ),
  );
}

/**
 * Returns a stream application's internal topics as `own`. Topics that are named like internal
 * ones, but that its stored topology does not list, are returned as `lookalikes` instead.
 */
export function internalTopicsOf(
  id: string,
  topology: StoredTopology | undefined,
  topics: readonly string[],
): { own: string[]; lookalikes: string[] } {
  const named = topics.filter((topic) => INTERNAL_TOPIC.exec(topic)?.[1] === id);
  const isOwn = (topic: string): boolean => topology?.internalTopics.includes(topic) ?? true;
  return { own: named.filter(isOwn), lookalikes: named.filter((topic) => !isOwn(topic)) };
}
