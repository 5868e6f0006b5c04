/**
 * Keeps what a mirror has of topics that its source has lost. The copy may then be the last one,
 * and the source's new state of groups and queues says nothing about its records.
 */
import type { MirroredTopic } from '@relevo/controller/parts/mirrors';
import {
  mirroredEntriesOfType,
  unpackMirroredStateEntry,
} from '@relevo/coordination/carried/entries';
import type { SourceMetadata } from '../source/source.ts';
import type { MirroredState } from '../state/source-state.ts';

/**
 * Whether the source lacks every topic that has records in the mirror's moment, as after the loss
 * of its disks. The moment then stays as it is. The loss of only some topics is an ordinary
 * deletion, which must not hold up the others.
 */
export function hasLostHistory(
  entries: readonly MirroredTopic[],
  isLost: (entry: MirroredTopic) => boolean,
): boolean {
  const filled = entries.filter(
    ({ moment }) => moment?.isReached && moment.ends.some((end) => end > 0),
  );
  return filled.length > 0 && filled.every((one) => isLost(one));
}

/** Whether the source has deleted a topic, or has another one under its name. `topics` must list all that it has. */
export function isLostAtSource(
  { topics }: SourceMetadata,
  { name, sourceTopicId }: MirroredTopic,
): boolean {
  const topic = topics.get(name);
  return topic === undefined || (topic.error === 'NONE' && topic.id !== sourceTopicId);
}

export const lostHistoryMessage = (mirror: string): string =>
  'the source has lost all topics of the moment, so this cluster may have their last copy: ' +
  `"relevo mirror failover ${mirror}" makes them writable, with their groups and queues`;

/** Picks the offsets, queues, jobs and schedules of these topics of the source from a stored state. */
export function stateOfTopics(state: MirroredState, topicIds: readonly string[]): MirroredState {
  const all = [...state].map(([key, value]) => ({
    key,
    value,
    entry: unpackMirroredStateEntry(value),
  }));
  const ids = new Set(topicIds);
  const queues = mirroredEntriesOfType(
    all.map(({ entry }) => entry),
    'queue',
  );
  const stores = new Set(
    queues.flatMap(({ topicId, store }) => (store && ids.has(topicId) ? store.storeId : [])),
  );
  const picked = all.filter(({ entry }) =>
    'storeId' in entry ? stores.has(entry.storeId) : 'topicId' in entry && ids.has(entry.topicId),
  );
  return new Map(picked.map(({ key, value }) => [key, value]));
}
