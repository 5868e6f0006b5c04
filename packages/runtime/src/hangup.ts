/**
 * What a process must know when its terminal closes. `nohup` starts a program with the signal ignored,
 * but Node.js resets that before any script runs. What remains of `nohup` is that it takes the
 * standard streams off the terminal. Ask at the start: a closed terminal no longer counts as one.
 */
import { closeSync, constants, openSync } from 'node:fs';
import { isatty } from 'node:tty';

/** Whether a standard stream is a terminal. The `nohup` of macOS and BSD leaves stdin as it is. */
export const usesTerminal = (): boolean =>
  isatty(1) || isatty(2) || (process.platform === 'linux' && isatty(0));

/** Whether the process was started in a terminal that it does not use, as with `nohup`. */
export function isDetachedFromTerminal(): boolean {
  if (usesTerminal()) return false;
  try {
    closeSync(openSync('/dev/tty', constants.O_RDONLY | constants.O_NONBLOCK));
    return true;
  } catch {
    // The process has no controlling terminal.
    return false;
  }
}

/** Keeps the exit code if the terminal is gone. Node.js may abort when it cannot restore a terminal's mode. */
export function preserveExitCodeAfterHangup(): void {
  const terminals = [0, 1, 2].filter((fd) => isatty(fd));
  process.once('exit', () => {
    for (const fd of terminals) if (!isatty(fd)) closeSync(fd);
  });
}
