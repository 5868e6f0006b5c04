/** A log that cannot be written costs lines, and nothing else. */
import { execFileSync } from 'node:child_process';
import {
  appendFileSync,
  closeSync,
  constants,
  openSync,
  readFileSync,
  statSync,
  writeFileSync,
  writeSync,
} from 'node:fs';
import { join } from 'node:path';
import type { Relevo } from '@relevo/client';
import { expect, onTestFinished, test } from 'vitest';
import { freePorts } from '../../../packages/cli/test/started-cluster.ts';
import { until } from '../../lib/wait.ts';
import {
  PROGRAM,
  connect,
  inTerminal,
  isAlive,
  loneBroker,
  metric,
  pidIn,
  run,
  scratchDirectory,
  smallDisk,
  untilReady,
} from './machine.ts';

const DROPPED = 'relevo_log_lines_dropped_total';
const PAGE_BYTES = 4096;

/** Creates a topic, which the broker logs, and writes a record to it. */
async function serves(relevo: Relevo, topic: string): Promise<void> {
  await relevo.admin.createTopic({ topic, partitions: 1 });
  await relevo.producer().send({ topic, value: 'a record' });
}

/** A full disk still has room in the last page of a file. */
const fillLastPage = (file: string): void =>
  appendFileSync(file, '\n'.repeat(PAGE_BYTES - (statSync(file).size % PAGE_BYTES)));

/** A pipe that is full, because its reader has stopped reading. */
function stalledPipe() {
  const path = join(scratchDirectory(), 'pipe');
  execFileSync('mkfifo', [path]);
  const own = openSync(path, constants.O_RDWR | constants.O_NONBLOCK);
  const writer = openSync(path, 'w');
  onTestFinished(() => [own, writer].forEach((fd) => closeSync(fd)));
  expect(() => {
    for (let page = 0; page < 10_000; page++) writeSync(own, '\n'.repeat(PAGE_BYTES));
  }).toThrow('EAGAIN');
  return writer;
}

