/** The pages under docs/ say what the code does: codes in comments resolve, and every error code is explained. */
import { readFileSync } from 'node:fs';
import { join, resolve } from 'node:path';
import { ERROR_CODE_TABLE } from '@relevo/base/errors';
import { OWN_ERRORS } from '@relevo/client';
import { describe, expect, test } from 'vitest';
import { readWorkspace } from './tidy-rules.ts';

const root = resolve(import.meta.dirname, '..', '..');
const page = (name: string): string => readFileSync(join(root, 'docs', name), 'utf8');

/** The cells of a page's table rows, without their padding. */
const rowsOf = (text: string): string[][] =>
  text
    .split('\n')
    .filter((line) => line.startsWith('| ') && !/^\| (code|-+) /.test(line))
    .map((line) =>
      line
        .split('|')
        .slice(1, -1)
        .map((cell) => cell.trim()),
    );

describe('docs/internals/invariants.md', () => {
  const files = readWorkspace(root);
  const rows = rowsOf(page('internals/invariants.md'));
  const codes = new Set(rows.map(([code = '']) => code));

  test('lists every code that the source uses', () => {
    const used = /\b[KPLICNGSTM]\d\d?\b/g;
    const unknown = [...files].flatMap(([path, text]) => {
      if (!/^(packages|test)\/.*\.ts$/.test(path) || path.includes('/gen/')) return [];
      const comments = text.match(/\/\*[^]*?\*\/|\/\/.*$/gm) ?? [];
      const found = comments.flatMap((comment) => comment.match(used) ?? []);
      return found.filter((code) => !codes.has(code)).map((code) => `${path}: ${code}`);
    });
    expect(unknown).toEqual([]);
  });

  test('names only files that exist', () => {
    const paths = rows.flat().flatMap((cell) => /^`(.+)`$/.exec(cell)?.[1] ?? []);
    expect(paths.filter((path) => !files.has(path))).toEqual([]);
  });
});

describe('docs/reference/errors.md', () => {
  const rows = new Map(
    rowsOf(page('reference/errors.md')).map(([code = '', ...rest]) => [code, rest]),
  );

  test.each(Object.entries(ERROR_CODE_TABLE))(
    'explains %s',
    (code, { number, retriable, meaning }) => {
      const [stated, retry, what, advice = ''] = rows.get(`\`${code}\``) ?? [];
      expect([stated, retry, what]).toEqual([String(number), retriable ? 'yes' : 'no', meaning]);
      expect(code === 'NONE' || advice.length > 10).toBe(true);
    },
  );

  test.each(Object.entries(OWN_ERRORS))('explains %s of the SDK', (code, meaning) => {
    expect(rows.get(`\`${code}\``)?.[0]).toBe(meaning);
  });
});

describe('all pages', () => {
  const pages = [...readWorkspace(root)].filter(([path]) => path.endsWith('.md'));
  const found = (pattern: RegExp, isWrong: (text: string) => boolean): string[] =>
    pages.flatMap(([path, text]) =>
      (text.match(pattern) ?? []).filter(isWrong).map((wrong) => `${path}: ${wrong}`),
    );

  test('none installs a package of Relevo by name: they are not in the registry', () => {
    const installs = /\b(?:npm|pnpm|yarn|bun) (?:install|i|add) [^#`\n]*/g;
    expect(
      found(installs, (line) => /\s(?:relevo(?:@\S+)?|@relevo\/\S+)(?!\S)/.test(line)),
    ).toEqual([]);
  });

  test('each example of a consumer says where it starts', () => {
    const consumers = /\brelevo\.(?:consumer|processor)\(\{[^]*?\}\)/g;
    expect(found(consumers, (call) => !call.includes('from:'))).toEqual([]);
  });
});
