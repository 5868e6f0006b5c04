/** Runs a command in a session of its own, so that all its processes can be stopped together. */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { closeSync, openSync } from 'node:fs';
import { text } from 'node:stream/consumers';
import type { Readable } from 'node:stream';
import { pause } from '../lib/wait.ts';

/** After SIGTERM, tests get this long to stop the servers and containers that they have started. */
const CLEAN_UP_MS = 10_000;
const POLL_MS = 50;
/** Linux shares the CPU by session first, so the session needs a low priority too. */
const LOW_PRIORITY = '{ echo 10 >/proc/self/autogroup; } 2>/dev/null; nice -n 10';
/**
 * Descriptor 3 is a pipe to the runner. `times` reports the CPU time on it. If the runner is killed,
 * the pipe ends, and the watcher stops the job.
 */
const WRAPPER = `
  (read -r -u 3; trap '' TERM; kill -TERM 0; sleep ${CLEAN_UP_MS / 1000}; kill -KILL 0) &
  watcher=$!
  PRIORITY bash -o pipefail -c "$0" 3>&-
  status=$?
  times >&3
  kill $watcher; wait $watcher
  exit $status`;

export interface ShellOptions {
  readonly cwd: string;
  readonly env: NodeJS.ProcessEnv;
  /** The file to which the output is appended. */
  readonly log: string;
  /** Stops the command. */
  readonly signal: AbortSignal;
  readonly hasLowPriority?: boolean;
}

export interface Exit {
  /** Null: it was stopped or killed. */
  readonly code: number | null;
  /** Of the processes that were waited for. Containers are not among them. */
  readonly cpuSeconds: number;
}

export async function shell(command: string, options: ShellOptions): Promise<Exit> {
  const { cwd, env, signal, hasLowPriority = false } = options;
  if (signal.aborted) return { code: null, cpuSeconds: 0 };
  const log = openSync(options.log, 'a');
  const wrapper = WRAPPER.replace('PRIORITY', hasLowPriority ? LOW_PRIORITY : '');
  const child = spawn('bash', ['-c', wrapper, command], {
    cwd,
    env,
    detached: true,
    stdio: ['ignore', log, log, 'pipe'],
  });
  closeSync(log);
  if (child.pid === undefined) throw (await once(child, 'error'))[0];
  const group = child.pid;
  const times = text(child.stdio[3] as Readable);
  const stop = (): void => void signalGroup(group, 'SIGTERM');
  signal.addEventListener('abort', stop);
  await once(child, 'exit');
  signal.removeEventListener('abort', stop);
  // A second SIGTERM would cut the clean-up short.
  if (!signal.aborted) stop();
  await endGroup(group);
  return { code: child.exitCode, cpuSeconds: secondsIn(await times) };
}

/** Waits for what the command has left running, and kills what stays. */
async function endGroup(group: number): Promise<void> {
  for (let waitedMs = 0; waitedMs < CLEAN_UP_MS && signalGroup(group, 0); waitedMs += POLL_MS)
    await pause(POLL_MS);
  signalGroup(group, 'SIGKILL');
}

/** Returns whether the group still has a process. */
function signalGroup(group: number, signal: NodeJS.Signals | 0): boolean {
  try {
    return process.kill(-group, signal);
  } catch {
    return false;
  }
}

/** Adds up times such as `1m2.500s`. */
const secondsIn = (times: string): number =>
  [...times.matchAll(/(\d+)m(\d+)[.,](\d+)s/g)].reduce(
    (sum, [, minutes, seconds, fraction]) =>
      sum + 60 * Number(minutes) + Number(`${seconds}.${fraction}`),
    0,
  );
