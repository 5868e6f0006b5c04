import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { ROOT } from './paths.ts';

/** The code block of a page in docs/ whose first line is a comment with this name. */
export function fileOfPage(page: string, name: string): string {
  const blocks = readFileSync(join(ROOT, 'docs', page), 'utf8').split(/^```.*\n/m);
  const block = blocks.find((each) => /^(?:#|\/\/) (.*)/.exec(each)?.[1] === name);
  if (block === undefined) throw new Error(`${page} has no ${name}`);
  return block;
}
