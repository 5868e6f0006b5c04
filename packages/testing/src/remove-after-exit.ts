import { spawn } from 'node:child_process';
import { Socket } from 'node:net';
import { resolve } from 'node:path';

/**
 * Removes a directory when this process has ended, also by a signal. It does not listen for signals:
 * a listener would keep the program alive, or compete with those of the program, and SIGKILL has
 * none. Instead, a shell waits until its input closes, which the system does when this process ends.
 * Returns a function that cancels it, and resolves when the shell is gone. Without /bin/sh, nothing
 * happens.
 */
export function removeDirectoryAfterExit(directory: string): () => Promise<void> {
  const script = 'read -r line; exec rm -rf -- "$1"';
  const shell = spawn('/bin/sh', ['-c', script, 'sh', resolve(directory)], {
    cwd: '/',
    // The shell gets its own process group, because Ctrl-C ends the whole group of this process.
    detached: true,
    stdio: ['pipe', 'ignore', 'ignore'],
  });
  shell.on('error', () => undefined);
  shell.unref();
  if (shell.stdin instanceof Socket) shell.stdin.unref();
  return async () => {
    const isGone = shell.exitCode !== null || shell.signalCode !== null;
    if (isGone || shell.pid === undefined) return;
    shell.ref();
    const closed = new Promise<void>((done) => shell.once('close', () => done()));
    shell.kill('SIGKILL');
    await closed;
  };
}
