/** Each command that the code of mirrors and backups advises is whole: the command line accepts it as printed. */
import { expect, test } from 'vitest';
import { commandParser } from '../../packages/cli/test/pasting.ts';
import { ROOT } from '../lib/paths.ts';
import { readWorkspace } from './tidy-rules.ts';

const SOURCE = /^packages\/(?!simulation|examples)[^/]+\/src\/(?!gen\/)/;
/** In these files all commands count. Elsewhere only `relevo mirror` and `relevo backup` do. */
const OWN = /mirror|archive|backup/;
/** The descriptions of settings name a command as its title, and advise nothing. */
const DESCRIPTIONS = /setting-table|\/config\//;
const COMMENT = /\/\*[^]*?\*\/|^\s*\/\/.*$/gm;
const OPTION = /\$\{shellOption\('([a-z-]+)'[^}]*\}/g;
/** A command follows a quote, a colon, a tag or the indentation of an example. */
const COMMAND = /(?<=["`>]|: |^ {2})relevo [a-z](?:'[^'\s]*'(?=[ "\n])|(?! {2}|, )[^"`'<;\n])*/gm;

function hintsIn(path: string, source: string): string[] {
  const text = source
    .replaceAll(COMMENT, '')
    .replaceAll(OPTION, '--$1 1')
    .replaceAll(/\$\{(?:[^{}]|\{[^{}]*\})*\}/g, (part) => (part.includes('relevo ') ? part : '1'));
  return (text.match(COMMAND) ?? []).filter(
    (hint) => OWN.test(path) || /^relevo (mirror|backup) /.test(hint),
  );
}

test('the advised commands have their arguments, and no placeholders', async () => {
  const parse = await commandParser();
  const hints = [...readWorkspace(ROOT, /\.tsx?$/)]
    .filter(([path]) => SOURCE.test(path) && !DESCRIPTIONS.test(path))
    .flatMap(([path, text]) => hintsIn(path, text).map((hint) => ({ path, hint })));
  expect(hints.length).toBeGreaterThan(40);
  const faults: string[] = [];
  for (const { path, hint } of hints) {
    const fault = (why: string): void => void faults.push(`${path}: ${hint}: ${why}`);
    if (/…|\b[A-Z_]{3,}\b/.test(hint)) fault('it has a placeholder');
    const words = hint.replaceAll("'", '').trim().split(' ').slice(1);
    await parse(words).catch((error: Error) => fault(error.message));
  }
  expect(faults).toEqual([]);
});
