/** Finds restore points in the object store, and decodes the cluster metadata and transaction state in them. */
import { readPartitionBackupBatches } from '@relevo/archive/backups';
import { isClaimInDoubt, listHistory } from '@relevo/archive/history';
import { isCompleteRestorePoint } from '@relevo/archive/restore-point-catalog';
import type { RestorePointHead } from '@relevo/archive/restore-point-catalog';
import {
  isObjectMissingOrDamaged,
  archiveUnavailableError,
  undefinedIfObjectLost,
} from '@relevo/archive/archive-object-store-client';
import { ApiError, errorMessageOf } from '@relevo/base/errors';
import { escapeControlCharacters } from '@relevo/base/printable';
import type { ClusterImage } from '@relevo/controller/image';
import type { CoordinatorLogReplayer } from '@relevo/coordination/carried/mirrored-state-builder';
import { TransactionTable } from '@relevo/coordination/transactions/transaction-table';
import { readBatchHeader } from '@relevo/record/batch-header';
import { DECOMPRESSED_BYTES_MAX } from '@relevo/record/compression';
import { decodeControlBatch } from '@relevo/record/control-batch';
import { openRecordCursor } from '@relevo/record/records';
import { batchesOf } from '@relevo/record/validate';
import { PointTopicsCodec } from '@relevo/rpc/gen/cluster/archive-objects';
import type { PartitionBackup } from '@relevo/rpc/gen/cluster/archive-objects';
import { decodeMetadataSnapshot } from '../metadata/record-codec.ts';
import type { ArchiveDeps } from './archive-deps.ts';

export const LATEST_RESTORE_POINT = 'latest';

export const restorePointNotFoundError = (what: string): ApiError =>
  new ApiError('RESOURCE_NOT_FOUND', `${what}: see "relevo backup list"`);

/**
 * Finds a restore point (a backup) in the object store by its id. The id `latest` is for restoring
 * a lost cluster into this one, so it selects the newest complete backup made by another cluster.
 */
export async function findRestorePoint(
  { catalog, image, objects }: ArchiveDeps,
  id: string,
): Promise<RestorePointHead> {
  if (id !== LATEST_RESTORE_POINT) {
    const head = await catalog.find(id);
    if (head !== undefined) return head;
    throw restorePointNotFoundError(
      `${objects.location} has no restore point "${escapeControlCharacters(id.slice(0, 100))}"`,
    );
  }
  const { heads, problems } = await catalog.list();
  // The caller wants the latest restore point. Fail if any point is unreadable, because that one
  // might be the latest.
  if (problems.length > 0)
    throw archiveUnavailableError(`${problems[0]}, or choose a point by its id`);
  const others = heads.filter(({ point }) => point.generation !== image().archive?.generation);
  const last = others.findLast(isCompleteRestorePoint);
  if (last === undefined && others.length > 0)
    throw restorePointNotFoundError(
      `${objects.location} has only partial points, which must be chosen by their id`,
    );
  if (last === undefined)
    throw restorePointNotFoundError(
      `${objects.location} has no restore point${heads.length > 0 ? ' of another cluster' : ''}`,
    );
  const { generation } = last.point;
  const isInDoubt = isClaimInDoubt(await listHistory(objects, generation), last.claim);
  if (!isInDoubt && others.every(({ point }) => point.generation === generation)) return last;
  const message = `${objects.location} has points of several clusters: choose one by its id; see "relevo backup list"`;
  throw new ApiError('INVALID_REQUEST', message);
}

/** Yields this cluster's restore points that hold a topic of this name, the latest first. */
export async function* restorePointsWithTopic(
  { catalog, image, objects }: ArchiveDeps,
  name: string,
  {
    id = LATEST_RESTORE_POINT,
    skipsDamaged = false,
  }: { readonly id?: string; readonly skipsDamaged?: boolean },
): AsyncGenerator<{
  readonly head: RestorePointHead;
  readonly topicId: string;
  readonly isErased: boolean;
}> {
  const { archive, points } = image();
  if (archive === undefined) return;
  const isErased = await catalog.loadErasedTopicLookup(archive.generation);
  const reads = [...points.values()]
    .filter((point) => id === LATEST_RESTORE_POINT || id === point.id)
    .reverse()
    .map(async (point) => {
      // If a backup's root object is damaged, use its copy in the object store's catalog.
      // Verification reads only that copy, so a backup that passed verification could otherwise
      // fail here.
      const head = await catalog.headAt(point.head).catch(async (error: unknown) => {
        const copy =
          isObjectMissingOrDamaged(error) &&
          (await catalog.published(archive.generation, point.id));
        if (copy) return copy;
        throw error;
      });
      return { head, ...(await objects.decode(head.topics, PointTopicsCodec)) };
    });
  // Do not throw yet if a backup is unreadable: the caller may stop iterating before reaching it.
  await Promise.allSettled(reads);
  for (const read of reads) {
    const found = await (skipsDamaged ? undefinedIfObjectLost(read) : read);
    if (found === undefined) continue;
    const { head, names } = found;
    for (const [topicId, had] of names)
      if (had === name) yield { head, topicId, isErased: isErased(topicId) };
  }
}

