/** A `MirrorLink` combines a mirror's settings with a client for the cluster that it copies from. */
import { ApiError, errorMessageOf } from '@relevo/base/errors';
import type { BrokerId } from '@relevo/base/ids';
import type { InjectableIoPorts } from '@relevo/base/ports';
import { isBrokerEligibleToLead } from '@relevo/controller/image';
import type { ClusterImage } from '@relevo/controller/image';
import type { MirroredTopic } from '@relevo/controller/parts/mirrors';
import { CompiledTopicPatternCache } from '@relevo/coordination/groups/compiled-topic-pattern-cache';
import { mirrorArguments } from '@relevo/domain/mirror-hints';
import { mirrorOptions, mirrorSource } from '@relevo/rpc/gen/client/mirrors';
import type {
  MirrorDefinition,
  MirrorOptions,
  MirrorRegistry,
} from '@relevo/rpc/gen/client/mirrors';
import { SOURCE_DIVERGED } from './mirror-append-builder.ts';
import { encodeMirrorDefinition } from './mirror-definitions.ts';
import { KafkaMirrorSource, checkMirrorSourceSettings } from './source/kafka-source.ts';
import type { SourceCluster } from './source/source.ts';

/**
 * Limit for an encoded mirror definition, including its certificates. Java's default trust store
 * has about 200 KiB.
 */
const DEFINITION_BYTES_MAX = 2 ** 20;
/** Matches the repartition topics of Relevo's stream applications, whose records are deleted once processed. */
const OWN_REPARTITION_TOPICS = String.raw`[\w-]+\..+\.repartition`;
const REFRESH_MIN_MS = 100;
const RATE_MIN = 1024;
const REMEMBERED_NAMES_MAX = 100_000;

export const TOPIC_RECREATED_REASON = 'the topic was deleted and created again at the source';

export type NamePredicate = (name: string) => boolean;

export interface MirrorLink {
  readonly name: string;
  readonly source: SourceCluster;
  readonly registry: MirrorRegistry | undefined;
  readonly options: MirrorOptions;
  readonly selectsTopic: NamePredicate;
  readonly selectsGroup: NamePredicate;
  readonly followsLogStart: NamePredicate;
}

/**
 * The result of validating a mirror against its source, as shown in `MirrorPlan`. Blockers prevent
 * the requested change, and warnings do not.
 */
export interface MirrorValidationFindings {
  readonly warnings: readonly string[];
  readonly blockers: readonly string[];
}

/**
 * Creates a `MirrorLink`: a mirror's definition together with a client for its source cluster. The caller
 * must close the link's `source`.
 */
export function openMirrorLink(
  { name, sourceClusterId }: { readonly name: string; readonly sourceClusterId?: string },
  { source = mirrorSource(), registry, options = mirrorOptions() }: MirrorDefinition,
  deps: InjectableIoPorts,
): MirrorLink {
  const { topics, excludedTopics, groups, excludedGroups, followLogStart } = options;
  return {
    name,
    registry,
    options,
    selectsTopic: createIncludeExcludeMatcher(topics, excludedTopics),
    selectsGroup: createIncludeExcludeMatcher(groups.length === 0 ? ['*'] : groups, excludedGroups),
    followsLogStart: createIncludeExcludeMatcher([...followLogStart, OWN_REPARTITION_TOPICS]),
    source: new KafkaMirrorSource(source, deps, sourceClusterId),
  };
}

/**
 * Throws INVALID_REQUEST for an invalid definition. Its name patterns are checked by `openMirrorLink`.
 */
export function checkMirrorDefinition(definition: MirrorDefinition): void {
  const { source = mirrorSource(), registry, options = mirrorOptions() } = definition;
  const { topics, bytesPerSecond, refreshMs, replicationFactor } = options;
  const check = (isValid: boolean, message: string): void => {
    if (!isValid) throw new ApiError('INVALID_REQUEST', message);
  };
  check(
    !source.isRedacted && registry?.isRedacted !== true,
    'the credentials are missing, as after a restore: give them again with --command-config; see "relevo mirror alter --help"',
  );
  checkMirrorSourceSettings(source);
  check(topics.length > 0, 'name the topics to mirror, or use "*" for all');
  check(
    bytesPerSecond === 0 || bytesPerSecond >= RATE_MIN,
    `the rate is at least ${RATE_MIN} bytes per second, or 0 for no limit`,
  );
  check(
    refreshMs === 0 || refreshMs >= REFRESH_MIN_MS,
    `the refresh interval is at least ${REFRESH_MIN_MS} ms`,
  );
  check(replicationFactor >= 0, 'the replication factor is at least 1');
  check(
    encodeMirrorDefinition(definition).length <= DEFINITION_BYTES_MAX,
    `certificates and patterns have at most ${DEFINITION_BYTES_MAX} bytes together`,
  );
}

