/** What the benchmarks and the fault runs share as commands: their options and their files. */
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { atExit } from './at-exit.ts';

/** For a wrong command line. */
export function refuse(message: string): never {
  console.error(message);
  process.exit(2);
}

export const refuseUnknown = (what: string, name: string, known: readonly string[]): never =>
  refuse(`unknown ${what} "${name}"; use one of: ${known.join(', ')}`);

/** The entries that `only` lists, with commas between them. Default: all. */
export const chosen = <Value>(
  what: string,
  only: string | undefined,
  known: Readonly<Record<string, Value>>,
): [string, Value][] =>
  (only?.split(',') ?? Object.keys(known)).map((name) => [
    name,
    Object.hasOwn(known, name)
      ? (known[name] as Value)
      : refuseUnknown(what, name, Object.keys(known)),
  ]);

export function countOf(option: string, text: string, max: number): number {
  if (/^[1-9]\d*$/.test(text) && Number(text) <= max) return Number(text);
  return refuse(`--${option} must be a number from 1 to ${max}, but is "${text}"`);
}

/** For `--json FILE`. */
export function writeJson(file: string | undefined, value: unknown): void {
  if (file !== undefined) writeFileSync(file, `${JSON.stringify(value, null, 2)}\n`);
}

/** Creates a folder for the temporary files of this process and of those that it starts, until it ends. */
export function useOwnTmpdir(name: string): string {
  const directory = mkdtempSync(join(tmpdir(), `relevo-${name}-`));
  atExit(() => rmSync(directory, { recursive: true, force: true, maxRetries: 10 }));
  process.env['TMPDIR'] = directory;
  return directory;
}
