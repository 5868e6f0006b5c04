/**
 * A published file is `TOPIC/FOLDER/PARTITION-FIRST-LAST-ORIGIN-UNIQUE.EXTENSION`, where FIRST and
 * LAST are offsets. Until the commit, it is
 * `_staging/ORIGIN-PARTITION/START-UNIQUE~FOLDER~NAME.tmp`, where START-UNIQUE is the id of its
 * checkpoint. A file `sealed-MARK` in that folder says that the pipeline now reads a failed-over or
 * restored copy of the topic.
 */
import { createHash } from 'node:crypto';

export interface SinkFileNameParts {
  readonly partition: number;
  readonly first: number;
  readonly last: number;
  readonly origin: string;
}

/** A hash for file names that tells pipelines apart, and a topic from an earlier one with the same name. */
export const sinkFileOriginHash = (pipeline: string, topicId: string): string =>
  createHash('sha256').update(`${pipeline} ${topicId}`).digest('hex').slice(0, 12);

export const formatSinkFileName = (
  { partition, first, last, origin }: SinkFileNameParts,
  unique: string,
): string =>
  [partition, ...[first, last].map((offset) => `${offset}`.padStart(12, '0')), origin, unique].join(
    '-',
  );

export function parseSinkFileName(name: string): SinkFileNameParts | undefined {
  const [, partition, first, last, origin] = /^(\d+)-(\d+)-(\d+)-(\w+)-/.exec(name) ?? [];
  return origin
    ? { partition: Number(partition), first: Number(first), last: Number(last), origin }
    : undefined;
}

export const SINK_SEAL_FILE_PREFIX = 'sealed-';

export const sinkStagingFolderPath = (origin: string, partition: number): string =>
  `_staging/${origin}-${partition}`;

/** Returns a file's name in the staging folder. `target` is its final path below the topic's folder. */
export const stagedSinkFileName = (checkpoint: string, target: string): string =>
  `${checkpoint}~${target.replaceAll('/', '~')}.tmp`;

export function parseStagedSinkFileName(name: string): {
  checkpoint: string;
  start: number;
  target: string;
} {
  const [checkpoint = '', ...parts] = name.replace(/\.tmp$/, '').split('~');
  return { checkpoint, start: parseInt(checkpoint), target: parts.join('/') };
}
