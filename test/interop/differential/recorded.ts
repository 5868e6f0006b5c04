/** Kafka's answers, in a file for each API: an answer, and below it, indented, the cases that get it. Users share a line. */
import { readFileSync, readdirSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';

const FOLDER = join(import.meta.dirname, 'answers');

export function readRecorded(): Map<string, string> {
  const answers = new Map<string, string>();
  for (const file of readdirSync(FOLDER)) {
    let answer = '';
    for (const line of readFileSync(join(FOLDER, file), 'utf8').split(/\r?\n/)) {
      if (!line.startsWith('  ')) answer = line;
      else
        for (const name of unfolded(line.trim()))
          answers.set(`${file.replace('.txt', '')} ${name}`, answer);
    }
  }
  return answers;
}

export function writeRecorded(
  answers: readonly (readonly [name: string, answer: string | undefined])[],
): void {
  const files = new Map<string, Map<string, string[]>>();
  for (const [name, answer] of answers) {
    if (answer === undefined) continue;
    const [api = '', ...rest] = name.split(' ');
    const blocks = files.get(api) ?? new Map<string, string[]>();
    files.set(api, blocks.set(answer, [...(blocks.get(answer) ?? []), rest.join(' ')]));
  }
  for (const [api, blocks] of files) {
    const texts = [...blocks].map(
      ([answer, names]) => `${[answer, ...folded(names)].join('\n  ')}\n`,
    );
    writeFileSync(join(FOLDER, `${api}.txt`), texts.join('\n'));
  }
}

const WITH_USERS = /^(v\d+ (?:.*: )?as )(\S+)$/;

function folded(names: readonly string[]): Iterable<string> {
  const lines = new Map<string, string>();
  for (const name of names) {
    const [, start = name, user] = WITH_USERS.exec(name) ?? [];
    lines.set(start, lines.has(start) ? `${lines.get(start)},${user}` : name);
  }
  return lines.values();
}

function unfolded(line: string): string[] {
  const [, start = line, users = ''] = WITH_USERS.exec(line) ?? [];
  return users.split(',').map((user) => start + user);
}
