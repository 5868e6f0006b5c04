/**
 * Commands that the command line prints for the user to paste. They repeat the connection options
 * that the user has typed. Without those, they would act on the default cluster.
 */
import { shellOption } from '@relevo/base/shell-words';
import type { CommandContext } from './context.ts';

/** `words` follow `relevo`, and must already be quoted for the shell. */
export const suggestedCommand = ({ connectionOptions }: CommandContext, words: string): string =>
  ['relevo', words, ...connectionWords(connectionOptions)].join(' ');

/** Formats connection options, such as --bootstrap, as shell arguments. */
export const connectionWords = ({
  tls,
  ...connection
}: CommandContext['connectionOptions']): string[] => [
  ...(tls === undefined ? [] : ['--tls']),
  ...Object.entries(connection).map(([name, value]) => shellOption(name, value)),
];
