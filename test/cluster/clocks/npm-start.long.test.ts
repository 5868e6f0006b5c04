/** `npm start` carries a real log file while one broker's clock is a year ahead, and the leader is killed. */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdtempSync, readFileSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { Relevo } from '@relevo/client';
import { expect, onTestFinished, test } from 'vitest';
import { freePorts } from '../../../packages/cli/test/started-cluster.ts';
import { realInput } from '../../lib/real-input.ts';
import { until } from '../../lib/wait.ts';
import { untilHandedBack } from '../../lib/workload.ts';
import { BROKERS_ROOT, ShiftedClocks, YEAR_MS } from './shifted-clocks.ts';

const [LEADER, WRONG] = [1, 2];
/** It includes the build. */
const START_MS = 240_000;

test(
  'a log file reads back equal from the broker with the wrong clock',
  async () => {
    const clocks = new ShiftedClocks();
    clocks.set(WRONG, YEAR_MS);
    const { bootstrap, pidOf } = await npmStart(clocks.environment);
    const relevo = await Relevo.connect({ bootstrap });
    onTestFinished(() => relevo.close({ timeoutMs: 0 }));
    const [{ lines, bytes }] = realInput();
    const assignment = [[LEADER, WRONG, 3]];
    await relevo.admin.createTopic({ topic: 'logs', assignment });
    await relevo.admin.createTopic({
      topic: 'brief',
      assignment,
      config: { 'retention.ms': 1000 },
    });
    await untilHandedBack(relevo, 60_000);
    const producer = relevo.producer();
    const send = (part: readonly Buffer[]) =>
      Promise.all(part.map((value) => producer.send({ topic: 'logs', value })));

    const half = Math.floor(lines.length / 2);
    await send(lines.slice(0, half));
    const sending = send(lines.slice(half));
    process.kill(pidOf(LEADER), 'SIGKILL');
    await sending;
    expect((await relevo.admin.describeTopic('logs')).partitions[0].leader).toBe(WRONG);
    // When this record has expired, retention has had its chance to delete the file too.
    await producer.send({ topic: 'brief', value: 'v' });
    const startOf = async (topic: string) =>
      (await relevo.admin.listOffsets({ topic, at: 'earliest' }))[0].offset;
    await until('retention to run', async () => (await startOf('brief')) > 0);

    const [end] = await relevo.admin.listOffsets({ topic: 'logs' });
    expect([await startOf('logs'), end.offset]).toEqual([0, lines.length]);
    const read: string[] = [];
    for await (const { value } of relevo.consumer({ topics: ['logs'], from: 'earliest' }))
      if (read.push(Buffer.from(value ?? []).toString('latin1')) === lines.length) break;
    expect(read.join('\n')).toBe(bytes.toString('latin1').replace(/\n$/, ''));
  },
  START_MS + 120_000,
);

/** Runs `npm start` until the end of the test. */
async function npmStart(environment: Readonly<Record<string, string>>) {
  const data = mkdtempSync(join(tmpdir(), 'relevo-start-'));
  const port = await freePorts(3);
  // A broker refuses variables of tests, which look like unknown settings.
  const own = Object.entries(process.env).filter(([name]) => !name.startsWith('RELEVO_'));
  const npm = spawn('npm', ['start', '--', '--data', data, '--port', String(port)], {
    cwd: BROKERS_ROOT,
    env: {
      ...Object.fromEntries(own),
      ...environment,
      RELEVO_LOG_RETENTION_CHECK_INTERVAL_MS: '1000',
    },
    stdio: ['ignore', 'pipe', 'pipe'],
  });
  // The streams close when `relevo start` has ended too.
  const closed = once(npm, 'close');
  onTestFinished(async () => {
    npm.kill('SIGTERM');
    await closed;
    rmSync(data, { recursive: true, force: true });
  });
  let output = '';
  for (const stream of [npm.stdout, npm.stderr]) stream.on('data', (chunk) => (output += chunk));
  const isUp = () => output.includes('Ctrl-C stops the cluster');
  await until('the cluster', () => isUp() || npm.exitCode !== null, {
    deadlineMs: START_MS,
    state: () => output,
  });
  expect(isUp(), output).toBe(true);

  const pidOf = (id: number): number => {
    const found = descendantsOf(Number(npm.pid)).filter((pid) =>
      readFileSync(`/proc/${pid}/cmdline`, 'utf8').includes(join(data, `broker-${id}.yaml`)),
    );
    expect(found).toHaveLength(1);
    return found[0];
  };
  return { bootstrap: `127.0.0.1:${port}`, pidOf };
}

const descendantsOf = (pid: number): number[] =>
  (readFileSync(`/proc/${pid}/task/${pid}/children`, 'utf8').match(/\d+/g) ?? [])
    .map(Number)
    .flatMap((child) => [child, ...descendantsOf(child)]);
