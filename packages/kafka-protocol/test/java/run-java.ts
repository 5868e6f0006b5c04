import { spawnSync } from 'node:child_process';
import { join } from 'node:path';

/** Runs a program of this folder. It prints one line for each line that it gets. */
export function runJava(
  classPath: string,
  program: string,
  lines: readonly string[],
): readonly string[] {
  const { stdout, status, error } = spawnSync(
    'java',
    ['-cp', classPath, join(import.meta.dirname, program)],
    {
      input: lines.join('\n'),
      encoding: 'utf8',
      stdio: ['pipe', 'pipe', 'inherit'],
      maxBuffer: 64 * 1024 * 1024,
    },
  );
  if (error !== undefined) throw error;
  const printed = stdout.trimEnd().split('\n');
  if (status !== 0 || printed.length !== lines.length) {
    throw new Error(`${program} answered ${printed.length} of ${lines.length} lines`);
  }
  return printed;
}