/** Returns the live broker with the lowest id, which coordinates all mirrors. */
export const mirrorCoordinatorId = (image: ClusterImage): BrokerId | undefined =>
  [...image.brokers.keys()].sort((a, b) => a - b).find((id) => isBrokerEligibleToLead(image, id));

export const isTopicMirroringPaused = (
  { mirrors }: ClusterImage,
  link: MirrorLink,
  topic: string,
): boolean => mirrors.get(link.name)?.isPaused !== false || !link.selectsTopic(topic);

const stopReasonsOf = (image: ClusterImage, { topicId }: MirroredTopic): string[] =>
  [...(image.mirrorCheckpoints.get(topicId)?.values() ?? [])].flatMap(
    ({ stopReason }) => stopReason || [],
  );

export const mirroredTopicStopReason = (
  image: ClusterImage,
  topic: MirroredTopic,
): string | undefined => stopReasonsOf(image, topic)[0];

/** Returns why a topic has stopped, if the source has lost records of which this may be the last copy. */
export const sourceLossReason = (image: ClusterImage, topic: MirroredTopic): string | undefined =>
  stopReasonsOf(image, topic).find(
    (one) => one === TOPIC_RECREATED_REASON || one.startsWith(SOURCE_DIVERGED),
  );

/** Adds to the reason for a stop how to go on. A resync is advised only if the source has lost nothing. */
export function stoppedTopicAdvice(
  image: ClusterImage,
  topic: MirroredTopic,
  stopReason: string,
): string {
  const selection = mirrorArguments(topic.mirror, [topic.name]);
  return sourceLossReason(image, topic) === undefined
    ? `${stopReason}; "relevo mirror resync ${selection}" deletes the copy and makes a new one`
    : `${stopReason}; this may be the last copy of its records, and "relevo mirror failover ${selection}" keeps it`;
}

/** Returns why the mirroring of a topic is stopped or paused, or undefined if it is running. */
export function mirroringHaltReason(
  image: ClusterImage,
  link: MirrorLink,
  topic: MirroredTopic,
): string | undefined {
  const reason = mirroredTopicStopReason(image, topic);
  if (reason !== undefined) return stoppedTopicAdvice(image, topic, reason);
  if (!link.selectsTopic(topic.name))
    return 'the mirror no longer selects it: select it again, or leave it out with --topics';
  return isTopicMirroringPaused(image, link, topic.name)
    ? 'the mirror is paused: resume it'
    : undefined;
}

/** Whether a pattern is a literal name, not a regular expression. Its dots match only dots. */
export const isLiteralName = (pattern: string): boolean => /^[\w.-]+$/.test(pattern);

/**
 * Returns a test for names that match an included pattern and no excluded one. The test caches its
 * results, because each fetch asks again. Throws INVALID_REQUEST for an invalid pattern.
 */
export function createIncludeExcludeMatcher(
  included: readonly string[],
  excluded: readonly string[] = [],
): NamePredicate {
  const [includes, excludes] = [included.map(matcherOf), excluded.map(matcherOf)];
  const answers = new Map<string, boolean>();
  return (name) => {
    const answer =
      answers.get(name) ??
      (includes.some((one) => one(name)) && !excludes.some((one) => one(name)));
    if (answers.size < REMEMBERED_NAMES_MAX) answers.set(name, answer);
    return answer;
  };
}

/** Returns the patterns that match none of the names, and so may be misspelt. */
export const unmatchedPatterns = (
  patterns: readonly string[],
  names: readonly string[],
): string[] => patterns.filter((pattern) => !names.some(matcherOf(pattern)));

function matcherOf(pattern: string): NamePredicate {
  if (pattern === '*') return () => true;
  if (isLiteralName(pattern)) return (name) => name === pattern;
  try {
    const compiled = new CompiledTopicPatternCache().compile(pattern);
    return (name) => compiled.matcher(name).matches();
  } catch (error) {
    const hint = 'a pattern is a regular expression, such as "shop.*" or ".*-changelog"';
    throw new ApiError('INVALID_REQUEST', `${errorMessageOf(error)}; ${hint}`, { cause: error });
  }
}
