import { existsSync } from 'node:fs';
import { homedir } from 'node:os';
import type { Environment } from './style.ts';

/** Expands `~`, which shells leave in `--data=~/x`, and on Windows. A path that exists as it is written is kept. */
export const pathOption = (path: string, env: Environment): string =>
  existsSync(path) ? path : path.replace(/^~(?=$|[/\\])/, () => env['HOME'] || homedir());
