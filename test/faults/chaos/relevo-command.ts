import { execFile } from 'node:child_process';
import { appendFileSync } from 'node:fs';
import { join } from 'node:path';
import type { TestCluster } from '../../lib/cluster.ts';

const TIMEOUT_MS = 360_000;

/** Runs `relevo`, which must end with `exitCode`. Returns what it has printed, and keeps that in `commands.log`. */
export function relevoCommand(
  cluster: TestCluster,
  words: readonly string[],
  exitCode = 0,
): Promise<string> {
  const args = [cluster.cli, ...words, '-b', cluster.bootstrap.join()];
  return new Promise((resolve, reject) => {
    execFile(process.execPath, args, { timeout: TIMEOUT_MS }, (error, out, errors) => {
      const code = error === null ? 0 : error.code;
      const report = `${args.slice(1).join(' ')} exited with ${code}:\n${out}${errors}\n`;
      appendFileSync(join(cluster.directory, 'commands.log'), report);
      if (code === exitCode) resolve(words.includes('--json') ? out : out + errors);
      else reject(new Error(report));
    });
  });
}
