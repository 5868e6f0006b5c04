/** Shows output that refreshes, for commands with --watch. */
import { setTimeout as delay } from 'node:timers/promises';
import { errorMessageOf } from '@relevo/base/errors';
import type { CommandContext } from './context.ts';
import { sanitizeForTerminal } from './style.ts';

/** Returns a function that prints a --watch update. On a terminal, each update overwrites the previous one. */
export async function liveDisplay({ out, host }: CommandContext): Promise<(text: string) => void> {
  if (!out.terminal || out.json) return (text) => out.verbatimLine(out.json ? text : `${text}\n`);
  const { createLogUpdate } = await import('log-update');
  const update = createLogUpdate(host.stdout);
  return (text) =>
    update(`${sanitizeForTerminal(text)}\n\n${new Date().toLocaleTimeString()}, Ctrl-C to stop`);
}

/** Shows what `look` returns, again and again, until Ctrl-C. */
export async function watchUntilInterrupted(
  context: CommandContext,
  everyMs: number,
  look: () => Promise<string>,
): Promise<void> {
  const { out, signal } = context;
  const show = await liveDisplay(context);
  while (!signal.aborted && out.open) {
    try {
      show(out.withConnectionInCommands(await look()));
    } catch (thrown) {
      // Show the error and keep refreshing: it may be temporary, as during a controller election.
      const error = errorMessageOf(thrown);
      show(out.withConnectionInCommands(out.json ? JSON.stringify({ error }) : error));
    }
    await delay(everyMs, undefined, { signal }).catch(() => undefined);
  }
}
