import { execFile } from 'node:child_process';
import { promisify } from 'node:util';
import { expect, test } from 'vitest';

const run = promisify(execFile);

/** Runs a program that creates a logger, uses it and exits at once, and returns its output. */
async function output(
  options: object,
  use: string,
  ending = 'process.exit(0);',
): Promise<{ readonly stdout: string; readonly stderr: string }> {
  const program = `
    import { createLogger } from '@relevo/runtime/logger';
    const logger = createLogger(${JSON.stringify(options)});
    ${use}
    ${ending}`;
  const flags = ['--input-type=module'];
  return run(process.execPath, [...flags, '-e', program], { cwd: import.meta.dirname });
}

test('a line is a JSON object with level, time, event and fields, and none is lost', async () => {
  const { stderr, stdout } = await output(
    {},
    `const child = logger.child({ broker: 2 });
     for (let i = 0; i < 5000; i++) child.info('elected', { term: i });
     logger.debug('not shown');
     logger.warn('failed', { error: new Error('a reason') });`,
  );
  expect(stdout).toBe('');
  const lines = stderr
    .trim()
    .split('\n')
    .map((line) => JSON.parse(line) as Record<string, unknown>);
  expect(lines).toHaveLength(5001);
  expect(lines[17]).toStrictEqual({
    level: 'info',
    time: expect.stringMatching(/^\d{4}-\d\d-\d\dT.*Z$/),
    broker: 2,
    term: 17,
    event: 'elected',
  });
  expect(lines[5000]).toMatchObject({ level: 'warn', error: { message: 'a reason' } });
});

test('readable lines go to the chosen stream, at the chosen level', async () => {
  const { stdout, stderr } = await output(
    { pretty: true, to: 'stdout', level: 'debug' },
    `logger.debug('fenced', { broker: 3 });`,
  );
  expect(stderr).toBe('');
  expect(stdout).toMatch(/^\[?\d\d:\d\d:\d\d\.\d{3}\]? DEBUG.*: fenced {"broker":3}\n$/);
});

test.each([true, false])("users' text stays text (pretty: %s)", async (pretty) => {
  const { stderr } = await output(
    { pretty },
    String.raw`const id = 'a\u001b]0;t\u0007\u009b\u202e\nforged';
     logger.warn('failed', { group: id, error: new Error(id) });`,
  );
  expect(stderr).toContain('u202e');
  expect(stderr).not.toMatch(/[^\P{Cc}\n]|\u202e|^\s*forged/mu);
});

test('no key is written twice, and a value that loses its key gets one with an underscore', async () => {
  const { stderr } = await output(
    {},
    `const node = logger.child({ node: 1 });
     node.info('own keys', { event: { user: 'ann' }, level: 8, time: 5, msg: 'm', pid: 2, hostname: 'h' });
     node.info('same', { node: 1 });
     node.info('absent', { node: undefined });
     node.child({ node: 2 }).child({ node: 3 }).info('nested', { node: 4 });
     node.info('taken', { node: 2, node_: 'mine' });
     logger.child({ event: 'a', level: 'b' }).info('bound', { event: 'c' });
     logger.child({ error: new Error('outer') }).info('errors', { error: new Error('inner') });`,
    // At an abrupt exit, the buffered lines may overtake the write that is under way.
    '',
  );
  const lines = stderr.trim().split('\n');
  // Parsing drops a repeated key, so the text would differ.
  expect(lines.map((line) => JSON.stringify(JSON.parse(line)))).toEqual(lines);
  const own = { level: 'info', time: expect.stringMatching(/Z$/) };
  expect(lines.map((line): unknown => JSON.parse(line))).toEqual(
    [
      {
        event: 'own keys',
        node: 1,
        event_: { user: 'ann' },
        level_: 8,
        time_: 5,
        msg: 'm',
        pid: 2,
        hostname: 'h',
      },
      { event: 'same', node: 1 },
      { event: 'absent', node: 1 },
      { event: 'nested', node: 4, node_: 3, node__: 2, node___: 1 },
      { event: 'taken', node: 2, node_: 'mine', node__: 1 },
      { event: 'bound', event_: 'c', event__: 'a', level_: 'b' },
      {
        event: 'errors',
        error: expect.objectContaining({ message: 'inner' }),
        error_: expect.objectContaining({ message: 'outer' }),
      },
    ].map((fields) => ({ ...own, ...fields })),
  );
});

test.each([false, true])(
  'further loggers add no listeners to the process (pretty: %s)',
  async (pretty) => {
    const { stdout, stderr } = await output(
      { pretty },
      `const before = process.listenerCount('exit');
     for (let i = 0; i < 20; i++) createLogger({ pretty: ${pretty} }).info('started');
     console.log(String(process.listenerCount('exit') - before));`,
    );
    expect(stdout).toBe('0\n');
    expect(stderr.match(/started/g)).toHaveLength(20);
  },
);
