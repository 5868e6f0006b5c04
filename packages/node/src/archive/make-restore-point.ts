/**
 * Makes one restore point (a backup of the cluster). All brokers briefly freeze their high
 * watermarks while the controller captures the cluster metadata. The brokers then upload their
 * records. Finally the controller writes the point's root object, and records it in the metadata
 * log.
 *
 * Because all partitions are captured at the same instant, a restore can complete the transactions
 * that were committing, and abort the others. A deposed controller fails at the last step.
 */
import type { RestorePointHead } from '@relevo/archive/restore-point-catalog';
import { metadataBackupsFolder, newRestorePointId, uniqueObjectKey } from '@relevo/archive/keys';
import { totalManifestEntryBytes } from '@relevo/archive/manifest';
import {
  ArchiveObjectBuilder,
  archiveUnavailableError,
} from '@relevo/archive/archive-object-store-client';
import { defined } from '@relevo/base/assert';
import { timeoutPlusConnectLatency } from '@relevo/base/connect-latency';
import { errorMessageOf } from '@relevo/base/errors';
import { NO_BROKER } from '@relevo/base/ids';
import type { BrokerId } from '@relevo/base/ids';
import { waitForSettledWallClockMs } from '@relevo/base/ports';
import type { Method } from '@relevo/base/ports';
import { supportsFolderHistory } from '@relevo/controller/cluster/features';
import type { ClusterImage } from '@relevo/controller/image';
import { redactedMirrors } from '@relevo/mirrors/mirror-definitions';
import { ArchiveBrokerService as methods } from '@relevo/rpc/gen/cluster/archive';
import type { PointStep, UploadedPoint } from '@relevo/rpc/gen/cluster/archive';
import {
  PartitionBackupsCodec,
  PointHeadCodec,
  PointTopicsCodec,
} from '@relevo/rpc/gen/cluster/archive-objects';
import type { PartitionBackup } from '@relevo/rpc/gen/cluster/archive-objects';
import { ownAddressOf } from '../config/node-config.ts';
import { encodeMetadataSnapshot } from '../metadata/record-codec.ts';
import type { ArchiveDeps } from './archive-deps.ts';
import { claimOf } from './disputes.ts';
import { findFallbackPartitionBackups } from './partial-points.ts';
import { currentRetentionLimits } from './retention-limits.ts';

const PREPARE_MS = 30_000;
const HOLD_MS = 1000;
/**
 * How long the brokers may take to upload a restore point. A large cluster's first restore point
 * may exceed this, but what was uploaded is kept, and the next attempt continues from there.
 */
const UPLOAD_MS = 600_000;

export interface RestorePointRequest {
  readonly isRequested: boolean;
  /** Whether the restore point may lack the newest records of partitions that have no working leader. */
  readonly allowPartial: boolean;
}

interface Cut {
  readonly image: ClusterImage;
  readonly timeMs: number;
  readonly uploads: readonly UploadedPoint[];
}

/**
 * Makes a restore point (a backup of the cluster), and records it in the metadata log. Returns its
 * description, which the caller must add to the object store's catalog. `afterMs` is the
 * `restorePointSortKey` the point before.
 */
