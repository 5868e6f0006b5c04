/** The code blocks of a guide, and the commands in them. */
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { ROOT } from '../lib/paths.ts';
import { CODE_BLOCK, lineAt } from '../rules/pages.ts';

/** Diagrams and samples of output. */
const SHOWN_ONLY = new Set(['text', 'json']);
/** A line, with those that are indented below it or end its loop, and then its output. */
const COMMAND = /^([^#\s].*\n(?:(?: .*|done)\n)*)((?:#> .*\n)*)/gm;

export interface Block {
  /** The page and the line. */
  readonly place: string;
  readonly language: string;
  readonly code: string;
  /** From a comment in its first line. */
  readonly fileName: string | undefined;
  /** From `<!-- Run by PATH. -->` above it. */
  readonly runBy: string | undefined;
  /** From `<!-- Not run by a test: REASON. -->` above it. */
  readonly whyNotRun: string | undefined;
}

export interface Command {
  readonly text: string;
  /** What the lines with `#>` below it show, where `…` stands for any text. Without such lines, it matches all. */
  readonly output: RegExp;
}

/** The blocks that a reader would run or save. */
export function blocksOf(path: string): Block[] {
  const page = readFileSync(join(ROOT, path), 'utf8');
  return [...page.matchAll(CODE_BLOCK)]
    .filter(({ groups }) => !SHOWN_ONLY.has(groups.language))
    .map(({ 0: fenced, groups, index }) => {
      const above = page.slice(0, index).trimEnd().split('\n').at(-1).trim();
      const code = groups.code.replaceAll(new RegExp(`^ {${fenced.indexOf('`')}}`, 'gm'), '');
      return {
        place: `${path}:${lineAt(page, index)}`,
        language: groups.language,
        code,
        fileName: /^(?:\/\/|#) ([\w-]+(?:\.\w+)+)\n/.exec(code)?.[1],
        runBy: /^<!-- Run by (\S+)\. -->$/.exec(above)?.[1],
        whyNotRun: /^<!-- Not run by a test: (.+)\. -->$/.exec(above)?.[1],
      };
    });
}

export const isMarked = ({ runBy, whyNotRun }: Block): boolean => Boolean(runBy ?? whyNotRun);

export function commandsOf({ code }: Block): Command[] {
  return [...code.matchAll(COMMAND)].map(([, text, shown]) => {
    const pattern = literally(shown.replaceAll(/^#> /gm, '')).replaceAll('…', '[^]*');
    return { text: text.trimEnd(), output: new RegExp(shown && `^${pattern}$`) };
  });
}

/** The regular expression that matches this text. */
export const literally = (text: string): string => text.replaceAll(/[\\^$.*+?()[\]{}|]/g, '\\$&');
