import { deepStrictEqual } from 'node:assert';
import { readFileSync } from 'node:fs';
import { join } from 'node:path';

const PACKAGES = ['client', 'streams', 'connect', 'testing'].map((name) => `@relevo/${name}`);

/** By a pattern for the first line of a notice, words that the notice must have. */
const WANTED: readonly (readonly [RegExp, RegExp])[] = [
  [/\bMIT\b/, /Permission is hereby granted/],
  [/\bBSD-/, /Redistribution and use in source and binary forms/],
  [/\b(ISC|0BSD)\b/, /Permission to use, copy, modify/],
  [/^hysnappy /, /Google Inc[^]*Redistributions in binary form/],
];

/** Each bundled library comes with the text of its licence, and of the code that is compiled into it. */
export function checkNotices(project: string): void {
  const notices = ['relevo', ...PACKAGES].flatMap((name) =>
    readFileSync(join(project, 'node_modules', name, 'THIRD-PARTY-LICENSES'), 'utf8')
      .split(`\n${'-'.repeat(80)}\n\n`)
      .slice(1),
  );
  const lacking = WANTED.flatMap(([library, words]) => {
    const found = notices.filter((notice) => library.test(headOf(notice)));
    if (found.length === 0) return [`no library fits ${library}`];
    return found.filter((notice) => !words.test(notice)).map((one) => `${headOf(one)}: ${words}`);
  });
  deepStrictEqual([...new Set(lacking)], []);
}

const headOf = (notice: string): string => notice.slice(0, notice.indexOf('\n'));
