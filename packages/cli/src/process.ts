/** Runs `runProgram` with the streams, signals and exit code of this process. */
import { Writable } from 'node:stream';
import { fileURLToPath } from 'node:url';
import { collectBuffersEarly } from '@relevo/runtime/buffer-collection';
import { isDetachedFromTerminal, preserveExitCodeAfterHangup } from '@relevo/runtime/hangup';
import { logOutput } from '@relevo/runtime/log-output';
import { closeNewFilesToOthers } from '@relevo/runtime/private-files';
import type { ProcessHost } from './context.ts';
import { EXIT_CODES } from './exit-codes.ts';
import { loadCommands, runProgram } from './program.ts';

const INTERRUPTED = 130;

let ignoresHangup = false;

const host: ProcessHost = {
  stdin: process.stdin,
  stdout: process.stdout,
  stderr: process.stderr,
  env: process.env,
  program: fileURLToPath(
    new URL(import.meta.url.endsWith('.ts') ? './main.ts' : '../bin/launch.cjs', import.meta.url),
  ),
  /** Aborted by Ctrl-C, SIGTERM or SIGHUP. A command that never reads this property is simply killed by them. */
  get signal(): AbortSignal {
    const stop = new AbortController();
    const asked = (signal: NodeJS.Signals): void => {
      if (signal === 'SIGHUP' && ignoresHangup) return;
      if (stop.signal.aborted) process.exit(INTERRUPTED);
      stop.abort();
    };
    for (const signal of ['SIGINT', 'SIGTERM', 'SIGHUP'] as const) process.on(signal, asked);
    Object.defineProperty(host, 'signal', { value: stop.signal });
    return stop.signal;
  },
  exitCode: EXIT_CODES.ok,
  runAsService(): void {
    closeNewFilesToOthers();
    Object.assign(host, { stdout: asLog(process.stdout), stderr: asLog(process.stderr) });
    ignoresHangup = isDetachedFromTerminal();
    if (ignoresHangup) process.on('SIGHUP', () => undefined);
  },
};

/** Returns a stream to the same output whose writes never wait and never fail. */
function asLog({ fd, isTTY, columns }: NodeJS.WriteStream & { fd: number }): ProcessHost['stdout'] {
  const output = logOutput(fd);
  const write = (chunk: Buffer, _: unknown, done: () => void): void => {
    if (chunk.length > 0) output.write(chunk.toString());
    done();
  };
  return Object.assign(new Writable({ write }), { isTTY, columns });
}

/** Runs the command line of this process and exits. */
export async function main(): Promise<void> {
  preserveExitCodeAfterHangup();
  collectBuffersEarly();
  await runProgram(process.argv.slice(2), host);
  process.exit(host.exitCode);
}

/**
 * Loads the modules of these commands. Without `names` it loads all, and the broker too.
 *
 * @public Called by bin/launch.cjs, for the code cache.
 */
export async function loadAllCommands(names?: readonly string[]): Promise<void> {
  await loadCommands(names);
  await import('@relevo/client');
  if (names === undefined) await import('@relevo/server/main');
}
