/** Common options and progress output for the commands that start partition reassignments. */
import type { Command } from 'commander';
import { Option } from 'commander';
import type { Admin, ListedMoves, ProgressOptions } from '@relevo/client';
import type { CommandContext } from '../context.ts';
import { CommandError } from '../exit-codes.ts';
import type { CliOutput } from '../cli-output.ts';
import { quantityOptionParser } from '../quantity-options.ts';
import { relevoCommandLineText } from '../suggested-command.ts';
import { durationText } from '../units.ts';
import {
  bytesLeftToMove,
  replicaMovesSummary,
  progressBar,
  stalledMoveLines,
} from './moves-view.ts';

/** How often a line of progress is printed if the output is not a terminal. */
export const PROGRESS_LINE_INTERVAL_MS = 5000;
const DAY_MS = 86_400_000;

export interface ReplicaMoveFlags {
  readonly throttle?: number;
  readonly wait?: boolean;
}

const bytes = quantityOptionParser(1, Number.MAX_SAFE_INTEGER, 'bytes');

export const withReplicaMoveOptions = (command: Command): Command =>
  command
    .option(
      '--throttle <bytes>',
      'copy at most this much per second, for example 50MB (default: what clients leave)',
      (text) => bytes(text.replace(/\/s$/, '')),
    )
    .option('--wait', 'wait until the moves are done');

export const waitTimeoutOption = (): Option =>
  new Option('--timeout <duration>', 'stop waiting after this time, with exit code 1').argParser(
    quantityOptionParser(1, DAY_MS, 'ms'),
  );

/** Converts --throttle to the SDK's option. */
export const moveThrottleOptionOf = ({
  throttle = 0,
}: ReplicaMoveFlags): { bytesPerSecond: number } => ({
  bytesPerSecond: throttle,
});

export const suggestedWatchMovesCommand = (context: CommandContext): string =>
  relevoCommandLineText(context, 'cluster moves --watch');

/** With --wait, waits for the reassignments of `topics` (default: all). Otherwise prints how to watch them. */
export async function waitForMoves(
  context: CommandContext,
  admin: Admin,
  { wait }: ReplicaMoveFlags,
  topics: readonly string[] = [],
): Promise<void> {
  const { out } = context;
  if (wait !== true) {
    if (!out.json) out.note(`started; to follow: ${suggestedWatchMovesCommand(context)}`);
    return;
  }
  const tookMs = await withMoveProgress(context, (options) =>
    admin.moves.wait({ ...options, topics }),
  );
  if (!out.json) out.note(`done in ${durationText(tookMs)}`);
}

/** Shows the progress of reassignments until `wait` resolves or Ctrl-C is pressed. Returns the elapsed ms. */
export async function withMoveProgress(
  context: CommandContext,
  wait: (options: ProgressOptions) => Promise<void>,
  timeoutMs?: number,
): Promise<number> {
  const { out, signal } = context;
  const startedMs = performance.now();
  let lineMs = startedMs;
  let most = 0;
  let wasStalled = false;
  const onProgress = (listed: ListedMoves): void => {
    // Measure progress by the remaining work, because finished reassignments are no longer listed.
    const left = bytesLeftToMove(listed) + listed.moves.length + listed.waiting;
    most = Math.max(most, left);
    const line = `${progressBar(most === 0 ? 0 : 1 - left / most)}  ${replicaMovesSummary(listed)}`;
    const stalls = stalledMoveLines(listed);
    const isDue = performance.now() - lineMs >= PROGRESS_LINE_INTERVAL_MS;
    if (isDue) lineMs = performance.now();
    if (stalls.length > 0 && !wasStalled) {
      out.progressDone();
      out.note(...stalls);
    }
    wasStalled = stalls.length > 0;
    if (out.progressTerminal) out.progress(wasStalled ? `${line}; stalled` : line);
    else if (isDue) out.note(line, ...stalls.slice(0, 1));
  };
  try {
    // Show no progress with --json, where stderr is reserved for a JSON error.
    await wait({ signal, ...(!out.json && { onProgress }), ...(timeoutMs && { timeoutMs }) });
  } catch (thrown) {
    if (!signal.aborted) throw thrown;
    throw new CommandError(
      `stopped waiting; the moves go on: ${suggestedWatchMovesCommand(context)}`,
    );
  }
  out.progressDone();
  return performance.now() - startedMs;
}

/** Returns a progress reporter: a bar on a terminal, else an occasional line, and nothing with --json. */
export function progressReporter(
  out: CliOutput,
): (part: number, text: string, problem?: string) => void {
  let lineMs = performance.now();
  return (part, text, problem) => {
    if (out.json) return;
    const line = `${progressBar(part)}  ${text}`;
    if (performance.now() - lineMs >= PROGRESS_LINE_INTERVAL_MS) {
      lineMs = performance.now();
      out.progressDone();
      if (!out.progressTerminal) out.note(line);
      if (problem !== undefined) out.note(`warning: ${problem}`);
    }
    out.progress(line);
  };
}
