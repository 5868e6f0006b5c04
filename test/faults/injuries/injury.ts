/** Damages one file of a data directory, as a disk or a person might. */
import {
  closeSync,
  copyFileSync,
  existsSync,
  mkdirSync,
  openSync,
  readFileSync,
  readdirSync,
  rmSync,
  statSync,
  truncateSync,
  writeSync,
} from 'node:fs';
import { dirname, join, relative } from 'node:path';
import type { Prng } from '@relevo/simulation/prng';

export type InjuryKind =
  | 'flipped bit'
  | 'zeroed sector'
  | 'torn sector'
  | 'shortened'
  | 'removed'
  | 'older version';

export interface Injury {
  readonly kind: InjuryKind;
  /** Relative to the data directory. */
  readonly file: string;
  /** The changed byte, or the new length. */
  readonly at: number;
}

const SECTOR_BYTES = 512;
export const KINDS = [
  'flipped bit',
  'zeroed sector',
  'torn sector',
  'shortened',
  'removed',
] as const;

/** The regular files in `directory`, with relative paths. */
const filesIn = (directory: string): string[] =>
  readdirSync(directory, { recursive: true, withFileTypes: true })
    .filter((entry) => entry.isFile())
    .map((entry) => relative(directory, join(entry.parentPath, entry.name)))
    .sort();

/** Copies the current files, so that a later injury can restore an older version. */
export function remember(directory: string, into: string): void {
  for (const file of filesIn(directory)) {
    const copy = join(into, file);
    if (existsSync(copy)) continue;
    mkdirSync(dirname(copy), { recursive: true });
    try {
      copyFileSync(join(directory, file), copy);
    } catch (error) {
      // The running broker has removed the file in the meantime.
      if (!(error instanceof Error && 'code' in error && error.code === 'ENOENT')) throw error;
    }
  }
}

/** The files in `directory` that are not empty. */
export const filledFilesIn = (directory: string): string[] =>
  filesIn(directory).filter(
    (file) => (statSync(join(directory, file), { throwIfNoEntry: false })?.size ?? 0) > 0,
  );

/** Damages any file of a broker that is down. `olderFrom`: see `remember`. */
export function injureAny(prng: Prng, directory: string, olderFrom: string): Injury {
  const files = filledFilesIn(directory);
  const group = prng.pick([LOGS, LOGS, LOGS, JOURNAL, JOURNAL, BESIDE, TOP, QUORUM]);
  const candidates = files.filter((file) => group.test(file));
  const file = prng.pick(candidates.length > 0 ? candidates : files);
  const [path, older] = [join(directory, file), join(olderFrom, file)];
  if (existsSync(older) && prng.chance(0.2)) {
    copyFileSync(older, path);
    return { kind: 'older version', file, at: 0 };
  }
  const kind = prng.pick(KINDS);
  return { kind, file, at: injure(prng, path, kind, readFileSync(path)) };
}

/** Changes the part of the file that has `content`. Returns the position. */
export function injure(
  prng: Prng,
  path: string,
  kind: (typeof KINDS)[number],
  content: Buffer,
): number {
  const at = prng.integer(0, content.length - 1);
  const from = at - (at % SECTOR_BYTES);
  const to = Math.min(from + SECTOR_BYTES, content.length);
  switch (kind) {
    case 'flipped bit':
      overwrite(path, at, Uint8Array.of(content.readUInt8(at) ^ (1 << prng.integer(0, 7))));
      return at;
    case 'zeroed sector':
      overwrite(path, from, new Uint8Array(to - from));
      return from;
    case 'torn sector':
      overwrite(
        path,
        at,
        content.subarray(at, to).map((byte) => byte ^ prng.integer(1, 255)),
      );
      return at;
    case 'shortened':
      truncateSync(path, at);
      return at;
    case 'removed':
      rmSync(path);
      return 0;
  }
}

/** Log files of partitions. */
const LOGS = /^[^/]+-\d+\/\d{20}\.log$/;
/** Other files next to the logs. */
const BESIDE = /^[^/]+-\d+\/(?!\d{20}\.log$)/;
const JOURNAL = /^journal\.\d+$/;
const TOP = /^[^/]+$/;
const QUORUM = /^quorum\//;

function overwrite(path: string, at: number, bytes: Uint8Array): void {
  const file = openSync(path, 'r+');
  writeSync(file, bytes, 0, bytes.length, at);
  closeSync(file);
}
