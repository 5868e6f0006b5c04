/** Replaces invisible and text-reordering characters with visible labels, because displayed data is untrusted. */
import { options, type ComponentChildren } from 'preact';

/** Matches invisible characters, except tabs, line feeds and the joiners that emoji and some scripts need. */
const HIDDEN = /(?!\t|\n|\u200c|\u200d)[\p{Cc}\p{Cf}\p{Zl}\p{Zp}]/gu;
const NAMES: Readonly<Record<string, string>> = {
  '\0': 'NUL',
  '\r': 'CR',
  '\x1b': 'ESC',
  '\t': 'TAB',
  '\n': 'LF',
};

function nameOf(character: string): string {
  const code = (character.codePointAt(0) ?? 0).toString(16).toUpperCase().padStart(4, '0');
  return `‹${NAMES[character] ?? `U+${code}`}›`;
}

export const escapeHiddenCharacters = (text: string): string => text.replace(HIDDEN, nameOf);

/** Makes leading and trailing white space visible. With `isKey`, also inner white space other than one space. */
export const markInvisibleSpaces = (text: string, isKey: boolean): string =>
  text.replace(/\s+/g, (run, at: number) =>
    at === 0 || at + run.length === text.length || (isKey && run !== ' ')
      ? run.replace(/\s/g, (character) => (character === ' ' ? '␣' : nameOf(character)))
      : run,
  );

/** Applies `escapeHiddenCharacters` to all text that is rendered, so that no view can forget it. */
export function revealHiddenCharacters(): void {
  options.vnode = ({ type, props }) => {
    if (type !== null && props.children !== undefined) props.children = reveal(props.children);
  };
}

function reveal(children: ComponentChildren): ComponentChildren {
  if (typeof children === 'string') return escapeHiddenCharacters(children);
  return Array.isArray(children) ? children.map(reveal) : children;
}
