/** Groups rotated files, such as app.log.1 and app.log.2.gz, under the log file that they came from (app.log). */
import { oldestFilesFirst } from './listing.ts';
import type { ListedFile } from './listing.ts';
import {
  COMPRESSED_SUFFIX,
  GZIP_SUFFIX,
  nameBeforeCompression,
  pathsBeforeRotation,
  logFileSeriesName,
} from './names.ts';
import type { RotatedFileOrigin } from './names.ts';
import type { TailedFileCheckpoint } from './position.ts';

export type ListedFileWithRotationForm = ListedFile & Pick<RotatedFileOrigin, 'form'>;

/** Builds a lookup from a tailed file's `path` or `realPath` (symbolic links resolved) to its `path`. */
export const tailedLogPathLookup = (
  positions: readonly TailedFileCheckpoint[],
): Map<string, string> =>
  new Map(
    positions.flatMap(({ path, realPath }) => [[realPath, path] as const, [path, path] as const]),
  );

/**
 * Finds the files that a symbolic link has pointed to between two scans. A logger that renames no
 * files moves a link such as current.log from app.1.log to app.2.log, and on. Returns the link's
 * path by the id of each file of that series that the globs do not match.
 */
export function missedSymlinkTargets(
  positions: readonly TailedFileCheckpoint[],
  matches: readonly ListedFile[],
  neighbours: readonly ListedFile[],
): Map<string, string> {
  const matched = new Map(matches.map(({ path, id }) => [path, id]));
  const matchedIds = new Set(matched.values());
  const targets = new Map(
    neighbours.filter(({ path }) => !matched.has(path)).map(({ id, path }) => [id, path]),
  );
  const links = new Map<string, string>();
  for (const { path, realPath } of positions) {
    const target = targets.get(matched.get(path) ?? '') ?? realPath;
    if (target !== realPath && logFileSeriesName(target) === logFileSeriesName(realPath))
      links.set(logFileSeriesName(target), path);
  }
  const passed = new Map<string, string>();
  for (const { id, path } of links.size > 0 ? neighbours : []) {
    const link = links.get(logFileSeriesName(path));
    if (link !== undefined && !matchedIds.has(id)) passed.set(id, link);
  }
  return passed;
}

/** Groups rotated files by their original path, oldest first. `strays` are gzip files of unknown origin. */
export function groupByOriginalPath(
  files: readonly ListedFile[],
  logs: ReadonlyMap<string, string>,
  passed: ReadonlyMap<string, string>,
): { rotated: Map<string, ListedFileWithRotationForm[]>; strays: ListedFile[] } {
  const paths = new Set(files.map(({ path }) => path));
  const [rotated, strays] = [new Map<string, ListedFileWithRotationForm[]>(), [] as ListedFile[]];
  for (const file of [...new Map(files.map((each) => [each.id, each])).values()].sort(
    oldestFilesFirst,
  )) {
    const isBeingPacked =
      COMPRESSED_SUFFIX.test(file.path) && paths.has(nameBeforeCompression(file.path));
    const link = isBeingPacked ? undefined : passed.get(file.id);
    const named = pathsBeforeRotation(file.path).find(({ path }) => logs.has(path));
    const isPassed = link !== undefined && (named === undefined || named.form === 'numbered');
    const origin: RotatedFileOrigin | undefined = isPassed
      ? { path: link, form: 'rotated' }
      : named;
    if (isBeingPacked && (origin === undefined || !GZIP_SUFFIX.test(file.path))) continue;
    const log = logs.get(origin?.path ?? '') ?? '';
    const earlier = rotated.get(log) ?? [];
    // A name like app2.log may be a rotation of app.log, or an unrelated file. Take it as unrelated
    // if app.log already has rotations in another style, such as app.log.1.
    if (
      origin &&
      (origin.form !== 'numbered' || earlier.every(({ form }) => form === 'numbered'))
    ) {
      earlier.push({ ...file, form: origin.form });
      rotated.set(log, earlier);
    } else if (GZIP_SUFFIX.test(file.path) && !isBeingPacked) strays.push(file);
  }
  return { rotated, strays };
}