/**
 * Returns the ids of the topics called `name` in pinned backups. A backup is pinned (never deleted)
 * while a restore's topics still use its objects. Only this cluster's backups are searched, and the
 * backup that this cluster was restored from.
 */
export async function topicIdsInPinnedBackups(
  { catalog, image, objects }: ArchiveDeps,
  name: string,
): Promise<string[]> {
  const ids: string[] = [];
  const { generation, restoredFrom } = image().archive ?? {};
  for (const head of (await catalog.pins()).values()) {
    if (head instanceof Error) continue;
    if (head.point.generation !== generation && head.point.id !== restoredFrom) continue;
    const topics = await undefinedIfObjectLost(objects.decode(head.topics, PointTopicsCodec));
    for (const [topicId, had] of topics?.names ?? []) if (had === name) ids.push(topicId);
  }
  return ids;
}

export async function imageAtRestorePoint(
  { objects, archiveCipher }: ArchiveDeps,
  head: RestorePointHead,
): Promise<ClusterImage> {
  const { id, isEncrypted } = head.point;
  const stored = await objects.read(head.metadata);
  const snapshot = isEncrypted ? archiveCipher?.decrypt(stored) : stored;
  if (snapshot === undefined) {
    const why = archiveCipher ? 'with another secret' : 'and this cluster has no secret';
    const message = `the point ${id} is encrypted ${why}: add that of its cluster to archive.secret.file on the controllers`;
    throw new ApiError('INVALID_CONFIG', message);
  }
  try {
    return decodeMetadataSnapshot(snapshot);
  } catch (error) {
    const message = `the point ${id} needs the version of Relevo that made it, or a later one (${errorMessageOf(error)})`;
    throw new ApiError('UNSUPPORTED_VERSION', message);
  }
}

/**
 * Returns the ids of the producers whose commit was decided, but whose markers may be missing.
 * `states` are the backups of the partitions of `__transaction_state`.
 */
export async function committingProducerIdsInBackup(
  deps: ArchiveDeps,
  states: readonly PartitionBackup[],
): Promise<number[]> {
  const table = new TransactionTable();
  for (const backup of states) await replayCoordinatorBackup(deps, backup, table);
  return committingProducerIdsInTable(table);
}

export const committingProducerIdsInTable = ({ open }: TransactionTable): number[] =>
  [...open.values()]
    .filter(({ state }) => state === 'PrepareCommit')
    .map(({ producerId }) => producerId);

/** Replays the backup of a coordinator's log into `state`. */
export async function replayCoordinatorBackup(
  { objects, codecs }: ArchiveDeps,
  backup: PartitionBackup,
  state: CoordinatorLogReplayer,
): Promise<void> {
  for await (const { batches } of readPartitionBackupBatches(objects, backup, backup.startOffset)) {
    for (const { at } of batchesOf(batches)) {
      const { recordCount, isControl, producerId, producerEpoch } = readBatchHeader(batches, at);
      if (recordCount === 0) continue;
      if (isControl) {
        const control = decodeControlBatch(batches, at);
        if (control.type === 'commit' || control.type === 'abort')
          state.replayMarker?.({ ...control, producerId, producerEpoch, result: control.type });
        continue;
      }
      const records = await openRecordCursor(batches, at, codecs, DECOMPRESSED_BYTES_MAX);
      while (records.next()) {
        const { key, value, offset, timestamp: timestampMs } = records;
        if (key !== null)
          state.replay({ key, value }, { offset, timestampMs, producerId, producerEpoch });
      }
    }
  }
}
