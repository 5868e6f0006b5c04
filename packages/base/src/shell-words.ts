/** Quotes words for printed commands that run in sh, bash, zsh or fish. The names in them may be untrusted. */
import { escapeControlCharacters } from './printable.ts';

/** Quotes a word for a shell. Backslashes are escaped too, because fish interprets them inside single quotes. */
export const quoteForShell = (word: string): string =>
  /^[\w./:,@+-]+$/.test(word)
    ? word
    : `'${escapeControlCharacters(word).replaceAll(/['\\]/g, "'\\$&'")}'`;

/** Quotes the last arguments of a command. If one would be taken for an option, `--` comes first. */
export const shellArguments = (...words: readonly string[]): string =>
  [...(words.some((word) => word.startsWith('-')) ? ['--'] : []), ...words.map(quoteForShell)].join(
    ' ',
  );

export const shellOption = (name: string, value: string): string =>
  `--${name}${value.startsWith('-') ? '=' : ' '}${quoteForShell(value)}`;

/** The prefix that marks a line in a mirror's warnings as a shell command for the user to run. */
export const WARNING_SHELL_COMMAND_MARKER = 'run: ';
