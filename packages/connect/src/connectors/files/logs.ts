/** Groups rotated files, such as app.log.1 and app.log.2.gz, under the log file that they came from (app.log). */
import { oldestFirst } from './listing.ts';
import type { Listed } from './listing.ts';
import { COMPRESSED, GZIP, beforeCompression, originsOf, seriesOf } from './names.ts';
import type { Origin } from './names.ts';
import type { Position } from './position.ts';

export type Named = Listed & Pick<Origin, 'form'>;

/** Builds a lookup from a tailed file's `path` or `realPath` (symbolic links resolved) to its `path`. */
export const logPaths = (positions: readonly Position[]): Map<string, string> =>
  new Map(
    positions.flatMap(({ path, realPath }) => [[realPath, path] as const, [path, path] as const]),
  );

/**
 * Finds the files that a symbolic link has pointed to between two scans. A logger that renames no
 * files moves a link such as current.log from app.1.log to app.2.log, and on. Returns the link's
 * path by the id of each file of that series that the globs do not match.
 */
export function passedByLinks(
  positions: readonly Position[],
  matches: readonly Listed[],
  neighbours: readonly Listed[],
): Map<string, string> {
  const matched = new Map(matches.map(({ path, id }) => [path, id]));
  const matchedIds = new Set(matched.values());
  const targets = new Map(
    neighbours.filter(({ path }) => !matched.has(path)).map(({ id, path }) => [id, path]),
  );
  const links = new Map<string, string>();
  for (const { path, realPath } of positions) {
    const target = targets.get(matched.get(path) ?? '') ?? realPath;
    if (target !== realPath && seriesOf(target) === seriesOf(realPath))
      links.set(seriesOf(target), path);
  }
  const passed = new Map<string, string>();
  for (const { id, path } of links.size > 0 ? neighbours : []) {
    const link = links.get(seriesOf(path));
    if (link !== undefined && !matchedIds.has(id)) passed.set(id, link);
  }
  return passed;
}

/** Groups rotated files by their original path, oldest first. `strays` are gzip files of unknown origin. */
export function sortIntoLogs(
  files: readonly Listed[],
  logs: ReadonlyMap<string, string>,
  passed: ReadonlyMap<string, string>,
): { rotated: Map<string, Named[]>; strays: Listed[] } {
  const paths = new Set(files.map(({ path }) => path));
  const [rotated, strays] = [new Map<string, Named[]>(), [] as Listed[]];
  for (const file of [...new Map(files.map((each) => [each.id, each])).values()].sort(
    oldestFirst,
  )) {
    const isBeingPacked = COMPRESSED.test(file.path) && paths.has(beforeCompression(file.path));
    const link = isBeingPacked ? undefined : passed.get(file.id);
    const named = originsOf(file.path).find(({ path }) => logs.has(path));
    const isPassed = link !== undefined && (named === undefined || named.form === 'numbered');
    const origin: Origin | undefined = isPassed ? { path: link, form: 'rotated' } : named;
    if (isBeingPacked && (origin === undefined || !GZIP.test(file.path))) continue;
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
    } else if (GZIP.test(file.path) && !isBeingPacked) strays.push(file);
  }
  return { rotated, strays };
}