test.for([[[]], [['--pretty']]])(
  "the log's disk fills, and gets room again: %j",
  async ([flags = []], context) => {
    const disk = smallDisk(context, 1);
    const file = join(disk.path, 'log');
    const { broker, command } = await loneBroker();
    const log = openSync(file, 'a');
    const running = run([...command, ...flags], ['ignore', log, log]);
    closeSync(log);
    await untilReady(broker);
    const relevo = await connect(broker.address);
    fillLastPage(file);
    disk.fill();
    let topics = 0;
    await until('lines are dropped', async () => {
      await serves(relevo, `topic-${topics++}`);
      return (await metric(broker, DROPPED)) > 0;
    });
    await serves(relevo, 'while-full');
    disk.free();
    const reported = (): number =>
      [
        ...readFileSync(file, 'utf8').matchAll(
          /^\{.*"droppedLines":(\d+).*ENOSPC.*works again"\}$/gm,
        ),
      ].reduce((sum, [, lines]) => sum + Number(lines), 0);
    await until('the log reports them', async () => reported() === (await metric(broker, DROPPED)));
    fillLastPage(file);
    disk.fill();
    running.child.kill('SIGTERM');
    expect(await running.ended()).toBe(0);
  },
);

test.for([[[]], [['--pretty']]])(
  'the reader of the log has stopped reading: %j',
  async ([flags = []]) => {
    const writer = stalledPipe();
    const { broker, command } = await loneBroker();
    const running = run([...command, ...flags], ['ignore', writer, writer]);
    await untilReady(broker);
    await serves(await connect(broker.address), 'orders');
    running.child.kill('SIGTERM');
    expect(await running.ended()).toBe(0);
  },
);

test('the reader of the log is gone', async () => {
  const { broker, command } = await loneBroker();
  const running = run(command);
  await untilReady(broker);
  running.child.stdout?.destroy();
  await serves(await connect(broker.address), 'orders');
  expect(await metric(broker, DROPPED)).toBeGreaterThan(0);
  running.child.kill('SIGTERM');
  expect(await running.ended()).toBe(0);
});

test.for(['closed', 'stopped with Ctrl-S'])('the terminal is %s', async (fate, context) => {
  const { broker, command } = await loneBroker();
  const code = join(scratchDirectory(), 'code');
  // A session of its own gets no SIGHUP, like a job that was disowned.
  const terminal = inTerminal(
    context,
    `setsid --wait sh -c '${command.join(' ')} --pretty; echo $? > ${code}'; sleep 60`,
  );
  await untilReady(broker);
  const pid = pidIn(join(broker.directory, '.lock'));
  if (fate === 'closed') {
    terminal.child.kill('SIGKILL');
    await terminal.ended();
  } else terminal.child.stdin?.write('\u0013');
  await serves(await connect(broker.address), 'orders');
  process.kill(pid, 'SIGTERM');
  await until('the broker ends', () => !isAlive(pid));
  expect(await until('its exit code', () => readFileSync(code, 'utf8') || undefined)).toBe('0\n');
});

test.for([[[]], [['--pretty']]])(
  'another program fills the disk of relevo start: %j',
  { timeout: 240_000 },
  async ([flags = []], context) => {
    const disk = smallDisk(context, 200);
    const data = join(disk.path, 'data');
    const port = await freePorts(3);
    const start = [
      process.execPath,
      PROGRAM,
      'start',
      '--data',
      data,
      '--port',
      `${port}`,
      ...flags,
    ];
    const running = run(['env', 'RELEVO_BROKER_SESSION_TIMEOUT_MS=10000', ...start]);
    await until('it runs', () => running.output().includes('Ctrl-C stops'), {
      state: running.output,
    });
    const pids = [1, 2, 3].map((id) => pidIn(join(data, `broker-${id}`, '.lock')));
    const relevo = await connect(`127.0.0.1:${port}`);
    await serves(relevo, 'orders');
    // A line that is logged between the two steps would begin a new page, with room for more lines.
    for (const pid of pids) process.kill(pid, 'SIGSTOP');
    try {
      for (const id of [1, 2, 3]) fillLastPage(join(data, `broker-${id}.log`));
      disk.fill();
    } finally {
      for (const pid of pids) process.kill(pid, 'SIGCONT');
    }
    // Each broker logs that its disk is full.
    for (const at of [1, 11, 21]) {
      const broker = { httpAddress: `127.0.0.1:${port + at}` };
      if (flags.length === 0)
        await until('lines are dropped', async () => (await metric(broker, DROPPED)) > 0);
    }
    const consume = run([
      process.execPath,
      PROGRAM,
      'consume',
      'orders',
      '--bootstrap',
      `127.0.0.1:${port}`,
    ]);
    expect(await consume.ended()).toBe(0);
    expect(consume.output()).toContain('a record');
    running.child.kill('SIGTERM');
    expect(await running.ended(), running.output().slice(-2_000)).toBe(0);
    expect(running.output()).not.toContain('was killed');
    expect(pids.filter(isAlive)).toEqual([]);
  },
);

test('nobody reads the output of relevo start', async () => {
  const writer = stalledPipe();
  const port = await freePorts(1);
  const data = scratchDirectory();
  const start = ['start', '--brokers', '1', '--data', data, '--port', `${port}`, '--pretty'];
  const running = run([process.execPath, PROGRAM, ...start], ['ignore', writer, writer]);
  await untilReady({ httpAddress: `127.0.0.1:${port + 1}` });
  await serves(await connect(`127.0.0.1:${port}`), 'orders');
  running.child.kill('SIGTERM');
  expect(await running.ended()).toBe(0);
});

test('nobody reads the output of relevo connect run', async () => {
  const { broker, command } = await loneBroker();
  run(command);
  await untilReady(broker);
  const relevo = await connect(broker.address);
  await serves(relevo, 'orders');
  const directory = scratchDirectory();
  writeFileSync(join(directory, 'in.log'), 'a line\n');
  const file = join(directory, 'lines.yaml');
  writeFileSync(
    file,
    'name: lines\nsource: { kind: files, paths: in.log, format: lines }\ntopic: orders\n',
  );
  const writer = stalledPipe();
  const worker = ['connect', 'run', file, '--json', '--bootstrap', broker.address];
  const running = run([process.execPath, PROGRAM, ...worker], ['ignore', writer, writer]);
  await until(
    'the line is copied',
    async () => {
      const consume = run([
        process.execPath,
        PROGRAM,
        'consume',
        'orders',
        '--bootstrap',
        broker.address,
      ]);
      await consume.ended();
      return consume.output().includes('a line');
    },
    { everyMs: 1_000 },
  );
  running.child.kill('SIGTERM');
  expect(await running.ended()).toBe(0);
});
