/** Validates commands that change mirrors, and lists the topic settings that a mirror copies from its source. */
import { ApiError } from '@relevo/base/errors';
import type { ClusterImage } from '../image.ts';
import type { MirrorEntry } from '../parts/mirrors.ts';

/**
 * Topic settings that a mirror always sets explicitly, even if the source topic only inherits them.
 * This cluster's defaults may differ: a shorter retention, for example, would delete copied
 * records.
 */
export const MIRROR_PINNED_TOPIC_SETTINGS: readonly string[] = [
  ...['cleanup.policy', 'retention.ms', 'retention.bytes', 'delete.retention.ms'],
  ...['message.timestamp.type', 'max.message.bytes'],
];

/**
 * The topic settings that a mirror copies from its source. The remaining ones are about the brokers
 * and disks of one cluster.
 */
export const MIRROR_COPIED_TOPIC_SETTINGS: readonly string[] = [
  ...MIRROR_PINNED_TOPIC_SETTINGS,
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

export function mirrorNamed({ mirrors }: ClusterImage, name: string): MirrorEntry {
  const mirror = mirrors.get(name);
  if (mirror !== undefined) return mirror;
  const known = mirrors.size === 0 ? 'there is none' : `known: ${[...mirrors.keys()].join(', ')}`;
  throw new ApiError(
    'MIRROR_NOT_FOUND',
    `mirror "${name.slice(0, 100)}" does not exist (${known})`,
  );
}
