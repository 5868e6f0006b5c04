/** Finds this cluster's own topics, subjects and groups. A mirror must not overwrite them or copy ACLs for them. */
import { uuid } from '@relevo/base/ids';
import { aclCoversResourceName } from '@relevo/base/rights';
import type { Acl } from '@relevo/base/rights';
import type { ClusterImage } from '@relevo/controller/image';
import { unpromotedMirrorTopic, topicsOfMirror } from '@relevo/controller/parts/mirrors';
import { subjectInTopicContext, topicOfSubject } from '@relevo/controller/schemas/contexts';
import {
  hasSubject,
  mirrorOfSubject,
  subjectSettingsOf,
  subjectNames,
} from '@relevo/controller/schemas/lookups';
import { leaderEpochsBeforeLastRestore } from '@relevo/controller/metadata/topic-image';
import type { LiveTopic } from '@relevo/controller/metadata/topic-image';
import type { MirroredStateEntry } from '@relevo/coordination/carried/entries';
import { STRANDED_TOPIC_PREFIX, originOfStrandedTopic } from '@relevo/domain/stranded-topics';
import type { LocalConsumerGroups } from './broker-services.ts';
import type { MirrorLink } from './mirror-link.ts';
import { isWildcardOrPrefixAcl } from './copyable-acls.ts';
import type { LocalCoordinators } from './state/adoptions.ts';

/** Share group settings that queue workers set by themselves. They do not mean that a user configured the group. */
const WORKER_DEFAULTS = new Map([
  ['share.auto.offset.reset', 'earliest'],
  ['share.isolation.level', 'read_committed'],
]);

export interface LocalResourcesDeps {
  readonly image: () => ClusterImage;
  readonly localState: LocalCoordinators;
}

/** The topics that this mirror has not copied. */
export const localTopicsNotFromMirror = (image: ClusterImage, mirror: string): string[] =>
  [...image.topicsByName.values()].flatMap(({ id, name, internal }) =>
    internal || image.mirroredTopics.get(id)?.mirror === mirror || isSaved(image, mirror, name)
      ? []
      : name,
  );

/** Whether a topic holds records that a failover or rejoin has saved from one of this mirror's topics. */
function isSaved(image: ClusterImage, mirror: string, topic = ''): boolean {
  const origin = image.topicsByName.get(originOfStrandedTopic(topic) ?? '');
  return origin !== undefined && image.mirroredTopics.get(origin.id)?.mirror === mirror;
}

/**
 * Lists the schema subjects that belong to this cluster rather than to the mirror. That includes
 * `TOPIC-key` and `TOPIC-value` for each local topic, even if those subjects do not exist yet.
 */
export const localSubjectsNotFromMirror = (image: ClusterImage, mirror: string): string[] => [
  ...subjectNames(image).filter(
    (subject) =>
      mirrorOfSubject(image, subject) !== mirror &&
      !isSaved(image, mirror, topicOfSubject(image, subject)),
  ),
  ...localTopicsNotFromMirror(image, mirror).flatMap((topic) => subjectsOfTopic(image, topic)),
];

export const subjectsOfTopic = (image: ClusterImage, topic: string): string[] =>
  [`${topic}-key`, `${topic}-value`].flatMap((one) => [
    one,
    subjectInTopicContext(image, topic, one),
  ]);

/** What belongs to the teams with which a mirror shares this cluster. A standby of a whole cluster has no such teams. */
export interface ResourcesNotOwnedByMirror {
  /** The mirror's topics, including those that it is about to copy. */
  readonly mirrored: ReadonlySet<string>;
  /** All other topics, except saved records and what further mirrors are copying from the same source. */
  readonly topics: ReadonlySet<string>;
  /**
   * The grants to join a group, transact or register schemas, of the principals that may use some of
   * `topics` and none of `mirrored`. They show whose a name is, even while it is unused.
   */
  readonly grants: readonly Acl[];
  /** Whether a subject exists, and is theirs. An operator hands it to the mirror with the mode IMPORT. */
  readonly ownsSubject: (subject: string) => boolean;
}

