/**
 * Kills a real command at each of its steps, and repeats it. A step is the moment before a call to
 * a broker leaves the command, or the moment at which its answer arrives. Node.js reports both on a
 * diagnostics channel, so the steps are found without any help from the product.
 */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { Readable } from 'node:stream';
import { text } from 'node:stream/consumers';
import { expect } from 'vitest';
import { CLI } from './paths.ts';

const PRELOAD = new URL('kill-at-step.mjs', import.meta.url).href;
const DEADLINE_MS = 120_000;
/** These calls change nothing, so a kill after one of them leaves what a kill before it leaves. */
const READS = /^after (Describe|List|Get|Watch|Plan|Find|Fetch|Check|LookUp|Authenticate)/;
/** The SDK makes these calls to connect. When it repeats them depends on chance. */
const CONNECTS = / (GetMetadata|WatchMetadata|GetNode|Authenticate) /;

export interface Command {
  /** What follows `relevo`, with spaces between the words. */
  readonly line: string;
  readonly env?: Readonly<Record<string, string>>;
}

export interface Run {
  /** Null if a signal has ended the process. */
  readonly exitCode: number | null;
  /** Both streams. */
  readonly output: string;
  /** Such as `before CreatePoint 1` and `after CreatePoint 1`, for the first call of that method. */
  readonly steps: readonly string[];
}

export interface Trial extends Command {
  /** Checks the time between the kill and the repetition. `killed.steps` tells how far it came. */
  readonly between?: (step: string, killed: Run) => Promise<void>;
  /** Describes how things have ended, in terms that are equal for all trials. */
  readonly outcome: (last: Run) => Promise<unknown>;
}

export interface KillOptions {
  /** Default: SIGKILL. A command may handle SIGINT, and go on a little. */
  readonly signal?: NodeJS.Signals;
  /** How many calls of each method are steps, because a command that waits polls. Default: 2. */
  readonly callsMax?: number;
  /** Chooses among the steps. Default: all. */
  readonly only?: (step: string) => boolean;
}

/**
 * Runs a command undisturbed, which must succeed. Then, for each step of that run, kills the command
 * there and repeats it, which must succeed with the same outcome. `prepare` sets up each of these
 * trials anew, and gets its number. Returns the undisturbed outcome, and the steps with a kill.
 */
export async function killAtEachStep(
  prepare: (trial: number) => Promise<Trial>,
  { signal = 'SIGKILL', callsMax = 2, only = () => true }: KillOptions = {},
): Promise<{ outcome: unknown; steps: string[] }> {
  const first = await prepare(0);
  const undisturbed = await runCommand(first);
  expect(undisturbed.exitCode, undisturbed.output).toBe(0);
  const outcome = await first.outcome(undisturbed);
  const wanted = undisturbed.steps
    .filter((step) => !READS.test(step) && !CONNECTS.test(step))
    .filter((step) => Number(step.split(' ')[2]) <= callsMax && only(step));
  const steps: string[] = [];
  for (const [at, step] of wanted.entries()) {
    const trial = await prepare(at + 1);
    const killed = await runCommand(trial, { step, signal });
    // A run that had to poll less often ends without that step, and is repeated all the same.
    if (killed.steps.includes(step)) {
      steps.push(step);
      await trial.between?.(step, killed);
    }
    const repeated = await runCommand(trial);
    expect(repeated.exitCode, `killed ${step}: ${repeated.output}`).toBe(0);
    expect(await trial.outcome(repeated), `killed ${step}`).toEqual(outcome);
  }
  expect(steps, `the steps: ${undisturbed.steps.join(', ')}`).not.toEqual([]);
  return { outcome, steps };
}

/** Runs the built command line in a process, and signals it at one step if `kill` is given. */
export async function runCommand(
  { line, env }: Command,
  kill?: { readonly step: string; readonly signal: NodeJS.Signals },
): Promise<Run> {
  const child = spawn(process.execPath, ['--import', PRELOAD, CLI, ...line.split(' ')], {
    stdio: ['ignore', 'pipe', 'pipe', 'pipe'],
    env: { ...process.env, ...env, KILL_AT_STEP: kill?.step, KILL_SIGNAL: kill?.signal },
    timeout: DEADLINE_MS,
    killSignal: 'SIGKILL',
  });
  const [[stdout = '', stderr = '', steps = '']] = await Promise.all([
    Promise.all(child.stdio.filter((pipe) => pipe instanceof Readable).map((pipe) => text(pipe))),
    once(child, 'close'),
  ]);
  return {
    exitCode: child.exitCode,
    output: stdout + stderr,
    steps: steps.split('\n').slice(0, -1),
  };
}
