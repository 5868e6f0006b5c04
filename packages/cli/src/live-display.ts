/** For commands with --watch. */
import type { CommandContext } from './context.ts';
import { rendered } from './style.ts';

/** On a terminal each refresh replaces the previous one; elsewhere they are printed one after another. */
export async function liveDisplay({ out, host }: CommandContext): Promise<(text: string) => void> {
  if (!out.terminal || out.json) return (text) => out.line(out.json ? text : `${text}\n`);
  const { createLogUpdate } = await import('log-update');
  const update = createLogUpdate(host.stdout);
  return (text) =>
    update(`${rendered(text)}\n\n${new Date().toLocaleTimeString()}, Ctrl-C to stop`);
}
