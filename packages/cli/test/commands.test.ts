/** Runs the commands against a broker started by `relevo start`. */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { existsSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { Readable } from 'node:stream';
import { afterAll, beforeAll, describe, expect, test, vi } from 'vitest';
import { relevo as run, type Outcome } from './host.ts';
import { PROGRAM, StartedCluster } from './started-cluster.ts';

let cluster: StartedCluster;
beforeAll(async () => {
  cluster = await StartedCluster.start(1);
});
afterAll(() => cluster.destroy());

const relevo = (
  argv: readonly string[],
  stdin?: string | Uint8Array | Readable,
): Promise<Outcome> =>
  run(argv, {
    env: { RELEVO_BOOTSTRAP: cluster.bootstrap },
    ...(stdin !== undefined && { stdin }),
  });

/** Runs a command that must succeed. */
async function ok(argv: readonly string[], stdin?: string | Uint8Array): Promise<string> {
  const { exitCode, stdout, stderr } = await relevo(argv, stdin);
  expect({ exitCode, stderr }).toMatchObject({ exitCode: 0 });
  return stdout;
}

const json = async (argv: readonly string[], stdin?: string): Promise<unknown> =>
  JSON.parse(await ok([...argv, '--json'], stdin));

describe('start', () => {
  test('prints what is running and what to do next', () => {
    expect(cluster.output).toContain('Relevo is running: 1 broker ready in');
    expect(cluster.output).toContain(cluster.bootstrap);
    expect(cluster.output).toContain('controller 1 (term');
    expect(cluster.output).toContain(
      `npx relevo topic create orders --partitions 6 --bootstrap localhost:${cluster.port}`,
    );
  });

  test('a second start on the same directory is refused', async () => {
    const { exitCode, stderr } = await relevo(['start', '--data', cluster.data]);
    expect(exitCode).toBe(1);
    expect(stderr).toContain(`is already run by process ${cluster.pid}`);
  });

  test('a second start on the same ports is refused and writes nothing', async () => {
    const data = join(cluster.directory, 'second');
    const { exitCode, stdout, stderr } = await relevo([
      'start',
      ...['--brokers', '1', '--port', String(cluster.port), '--data', data],
    ]);
    expect({ exitCode, stdout }).toEqual({ exitCode: 1, stdout: '' });
    expect(stderr).toContain(`${cluster.bootstrap} (gRPC of broker 1): in use by cluster `);
    expect(stderr).toContain(`127.0.0.1:${cluster.port + 1} (HTTP of broker 1): in use\n`);
    expect(stderr).toContain(
      'Stop the programs that use them, or choose other ports with --port\n',
    );
    expect(existsSync(data)).toBe(false);
  });
});

describe('topics', () => {
  test('can be created, listed, described, altered and deleted', async () => {
    expect(await ok(['topic', 'create', 'life', '-p', '2', '-c', 'retention.ms=3600000'])).toBe(
      'created topic life: 2 partitions, 1 replica\n',
    );
    expect(await ok(['topic', 'list'])).toMatch(/^life +2 +1$/m);
    expect(await ok(['topic', 'describe', 'life'])).toMatch(
      /^life \(id \S{22}, 2 partitions\)\n\nsetting +value +source\nretention\.ms +3600000 +topic\n/,
    );
    await ok(['topic', 'alter', 'life', '-p', '3', '--unset', 'retention.ms']);
    expect(await json(['topic', 'describe', 'life'])).toMatchObject([
      {
        topic: 'life',
        partitions: [0, 1, 2].map((partition) => ({ partition, leader: 1, isr: [1] })),
      },
    ]);
    expect(await ok(['topic', 'delete', 'life'])).toBe('deleted topic life\n');
    const gone = await relevo(['topic', 'describe', 'life']);
    expect(gone.exitCode).toBe(1);
    expect(gone.stderr).toContain('topic "life" does not exist');
  });

  test('creating an existing topic is an error, except with --if-not-exists', async () => {
    await ok(['topic', 'create', 'twice']);
    const { exitCode, stderr } = await relevo(['topic', 'create', 'twice', '--json']);
    expect(exitCode).toBe(1);
    expect(JSON.parse(stderr)).toMatchObject({ error: { code: 'TOPIC_ALREADY_EXISTS' } });
    expect(await json(['topic', 'create', 'twice', '--if-not-exists'])).toEqual({
      topic: 'twice',
      created: false,
    });
  });

  test.each([
    ['delete', 'nope'],
    ['alter', 'nope', '-p', '3'],
    ['alter', 'nope', '-c', 'retention.ms=1000'],
    ['describe', 'nope'],
  ])('%s of a missing topic says how to list the existing ones', async (...argv) => {
    const { exitCode, stderr } = await relevo(['topic', ...argv]);
    expect(exitCode).toBe(1);
    expect(stderr).toContain(
      `topic "nope" does not exist: list the existing topics with "relevo topic list --bootstrap ${cluster.bootstrap}"\n`,
    );
  });

  test('a mistyped name gets a suggestion', async () => {
    await ok(['topic', 'create', 'invoices']);
    for (const argv of [
      ['topic', 'delete', 'invoice'],
      ['topic', 'alter', 'invoice', '-p', '3'],
      ['topic', 'describe', 'invoice'],
      ['topic', 'offsets', 'invoice'],
      ['produce', 'invoice'],
      ['consume', 'invoice'],
      ['consume', 'invoice', '--last', '5'],
      ['consume', 'invoice', '--follow'],
      ['cluster', 'elect-preferred', 'invoice'],
      ['log', 'dirs', 'invoice'],
      ['bench', 'produce', '--topic', 'invoice'],
    ]) {
      const { stderr, exitCode } = await relevo(argv);
      expect(stderr).toMatch(/topic "invoice" does not exist.*did you mean "invoices"\?/);
      expect(exitCode).toBe(1);
    }
    await ok(['topic', 'delete', 'invoices']);
  });

  test('produce --id writes only the lines that an earlier run has not written', async () => {
    await ok(['topic', 'create', 'once']);
    const argv = ['produce', 'once', '--id', 'import', '--deliver-at', '1m'];
    expect(await json(argv, 'a\nb\n')).toMatchObject({ records: 2, repeats: 0 });
    expect(await ok(argv, 'a\nb\nc\n')).toMatch(/^1 record written.*; 2 repeats left out/);
    expect((await relevo(argv, 'a\nx\n')).stderr).toContain('id "import#2" was used');
    await ok(['topic', 'delete', 'once']);
  });

  test('a partition that does not exist is an error with the number of partitions', async () => {
    await ok(['topic', 'create', 'single', '-p', '1']);
    const { stderr } = await relevo(['consume', 'single', '-p', '9']);
    expect(stderr).toContain('topic "single" has 1 partition; there is no partition 9');
    await ok(['topic', 'delete', 'single']);
  });

  test.each<[string[], string]>([
    [['topic', 'create', 'a/b'], 'a/b'],
    [['topic', 'create', 'wide', '-r', '5'], 'replication factor'],
    [['topic', 'create', 'odd', '-c', 'retention.mss=1'], 'retention.ms'],
    [['topic', 'delete', 'nothing'], 'nothing'],
    [['produce', 'nothing'], 'topic "nothing" does not exist'],
    [['consume', 'nothing'], 'create it first, for example with: relevo topic create nothing'],
    [['consume', 'nothing', '--from', 'later'], '--from later: use earliest'],
  ])('%j fails with a clear error', async (argv, expected) => {
    const { exitCode, stderr, stdout } = await relevo(argv);
    expect(exitCode).not.toBe(0);
    expect(stderr).toContain(expected);
    expect(stderr).not.toContain('    at ');
    expect(stdout).toBe('');
  });
});

describe('produce and consume', () => {
  test('lines that are produced are consumed as the same bytes', async () => {
    await ok(['topic', 'create', 'bytes']);
    const input = Buffer.concat([
      Buffer.from('plain\ncarriage return\r\n\n€uro\n'),
      Buffer.from([0, 255, 254, 128, 13, 10]),
      Buffer.from('no end of line'),
    ]);
    const file = join(cluster.directory, 'input.bin');
    writeFileSync(file, input);
    const { exitCode } = await relevo(['produce', 'bytes', '--file', file]);
    expect(exitCode).toBe(0);
    const out = await relevo(['consume', 'bytes']);
    expect(out.stdoutBytes).toEqual(Buffer.concat([input, Buffer.from('\n')]));
  });

  test.each([
    ['/nonexistent', 'cannot read /nonexistent: ENOENT: no such file'],
    ['/tmp', 'cannot read /tmp: it is a directory; no records were sent'],
    ['/proc/self/mem', 'cannot read /proc/self/mem after line 0: EIO'],
  ])('a file that cannot be read (%s) gives one error', async (file, expected) => {
    await ok(['topic', 'create', 'unread', '--if-not-exists']);
    for (const flags of [[], ['--json']]) {
      const { exitCode, stderr } = await relevo(['produce', 'unread', '--file', file, ...flags]);
      expect(exitCode).toBe(1);
      expect(stderr).toContain(expected);
      expect(stderr).toMatch(/(no|0) records/);
      expect(stderr.trim().split('\n')).toHaveLength(1);
    }
  });

  test('if the input fails midway, the error says how many records were written', async () => {
    await ok(['topic', 'create', 'half-read']);
    const input = Readable.from(
      (async function* () {
        yield Buffer.from('one\ntwo\nthr');
        await Promise.resolve();
        throw new Error('the disk is gone');
      })(),
    );
    const { exitCode, stderr } = await relevo(['produce', 'half-read'], input);
    expect(exitCode).toBe(1);
    expect(stderr).toBe(
      'relevo: cannot read stdin after line 2: the disk is gone; 2 records acknowledged; ' +
        'fix the input, then continue after line 2\n',
    );
    expect(await ok(['consume', 'half-read'])).toBe('one\ntwo\n');
  });

  test('keys, headers, formats', async () => {
    await ok(['topic', 'create', 'keyed', '-p', '3']);
    const summary = await json(
      ['produce', 'keyed', '-K', '\\t', '-H', 'source=test', '-p', '1'],
      'k1\tv1\nk2\tv2\twith a tab\n',
    );
    expect(summary).toMatchObject({
      topic: 'keyed',
      records: 2,
      failed: 0,
      partitions: [{ partition: 1, first: 0, last: 1, records: 2 }],
    });
    expect(await ok(['consume', 'keyed', '--format', '%t-%p@%o %k=%v [%h]\\n'])).toBe(
      'keyed-1@0 k1=v1 [source=test]\nkeyed-1@1 k2=v2\twith a tab [source=test]\n',
    );
    const records = (await ok(['consume', 'keyed', '--json'])).trim().split('\n');
    expect(records.map((line): unknown => JSON.parse(line))).toMatchObject([
      { topic: 'keyed', partition: 1, offset: 0, key: 'k1', value: 'v1' },
      { topic: 'keyed', partition: 1, offset: 1, key: 'k2', headers: [{ key: 'source' }] },
    ]);
  });

  test('a line without the separator is rejected with its number', async () => {
    await ok(['topic', 'create', 'separated']);
    const { exitCode, stderr } = await relevo(['produce', 'separated', '-K', ':'], 'a:1\nb\nc:3\n');
    expect(exitCode).toBe(1);
    expect(stderr).toContain('line 2 has no key separator');
  });

  test('positions and limits', async () => {
    await ok(['topic', 'create', 'range']);
    const lines = Array.from({ length: 100 }, (_, index) => `line ${index}`);
    await ok(['produce', 'range'], lines.join('\n'));
    const read = async (...argv: string[]): Promise<string[]> =>
      (await ok(['consume', 'range', ...argv])).split('\n').slice(0, -1);
    expect(await read()).toEqual(lines);
    expect(await read('--max', '3')).toEqual(lines.slice(0, 3));
    expect(await read('--from', '97')).toEqual(lines.slice(97));
    expect(await read('--from', '1h')).toEqual(lines);
    expect(await read('--from', '2999-01-01')).toEqual([]);
    expect(await read('--from', 'latest')).toEqual([]);
    expect(await read('--from', '100')).toEqual([]);
    expect(await read('--max', '0')).toEqual([]);
    expect(await read('--follow', '--max', '100', '--partition', '0')).toEqual(lines);
    const wrong = await relevo(['consume', 'range', '--partition', '7']);
    expect(wrong.exitCode).toBe(1);
    expect(wrong.stderr).toContain('range');
  });

  test('an offset past the end is an error that includes the valid range', async () => {
    await ok(['topic', 'create', 'short', '-p', '2']);
    await ok(['produce', 'short', '-p', '1'], 'one\ntwo\n');
    const { exitCode, stderr, stdout } = await relevo([
      'consume',
      'short',
      '--from',
      '99',
      '--json',
    ]);
    expect({ exitCode, stdout }).toEqual({ exitCode: 1, stdout: '' });
    expect(JSON.parse(stderr)).toMatchObject({
      error: {
        code: 'OFFSET_OUT_OF_RANGE',
        message: expect.stringContaining(
          'offset 99 is past the end of the log: short-0 is empty, its next offset is 0, short-1 has 0 to 1; ',
        ) as string,
      },
    });
    expect((await relevo(['consume', 'short', '--from', '1'])).exitCode).toBe(1);
    expect(await ok(['consume', 'short', '--from', '1', '--partition', '1'])).toBe('two\n');
  });

  test('a long input is written completely, once and in order', async () => {
    await ok(['topic', 'create', 'long', '-p', '4']);
    const lines = Array.from({ length: 50_000 }, (_, index) => `${index}`);
    const summary = await json(
      ['produce', 'long', '-K', '|'],
      lines.map((n) => `${n}|${n}\n`).join(''),
    );
    expect(summary).toMatchObject({ records: 50_000, failed: 0 });
    const read = (await ok(['consume', 'long', '--format', '%p %v\\n'])).trim().split('\n');
    const last = new Map<string, number>();
    for (const line of read) {
      const [partition = '', number] = line.split(' ');
      expect(Number(number)).toBeGreaterThan(last.get(partition) ?? -1);
      last.set(partition, Number(number));
    }
    expect(read).toHaveLength(50_000);
    expect(last.size).toBe(4);
  });
});

describe('cluster', () => {
  test('status shows brokers, quorum and partitions', async () => {
    const text = await ok(['cluster', 'status']);
    expect(text).toMatch(/^1 +127\.0\.0\.1:\d+ .*serving/m);
    expect(text).toContain('leader');
    expect(await json(['cluster', 'status'])).toMatchObject({ controllerId: 1, offline: 0 });
  });

  test('elect-preferred has nothing to do', async () => {
    expect(await ok(['cluster', 'elect-preferred'])).toBe(
      'every partition is already led by its preferred leader\n',
    );
  });

  test('if no broker answers, the error says what to do', async () => {
    const { exitCode, stderr } = await relevo(['topic', 'list', '--bootstrap', '127.0.0.1:1']);
    expect(exitCode).toBe(1);
    expect(stderr).toContain('check that the cluster is running');
  });
});

describe('bench', () => {
  test.each([
    ['produce', '-n', '2000'],
    ['consume', '-n', '2000'],
    ['end-to-end', '--rate', '200', '--duration', '1', '--warm-up', '0'],
    ['end-to-end', '--one-at-a-time', '200'],
  ])('%s prints its results and deletes its topic', async (...argv) => {
    expect(await json(['bench', ...argv])).toMatchObject({
      benchmark: argv[0],
      records: argv[0] === 'end-to-end' ? 200 : 2000,
      failed: 0,
    });
    expect(await ok(['topic', 'list'])).not.toContain('bench-');
  });
});

/** Waits until `relevo start` has printed `text`. */
const printed = (text: string): Promise<void> =>
  vi.waitFor(() => expect(cluster.output).toContain(text), { timeout: 55_000, interval: 20 });

/** Process id of broker 1, from /proc. */
function brokerPid(): number {
  const children = readFileSync(`/proc/${cluster.pid}/task/${cluster.pid}/children`, 'utf8');
  return Number(children.trim().split(' ')[0]);
}

/** False for a process that has ended, even if it is still a zombie. */
const isAlive = (pid: number): boolean =>
  existsSync(`/proc/${pid}/stat`) && !readFileSync(`/proc/${pid}/stat`, 'utf8').includes(') Z ');

describe('stop and start again', () => {
  test('Ctrl-C stops the cluster, and the next start has all data', async () => {
    await ok(['topic', 'create', 'kept']);
    await ok(['produce', 'kept'], 'one\ntwo\n');
    expect(await cluster.signal('SIGINT')).toBe(0);
    expect(cluster.output).toContain('stopped in');
    expect(existsSync(join(cluster.data, 'running.pid'))).toBe(false);
    await cluster.start();
    expect(await ok(['consume', 'kept'])).toBe('one\ntwo\n');
  });

  test('a crashed broker is reported, with the command to restart it', async () => {
    process.kill(brokerPid(), 'SIGKILL');
    await printed('broker 1 ended (signal SIGKILL)');
    await printed(`npx relevo broker --config ${join(cluster.data, 'broker-1.yaml')}`);
    await printed('no broker is left; this command ends in a minute unless one is restarted');
    expect(await cluster.signal('SIGINT')).toBe(0);
    await cluster.start();
    expect(await ok(['consume', 'kept'])).toBe('one\ntwo\n');
  });

  test('start keeps running with a broker restarted by hand, and leaves it running at the end', async () => {
    process.kill(brokerPid(), 'SIGKILL');
    await printed('broker 1 ended (signal SIGKILL)');
    const byHand = spawn(
      process.execPath,
      [PROGRAM, 'broker', '--config', join(cluster.data, 'broker-1.yaml')],
      { stdio: 'ignore' },
    );
    try {
      await printed(`still running, started by hand: broker 1 (${cluster.bootstrap})`);
      expect(await ok(['consume', 'kept'])).toBe('one\ntwo\n');
      expect(await cluster.signal('SIGINT')).toBe(0);
      expect(cluster.output).toContain(
        `still running, because you started them by hand: broker 1 (${cluster.bootstrap})`,
      );
      const again = await relevo(['start', '--data', cluster.data]);
      expect(again.exitCode).toBe(1);
      expect(again.stderr).toContain('in use by a broker of this cluster');
    } finally {
      const ended = once(byHand, 'exit');
      byHand.kill('SIGTERM');
      await ended;
    }
    await cluster.start();
  });

  test('when start is killed, its brokers stop too, and the next start has all data', async () => {
    const broker = brokerPid();
    await cluster.signal('SIGKILL');
    await vi.waitFor(() => expect(isAlive(broker)).toBe(false), { timeout: 55_000, interval: 20 });
    await cluster.start();
    expect(await ok(['consume', 'kept'])).toBe('one\ntwo\n');
  });
});
