/** Colours, where a terminal shows them. Redirected output and JSON have none. */
import { escapeControlCharacters } from '@relevo/base/printable';

export type TerminalStyle = Readonly<
  Record<'bold' | 'red' | 'green' | 'yellow', (text: string) => string>
>;
export type Environment = Readonly<Record<string, string | undefined>>;

export const NO_STYLE: TerminalStyle = { bold: String, red: String, green: String, yellow: String };

/**
 * The CLI starts its own ANSI colour codes with this random prefix. On output, they are turned into
 * real codes, while any other escape sequence, which may come from untrusted text, is escaped.
 */
const SEAL = `\u001b[${Math.floor(1e14 + Math.random() * 9e14)};`;

const sealed =
  (on: number, off: number) =>
  (text: string): string =>
    `${SEAL}${on}m${text}${SEAL}${off}m`;

const COLOURS: TerminalStyle = {
  bold: sealed(1, 22),
  red: sealed(31, 39),
  green: sealed(32, 39),
  yellow: sealed(33, 39),
};

export const terminalStyleOf = (
  stream: { readonly isTTY?: boolean },
  env: Environment,
): TerminalStyle => (hasColours(stream, env) ? COLOURS : NO_STYLE);

/** Escapes control characters, except our own colour codes and the characters in `kept`. */
export const escapeControlsExceptColours = (text: string, kept = ''): string =>
  text
    .split(SEAL)
    .map((part) => escapeControlCharacters(part, kept))
    .join(SEAL);

/** Makes text safe to print: escapes all control characters except line breaks and the CLI's own colour codes. */
export const sanitizeForTerminal = (text: string): string =>
  escapeControlsExceptColours(text, '\n').replaceAll(SEAL, '\u001b[');

/** NO_COLOR (no-color.org) turns colours off, FORCE_COLOR (force-color.org) turns them on; 0 and false are off. */
export function hasColours({ isTTY }: { readonly isTTY?: boolean }, env: Environment): boolean {
  const forced = env['FORCE_COLOR'];
  if (isSet(env['NO_COLOR']) || forced === '0' || forced === 'false') return false;
  if (isSet(forced)) return true;
  return isTTY === true && env['TERM'] !== 'dumb';
}

const isSet = (value: string | undefined): boolean => value !== undefined && value !== '';
