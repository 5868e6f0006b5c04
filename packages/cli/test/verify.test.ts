/** `produce --receipts` and `verify receipt`, against a broker started by `relevo start`. */
import { Writable } from 'node:stream';
import { afterAll, beforeAll, expect, test } from 'vitest';
import { Relevo } from '@relevo/client';
import { relevo as run, type Outcome } from './host.ts';
import { StartedCluster } from './started-cluster.ts';

let cluster: StartedCluster;
let client: Relevo;
beforeAll(async () => {
  cluster = await StartedCluster.start(1);
  client = await Relevo.connect({ bootstrap: cluster.bootstrap });
  await client.admin.createTopic({ topic: 'orders', partitions: 2 });
});
afterAll(async () => {
  await client.close();
  await cluster.destroy();
});

const relevo = (line: string, stdin = '', more = {}): Promise<Outcome> =>
  run(line.split(' '), { stdin, env: { RELEVO_BOOTSTRAP: cluster.bootstrap }, ...more });

test('verify reads what produce prints, as text or JSON', async () => {
  let receipts = '';
  for (const more of ['none --json', 'gzip', 'snappy', 'lz4', 'zstd']) {
    const produced = await relevo(
      `produce orders --receipts --compression ${more}`,
      'a\n'.repeat(2100),
    );
    expect(produced.exitCode).toBe(0);
    receipts += `${produced.stdout}\r\n`;
  }
  const { exitCode, stdout, stderr } = await relevo('verify receipt', receipts.trim());
  expect({ exitCode, stderr }).toEqual({
    exitCode: 0,
    stderr: '10,500 receipts: 10,500 verified\n',
  });
  expect(stdout.match(/^verified +orders-\d offset \d+: broker \d identical$/gm)).toHaveLength(
    10_500,
  );
});

test('the exit code is that of the worst receipt', async () => {
  const token = (await relevo('produce orders --receipts', 'a')).stdout.trim();
  const json = await relevo(`verify receipt --json ${token}`);
  expect(JSON.parse(json.stdout)).toMatchObject({ token, verdict: 'verified' });
  const mistyped = await relevo('verify receipt --quiet', `{\u001B[2J\n${token}`);
  expect(mistyped.exitCode).toBe(2);
  expect(mistyped.stdout).toMatch(/^invalid +"\{\\u001b\[2J".*\n$/);
  await client.admin.deleteRecords({ topic: 'orders', before: 'latest' });
  expect((await relevo(`verify receipt ${token} x`)).exitCode).toBe(3);
  expect((await relevo(`verify receipt ${token} --allow-removed`)).exitCode).toBe(0);
});

test.each(['verify receipt', 'produce orders --receipts --acks none'])(
  '%s without input is a usage error',
  async (line) => {
    expect((await relevo(line)).exitCode).toBe(2);
  },
);

test('produce fails if nobody takes the receipts', async () => {
  const broken = Object.assign(new Error('broken pipe'), { code: 'EPIPE' });
  const stdout = new Writable({ write: (_chunk, _encoding, done) => done(broken) });
  const { exitCode, stderr } = await relevo('produce orders --receipts', 'a\n', { stdout });
  expect(exitCode).toBe(1);
  expect(stderr).toContain('cannot write the receipts');
});
