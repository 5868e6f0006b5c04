/** `nohup` protects a broker, and the log says what has ended one. */
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, test } from 'vitest';
import { freePorts } from '../../../packages/cli/test/started-cluster.ts';
import { until } from '../../lib/wait.ts';
import {
  PROGRAM,
  connect,
  inTerminal,
  isAlive,
  loneBroker,
  pidIn,
  run,
  scratchDirectory,
  untilReady,
} from './machine.ts';

/** An interactive shell passes SIGHUP on to its jobs when the terminal closes. */
const SHELL = 'exec bash --norc --noprofile -i +o history';

test.for(['broker', 'start'])('nohup relevo %s & outlives its terminal', async (name, context) => {
  const directory = scratchDirectory();
  const port = await freePorts(1);
  const lone = await loneBroker();
  const start = [process.execPath, PROGRAM, 'start', '--brokers 1 --data data --port', port];
  const broker =
    name === 'broker'
      ? lone.broker
      : { address: `127.0.0.1:${port}`, httpAddress: `127.0.0.1:${port + 1}` };
  const terminal = inTerminal(context, `cd ${directory}; ${SHELL}`);
  const command = (name === 'broker' ? lone.command : start).join(' ');
  terminal.child.stdin?.write(`echo $$ > shell; nohup ${command} & echo $! > job\n`);
  await untilReady(broker);
  const [shell = 0, job = 0] = ['shell', 'job'].map((file) => pidIn(join(directory, file)));
  terminal.child.kill('SIGKILL');
  await until('the shell ends', () => !isAlive(shell));
  await (await connect(broker.address)).admin.createTopic({ topic: 'orders' });
  expect(isAlive(job)).toBe(true);
  const output = (): string => readFileSync(join(directory, 'nohup.out'), 'utf8');
  expect(output()).not.toContain('stopping');
  process.kill(job, 'SIGTERM');
  await until('it ends', () => !isAlive(job));
  expect(output()).toContain('stopped');
});

test('a broker that uses its terminal ends with it, and says so', async (context) => {
  const { broker, command } = await loneBroker();
  const terminal = inTerminal(context, `exec ${command.join(' ')} > ${broker.logFile}`);
  await untilReady(broker);
  const pid = pidIn(join(broker.directory, '.lock'));
  terminal.child.kill('SIGKILL');
  await until('the broker ends', () => !isAlive(pid));
  expect(broker.logLines()).toContainEqual(
    expect.objectContaining({ event: 'ended by a signal', signal: 'SIGHUP' }),
  );
});

test('SIGUSR2 ends a broker as it ends any process, and the log says so', async () => {
  const { broker, command } = await loneBroker();
  const running = run(command);
  await untilReady(broker);
  running.child.kill('SIGUSR2');
  expect(await running.ended()).toBe('SIGUSR2');
  await until('the line', () => running.output().includes('"SIGUSR2","event":"ended by a signal"'));
});

test.for([
  { code: 'process.exit(3)', exitCode: 3, line: /"exitCode":3,"event":"exiting unexpectedly"/ },
  { code: 'null.a', exitCode: 1, line: /TypeError.*"event":"crashed"/ },
])('a preloaded module runs $code', async ({ code, exitCode, line }) => {
  const { broker, args } = await loneBroker();
  const preload = `data:text/javascript,process.stdin.on("data", () => ${code})`;
  const running = run([process.execPath, '--import', preload, ...args]);
  await untilReady(broker);
  running.child.stdin?.write('now');
  expect(await running.ended()).toBe(exitCode);
  await until('the line', () => line.test(running.output()));
});
