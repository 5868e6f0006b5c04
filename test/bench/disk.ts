/** For benchmarks with much data. */
import { execFileSync } from 'node:child_process';
import { readdirSync, statfsSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';

/** Files per call of the shell that runs dd. */
const FILES_AT_A_TIME = 200;

export function assertRoom(neededGib: number): void {
  const { bavail, bsize } = statfsSync(tmpdir());
  const freeGib = (bavail * bsize) / 2 ** 30;
  if (freeGib >= neededGib) return;
  console.error(
    `${tmpdir()} has ${freeGib.toFixed(1)} GiB free, but this needs ${neededGib.toFixed(1)}: ` +
      'use a smaller --gib, or set TMPDIR to a larger disk',
  );
  process.exit(78);
}

export const filesIn = (directory: string): string[] =>
  readdirSync(directory, { recursive: true, withFileTypes: true })
    .filter((entry) => entry.isFile())
    .map((entry) => join(entry.parentPath, entry.name));

/** Removes the synced pages of these files from the page cache. Needs GNU dd. */
export function evict(files: readonly string[]): void {
  const each = 'for f in "$@"; do dd if="$f" iflag=nocache count=0 status=none || exit 1; done';
  for (let from = 0; from < files.length; from += FILES_AT_A_TIME) {
    execFileSync('sh', ['-c', each, 'sh', ...files.slice(from, from + FILES_AT_A_TIME)]);
  }
}
