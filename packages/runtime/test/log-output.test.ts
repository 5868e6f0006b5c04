import { execFileSync, spawn } from 'node:child_process';
import { once } from 'node:events';
import { realpathSync } from 'node:fs';
import { text } from 'node:stream/consumers';
import { expect, onTestFinished, test } from 'vitest';

const LINES = 20_000;

test.skipIf(process.platform === 'win32')(
  'each line that a stalled reader misses is reported, and the others are whole and in order',
  async () => {
    const program = `
    import { droppedLogLines, logOutput } from '@relevo/runtime/log-output';
    for (let index = 0; index < ${LINES}; index++)
      logOutput(1).write(JSON.stringify({ index, text: 'é'.repeat(1000) }) + '\\n');
    console.error(droppedLogLines());
    process.stdin.resume();`;
    const child = spawn(process.execPath, ['--input-type=module', '-e', program], {
      cwd: import.meta.dirname,
    });
    onTestFinished(() => void child.kill('SIGKILL'));
    const dropped = Number(String(await once(child.stderr, 'data')));
    expect(dropped).toBeGreaterThan(LINES / 2);
    let ends = 0;
    child.stdout.on('data', (chunk: Buffer) => {
      ends += chunk.toString('latin1').split('\n').length - 1;
      if (ends > LINES - dropped) child.stdin.end();
    });
    const lines = (await text(child.stdout))
      .trim()
      .split('\n')
      .map((line) => JSON.parse(line) as { index?: number });
    expect(lines.flatMap(({ index }) => index ?? [])).toEqual([...Array(LINES - dropped).keys()]);
    expect(lines.filter(({ index }) => index === undefined)).toMatchObject([
      { event: 'the log works again', droppedLines: dropped },
    ]);
  },
);

test.skipIf(process.platform === 'win32')(
  'a log to a pipe does not make the program load a linked package twice',
  () => {
    const program = `
    import { createRequire } from 'node:module';
    import { logOutput } from '@relevo/runtime/log-output';
    const { resolve } = createRequire(process.cwd() + '/');
    resolve('@relevo/runtime/log-output');
    logOutput(1).write(resolve('@relevo/base/version'));`;
    const path = execFileSync(process.execPath, ['--input-type=module', '-e', program], {
      cwd: import.meta.dirname,
      encoding: 'utf8',
    });
    expect(path).toBe(realpathSync(path));
  },
);
