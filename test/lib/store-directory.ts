import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { atExit } from './at-exit.ts';

/** A value for `archive.store`. It outlives its clusters, until this process ends. */
export function storeDirectory(): string {
  const directory = mkdtempSync(join(tmpdir(), 'relevo-store-'));
  atExit(() => rmSync(directory, { recursive: true, force: true }));
  return directory;
}
