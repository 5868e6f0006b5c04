/** Finds the signs that a second cluster has this cluster's identity, and words them for operators. */
import { undefinedIfObjectLost } from '@relevo/archive/archive-object-store-client';
import { FIRST_CLAIM, historyEntryKey, isClaimInDoubt, listHistory } from '@relevo/archive/history';
import type { HistoryEntry } from '@relevo/archive/history';
import { parseHeartbeatKey, restorePointsFolder } from '@relevo/archive/keys';
import type { HeartbeatKey } from '@relevo/archive/keys';
import type {
  RestorePointCatalog,
  RestorePointHead,
  RestorePointSummary,
} from '@relevo/archive/restore-point-catalog';
import { defined } from '@relevo/base/assert';
import { utf8Decode } from '@relevo/base/bytes';
import { escapeControlCharacters } from '@relevo/base/printable';
import type { ClusterImage, LiveOrSoftDeletedTopic } from '@relevo/controller/image';
import { topicLabelOf } from '@relevo/controller/metadata/topic-image';
import { TENURES_MAX } from '@relevo/controller/parts/archive';
import { ownAddressOf } from '../config/node-config.ts';
import type { NodeConfig } from '../config/node-config.ts';
import type { ArchiveControllerDeps } from './controller-deps.ts';

export interface DisputeDeps extends ArchiveControllerDeps {
  readonly catalog: RestorePointCatalog;
}

/** What a folder holds, besides its entries, that can show another cluster. */
export interface Traces {
  /** The restore points that are in the folder, but not in the cluster's metadata. */
  readonly strays: readonly RestorePointHead[];
  /** The topics that the cluster has, although the folder marks them as erased or unpinned. */
  readonly marked: readonly LiveOrSoftDeletedTopic[];
  readonly heartbeats: readonly HeartbeatKey[];
}

export const claimOf = ({ tenures }: ClusterImage): number => tenures.at(-1)?.claim ?? FIRST_CLAIM;

/** Whether the metadata has the commit that came before this entry. */
export function isOwnEntry({ tenures }: ClusterImage, entry: HistoryEntry): boolean {
  const tenure = tenures.find(({ id }) => id === entry.tenure);
  if (tenure !== undefined) return entry.serial <= tenure.serial;
  // A locked bucket can keep entries for longer than the metadata remembers their tenure. A rival
  // that is so far behind sees this cluster's entries, and then writes a disputed one.
  const oldest = tenures.length === TENURES_MAX ? tenures[0] : undefined;
  return oldest !== undefined && entry.serial < oldest.serial && !entry.isDisputed;
}

/** `known` has the strays that were read before. */
export async function findTraces(
  deps: DisputeDeps,
  generation: string,
  known: readonly RestorePointHead[],
): Promise<Traces> {
  const { objects, catalog, controller, image } = deps;
  const ids = await objects.names(restorePointsFolder(generation));
  await controller.confirmed();
  const { points } = image();
  const heads = new Map(known.map((head) => [head.point.id, head]));
  const strays: RestorePointHead[] = [];
  for (const id of ids.filter((one) => !points.has(one))) {
    const head = heads.get(id) ?? (await undefinedIfObjectLost(catalog.published(generation, id)));
    if (head !== undefined) strays.push(head);
  }
  const heartbeats = (await catalog.heartbeatKeys(generation)).map(parseHeartbeatKey);
  return { strays, heartbeats, marked: await wronglyMarkedTopics(deps, generation) };
}

