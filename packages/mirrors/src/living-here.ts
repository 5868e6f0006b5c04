/** Finds this cluster's own topics, subjects and groups. A mirror must not overwrite them or copy ACLs for them. */
import { uuid } from '@relevo/base/ids';
import type { ClusterImage } from '@relevo/controller/image';
import { readOnlyTopic, topicsOfMirror } from '@relevo/controller/parts/mirrors';
import { mirrorOf, subjectNames } from '@relevo/controller/schemas/lookups';
import { lastRestoreOf } from '@relevo/controller/topic-image';
import type { LiveTopic } from '@relevo/controller/topic-image';
import type { Entry } from '@relevo/coordination/carried/entries';
import type { LocalGroups } from './broker-services.ts';
import type { LocalState } from './state/adoptions.ts';

/** Share group settings that queue workers set by themselves. They do not mean that a user configured the group. */
const WORKER_DEFAULTS = new Map([
  ['share.auto.offset.reset', 'earliest'],
  ['share.isolation.level', 'read_committed'],
]);

export interface LivingHereDeps {
  readonly image: () => ClusterImage;
  readonly localState: LocalState;
}

/** The topics that this mirror has not copied. */
export const ownTopics = (image: ClusterImage, mirror: string): string[] =>
  [...image.topicsByName.values()].flatMap(({ id, name, internal }) =>
    internal || image.mirroredTopics.get(id)?.mirror === mirror ? [] : name,
  );

/**
 * Lists the schema subjects that belong to this cluster rather than to the mirror. That includes
 * `TOPIC-key` and `TOPIC-value` for each local topic, even if those subjects do not exist yet.
 */
export const ownSubjects = (image: ClusterImage, mirror: string): string[] => [
  ...subjectNames(image).filter((subject) => mirrorOf(image, subject) !== mirror),
  ...ownTopics(image, mirror).flatMap(subjectsOfTopic),
];

export const subjectsOfTopic = (topic: string): string[] => [`${topic}-key`, `${topic}-value`];

/** Whether a group or queue reads a writable topic that does not come from this mirror. */
export async function isOwnGroup(
  deps: LivingHereDeps & { readonly groups: LocalGroups },
  mirror: string,
  group: string,
): Promise<boolean> {
  const { image, groups } = deps;
  const ofQueue = await topicsOfQueue(deps, group);
  const offsets = ofQueue.length > 0 ? [] : await groups.committedOffsets(group);
  return [
    ...ofQueue,
    ...offsets.flatMap(({ topic }) => image().topicsByName.get(topic) ?? []),
  ].some(
    ({ id }) => !readOnlyTopic(image(), id) && image().mirroredTopics.get(id)?.mirror !== mirror,
  );
}

/**
 * Whether a share group keeps its settings in this cluster, instead of getting the source
 * cluster's. It does if it reads a writable topic here, or if a user has given it different
 * settings here. The second reason does not apply if it reads a once writable topic that is now a
 * mirror.
 */
export async function keepsSettings(
  deps: LivingHereDeps,
  mirror: string,
  { group, settings }: Entry<'settings'>,
): Promise<boolean> {
  const read = await topicsOfQueue(deps, group);
  const image = deps.image();
  if (read.some(({ id }) => !readOnlyTopic(image, id))) return true;
  const copies = new Set(topicsOfMirror(image, mirror).map(({ topicId }) => topicId));
  // Whether the group reads a once writable topic that is now a mirror. The topic's history lists
  // that change as a restore.
  const hasRejoined = read.some((one) => copies.has(one.id) && lastRestoreOf(one));
  const theirs = new Map(settings);
  const isOwn = ([name, value]: [string, string]): boolean =>
    value !== theirs.get(name) && value !== WORKER_DEFAULTS.get(name);
  return !hasRejoined && [...(image.groupSettings.get(group) ?? [])].some(isOwn);
}

const topicsOfQueue = async (
  { image, localState }: LivingHereDeps,
  group: string,
): Promise<LiveTopic[]> =>
  (await localState.topicsOfQueue(group)).flatMap((id) => image().topicsById.get(uuid(id)) ?? []);
