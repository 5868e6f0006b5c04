/** The rules for a topic's tiered storage settings (KIP-405, KIP-950). They apply only with an object store. */
import { ApiError } from '@relevo/base/errors';
import type { Uuid } from '@relevo/base/ids';
import type { ClusterImage, LiveOrSoftDeletedTopic } from '../image.ts';
import { hasRemoteOnlyRecords } from '../parts/archive.ts';
import type { ArchivePointerChange } from '../parts/archive.ts';
import { hasRetention, isCompacted } from '../settings/topic-config.ts';
import type { TopicSettings } from '../settings/topic-config.ts';

/**
 * The value of `local.retention.ms` or `local.retention.bytes` that means "same as the total
 * retention".
 */
const AS_TOTAL = -2;

/** Whether the topic's records may be deleted from the disks once they are in the object store. */
export const isTiered = (
  { archive }: ClusterImage,
  { internal }: LiveOrSoftDeletedTopic,
  settings: TopicSettings,
): boolean =>
  archive !== undefined &&
  settings.remoteStorageEnable &&
  !settings.remoteLogCopyDisable &&
  !isCompacted(settings) &&
  !internal;

/** How long and how much of a tiered partition stays on the brokers' disks; -1 means no limit. */
export function localRetention(settings: TopicSettings): {
  readonly retentionMs: number;
  readonly retentionBytes: number;
} {
  const limit = (local: number, total: number): number => {
    if (local !== AS_TOTAL) return local;
    return hasRetention(settings) ? total : -1;
  };
  return {
    retentionMs: limit(settings.localRetentionMs, settings.retentionMs),
    retentionBytes: limit(settings.localRetentionBytes, settings.retentionBytes),
  };
}

/**
 * Validates a change of a topic's tiered storage settings. Returns the resulting changes to its
 * archive pointers, the metadata that says which records of each partition are in the object store.
 * Throws INVALID_CONFIG.
 */
export function decideTieredStorageChange(
  image: ClusterImage,
  topicId: Uuid,
  { before, after }: Readonly<Record<'before' | 'after', TopicSettings>>,
): ArchivePointerChange[] {
  if (image.archive === undefined) return [];
  const problem = problemOf(after);
  // Refuse the change only if it causes the problem. Invalid settings that were accepted while the
  // cluster had no object store must not block unrelated changes.
  if (problem !== undefined && problem !== problemOf(before))
    throw new ApiError('INVALID_CONFIG', problem);
  const pointers = [...(image.pointers.get(topicId) ?? [])];
  if (before.remoteStorageEnable && !after.remoteStorageEnable) {
    if (!after.remoteLogDeleteOnDisable) {
      throw new ApiError(
        'INVALID_CONFIG',
        'without remote.storage.enable, the records that are only in the store are deleted: also set ' +
          'remote.log.delete.on.disable=true, or keep them with remote.log.copy.disable=true',
      );
    }
    return pointers.map(([partition, pointer]) => ({
      kind: 'pointerChange',
      topicId,
      partition,
      pointer: { ...pointer, version: pointer.version + 1, isTiered: false },
    }));
  }
  // When compaction is turned off, discard the topic's uploads in the object store. They still have
  // records that were compacted away locally, which would reappear if tiered storage were enabled.
  if (isCompacted(before) && !isCompacted(after))
    return pointers
      .filter(([, pointer]) => !pointer.isTiered && pointer.seed === undefined)
      .map(([partition, pointer]) => ({
        kind: 'pointerChange',
        topicId,
        partition,
        pointer: { ...pointer, version: pointer.version + 1, manifest: undefined, bytes: 0 },
      }));
  const hasRemote = pointers.some(([, pointer]) => hasRemoteOnlyRecords(pointer));
  if (!hasRemote || isCompacted(before) || !isCompacted(after)) return [];
  throw new ApiError(
    'INVALID_CONFIG',
    'this topic has records only in the store, where they cannot be compacted: copy them into a compacted topic',
  );
}

function problemOf(settings: TopicSettings): string | undefined {
  if (!settings.remoteStorageEnable) return undefined;
  if (isCompacted(settings))
    return 'a compacted topic stays whole on the disks: leave out remote.storage.enable. Restore points include it anyway';
  const limits = [
    ['retention.ms', settings.localRetentionMs, settings.retentionMs],
    ['retention.bytes', settings.localRetentionBytes, settings.retentionBytes],
  ] as const;
  for (const [name, local, total] of limits) {
    if (local === AS_TOTAL || local === total) continue;
    const both = `local.${name} is ${local} and ${name} is ${total}`;
    if (settings.remoteLogCopyDisable)
      return `${both}, but with remote.log.copy.disable they must be equal: set local.${name}=-2`;
    if (total >= 0 && (local < 0 || local > total))
      return `${both}, but the local limit cannot be above the total one: change one of them`;
  }
  return undefined;
}
