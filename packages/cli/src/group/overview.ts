/** Prints an overview of consumer groups or share groups, and refreshes it with --watch. */
import { setTimeout as delay } from 'node:timers/promises';
import type { Command } from 'commander';
import { errorMessageOf } from '@relevo/base/errors';
import { escapeControlCharacters } from '@relevo/base/printable';
import type { CommandContext } from '../context.ts';
import { liveDisplay } from '../live-display.ts';
import { checkNoAnswerMissing } from '../partial-answers.ts';
import { quantityOptionParser } from '../quantity-options.ts';

const WATCH_EVERY_MS = 1000;
/** Groups described at the same time. */
const DESCRIBED_AT_ONCE = 20;

export interface WatchOptions {
  readonly watch?: boolean;
  readonly every: number;
}

export const withWatchOptions = (command: Command): Command =>
  command
    .option('-w, --watch', 'refresh until Ctrl-C')
    .option(
      '--every <ms>',
      'time between refreshes',
      quantityOptionParser(100, 3_600_000, 'ms'),
      WATCH_EVERY_MS,
    );

export interface WatchableOverview {
  readonly text: string;
  /** What is missing from the overview, because brokers did not answer. */
  readonly gaps: readonly string[];
}

export async function printOverviewOnceOrWatch(
  context: CommandContext,
  { watch, every }: WatchOptions,
  look: () => Promise<WatchableOverview>,
): Promise<void> {
  const { out } = context;
  if (watch !== true) {
    const { text, gaps } = await look();
    if (text !== '') out.verbatimLine(text);
    return checkNoAnswerMissing(gaps);
  }
  const show = await liveDisplay(context);
  while (!context.signal.aborted && out.open) {
    const parts: string[] = [];
    try {
      const { text, gaps } = await look();
      if (text !== '') parts.push(text);
      checkNoAnswerMissing(gaps);
    } catch (thrown) {
      // Show an error and keep refreshing: it may be temporary, as during a coordinator failover.
      const error = errorMessageOf(thrown);
      parts.push(
        out.withConnectionInCommands(
          out.json ? JSON.stringify({ error }) : escapeControlCharacters(error),
        ),
      );
    }
    show(parts.join('\n'));
    await delay(every, undefined, { signal: context.signal }).catch(() => undefined);
  }
}

export async function describeEachGroupOrQueue<Description>(
  names: readonly string[],
  describe: (name: string) => Promise<Description>,
): Promise<Description[]> {
  const described: Description[] = [];
  for (let at = 0; at < names.length; at += DESCRIBED_AT_ONCE) {
    described.push(...(await Promise.all(names.slice(at, at + DESCRIBED_AT_ONCE).map(describe))));
  }
  return described;
}
