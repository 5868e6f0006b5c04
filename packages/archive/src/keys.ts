/** Builds and parses the keys of all objects in the object store. README.md shows the layout. */
import { bytesOfUuid } from '@relevo/base/ids';
import type { Random } from '@relevo/base/ports';

/**
 * What the keys of new objects are built from: the cluster's folder in the object store
 * (`generation`), and the number of its current garbage collection round.
 */
export interface ClusterFolderAndGcRound {
  readonly generation: string;
  readonly round: number;
}

export interface ArchivedPartitionId {
  readonly topicId: string;
  readonly partition: number;
}

export const ARCHIVE_CLUSTERS_FOLDER = 'clusters/';
export const ARCHIVE_PINS_FOLDER = 'pins/';
export const ARCHIVE_RELEASED_CLUSTERS_PREFIX = 'released/';

export const restorePointsFolder = (generation: string): string => `${generation}/points/`;
export const erasedTopicMarkersFolder = (generation: string): string => `${generation}/erased/`;
export const unpinnedTopicMarkersFolder = (generation: string): string => `${generation}/unpinned/`;
export const backupTailsFolder = (generation: string): string => `${generation}/tails/`;
export const metadataBackupsFolder = (generation: string): string => `${generation}/metadata/`;
const rangesFolder = (generation: string): string => `${generation}/ranges/`;
export const archiveHeartbeatsFolder = (generation: string): string => `${generation}/heartbeats/`;

/** Returns the top-level folder of an object key. Each cluster has one, named by a random id (its generation). */
export const clusterFolderOfObjectKey = (key: string): string => key.slice(0, key.indexOf('/'));

/** Given the key of an object in `pins/`, returns the folder name of the cluster that wrote it. */
export const clusterFolderOfPin = (key: string): string =>
  key.slice(ARCHIVE_PINS_FOLDER.length, key.indexOf('-'));

/** Given the key of an object with uploaded records, returns the key of the backup copy of its index pages. */
export const indexCopyKey = (key: string): string => key.replace('/ranges/', '/indexes/');

/** The folder for spare copies of the index page that starts at byte `position` of the object `key`. */
export const spareIndexPagesFolder = (key: string, position: number): string =>
  `${indexCopyKey(key)}-spare-${position}/`;

/** The folder for copies of the object `key` in which the records of erased topics are replaced by zeros. */
export const redactedObjectsFolder = (key: string): string =>
  `${key.replace('/tails/', '/redacted/')}/`;

/** Maps the key of a copy in `indexes/` or `redacted/` to the original object's key. Other keys are unchanged. */
export const originalObjectKeyOfCopy = (key: string): string =>
  key
    .replace('/indexes/', '/ranges/')
    .replace(/-spare-\d+\/.*/, '')
    .replace(/\/redacted\/([^/]+)\/.*/, '/tails/$1');

export const randomHex = (random: Random, bytes: number): string => random.bytes(bytes).toHex();

/**
 * The topic id as it appears in object keys. It is in hex, because some file systems ignore case.
 */
export const topicIdInObjectKey = (topicId: string): string => bytesOfUuid(topicId).toHex();

/**
 * Returns an object key that no other upload attempt uses, so that a delayed write overwrites
 * nothing.
 */
export const uniqueObjectKey = (
  prefix: string,
  { round }: ClusterFolderAndGcRound,
  random: Random,
): string => `${prefix}-${round}-${randomHex(random, 6)}`;

export function uploadedRangeObjectKey(
  scope: ClusterFolderAndGcRound,
  at: ArchivedPartitionId & { readonly offset: number; readonly leaderEpoch: number },
  random: Random,
): string {
  const folder = `${rangesFolder(scope.generation)}${topicIdInObjectKey(at.topicId)}/${at.partition}`;
  return uniqueObjectKey(`${folder}/${at.offset}-${at.leaderEpoch}`, scope, random);
}

/** Parses the first record offset from the key of an object with uploaded records. */
export const firstOffsetOfObjectKey = (key: string): number =>
  Number.parseInt(key.slice(key.lastIndexOf('/') + 1), 10);

/**
 * Parses the `-ROUND-RANDOM` suffix of an object key. ROUND is the number of the garbage collection
 * round in which the upload began. Returns undefined if the key has no such suffix.
 */
export function parseObjectKeySuffix(key: string): { round: number; random: number } | undefined {
  const [, round, random] = /-(\d+)-([\da-f]{12})$/.exec(key) ?? [];
  if (random === undefined) return undefined;
  return { round: Number(round), random: Number.parseInt(random, 16) };
}

export interface HeartbeatKey {
  readonly timeMs: number;
  readonly round: number;
  /** Whether version 0.5 or an earlier one wrote it. Those take no part in the folder's history. */
  readonly isLegacy: boolean;
}

/** Parses `TIME-1-ROUND-RANDOM`. Legacy keys lack the 1. */
export function parseHeartbeatKey(key: string): HeartbeatKey {
  const parts = key.slice(key.lastIndexOf('/') + 1).split('-');
  return { timeMs: Number(parts[0]), round: Number(parts.at(-2)), isLegacy: parts.length === 3 };
}

export function newRestorePointId(wallMs: number, random: Random): string {
  // oxlint-disable-next-line no-restricted-globals -- it only formats the given time
  const time = new Date(wallMs).toISOString().slice(0, 19);
  return `${time.replaceAll(/[-:]/g, '').replace('T', '-')}-${randomHex(random, 4)}`;
}

export const isRestorePointId = (text: string): boolean => /^\d{8}-\d{6}-[\da-f]{8}$/.test(text);
