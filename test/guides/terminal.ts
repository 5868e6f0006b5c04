import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { onTestFinished } from 'vitest';
import { atExit } from '../lib/at-exit.ts';

/** One command in bash. It and its children end with the test at the latest. */
export class Terminal {
  stdout = '';
  stderr = '';
  /** Resolves to the exit code. */
  readonly ended: Promise<number | null>;
  /** Undefined: it has ended. */
  #processGroup: number | undefined;

  constructor(command: string, cwd: string, env: NodeJS.ProcessEnv, input = '') {
    const args = ['--norc', '-e', '-o', 'pipefail', '-c', command];
    const child = spawn('bash', args, { cwd, env, detached: true });
    this.#processGroup = child.pid;
    // A command need not read its input.
    child.stdin.on('error', () => undefined).end(input);
    child.stdout.on('data', (text) => (this.stdout += text));
    child.stderr.on('data', (text) => (this.stderr += text));
    const cancel = atExit(() => this.#signal('SIGKILL'));
    this.ended = once(child, 'close').then(([code]) => {
      this.#processGroup = undefined;
      cancel();
      return code;
    });
    onTestFinished(async () => {
      await this.stop('SIGKILL');
    });
  }

  /** By default like Ctrl-C. */
  stop(signal: NodeJS.Signals = 'SIGINT'): Promise<number | null> {
    this.#signal(signal);
    return this.ended;
  }

  #signal(signal: NodeJS.Signals): void {
    try {
      if (this.#processGroup !== undefined) process.kill(-this.#processGroup, signal);
    } catch (error) {
      if (error.code !== 'ESRCH') throw error;
    }
  }
}
