import { existsSync } from 'node:fs';
import { homedir } from 'node:os';
import type { Environment } from './style.ts';

/**
 * Expands a leading `~` to the home directory, unless the literal path exists. Shells do not expand
 * it in `--data=~/x`, or on Windows.
 */
export const expandHomeInPathOption = (path: string, env: Environment): string =>
  existsSync(path) ? path : path.replace(/^~(?=$|[/\\])/, () => env['HOME'] || homedir());
