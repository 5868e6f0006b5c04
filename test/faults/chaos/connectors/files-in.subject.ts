/** Two logs that are rotated out of the glob, and written in pieces that end within a line. */
import { appendFileSync, renameSync } from 'node:fs';
import { join } from 'node:path';
import { readTopic } from '@relevo/connect/verify';
import { until } from '../../../lib/wait.ts';
import { FIRST_SHARE } from './subject.ts';
import type { StartSubject } from './subject.ts';

const LINES_PER_FILE = 1_500;

export const start: StartSubject = async ({ relevo, directory, topic, records }) => {
  const paths = ['even.log', 'odd.log'].map((name) => join(directory, name));
  for (const path of paths) appendFileSync(path, '');
  const read = async () => {
    const batches = [];
    for await (const batch of readTopic(relevo, topic, AbortSignal.timeout(60_000)))
      batches.push(batch);
    return batches.flat().map(({ value }) => Buffer.from(value).toString());
  };
  return {
    connector: { source: { kind: 'files', paths } },
    async feed(from, to) {
      for (let n = from; n < to; n++) {
        const [path, rotations] = [
          paths[n % 2],
          ((n - Math.ceil(records * FIRST_SHARE)) >> 1) / LINES_PER_FILE,
        ];
        // What is rotated away before the pipeline's first commit is not its business.
        if (rotations === 1)
          await until('the first records', async () => (await read()).length > 0);
        for (let k = Number.isInteger(rotations) ? rotations : 0; k > 0; k--)
          renameSync(k > 1 ? `${path}.${k - 1}` : path, `${path}.${k}`);
        appendFileSync(path, 'line ');
        appendFileSync(path, `${n}\n`);
      }
    },
    async problems() {
      const [lines, next] = [await read(), [0, 1]];
      for (const line of lines) {
        const log = Number(line.at(-1)) % 2;
        if (line !== `line ${next[log]}`) return [`"${line}" is where line ${next[log]} should be`];
        next[log] += 2;
      }
      return lines.length === records ? [] : [`${lines.length} of ${records} lines`];
    },
    close: async () => undefined,
  };
};
