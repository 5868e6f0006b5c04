/** Builds a command for the user to paste, with the connection in use at its end. */
import { quoteForShell } from '@relevo/base/shell-words';
import type { CommandContext } from './context.ts';
import { connectionArguments } from './printed-commands.ts';

/**
 * @param words What follows `relevo`, already quoted for the shell.
 * @param names The command's arguments, which may be any text. They follow the first two of `words`.
 */
export function relevoCommandLineText(
  { connection }: CommandContext,
  words: string,
  ...names: readonly string[]
): string {
  const [group, verb, ...others] = words.split(' ');
  const options = [...others, ...connectionArguments(connection)];
  const quoted = names.map(quoteForShell);
  const rest = names.some((name) => name.startsWith('-'))
    ? [...options, '--', ...quoted]
    : [...quoted, ...options];
  return ['relevo', group, verb, ...rest].join(' ');
}
