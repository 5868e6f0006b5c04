import { execFileSync } from 'node:child_process';
import { join } from 'node:path';

/** Compiles `preload.c` into `directory`, and returns the path for `LD_PRELOAD`. */
export function compilePreload(directory: string): string {
  const library = join(directory, 'preload.so');
  const source = join(import.meta.dirname, 'preload.c');
  execFileSync('cc', ['-shared', '-fPIC', '-o', library, source, '-ldl']);
  return library;
}