export async function makeRestorePoint(
  deps: ArchiveDeps,
  { isRequested, allowPartial }: RestorePointRequest,
  afterMs: number,
): Promise<RestorePointHead> {
  const { clock, random, crc32c, objects, controller, archiveCipher: cipher } = deps;
  const scope = defined(deps.image().archive, 'the archive of a point');
  const retentionLimits = await currentRetentionLimits(deps);
  const id = newRestorePointId(await waitForSettledWallClockMs(clock), random);
  const { image, timeMs, uploads } = await cut(deps, id, allowPartial);
  const lists = uploads.flatMap(({ partitions }) => partitions ?? []);
  const stale = allowPartial
    ? await findFallbackPartitionBackups(deps, image, lists)
    : new Map<string, PartitionBackup>();

  const { generation } = scope;
  const object = new ArchiveObjectBuilder(
    uniqueObjectKey(metadataBackupsFolder(generation) + id, scope, random),
    crc32c,
  );
  const mirrors = cipher === undefined ? redactedMirrors(image) : image.mirrors;
  const snapshot = encodeMetadataSnapshot({
    ...image,
    mirrors,
    points: new Map(),
    pointers: new Map(),
    tenures: [],
  });
  const all = [...image.topicsById.values()];
  const topics = all.filter(({ internal }) => !internal);
  const names = new Map(all.map((topic) => [topic.id, topic.name]));
  if (stale.size > 0)
    lists.push(object.add(PartitionBackupsCodec.encode({ partitions: [...stale.values()] })));
  const head: RestorePointHead = {
    point: {
      id,
      timeMs,
      generation,
      isRequested,
      clusterId: image.clusterId ?? '',
      isEncrypted: cipher !== undefined,
      topics: topics.length,
      partitions: topics.reduce((sum, { partitions }) => sum + partitions.length, 0),
      bytes: [...stale.values()].reduce(
        (sum, one) => sum + one.manifestBytes + totalManifestEntryBytes(one.tail),
        totalManifestEntryBytes(uploads),
      ),
      stalePartitions: [...stale.keys()],
      madeBy: ownAddressOf(deps.settings.current),
      isDisputed: false,
    },
    claim: supportsFolderHistory(image) ? claimOf(image) : 0,
    orderMs: timeMs > afterMs ? 0 : afterMs + 1,
    retentionLimits,
    metadata: object.add(cipher?.encrypt(snapshot) ?? snapshot),
    topics: object.add(PointTopicsCodec.encode({ names })),
    partitions: lists,
  };
  const extent = object.add(PointHeadCodec.encode(head));
  await objects.put(object);
  await controller.execute({
    kind: 'changeArchive',
    scope,
    record: {
      kind: 'pointChange',
      id,
      timeMs,
      countedMs: 0,
      isRequested,
      isPartial: stale.size > 0,
      head: extent,
      removed: false,
    },
  });
  return head;
}

async function cut(deps: ArchiveDeps, pointId: string, allowPartial: boolean): Promise<Cut> {
  const { brokerCalls, clock, controller, image: current } = deps;
  const before = current();
  const brokers = leadersOf(before, allowPartial);
  const step = { pointId, metadataIndex: before.index, allowPartial };
  const askAll = <Answer>(
    method: Method<PointStep, Answer, 'unary'>,
    deadlineMs: number,
  ): Promise<Answer[]> =>
    Promise.all(
      brokers.map((id) =>
        brokerCalls
          .call(id, method, step, timeoutPlusConnectLatency(deps, deadlineMs))
          .catch((error: unknown) => {
            throw archiveUnavailableError(`broker ${id}: ${errorMessageOf(error)}`);
          }),
      ),
    );
  try {
    await askAll(methods.preparePoint, PREPARE_MS);
    const timeMs = await waitForSettledWallClockMs(clock);
    await askAll(methods.holdWatermarks, HOLD_MS);
    const image = current();
    // Each broker has chosen its partitions by its own image, which may be ahead of this node's.
    for (const after of [image, controller.speculativeImage()]) checkSamePartitions(before, after);
    return { image, timeMs, uploads: await askAll(methods.uploadPoint, UPLOAD_MS) };
  } catch (error) {
    // Cancel the backup on all brokers. If that fails, they unfreeze their high watermarks by
    // themselves.
    askAll(methods.cancelPoint, HOLD_MS).catch(() => undefined);
    throw error;
  }
}

function leadersOf({ topicsById }: ClusterImage, allowPartial: boolean): BrokerId[] {
  const leaders = new Set<BrokerId>();
  for (const { name, partitions } of topicsById.values()) {
    for (const [number, { leader }] of partitions.entries()) {
      if (leader !== NO_BROKER) leaders.add(leader);
      else if (!allowPartial) throw archiveUnavailableError(`${name}-${number} has no leader`);
    }
  }
  return [...leaders];
}

/** Throws unless the partitions and their leaders are still those with which the backup began. */
function checkSamePartitions(before: ClusterImage, after: ClusterImage): void {
  // Each broker backs up the partitions that it leads, so a partition with a new leader might be
  // backed up twice or not at all.
  if (!hasSameLeaders(before, after))
    throw archiveUnavailableError('leaders have changed meanwhile');
  // The backup would contain a deleted topic's records but not its name, so a later request to
  // erase the topic's records would not find them.
  if (after.topicsById.size < before.topicsById.size)
    throw archiveUnavailableError('a topic was deleted meanwhile');
}

const hasSameLeaders = (before: ClusterImage, after: ClusterImage): boolean =>
  before.topicsById === after.topicsById ||
  [...after.topicsById.values()].every(({ id, partitions }) => {
    const known = before.topicsById.get(id)?.partitions;
    return partitions.every(({ leaderEpoch }, at) => leaderEpoch === known?.[at]?.leaderEpoch);
  });