/** Says what points to a second history. Call it only after the controller is confirmed as active. */
export async function signsOfRivals(
  { objects, image, settings, expiry }: DisputeDeps,
  { strays, marked, heartbeats }: Traces,
  rival: HistoryEntry | undefined,
): Promise<string[]> {
  const { archive, tenures } = image();
  const { generation, round } = defined(archive, 'an opened archive');
  const { claim = FIRST_CLAIM, sinceMs = Infinity, addresses = [] } = tenures.at(-1) ?? {};
  const isUnchosen = claim === FIRST_CLAIM;
  // Below metadata.version 23 a rival writes no entries, so only its points and heartbeats show it.
  const stray = strays.findLast(
    ({ claim: stamp, point: { timeMs } }) =>
      stamp === 0 &&
      (isUnchosen || timeMs > sinceMs) &&
      expiry.nowMs() - timeMs < settings.current['backup.retention.ms'],
  );
  const hasBeaten = heartbeats.some(
    (one) => (isUnchosen && one.round > round) || (one.isLegacy && one.timeMs > sinceMs),
  );
  const signs: string[] = [];
  if (rival !== undefined || hasBeaten) {
    const bytes = rival && (await objects.find(historyEntryKey(generation, rival)));
    const from = bytes
      ? ` from ${escapeControlCharacters(utf8Decode(bytes).trim().slice(0, 200))}`
      : '';
    signs.push(`a cluster with this one's identity has written there${from}`);
  }
  if (stray !== undefined) signs.push(`another cluster has put the point ${stray.point.id} there`);
  if (hasMoved(settings.current, addresses))
    signs.push(`the controllers were at ${addresses.join(', ')}, and all have other addresses now`);
  return [...signs, ...marked.map(wrongMarkerText)];
}

/** This node's address, and those at which its configuration expects controllers. */
export const configuredAddresses = (config: NodeConfig): string[] => [
  ownAddressOf(config),
  ...config['controller.quorum.voters'].map(({ address }) => address),
  ...config['controller.quorum.bootstrap.servers'],
];

/** Nodes move one at a time while a cluster runs, but a copy on other machines shares no address. */
export const hasMoved = (config: NodeConfig, former: readonly string[]): boolean =>
  former.length > 0 && !configuredAddresses(config).some((address) => former.includes(address));

/** A cluster marks a topic only after its purge, so a marker that names a stored topic is another's. */
export async function wronglyMarkedTopics(
  { catalog, image }: DisputeDeps,
  generation: string,
): Promise<LiveOrSoftDeletedTopic[]> {
  const isErased = await catalog.loadErasedTopicLookup(generation);
  const isUnpinned = await catalog.loadUnpinnedTopicLookup(generation);
  return [...image().storedTopics.values()].filter(({ id }) => isErased(id) || isUnpinned(id));
}

/** Flags the points that may be from another cluster than the one that keeps their folder. */
export async function listedPoints(
  { objects, image }: DisputeDeps,
  heads: readonly RestorePointHead[],
): Promise<RestorePointSummary[]> {
  const { archive, points } = image();
  const histories = new Map<string, HistoryEntry[]>();
  for (const generation of new Set(heads.map(({ point }) => point.generation)))
    histories.set(generation, await listHistory(objects, generation));
  return heads.map(({ point, claim }) => {
    const entries = histories.get(point.generation) ?? [];
    if (point.generation !== archive?.generation)
      return { ...point, isDisputed: isClaimInDoubt(entries, claim) };
    // A point of this cluster's own can also be unknown, if it has just expired.
    return { ...point, isDisputed: !points.has(point.id) && isClaimInDoubt(entries, FIRST_CLAIM) };
  });
}

export const KEEP_COMMAND = '"relevo backup keep-folder"';

export const wrongMarkerText = (topic: LiveOrSoftDeletedTopic): string =>
  `topic "${topicLabelOf(topic)}" exists, but another cluster has marked it as erased from the restore points`;

export const disputeText = (generation: string, signs: readonly string[]): string =>
  `nothing is deleted in the folder ${generation}, because it may have two histories: ${signs.join('; ')}. ` +
  `Were this cluster's disks copied, moved or rolled back? Run ${KEEP_COMMAND} at the cluster that keeps the folder`;

export const oustedText = (generation: string): string =>
  `an operator has given the folder ${generation} to another cluster with this one's identity, so nothing is deleted ` +
  'there or from tiered topics on the disks, and no points are made. Stop this cluster, give it a folder of its own ' +
  `with "relevo backup reset", or take the folder back with ${KEEP_COMMAND}`;
