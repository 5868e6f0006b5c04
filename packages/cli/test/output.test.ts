/** Where results are written, and what happens if nobody reads them. */
import { openSync } from 'node:fs';
import { spawnSync } from 'node:child_process';
import { PassThrough, Writable } from 'node:stream';
import { fileURLToPath } from 'node:url';
import { describe, expect, test } from 'vitest';
import { CliOutput } from '#compiled/cli-output';

const stderr = new PassThrough().resume();

/** A stdout whose writes fail with `code`. */
const failing = (code: string): Writable =>
  new Writable({
    write: (_chunk, _encoding, done) => done(Object.assign(new Error(`${code}: no`), { code })),
  });

describe('results that cannot be written', () => {
  test('are an error', async () => {
    const out = new CliOutput({ stdout: failing('ENOSPC'), stderr }, false);
    out.line('a result');
    await expect(out.settled()).rejects.toThrow(
      'cannot write to stdout: ENOSPC: no; the output is incomplete',
    );
    expect(out.open).toBe(false);
    expect(out.gone.aborted).toBe(true);
  });

  test('are no error if the reader has closed the pipe', async () => {
    const out = new CliOutput({ stdout: failing('EPIPE'), stderr }, false);
    await out.bytes(Buffer.from('a result'));
    await out.settled();
    expect(out.open).toBe(false);
  });

  test.skipIf(process.platform !== 'linux').each([['--help'], ['health', '--help'], ['--version']])(
    'of relevo %s on a full disk end with 1',
    (...argv) => {
      const main = fileURLToPath(new URL('../dist/main.js', import.meta.url));
      const ended = spawnSync(process.execPath, [main, ...argv], {
        stdio: ['ignore', openSync('/dev/full', 'w'), 'pipe'],
        encoding: 'utf8',
      });
      expect(ended.stderr).toMatch(/^relevo: cannot write to stdout: ENOSPC[^\n]*\n$/);
      expect(ended.status).toBe(1);
    },
  );
});

describe('a slow reader', () => {
  test('slows down the writer, without leaking listeners', async () => {
    const stdout = new PassThrough({ highWaterMark: 10 });
    const out = new CliOutput({ stdout, stderr }, false);
    const listeners = (): number[] =>
      ['drain', 'close', 'error'].map((event) => stdout.listenerCount(event));
    const before = listeners();
    for (let round = 0; round < 20; round++) {
      let written = false;
      const both = Promise.all([
        out.bytes(Buffer.alloc(20)).then(() => (written = true)),
        out.bytes(Buffer.alloc(20)),
      ]);
      await new Promise((resolve) => setImmediate(resolve));
      expect(written).toBe(false);
      while (stdout.read() !== null);
      await both;
    }
    expect(listeners()).toEqual(before);
  });

  test('that goes away does not block the writer', async () => {
    const stdout = new PassThrough({ highWaterMark: 10 });
    const out = new CliOutput({ stdout, stderr }, false);
    const waiting = out.bytes(Buffer.alloc(20));
    stdout.destroy();
    await waiting;
    expect(out.open).toBe(false);
  });
});
