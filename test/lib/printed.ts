/** For tests that run single blocks of a guide, in containers or on Kubernetes. */
import { execFile } from 'node:child_process';
import { promisify } from 'node:util';
import { blocksOf, literally } from '../guides/blocks.ts';
import { CLI } from './paths.ts';

/** An image may have to be built from nothing. */
const DEADLINE_MS = 600_000;
/** In the workspace, the real `npx relevo` could start a build under the other tests. */
const NPX = `npx() { "$@"; }; relevo() { "${process.execPath}" "${CLI}" "$@"; }`;

/** The one block of a page that contains `text`. */
export function printedIn(
  page: string,
  text: string,
  replacements: Record<string, string> = {},
): string {
  const [block, other] = blocksOf(page).filter(({ code }) => code.includes(text));
  if (block === undefined || other !== undefined)
    throw new Error(`${page} must have exactly one block that contains "${text}"`);
  const longestFirst = Object.keys(replacements).toSorted((a, b) => b.length - a.length);
  const pattern = new RegExp(longestFirst.map(literally).join('|'), 'g');
  return block.code.replaceAll(pattern, (printed) => replacements[printed] ?? printed);
}

/** Returns the output, or rejects at the first command that fails. */
export async function runInBash(script: string, cwd: string, env: object = {}): Promise<string> {
  const args = ['--norc', '-e', '-o', 'pipefail', '-c', `${NPX}\n${script}`];
  const options = { cwd, env: { ...process.env, ...env }, timeout: DEADLINE_MS };
  const running = promisify(execFile)('bash', args, options);
  running.child.stdin?.end();
  return (await running).stdout;
}