export async function findResourcesNotOwnedByMirror(
  image: ClusterImage,
  { name: mirror, source }: MirrorLink,
  planned: Iterable<string> = [],
): Promise<ResourcesNotOwnedByMirror> {
  const sourceOf = (name = ''): string | undefined => image.mirrors.get(name)?.sourceClusterId;
  const sourceId = sourceOf(mirror) ?? (await source.metadata([])).clusterId;
  const [mirrored, topics] = [new Set(planned), new Set<string>()];
  // A site that rejoins registered the source's subjects itself, when it was the active site.
  let hasRejoined = false;
  for (const { id, name, internal } of image.topicsByName.values()) {
    const copy = unpromotedMirrorTopic(image, id);
    if (copy?.mirror === mirror) hasRejoined ||= copy.cut?.timeline !== undefined;
    else hasRejoined ||= mirrored.has(name);
    if (mirrored.has(name) || image.mirroredTopics.get(id)?.mirror === mirror) mirrored.add(name);
    else if (
      !internal &&
      !name.startsWith(STRANDED_TOPIC_PREFIX) &&
      sourceOf(copy?.mirror) !== sourceId
    )
      topics.add(name);
  }
  const allowing = topics.size === 0 ? [] : [...image.acls.values()].filter(({ deny }) => !deny);
  const usersOf = (names: ReadonlySet<string>): Set<string> =>
    new Set(allowing.flatMap((rule) => (aclCoversAnyTopic(rule, names) ? rule.principal : [])));
  const [theirUsers, ourUsers] = [usersOf(topics), usersOf(mirrored)];
  const grants = allowing
    .filter(({ principal }) => theirUsers.has(principal) && !ourUsers.has(principal))
    .filter(({ type, action }) => ['all', type === 'group' ? 'read' : 'write'].includes(action))
    .filter(({ name }) => name !== '*');
  const writes = grants.filter(({ type }) => type === 'subject');
  const ownsSubject = (subject: string): boolean => {
    const [copier, topic = ''] = [mirrorOfSubject(image, subject), topicOfSubject(image, subject)];
    if (topics.size === 0 || !hasSubject(image, subject) || copier === mirror) return false;
    if (mirrored.has(topic) || subjectSettingsOf(image, subject).mode === 'IMPORT') return false;
    if (topics.has(topic) || writes.some((rule) => aclCoversResourceName(rule, subject)))
      return true;
    return copier === '' && !hasRejoined;
  };
  return { mirrored, topics, grants, ownsSubject };
}

export const aclCoversAnyTopic = (rule: Acl, topics: ReadonlySet<string>): boolean =>
  rule.type === 'topic' &&
  (isWildcardOrPrefixAcl(rule)
    ? [...topics].some((name) => aclCoversResourceName(rule, name))
    : topics.has(rule.name));

/** The names of the topics that a group or queue reads in this cluster. */
export async function topicsOfGroup(
  deps: LocalResourcesDeps & { readonly groups: LocalConsumerGroups },
  group: string,
): Promise<string[]> {
  const ofQueue = await topicsOfQueue(deps, group);
  if (ofQueue.length > 0) return ofQueue.map(({ name }) => name);
  return (await deps.groups.committedOffsets(group)).map(({ topic }) => topic);
}

/**
 * Whether a share group keeps its settings in this cluster, instead of getting the source
 * cluster's. It does if it reads a writable topic here, or if a user has given it different
 * settings here. The second reason does not apply if it reads a once writable topic that is now a
 * mirror.
 */
export async function shareGroupKeepsLocalSettings(
  deps: LocalResourcesDeps,
  mirror: string,
  { group, settings }: MirroredStateEntry<'settings'>,
): Promise<boolean> {
  const read = await topicsOfQueue(deps, group);
  const image = deps.image();
  if (read.some(({ id }) => !unpromotedMirrorTopic(image, id))) return true;
  const copies = new Set(topicsOfMirror(image, mirror).map(({ topicId }) => topicId));
  // Whether the group reads a once writable topic that is now a mirror. The topic's history lists
  // that change as a restore.
  const hasRejoined = read.some((one) => copies.has(one.id) && leaderEpochsBeforeLastRestore(one));
  const theirs = new Map(settings);
  const isOwn = ([name, value]: [string, string]): boolean =>
    value !== theirs.get(name) && value !== WORKER_DEFAULTS.get(name);
  return !hasRejoined && [...(image.groupSettings.get(group) ?? [])].some(isOwn);
}

const topicsOfQueue = async (
  { image, localState }: LocalResourcesDeps,
  group: string,
): Promise<LiveTopic[]> =>
  (await localState.topicsOfQueue(group)).flatMap((id) => image().topicsById.get(uuid(id)) ?? []);
