/** A real broker whose reserve is a little more than its disk has free. */
import { mkdtempSync, rmSync, statfsSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, onTestFinished, test, vi } from 'vitest';
import { relevo } from './host.ts';
import { runBroker } from './injured-broker.ts';
import { freePorts } from './started-cluster.ts';

test('cluster status shows a full disk, and says how to free it', async () => {
  const directory = mkdtempSync(join(tmpdir(), 'relevo-full-'));
  onTestFinished(() => rmSync(directory, { recursive: true }));
  const { bavail, bsize } = statfsSync(directory);
  const reserveBytes = Math.round(1.4 * bavail * bsize);
  const settings = { 'log.disk.reserve.bytes': String(reserveBytes) };
  const broker = await runBroker(directory, await freePorts(1), settings);
  onTestFinished(() => broker.stop());
  const status = (flag: string) =>
    relevo(['cluster', 'status', flag], { env: { RELEVO_BOOTSTRAP: broker.address } });
  await vi.waitUntil(() => broker.warnings.join().includes('appends are refused'), 60_000);

  const { exitCode, stdout, stderr } = await status('--check');
  expect(stdout).toMatch(/^1 .*serving .*B, full/m);
  expect(stderr).toMatch(/broker 1 refuses records: .*relevo topic delete-records/);
  expect(exitCode).toBe(1);
  const { brokers } = JSON.parse((await status('--json')).stdout);
  expect(brokers).toMatchObject([{ disk: { reserveBytes, freeBytes: expect.any(Number) } }]);
});
