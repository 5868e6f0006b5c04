/**
 * `npm start` takes a real log through the SDK and through franz-go while the leader is killed, and
 * both clients read back every line, once and in order. `CLONE_DIR` names another clone to start.
 */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdtempSync, readFileSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { defined } from '@relevo/base/assert';
import { Relevo } from '@relevo/client';
import { expect, onTestFinished, test } from 'vitest';
import { atExit } from '../lib/at-exit.ts';
import { ROOT } from '../lib/paths.ts';
import { freeStartPort } from '../lib/ports.ts';
import { realInput } from '../lib/real-input.ts';
import { until } from '../lib/wait.ts';
import { FRANZ_GO } from './clients.ts';
import { required } from './install.ts';
import { Program } from './program.ts';

const BROKERS = [1, 2, 3];
const TOPICS = ['by-sdk', 'by-franz-go'] as const;
const LINES_PER_SEND = 10;
/** A fresh clone first installs and builds. */
const START_MS_MAX = 600_000;

const franzGo = required(FRANZ_GO.name, FRANZ_GO.installation);

test(
  'a log written by the SDK and by franz-go outlives its leader',
  async () => {
    const file = defined(realInput()[0], 'a log file');
    const lines = file.lines.map((line) => line.toString('latin1'));
    const { ports, kill } = await npmStart();
    const relevo = await Relevo.connect({ brokers: ports.map((port) => `127.0.0.1:${port}`) });
    onTestFinished(() => relevo.close());
    const franz = new Program(franzGo, ports.map((port) => `127.0.0.1:${port - 1}`).join());
    onTestFinished(() => franz.kill());
    const leaders = (): Promise<unknown[]> =>
      Promise.all(
        TOPICS.map(
          async (topic) => (await relevo.admin.describeTopic(topic)).partitions[0]?.leader,
        ),
      );
    for (const topic of TOPICS) await relevo.admin.createTopic({ topic, assignment: [BROKERS] });
    expect(await leaders()).toEqual([1, 1]);

    const producer = relevo.producer();
    const sends = Math.ceil(lines.length / LINES_PER_SEND);
    for (let at = 0; at < sends; at++) {
      const part = lines.slice(at * LINES_PER_SEND, (at + 1) * LINES_PER_SEND);
      const records = part.map((value) => ({ partition: 0, key: null, value }));
      const sent = [
        producer.send(
          part.map((line) => ({ topic: TOPICS[0], value: Buffer.from(line, 'latin1') })),
        ),
        franz.ask('produce', {
          topic: TOPICS[1],
          records,
          idempotent: true,
          compression: 'snappy',
        }),
      ];
      if (at === Math.floor(sends / 2)) kill(1);
      await Promise.all(sent);
    }
    expect(await leaders()).not.toContain(1);

    const count = lines.length;
    for (const topic of TOPICS) {
      expect(await relevo.admin.listOffsets({ topic, at: 'latest' })).toMatchObject([
        { offset: count },
      ]);
      const bySdk: string[] = [];
      for await (const { value } of relevo.consumer({ topics: [topic], from: 'earliest' }))
        if (bySdk.push(Buffer.from(value ?? []).toString('latin1')) === count) break;
      expect(bySdk).toEqual(lines);
      const byFranz = await franz.ask('read', { topic, partition: 0, offset: 0, count });
      expect(byFranz.map(({ value }) => value)).toEqual(lines);
    }
  },
  2 * START_MS_MAX,
);

/** Runs a cluster until the test ends. `ports` are those of gRPC. */
async function npmStart(): Promise<{ ports: number[]; kill: (broker: number) => void }> {
  const data = mkdtempSync(join(tmpdir(), 'relevo-first-start-'));
  const port = await freeStartPort(BROKERS.length);
  const npm = spawn('npm', ['start', '--', '--data', data, '--port', `${port}`], {
    cwd: process.env['CLONE_DIR'] ?? ROOT,
  });
  const closed = once(npm, 'close');
  atExit(() => npm.kill());
  onTestFinished(async () => {
    npm.kill();
    await closed;
    rmSync(data, { recursive: true, force: true });
  });
  let output = '';
  for (const stream of [npm.stdout, npm.stderr])
    stream.on('data', (chunk: Buffer) => (output += chunk.toString()));
  await until('the cluster', () => output.includes('Relevo is running') || npm.exitCode !== null, {
    deadlineMs: START_MS_MAX,
    state: () => output,
  });
  expect(npm.exitCode, output).toBeNull();
  const pidOf = (id: number): number =>
    Number.parseInt(readFileSync(join(data, `broker-${id}`, '.lock'), 'utf8'), 10);
  return {
    ports: BROKERS.map((_, at) => port + 10 * at),
    kill: (id) => process.kill(pidOf(id), 'SIGKILL'),
  };
}
