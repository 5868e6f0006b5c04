/** Commands that are printed to be run by sh, bash, zsh or fish. Others may have chosen the names in them. */
import { printable } from './printable.ts';

/** In fish, a backslash is special between single quotes too. */
export const shellWord = (word: string): string =>
  /^[\w./:,@+-]+$/.test(word) ? word : `'${printable(word).replaceAll(/['\\]/g, "'\\$&'")}'`;

export const shellOption = (name: string, value: string): string =>
  `--${name}${value.startsWith('-') ? '=' : ' '}${shellWord(value)}`;

/** A warning in a mirror's plan that starts with this is a command, which mends what the warnings before it say. */
export const COMMAND_MARK = 'run: ';
