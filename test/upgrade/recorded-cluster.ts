/**
 * Data directories that earlier versions wrote, each in one file: `level-N-COMMIT.json.gz` holds the files of three brokers and
 * the records that they must return. Data on disk can always be opened by later versions.
 */
import { mkdirSync, readFileSync, readdirSync, writeFileSync } from 'node:fs';
import { dirname, join, relative } from 'node:path';
import { gunzipSync, gzipSync } from 'node:zlib';

export interface RecordedRecord {
  readonly topic: string;
  readonly partition: number;
  readonly offset: number;
  readonly key: string | null;
  readonly value: string | null;
  readonly headers: readonly (readonly [name: string, value: string | null])[];
  readonly timestamp: number;
}

export interface RecordedOffset {
  readonly topic: string;
  readonly partition: number;
  readonly offset: number | undefined;
}

/** See `archive.ts`. */
export interface RecordedArchive {
  readonly point: string;
  readonly broker: RecordedCluster['files'];
  readonly store: RecordedCluster['files'];
}

export interface RecordedCluster {
  /** The commit that wrote the files. */
  readonly commit: string;
  readonly records: readonly RecordedRecord[];
  /** Topics that must not come back. */
  readonly deleted: readonly string[];
  /** The committed offsets of the group `readers`. Missing in versions without groups. */
  readonly committed?: readonly RecordedOffset[];
  /** Whether it has what `recordDelivery` writes. Missing in versions without transactions and queues. */
  readonly hasDelivery?: boolean;
  /** Whether it has what `recordMoves` writes. Missing in versions without moves. */
  readonly hasMoves?: boolean;
  /** Whether it has what `recordSecurity` writes. Missing in versions without users. */
  readonly hasSecurity?: boolean;
  /** Whether it has what `recordLastingJobs` writes. */
  readonly hasLastingJobs?: boolean;
  /** Whether it has what `recordJobNames` writes. */
  readonly hasJobNames?: boolean;
  /** Whether it has what `recordKeptWork` writes. */
  readonly hasKeptWork?: boolean;
  /** Whether it has what `recordMqtt` writes. Missing in versions without MQTT. */
  readonly hasMqtt?: boolean;
  /** See `rate-limit.ts`. */
  readonly hasRateLimit?: boolean;
  readonly hasPermitWait?: boolean;
  /** See `schedules.ts`. */
  readonly hasSchedules?: boolean;
  /** See `owners.ts`. */
  readonly hasOwners?: boolean;
  /** See `undo.ts`. */
  readonly hasUndo?: boolean;
  /** See `schemas.ts`. */
  readonly hasSchemas?: boolean;
  readonly hasContexts?: boolean;
  readonly archive?: RecordedArchive;
  readonly mirror?: RecordedMirror;
  /** See `applications.ts`. */
  readonly applications?: RecordedCluster['files'];
  /** See `failover.ts`. */
  readonly failover?: RecordedCluster['files'];
  /** Path below the cluster's directory → content in base64. */
  readonly files: Readonly<Record<string, string>>;
}

/** See `mirrors.ts`. */
export type RecordedMirror = Readonly<Record<'source' | 'target', RecordedCluster['files']>>;

/** The files of a directory tree, without locks and empty directories. */
export function filesBelow(root: string): Record<string, string> {
  const files: Record<string, string> = {};
  for (const entry of readdirSync(root, { recursive: true, withFileTypes: true })) {
    if (!entry.isFile() || entry.name.startsWith('.lock')) continue;
    const path = join(entry.parentPath, entry.name);
    files[relative(root, path)] = readFileSync(path).toString('base64');
  }
  return files;
}

export function writeRecorded(path: string, cluster: RecordedCluster): void {
  writeFileSync(path, gzipSync(JSON.stringify(cluster), { level: 9 }));
}

export const readRecorded = (path: string): RecordedCluster =>
  JSON.parse(gunzipSync(readFileSync(path)).toString()) as RecordedCluster;

/** The paths of the recordings in a folder, in the order of their `metadata.version`. */
export const recordingsIn = (folder: string): string[] =>
  readdirSync(folder)
    .filter((name) => name.endsWith('.json.gz'))
    .toSorted()
    .map((name) => join(folder, name));

/** Writes the recorded files below `root`. */
export function unpackRecorded({ files }: Pick<RecordedCluster, 'files'>, root: string): void {
  for (const [path, content] of Object.entries(files)) {
    mkdirSync(dirname(join(root, path)), { recursive: true });
    writeFileSync(join(root, path), Buffer.from(content, 'base64'));
  }
}
