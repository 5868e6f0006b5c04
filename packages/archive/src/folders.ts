/** Lists the clusters that share the object store, and checks whether a cluster's folder may be deleted. */
import { utf8Decode } from '@relevo/base/bytes';
import { ApiError } from '@relevo/base/errors';
import { StoreError } from '@relevo/base/object-store';
import { escapeControlCharacters } from '@relevo/base/printable';
import type { ClusterFolder, ReleaseFolderResponse } from '@relevo/rpc/gen/client/backups';
import { PointTopicsCodec } from '@relevo/rpc/gen/cluster/archive-objects';
import { isFolderDisputed, listHistory } from './history.ts';
import { RestorePointCatalog } from './restore-point-catalog.ts';
import type { RestorePointHead } from './restore-point-catalog.ts';
import {
  ARCHIVE_CLUSTERS_FOLDER,
  ARCHIVE_PINS_FOLDER,
  ARCHIVE_RELEASED_CLUSTERS_PREFIX,
  clusterFolderOfPin,
  restorePointsFolder,
} from './keys.ts';
import { undefinedIfObjectLost } from './archive-object-store-client.ts';
import type { ArchiveObjectStoreClient } from './archive-object-store-client.ts';

/** A cluster that writes no heartbeats is assumed to be running for this long after its last backup. */
const POINT_LIFE_MS = 24 * 3_600_000;

/** The cluster that is listing the object store. `generation` is the name of its own folder there. */
export interface ArchiveListingClusterIdentity {
  readonly generation: string;
  readonly nowMs: number;
}

interface Survey {
  readonly folder: ClusterFolder;
  readonly hasHeartbeat: boolean;
  readonly aliveUntilMs: number;
  /** The cluster's newest restore point, plus any restore point that the cluster was restored from. */
  readonly heads: readonly RestorePointHead[];
  /** The folder names of the clusters that protect one of this cluster's restore points from deletion. */
  readonly pinnedBy: readonly string[];
}

export async function listClusterFolders(
  objects: ArchiveObjectStoreClient,
  viewer: ArchiveListingClusterIdentity,
): Promise<ClusterFolder[]> {
  const folders: ClusterFolder[] = [];
  for (const generation of await generationsIn(objects))
    folders.push((await survey(objects, generation, viewer)).folder);
  // Leave out the folders that garbage collection has deleted while the loop above was running.
  const present = await generationsIn(objects);
  return folders.filter(({ generation }) => present.includes(generation));
}

/** Previews the deletion of another cluster's backups. Rejects if that cluster seems to be running. */
export async function planClusterBackupsDeletion(
  objects: ArchiveObjectStoreClient,
  generation: string,
  viewer: ArchiveListingClusterIdentity,
): Promise<ReleaseFolderResponse> {
  if (!(await generationsIn(objects)).includes(generation)) {
    const what = `${objects.location} has no folder "${escapeControlCharacters(generation.slice(0, 100))}"`;
    throw new ApiError('RESOURCE_NOT_FOUND', `${what}: see "relevo backup folders"`);
  }
  if (generation === viewer.generation)
    throw new ApiError('POLICY_VIOLATION', `${generation} is the folder of this cluster`);
  const { folder, heads, hasHeartbeat, aliveUntilMs, pinnedBy } = await survey(
    objects,
    generation,
    viewer,
  );
  const topics = await topicsOf(objects, heads);
  if (folder.state === 'alive') {
    const waitS = Math.ceil((aliveUntilMs - viewer.nowMs) / 1000);
    const named = topics
      .slice(0, 20)
      .map((topic) => `"${topic}"`)
      .join(', ');
    throw new ApiError(
      'POLICY_VIOLATION',
      `the cluster of the folder ${generation} shows life, and the store may have the only copy of its ` +
        `${topics.length} topic(s) ${named}: if you have stopped it for good, try again in ${waitS} s`,
    );
  }
  const warnings = pinnedBy.map(
    (other) => `what the cluster of the folder ${other} has pinned stays`,
  );
  if (!hasHeartbeat && folder.state === 'silent')
    warnings.push(
      'the folder has no heartbeats, so its cluster may run an older version: make sure that it is gone',
    );
  return { folder, topics, warnings };
}

/**
 * Finds the other folders in the object store that may hold or use this cluster's records, for
 * example that of a cluster restored from this one. A folder counts if it has this cluster's id, or
 * some of its topic ids.
 */
