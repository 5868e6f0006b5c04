import { homedir } from 'node:os';
import { join, resolve } from 'node:path';

export const ROOT: string = resolve(import.meta.dirname, '../..');
/** The built command line. */
export const CLI: string = join(ROOT, 'packages/cli/bin/launch.cjs');

/** Root's home is closed to servers that refuse to run as root, such as PostgreSQL. */
const CACHES =
  process.platform === 'linux' && process.getuid?.() === 0
    ? '/var/cache'
    : (process.env['XDG_CACHE_HOME'] ?? join(homedir(), '.cache'));
/** What tests install, and what `.ci/run` remembers. All clones of a user share it, and it outlives `npm ci`. */
export const TEST_CACHE: string = resolve(
  process.env['RELEVO_TEST_CACHE'] ?? join(CACHES, 'relevo-tests'),
);
