/** Kafka's answers, in a file for each API: an answer, and below it, indented, the cases that get it. */
import { readFileSync, readdirSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';

const FOLDER = join(import.meta.dirname, 'answers');

export function readRecorded(): Map<string, string> {
  const answers = new Map<string, string>();
  for (const file of readdirSync(FOLDER)) {
    let answer = '';
    for (const line of readFileSync(join(FOLDER, file), 'utf8').split(/\r?\n/)) {
      if (line.startsWith('  ')) answers.set(`${file.replace('.txt', '')} ${line.trim()}`, answer);
      else answer = line;
    }
  }
  return answers;
}

export function writeRecorded(
  answers: readonly (readonly [name: string, answer: string | undefined])[],
): void {
  const files = new Map<string, Map<string, string>>();
  for (const [name, answer] of answers) {
    if (answer === undefined) continue;
    const [api = '', ...rest] = name.split(' ');
    const blocks = files.get(api) ?? new Map<string, string>();
    files.set(
      api,
      blocks.set(answer, `${blocks.get(answer) ?? `${answer}\n`}  ${rest.join(' ')}\n`),
    );
  }
  for (const [api, blocks] of files)
    writeFileSync(join(FOLDER, `${api}.txt`), [...blocks.values()].join('\n'));
}
