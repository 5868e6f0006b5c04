/** The names that logrotate, Logback, Python and winston give to rotated files. */

export const GZIP: RegExp = /\.gz$/i;
export const COMPRESSED: RegExp = /\.(gz|bz2|xz|zst|lz4|zip)$/i;
/** Matches the suffix of a rotated file, as in app.log.1, app.log-20260131 and app-2026-01-31.log. */
const ROTATION = /[._-]\d[\d._T:-]*$|[._-]\d{4}[\d._T:-]*(?=\.\w+$)/;
/** Patterns for a rotation number of one, two and three digits, as in app1.log or app.12.log. */
const NUMBERS = [1, 2, 3].map((digits) => new RegExp(`[._-]?\\d{${digits}}(?=(\\.\\w+)?$)`));
/** Logback's name for a file that it is about to compress. */
const TEMPORARY = /\d{6,}\.tmp$/;

export interface Origin {
  readonly path: string;
  /**
   * How the file's name relates to `path`, say app.log: `same` for app.log.gz, `rotated` for
   * app.log.1, and `numbered` for app2.log, which might also be an unrelated file.
   */
  readonly form: 'same' | 'rotated' | 'numbered';
}

export const beforeRotation = (path: string): string => path.replace(ROTATION, '');
export const beforeCompression = (path: string): string =>
  path.replace(COMPRESSED, '').replace(TEMPORARY, '');
/** Removes the digits from a file's name, so that app-01.log and app-02.log compare as equal. */
export const withoutNumbers = (path: string): string => path.replace(/\d+(?=[^/\\]*$)/g, '');

/** The paths that the file may have had before a rotation, the most likely one first. */
export function originsOf(path: string): Origin[] {
  const stem = beforeCompression(path);
  const origins: Origin[] = [
    { path: stem, form: 'same' },
    { path: beforeRotation(stem), form: 'rotated' },
    ...NUMBERS.map((number): Origin => ({ path: stem.replace(number, ''), form: 'numbered' })),
  ];
  return origins.filter((origin) => origin.path !== path);
}
