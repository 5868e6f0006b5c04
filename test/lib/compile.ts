/** Tests run the compiled packages, so vitest first compiles what has changed. */
import { execFileSync } from 'node:child_process';
import { fileURLToPath } from 'node:url';
import { dropExtraAuthorities } from './extra-authorities.ts';

export function setup(): void {
  dropExtraAuthorities();
  const cwd = fileURLToPath(new URL('../..', import.meta.url));
  execFileSync(process.execPath, ['node_modules/typescript/bin/tsc', '-b'], {
    cwd,
    stdio: 'inherit',
  });
}
