/** Groups rotated files, such as app.log.1 and app.log.2.gz, under the log file that they came from (app.log). */
import { oldestFirst } from './listing.ts';
import type { Listed } from './listing.ts';
import { COMPRESSED, GZIP, beforeCompression, originsOf } from './names.ts';
import type { Origin } from './names.ts';
import type { Position } from './position.ts';

export type Named = Listed & Pick<Origin, 'form'>;

/** Maps each log's path, with and without its symbolic links resolved, to the path that names the log. */
export const logPaths = (positions: readonly Position[]): Map<string, string> =>
  new Map(
    positions.flatMap(({ path, realPath }) => [[realPath, path] as const, [path, path] as const]),
  );

/** The rotated files by the path of their log, and the gzip files of no known log. Each list begins with the oldest. */
export function sortIntoLogs(
  files: readonly Listed[],
  logs: ReadonlyMap<string, string>,
): { rotated: Map<string, Named[]>; strays: Listed[] } {
  const paths = new Set(files.map(({ path }) => path));
  const [rotated, strays] = [new Map<string, Named[]>(), [] as Listed[]];
  for (const file of [...new Map(files.map((each) => [each.id, each])).values()].sort(
    oldestFirst,
  )) {
    const origin = originsOf(file.path).find(({ path }) => logs.has(path));
    const isBeingPacked = COMPRESSED.test(file.path) && paths.has(beforeCompression(file.path));
    if (isBeingPacked && (origin === undefined || !GZIP.test(file.path))) continue;
    const log = logs.get(origin?.path ?? '') ?? '';
    const earlier = rotated.get(log) ?? [];
    // If app.log rotates to app.log.1 or app.log.gz, treat app2.log as a separate log.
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
