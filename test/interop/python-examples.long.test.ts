/** The Python examples, which use gRPC without an SDK. */
import { spawn } from 'node:child_process';
import { Relevo } from '@relevo/client';
import { startCluster } from '@relevo/testing';
import { expect, test } from 'vitest';
import { ROOT } from '../lib/paths.ts';
import { GRPCIO } from './clients.ts';
import { installed } from './install.ts';

const LONG_WAIT = { timeout: 60_000 };

test('consumer.py and worker.py print every record, and the worker accepts its jobs', async ({
  skip,
  onTestFinished,
}) => {
  const python = installed(GRPCIO.name, GRPCIO.installation);
  if ('missing' in python) return skip(python.missing);
  const cluster = await startCluster();
  onTestFinished(() => cluster.stop());
  const relevo = await Relevo.connect({ brokers: cluster.bootstrap });
  onTestFinished(() => relevo.close());
  await relevo.admin.createTopic({ topic: 'messages', partitions: 3 });
  const values = ['a', 'b', 'c'];
  const receipts = await relevo
    .producer()
    .send(values.map((value, partition) => ({ topic: 'messages', partition, value })));
  for (const name of ['consumer.py', 'worker.py']) {
    const args = [`packages/examples/python/${name}`, ...cluster.bootstrap];
    const child = spawn(python.command[0], args, {
      cwd: ROOT,
      stdio: ['ignore', 'pipe', 'inherit'],
    });
    onTestFinished(() => void child.kill());
    let printed = '';
    child.stdout.on('data', (chunk: Buffer) => (printed += chunk.toString()));
    await expect.poll(() => printed.trim().split('\n').toSorted(), LONG_WAIT).toEqual(values);
  }
  for (const receipt of receipts) {
    expect(await relevo.admin.queues.waitForJob('workers', receipt)).toMatchObject({
      state: 'done',
    });
  }
});
