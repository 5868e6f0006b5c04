/**
 * The restrictions on mirrored topics: which settings come from the source cluster, and the checks
 * that keep clients from changing such a topic.
 */
import { ApiError } from '@relevo/base/errors';
import type { ErrorCode } from '@relevo/base/errors';
import type { Uuid } from '@relevo/base/ids';
import { METADATA_VERSION, MIRRORS_LEVEL, TIMELINES_LEVEL, levelOf } from './features.ts';
import type { ClusterImage } from './image.ts';
import { readOnlyTopic } from './parts/mirrors.ts';
import type { MirrorEntry } from './parts/mirrors.ts';

/**
 * Topic settings that a mirror sets even if the source uses its default, because another default in
 * this cluster would lose or refuse records.
 */
export const PINNED_SETTINGS: readonly string[] = [
  ...['cleanup.policy', 'retention.ms', 'retention.bytes', 'delete.retention.ms'],
  ...['message.timestamp.type', 'max.message.bytes'],
];

/**
 * The topic settings that a mirror copies from its source. The remaining ones are about the brokers
 * and disks of one cluster.
 */
export const FOLLOWED_SETTINGS: readonly string[] = [
  ...PINNED_SETTINGS,
  ...['min.compaction.lag.ms', 'max.compaction.lag.ms', 'min.cleanable.dirty.ratio'],
  ...['message.timestamp.before.max.ms', 'message.timestamp.after.max.ms'],
  ...['segment.bytes', 'segment.ms', 'index.interval.bytes', 'compression.type'],
  ...['', '.bytes', '.ms'].map((limit) => `group.protects.retention${limit}`),
  'schema.id.required',
  ...['key', 'value'].flatMap((part) => [
    `${part}.schema.validation`,
    `confluent.${part}.schema.validation`,
    `confluent.${part}.subject.name.strategy`,
  ]),
];

/**
 * Throws POLICY_VIOLATION, which no client retries, if a mirror keeps the topic read-only. `action`
 * completes the message "so you cannot …".
 */
export function checkNotMirrored(image: ClusterImage, topicId: Uuid, action: string): void {
  const entry = readOnlyTopic(image, topicId);
  if (entry === undefined || entry.mirror === '') return;
  throw new ApiError(
    'POLICY_VIOLATION',
    `topic "${entry.name}" is read-only while mirror "${entry.mirror}" copies it, so you cannot ${action}: ` +
      `use the source, or first run "relevo mirror promote ${entry.mirror}"`,
  );
}

/** The topic setting with which a planned switch stops all changes at the source. */
export const FROZEN_SETTING = 'topic.frozen';

export const isFrozen = ({ topicsById }: ClusterImage, topicId: Uuid): boolean =>
  topicsById.get(topicId)?.config.get(FROZEN_SETTING) === 'true';

const FROZEN_TEXT = `has ${FROZEN_SETTING}=true`;

/** Throws `code` if the topic is frozen. `action` completes the message "so you cannot …". */
export function checkNotFrozen(
  image: ClusterImage,
  topicId: Uuid,
  action: string,
  code: ErrorCode = 'POLICY_VIOLATION',
): void {
  if (!isFrozen(image, topicId)) return;
  throw new ApiError(
    code,
    `topic "${image.topicsById.get(topicId)?.name}" ${FROZEN_TEXT}, as after a switch to another cluster, ` +
      `so you cannot ${action}: connect to that cluster`,
  );
}

/**
 * Whether a refusal is that of `checkNotFrozen`, on this broker or another. Only the text tells it
 * from other policies, because released SDKs rely on the code.
 */
export const isFrozenRefusal = ({ code, message }: Pick<ApiError, 'code' | 'message'>): boolean =>
  code === 'POLICY_VIOLATION' && message.includes(FROZEN_TEXT);

export const checkHasMirrors = (image: ClusterImage): void =>
  checkLevel(image, 'mirrors', MIRRORS_LEVEL);

export const checkHasTimelines = (image: ClusterImage): void =>
  checkLevel(image, 'switch and rejoin', TIMELINES_LEVEL);

function checkLevel({ features }: ClusterImage, what: string, level: number): void {
  if (levelOf(features, METADATA_VERSION) >= level) return;
  throw new ApiError(
    'UNSUPPORTED_VERSION',
    `${what} need ${METADATA_VERSION} ${level}: upgrade all nodes, and remove metadata.version.max if it is set`,
  );
}

export function mirrorNamed({ mirrors }: ClusterImage, name: string): MirrorEntry {
  const mirror = mirrors.get(name);
  if (mirror !== undefined) return mirror;
  const known = mirrors.size === 0 ? 'there is none' : `known: ${[...mirrors.keys()].join(', ')}`;
  throw new ApiError(
    'MIRROR_NOT_FOUND',
    `mirror "${name.slice(0, 100)}" does not exist (${known})`,
  );
}
