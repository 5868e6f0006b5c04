/** The names that logrotate, Logback, Python and the loggers of Node.js give to rotated files. */

export const GZIP_SUFFIX: RegExp = /\.gz$/i;
export const COMPRESSED_SUFFIX: RegExp = /\.(gz|bz2|xz|zst|lz4|zip)$/i;
/** Matches the suffix of a rotated file, as in app.log.1, app.log-20260131 and app-2026-01-31.log. */
const ROTATION = /[._-]\d[\d._T:-]*$|[._-]\d{4}[\d._T:-]*(?=\.\w+$)/;
/** Matches the time stamps of pm2 (app__2026-01-31_00-00-00.log) and rotating-file-stream (20260131-0000-1-app.log). */
const STAMP = /__\d[\d._T:-]*(?=\.log$)|(?<=[/\\])\d{8}-\d{4}-\d{1,3}-(?=[^/\\]+$)/;
/** Matches any other date in front of a name, as in 2026-01-31-app.log. */
const LEADING_DATE = /(?<=[/\\])\d{4}[\d._T:-]*[._-](?=[^/\\]+$)/;
/** Patterns for a rotation number of one, two and three digits, as in app1.log or app.12.log. */
const NUMBERS = [1, 2, 3].map((digits) => new RegExp(`[._-]?\\d{${digits}}(?=(\\.\\w+)?$)`));
/** Logback's name for a file that it is about to compress. */
const TEMPORARY = /\d{6,}\.tmp$/;

export interface RotatedFileOrigin {
  readonly path: string;
  /**
   * How the file's name relates to `path`, say app.log: `same` for app.log.gz, `rotated` for
   * app.log.1, and `numbered` for app2.log, which might also be an unrelated file.
   */
  readonly form: 'same' | 'rotated' | 'numbered';
}

export const nameBeforeRotation = (path: string): string =>
  path.replace(STAMP.test(path) ? STAMP : ROTATION, '');
export const nameBeforeCompression = (path: string): string =>
  path.replace(COMPRESSED_SUFFIX, '').replace(TEMPORARY, '');
/** What all files of a series have in common, such as app.9.log, app.10.log and app-2026-01-31.log.2.gz. */
export const logFileSeriesName = (path: string): string =>
  nameBeforeCompression(path).replace(/[._-]?\d+(?=[^/\\]*$)/g, '');
/** Whether the name has a time stamp that earlier releases did not take for a rotation. */
export const hasTimestampInName = (path: string): boolean =>
  [STAMP, LEADING_DATE].some((pattern) => pattern.test(nameBeforeCompression(path)));

/** The paths that the file may have had before a rotation, the most likely one first. */
export function pathsBeforeRotation(path: string): RotatedFileOrigin[] {
  const stem = nameBeforeCompression(path);
  const origins: RotatedFileOrigin[] = [
    { path: stem, form: 'same' },
    { path: nameBeforeRotation(stem), form: 'rotated' },
    ...[...NUMBERS, LEADING_DATE].map((number): RotatedFileOrigin => ({
      path: stem.replace(number, ''),
      form: 'numbered',
    })),
  ];
  return origins.filter((origin) => origin.path !== path);
}