export async function relatedClusterFolders(
  objects: ArchiveObjectStoreClient,
  { generation, clusterId }: Pick<ClusterFolder, 'generation' | 'clusterId'>,
  isOwnTopic: (topicId: string) => boolean,
): Promise<string[]> {
  const catalog = new RestorePointCatalog(objects);
  const pins = await intactPins(catalog);
  const isRelated = async (other: string): Promise<boolean> => {
    const identity =
      (await objects.find(ARCHIVE_RELEASED_CLUSTERS_PREFIX + other)) ??
      (await objects.find(ARCHIVE_CLUSTERS_FOLDER + other));
    if (identity && utf8Decode(identity).trim() === clusterId) return true;
    const heads = pins
      .filter(({ owner, head }) => owner === other || head.point.generation === other)
      .map(({ head }) => head);
    const ids = await objects.names(restorePointsFolder(other));
    // Check the oldest restore point too, because it may contain a topic that was deleted later.
    for (const id of new Set([...ids.slice(0, 1), ...ids.slice(-1)])) {
      const head = await catalog.published(other, id);
      if (head !== undefined) heads.push(head);
    }
    for (const { point, topics } of heads) {
      const { names } = await objects.decode(topics, PointTopicsCodec);
      if (point.generation === generation || [...names.keys()].some(isOwnTopic)) return true;
    }
    return false;
  };
  const related: string[] = [];
  for (const other of await generationsIn(objects))
    if (other !== generation && ((await undefinedIfObjectLost(isRelated(other))) ?? true))
      related.push(other);
  return related;
}

/** Lists which cluster protects (pins) which restore point. Skips damaged pins and duplicate copies. */
async function intactPins(
  catalog: RestorePointCatalog,
): Promise<{ owner: string; head: RestorePointHead }[]> {
  const pins = [...(await catalog.pins())].flatMap(([key, head]) =>
    head instanceof StoreError ? [] : { owner: clusterFolderOfPin(key), head },
  );
  return [...new Map(pins.map((pin) => [pin.owner + pin.head.point.id, pin])).values()];
}

async function generationsIn(objects: ArchiveObjectStoreClient): Promise<string[]> {
  const owners = (await objects.names(ARCHIVE_PINS_FOLDER)).map((name) =>
    clusterFolderOfPin(ARCHIVE_PINS_FOLDER + name),
  );
  const named = [
    ...(await objects.names(ARCHIVE_CLUSTERS_FOLDER)),
    ...(await objects.names(ARCHIVE_RELEASED_CLUSTERS_PREFIX)),
  ];
  return [...new Set([...named, ...owners])].sort();
}

async function survey(
  objects: ArchiveObjectStoreClient,
  generation: string,
  viewer: ArchiveListingClusterIdentity,
): Promise<Survey> {
  const catalog = new RestorePointCatalog(objects);
  const size = { objects: 0, bytes: 0 };
  for await (const page of objects.list(`${generation}/`)) {
    size.objects += page.length;
    for (const { bytes } of page) size.bytes += bytes;
  }
  const pins = await intactPins(catalog);
  const pinned = pins.filter(({ owner }) => owner === generation).map(({ head }) => head);
  const ids = await objects.names(restorePointsFolder(generation));
  const last = await undefinedIfObjectLost(catalog.published(generation, ids.at(-1) ?? 'none'));
  const lastPointMs = last?.point.timeMs ?? 0;
  const isShared = isFolderDisputed(await listHistory(objects, generation));
  const heartbeat = await catalog.lastHeartbeat(generation, isShared);
  // If the cluster made a restore point after its last heartbeat had expired, it runs a version
  // that writes no heartbeats. The expired heartbeat then does not show that the cluster has
  // stopped.
  const isCurrent = heartbeat !== undefined && heartbeat.aliveUntilMs >= lastPointMs;
  const aliveUntilMs = isCurrent ? heartbeat.aliveUntilMs : lastPointMs + POINT_LIFE_MS;
  const released = await objects.find(ARCHIVE_RELEASED_CLUSTERS_PREFIX + generation);
  const identity = released ?? (await objects.find(ARCHIVE_CLUSTERS_FOLDER + generation));
  let state = viewer.nowMs < aliveUntilMs ? 'alive' : 'silent';
  if (generation === viewer.generation) state = 'own';
  if (released !== undefined) state = 'released';
  return {
    folder: {
      ...size,
      generation,
      clusterId: identity ? escapeControlCharacters(utf8Decode(identity).trim()) : '',
      state,
      lastSeenMs: Math.max(heartbeat?.timeMs ?? 0, lastPointMs),
      points: ids.length,
      pins: pinned.map(({ point }) => point),
    },
    hasHeartbeat: heartbeat !== undefined,
    aliveUntilMs,
    heads: last ? [last, ...pinned] : pinned,
    pinnedBy: pins
      .filter(({ head }) => head.point.generation === generation)
      .map(({ owner }) => owner),
  };
}

async function topicsOf(
  objects: ArchiveObjectStoreClient,
  heads: readonly RestorePointHead[],
): Promise<string[]> {
  const lists = heads.map(({ topics }) =>
    undefinedIfObjectLost(objects.decode(topics, PointTopicsCodec)),
  );
  const names = (await Promise.all(lists)).flatMap((list) => [...(list?.names.values() ?? [])]);
  return [...new Set(names)].sort();
}
